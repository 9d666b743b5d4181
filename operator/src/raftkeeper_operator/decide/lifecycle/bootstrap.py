"""Rules that bootstrap the ensemble exactly once.

A pod that starts with an empty disk cannot tell why the disk is empty. An initial member should create the
ensemble, but a member that lost its disk must wait to be re-added. If such a member created a second ensemble,
clients would see an empty tree. The obvious ways to detect a new cluster are all unreliable:

-   A new StatefulSet. StatefulSets are also recreated for volume expansion, and when a cluster is deleted and reapplied
    on top of its old volumes.
-   No other pod is a member. The existing members may just be down.
-   No clusterId in the status. The operator may have crashed before writing it.

Instead, the ConfigMap `<cluster>-bootstrap` grants a permission to bootstrap that is later revoked
permanently. The operator creates it before any pod, and containers read it at startup:

    no volumes yet ──► open ────────────── leader elected ──► permanently closed
                        ▲                                      ▲
                        │ all disks are empty                  │
    old volumes ─────► provisionally closed ─ leader elected ──┘

A container that started while the ConfigMap was open still holds the permission. The node therefore
also queries its peers, and does not bootstrap if any of them is already a member.
"""

from collections.abc import Iterator
from typing import Final

from raftkeeper_operator.api.conditions import RECOVER_APPLICATIONS, REMOVE_RESTORE, Reason
from raftkeeper_operator.api.kubectl_command import kubectl_command
from raftkeeper_operator.api.plan_reasons import Activity
from raftkeeper_operator.decide.availability.local_volumes import held_revision
from raftkeeper_operator.decide.availability.sites import must_join, wait_for_sites
from raftkeeper_operator.decide.facts import Facts, Slot
from raftkeeper_operator.decide.forced_recovery.recovery import retained_epoch
from raftkeeper_operator.decide.forced_recovery.restored_volumes import isolate
from raftkeeper_operator.decide.lifecycle.application_list import why_pods_wait_for_list
from raftkeeper_operator.decide.lifecycle.apply_objects import apply_objects
from raftkeeper_operator.decide.plan import (
    CloseBootstrap,
    CreateBootstrapConfig,
    CreateStatefulSet,
    DeletePod,
    OpenBootstrap,
    Plan,
    act,
    wait,
)
from raftkeeper_operator.decide.storage.first_apply import replace_differing_volumes
from raftkeeper_operator.decide.storage.foreign_claims import (
    conflicts_last,
    refuse_foreign_claims,
    refuse_new_pods,
)
from raftkeeper_operator.decide.storage.initial_members import initial_members
from raftkeeper_operator.observe.ensemble import Ensemble
from raftkeeper_operator.observe.observed_state import RecoveryOrder, is_same_source

MONITORING: Final = frozenset({"ServiceMonitor", "PrometheusRule"})
"""Kinds that are used only for monitoring and are not needed by pods."""


def bootstrap_ensemble(facts: Facts) -> Plan | None:
    """Create the bootstrap ConfigMap, and update it to forbid further bootstrapping once a leader is elected."""
    bootstrap = facts.state.bootstrap
    ensemble = facts.state.ensemble
    is_new = ensemble is None and not facts.cluster_id and not facts.has_member_volumes
    # Whether a new ensemble is needed depends on what those claims hold, so decide nothing until they are settled.
    if is_new and (conflict := refuse_foreign_claims(facts, facts.wanted_slots)):
        return conflict
    if waiting := explain_other_source(facts):
        return waiting
    if bootstrap is None:
        return _create_bootstrap_config(facts)
    if ensemble is None:
        return _explain_retired_volume(facts)
    if bootstrap.open or not bootstrap.cluster_id:
        is_restored = facts.desired.restore and bootstrap.open
        advice = f". {REMOVE_RESTORE}. {RECOVER_APPLICATIONS}" if is_restored else ""
        return act(
            CloseBootstrap(
                ensemble.cluster_id, bootstrap.resource_version, _recovery_fence(facts, ensemble)
            ),
            Activity.BOOTSTRAPPED,
            f"ensemble {ensemble.cluster_id} is running; disabling bootstrap, so that pods "
            f"with empty disks wait to be added{advice}",
        )
    return None


def explain_other_source(facts: Facts) -> Plan | None:
    """Keep a new cluster with a restore or an import from starting on retained volumes.

    Their members would serve the old data, and the user would take it for the requested one. Only volumes that were
    filled from the same backup are adopted. Unlike a backup, the source of an import keeps changing.
    """
    state, source = facts.state, facts.desired.source
    if not source or facts.cluster_id or state.bootstrap is not None:
        return None
    # A claim that is being deleted counts until it is gone, or the next pod would mount it.
    kept = [volume for volume in state.volumes if volume.member_id and not volume.retired_ms]
    is_restore = facts.desired.restore
    if not kept or (is_restore and any(is_same_source(volume.source, source) for volume in kept)):
        return None
    field = "restore" if is_restore else "import"
    # The claim of a removed member would block the new ensemble next.
    command = kubectl_command(state.namespace, "delete", *(f"pvc/{v.name}" for v in state.volumes))
    return wait(
        Reason.VOLUME_RETAINED,
        f"the {field} has not run, because the volumes of a previous cluster hold data that may "
        f"differ from its source. To keep that data, remove spec.bootstrap.{field}. To "
        f"{field}, use another cluster name, or discard that data with `{command}`",
        target=kept[0].name,
    )


def _explain_retired_volume(facts: Facts) -> Plan | None:
    """Block the bootstrap of a new ensemble if a pod would start on the volume of a removed member.

    The operator does not delete the volume, which may be the last copy of the previous cluster's data.
    """
    for slot in () if facts.cluster_id else facts.occupied_slots:
        for volume in facts.volumes_at(slot):
            if volume.retired_ms and not volume.terminating and not facts.has_member_volumes:
                return wait(
                    Reason.VOLUME_RETAINED,
                    f"{slot.pod} needs volume {volume.name}, which holds a removed member of a "
                    "previous cluster, and may be the last copy of its data; use another cluster "
                    "name, or delete the claim to discard that data",
                    target=volume.name,
                )
    return None


def _recovery_fence(facts: Facts, ensemble: Ensemble) -> str:
    """Return the ensemble's last forced recovery as `<epoch>@<survivor address>`, for the bootstrap ConfigMap.

    The members know the epoch even if the cluster was recreated on claims without labels.
    """
    if facts.order is not None and facts.order.epoch >= ensemble.recovery_epoch:
        return facts.order.text
    return _fence(ensemble.recovery_epoch)


def _fence(epoch: int) -> str:
    """Return the order that makes nodes set data from before `epoch` aside, or '' if the epoch is 0."""
    return RecoveryOrder.completed(epoch).text if epoch else ""


def _create_bootstrap_config(facts: Facts) -> Plan:
    previous = facts.state.previous
    if previous.is_isolated:
        return isolate(facts, "the bootstrap ConfigMap was deleted during their isolation")
    if previous.cluster_id or facts.order is not None:
        recovery = facts.order.text if facts.order else ""  # only the ConfigMap was lost
    elif (epoch := retained_epoch(facts)) is not None:
        recovery = _fence(epoch)
    else:
        return isolate(facts, "the volumes' labels show an unfinished forced recovery, or disagree")
    volumes = [volume.name for volume in facts.state.volumes if not volume.unbound]
    members = [pod.name for pod in facts.state.pods if pod.node and pod.node.member_id]
    if facts.cluster_id:
        why = f"ensemble {facts.cluster_id} is already bootstrapped"
    elif volumes or members:
        why = f"volumes or members of a previous cluster exist: {', '.join(sorted(volumes + members))}"
    elif must_join(facts):
        why = f"site {facts.desired.site} joins the ensemble of the other sites"
    elif waiting := wait_for_sites(facts):
        # Start no pod, or two sites that both believe they are first would confirm each other. The question to
        # the other sites may need the peer Certificate, though.
        applying = apply_objects(facts)
        return applying if applying and not facts.backoff(applying) else waiting
    else:
        listed_members = initial_members(facts)
        names = ", ".join(address for _, address in listed_members)
        return act(
            CreateBootstrapConfig(listed_members),
            Reason.BOOTSTRAPPING,
            f"bootstrapping the ensemble with {names}",
        )
    return act(
        CreateBootstrapConfig((), recovery),
        Activity.ADOPTING_VOLUMES,
        f"bootstrap is disabled because {why}",
    )


def create_stateful_sets(facts: Facts) -> Plan | None:
    """Create missing StatefulSets.

    A StatefulSet is missing at bootstrap, after a zone is added, during volume expansion, and after
    a user deletes it with `--cascade=orphan`.
    """
    if facts.state.deleting:
        return None
    if plan := facts.first_possible(conflicts_last(_missing_stateful_sets(facts))):
        return plan
    deleting = [
        stateful_set.name for stateful_set in facts.state.stateful_sets if stateful_set.deleting
    ]
    if deleting:
        return wait(
            Activity.STATEFUL_SET_TERMINATING,
            f"StatefulSets {', '.join(deleting)} are being deleted",
        )
    return None


def _missing_stateful_sets(facts: Facts) -> Iterator[Plan]:
    state = facts.state
    in_use = {pod.stateful_set for pod in state.pods} | {
        slot.stateful_set for slot in facts.occupied_slots
    }
    for name in [*facts.sizes, *sorted(in_use - facts.sizes.keys())]:
        if state.stateful_set(name) is not None:
            continue
        if name not in {pod.stateful_set for pod in state.pods} and _prerequisites_pending(facts):
            continue
        slots = [
            *facts.occupied_slots,
            *(Slot(pod.stateful_set, pod.ordinal) for pod in state.pods),
        ]
        replicas = max((slot.ordinal + 1 for slot in slots if slot.stateful_set == name), default=0)
        yield refuse_new_pods(facts, name, replicas) or act(
            CreateStatefulSet(
                name,
                facts.zone_of_stateful_set(name),
                replicas,
                _first_revision(facts, name),
                facts.desired.storage_bytes,
                facts.desired.log_bytes,
            ),
            Activity.CREATING_STATEFUL_SET,
            f"creating StatefulSet {name} with {replicas} replicas",
            name,
        )


def _prerequisites_pending(facts: Facts) -> bool:
    """Return whether an object that new pods depend on is missing or out of date.

    This covers Services, Secrets, configuration and certificates. It also covers the NetworkPolicy,
    which must be in place before any port opens.
    """
    state = facts.state
    needed = [
        drifted
        for drifted in state.drifted
        if not drifted.unwanted and drifted.kind not in MONITORING
    ]
    lacks_names = any(not certificate.covers_all for certificate in state.certificates)
    return bool(needed or lacks_names or why_pods_wait_for_list(facts))


def _first_revision(facts: Facts, name: str) -> str:
    """Return the pod template revision for a new StatefulSet.

    New pods must not bypass a rolling update, so reuse the revision of the existing StatefulSets if they all agree.
    If there are no StatefulSets, reuse the revision of the existing pods if they all agree. Otherwise, use the
    target revision, which is never a rolled-back revision.
    """
    state = facts.state
    if held := held_revision(facts, name):
        return held
    revisions = {stateful_set.revision for stateful_set in state.stateful_sets}
    revisions = revisions or {pod.revision for pod in state.pods} & set(state.revisions.known)
    return (
        revisions.pop() if len(revisions) == 1 else state.revisions.target(facts.desired.revision)
    )


def adopt_volumes(facts: Facts) -> Plan | None:
    """Adopt volumes retained by a previous cluster of the same name.

    If the pods on those volumes are members, they form the ensemble. A new ensemble is bootstrapped
    only if all the disks are empty.
    """
    state = facts.state
    bootstrap = state.bootstrap
    if bootstrap is None or facts.cluster_id or state.ensemble is not None:
        return None
    if facts.is_isolated:
        return None  # empty disks mean that the restore failed, and not that the cluster is new
    if bootstrap.open:
        return _restart_outdated_pods(facts, bootstrap.opened_ms)
    return _open_if_all_disks_empty(facts, bootstrap.resource_version)


def _open_if_all_disks_empty(facts: Facts, resource_version: str) -> Plan | None:
    state = facts.state
    waiting = {pod.name for pod in state.pods if pod.node and pod.node.state == "waiting"}
    slots = {Slot(v.stateful_set, v.ordinal).pod for v in state.volumes if not v.retired_ms}
    slots |= {slot.pod for slot in facts.occupied_slots} | {pod.name for pod in state.pods}
    if any(pod.node and pod.node.member_id for pod in state.pods):
        return None
    if plan := wait_for_sites(facts):
        return plan
    if unreported := sorted(slots - waiting):
        return wait(
            Activity.ADOPTING_VOLUMES,
            "found volumes of a previous cluster; waiting to inspect the disks of "
            + ", ".join(unreported),
            *(f"{name} must report its disk state" for name in unreported),
        )
    if used := [pod.name for pod in state.pods if pod.node and pod.node.recovery_epoch]:
        # These disks only look empty. An empty ensemble would hide that, and the next rule might delete them.
        return wait(
            Reason.VOLUME_RETAINED,
            f"no volume holds a member, but those of {', '.join(used)} may hold data that a forced "
            "recovery has set aside; see docs/runbook/recovery-stalled.md",
        )
    if plan := replace_differing_volumes(facts):
        return plan
    listed_members = initial_members(facts)
    return act(
        OpenBootstrap(listed_members, resource_version),
        Reason.BOOTSTRAPPING,
        "all existing disks are empty; bootstrapping the ensemble with "
        + ", ".join(address for _, address in listed_members),
    )


def _restart_outdated_pods(facts: Facts, opened_ms: int) -> Plan | None:
    """Restart pods created before bootstrapping was allowed, since they read the ConfigMap only at startup.

    Kubernetes timestamps have one-second resolution, so pods created in the same second are
    restarted too.
    """
    if not all(stateful_set.current for stateful_set in facts.state.stateful_sets):
        return None  # a restarted pod needs the new template, which may add the restore container
    for pod in facts.state.pods:
        if pod.ready or (pod.node is not None and pod.node.member_id):
            continue  # it has joined an ensemble whose leader was not observed, and may be needed for the quorum
        if pod.created_ms <= opened_ms and not pod.terminating:
            return act(
                DeletePod(pod.name, pod.uid),
                Reason.BOOTSTRAPPING,
                f"restarting {pod.name}, which has an empty disk and has not read the latest "
                "bootstrap ConfigMap",
                pod.name,
            )
    return None

"""Rules for the forced recovery that must follow a restore of all volumes from earlier copies.

Restored members cannot tell that their data is old. If they elect a leader, they issue zxids and session IDs again.
If the copies are from different moments, the older ones can outvote the newest, or no leader is elected. The obvious
procedures fail:

-   An ordinary forced recovery is rejected, because the members have a leader or could elect one.
-   Accepting any request despite a leader would let a mistyped epoch restart a healthy cluster.
-   Starting the members to compare their logs lets them serve clients and overwrite each other's entries.
-   Choosing the survivor without starting them needs a Job on every volume.

Instead, the administrator states that the volumes were restored, and the members start *isolated*: they listen for
clients and peers only on loopback, but report their logs on the admin port.

    1. An administrator increments forceQuorum.epoch, and sets restoredEpoch to the same value.
    2. IsolateMembers writes the isolation to the bootstrap ConfigMap, even while the cluster hibernates.
    3. Pods that started before that are restarted.
    4. When all voters' pods have reported, StartRecovery replaces the isolation with a recovery order.
    5. `recovery.py` completes the recovery.

Invariant: a container that starts after step 2 serves no client until it has applied the recovery. Step 2 is
therefore irreversible. The observer reports no leader during the isolation, not even a sole voter, so no other rule
acts on the old membership.
"""

from raftkeeper_operator.api.status import SurvivorEvidence
from raftkeeper_operator.decide.address_change import has_reported, why_addresses_are_pending
from raftkeeper_operator.decide.facts import Facts, Slot, quorum
from raftkeeper_operator.decide.plan import DeletePod, IsolateMembers, Plan, act, wait
from raftkeeper_operator.decide.quorum import why_unavailable
from raftkeeper_operator.decide.recovery import OTHER_SITES, RECHECK_MS, order_recovery, reject
from raftkeeper_operator.observe.ensemble import NodeStatus
from raftkeeper_operator.observe.observed_state import BootstrapConfig

REASON = "VolumesRestored"
NAME_SURVIVOR = "set spec.recovery.forceQuorum.survivor"


def recover_restored_volumes(facts: Facts) -> Plan | None:
    """Return the next action toward the recovery of restored volumes. `explain_restore` reports any wait."""
    bootstrap = facts.state.bootstrap
    if bootstrap is None:
        return None  # there is nowhere to write the isolation until `bootstrap.py` has recreated the ConfigMap
    if not bootstrap.isolated_epoch:
        return _isolate(facts, bootstrap)
    if facts.desired.hibernate:
        return None  # the volumes may not have been replaced yet
    # Step 3. A container reads the isolation only when it starts.
    for pod in facts.state.pods:
        if pod.uid in bootstrap.outdated_pods and not pod.terminating:
            why = f"restarting {pod.name}, so that it serves no clients from its restored volume"
            return act(DeletePod(pod.name, pod.uid), REASON, why, pod.name)
    if _why_not_ready(facts):
        return None
    # Step 4.
    survivor = _survivor(facts)
    nodes = _reports(facts)
    # The request is too low if the record of an earlier recovery was lost, and the volumes have been through it.
    epoch = max(
        bootstrap.isolated_epoch,
        facts.desired.force_quorum.epoch if facts.desired.force_quorum else 0,
        *(node.recovery_epoch + 1 for node in nodes.values()),
    )
    # A corrupt survivor may be unable to report its ensemble.
    cluster_id = nodes[survivor].cluster_id or facts.cluster_id
    return order_recovery(facts, epoch, survivor, cluster_id, bootstrap)


def explain_restore(facts: Facts) -> Plan | None:
    """Report what the recovery of restored volumes is waiting for, or why it was rejected."""
    if not facts.is_isolated:
        if facts.has_other_sites and _requested_epoch(facts):
            return reject(OTHER_SITES)
        return None
    if facts.desired.hibernate:
        why = "restore the volumes, and then set hibernate to false"
    else:
        why = _why_not_ready(facts) or "starting the recovery"
    return wait(
        REASON,
        f"the members accept no clients until the restored volumes are recovered: {why}. See "
        "docs/operating/restoring-volumes.md",
        recheck_ms=RECHECK_MS,
    )


def restored_evidence(facts: Facts) -> tuple[SurvivorEvidence, ...]:
    """Return the log position of each restored volume that can be the survivor, the most recent first."""
    return tuple(
        SurvivorEvidence(
            pod=pod,
            member_id=node.member_id,
            term=node.last_term,
            last_index=node.last_index,
            reachable=True,
        )
        for pod, node in _candidates(facts).items()
    )


def _requested_epoch(facts: Facts) -> int:
    """Return the epoch of a request to recover restored volumes that has not been started, or 0."""
    force = facts.desired.force_quorum
    if force is None or not force.restored or not force.acknowledged:
        return 0
    # The request stays in the spec afterward, and must not isolate the recovered ensemble again.
    last = max(facts.recovered_epoch, facts.order.epoch if facts.order else 0)
    return force.epoch if force.epoch > last else 0


def _isolate(facts: Facts, bootstrap: BootstrapConfig) -> Plan | None:
    epoch = _requested_epoch(facts)
    if not epoch:
        return None
    if facts.has_other_sites:
        return None  # this operator can neither stop nor fence the members of another site
    return act(
        IsolateMembers(
            epoch,
            facts.cluster_id,
            facts.order.text if facts.order else "",
            tuple(pod.uid for pod in facts.state.pods),
            bootstrap.resource_version,
        ),
        REASON,
        f"recovery {epoch}: isolating the members from clients and from each other",
    )


def _named_survivor(facts: Facts) -> str:
    return facts.desired.force_quorum.survivor if facts.desired.force_quorum else ""


def _survivor(facts: Facts) -> str:
    """Return the pod whose data is kept. Call this only if one is named, or there is a candidate."""
    return _named_survivor(facts) or next(iter(_candidates(facts)))


def _is_voter_pod(facts: Facts, pod: str) -> bool:
    return Slot.of(pod).stateful_set != facts.observer_set


def _reports(facts: Facts) -> dict[str, NodeStatus]:
    """Return the status of each isolated node that has read its disk, by pod name. Any other log may still change."""
    bootstrap = facts.state.bootstrap
    outdated = bootstrap.outdated_pods if bootstrap is not None else frozenset()
    return {
        pod.name: pod.node
        for pod in facts.state.pods
        if pod.node is not None
        and pod.uid not in outdated
        and has_reported(facts, Slot.of(pod.name))
    }


def _candidates(facts: Facts) -> dict[str, NodeStatus]:
    """Return the isolated nodes of voters' pods that have usable data, the most recent first."""
    usable = [
        (pod, node)
        for pod, node in sorted(_reports(facts).items())
        if node.config and not (node.corruption or node.diverged) and _is_voter_pod(facts, pod)
    ]
    # A copy from after an earlier recovery is newer than any from before it.
    usable.sort(key=lambda item: (item[1].recovery_epoch, item[1].log_end), reverse=True)
    return dict(usable)


def _why_not_ready(facts: Facts) -> str:
    """Return why the recovery cannot start yet, or '' if it can."""
    named = _named_survivor(facts)
    why = _why_not_survivor(facts, named) if named else _why_no_choice(facts)
    if why:
        return why
    node = _candidates(facts).get(_survivor(facts))
    # The order names the survivor by its new address, which it must know. A corrupt survivor reports no
    # membership, so it may have moved too.
    has_moved = node is None or not any(map(facts.is_ours, node.config))
    return why_addresses_are_pending(facts) if has_moved else ""


def _why_not_survivor(facts: Facts, survivor: str) -> str:
    """Return why the pod that the administrator named cannot be the survivor, or '' if it can."""
    candidates = _candidates(facts)
    if survivor in candidates:
        return ""
    node = _reports(facts).get(survivor)
    # The recovery can use some directories on which a node refuses to start. But the other pods set their data
    # aside before that is known, so this is allowed only if none of them has usable data.
    is_last_resort = not candidates and not _unreported(facts)
    if node is not None and node.corruption and is_last_resort:
        return ""
    message = f"the survivor must be a voter's pod with intact data, and {survivor} is not"
    why = why_unavailable(facts, survivor)
    if not why and node is not None:
        why = node.corruption or node.diverged
    return f"{message}: {why}" if why else message


def _why_no_choice(facts: Facts) -> str:
    """Return why the operator cannot choose the survivor by itself, or '' if the first candidate is right."""
    if unreported := _unreported(facts):
        reasons = (
            f"{pod} ({why_unavailable(facts, pod) or 'it is starting'})" for pod in unreported
        )
        return (
            f"waiting for {', '.join(reasons)}, which may have the most recent log; "
            f"{NAME_SURVIVOR} to proceed without waiting"
        )
    candidates = _candidates(facts)
    if not candidates:
        return f"every volume is empty or corrupt; restore other copies, or {NAME_SURVIVOR} to try a corrupt one"
    newest = next(iter(candidates.values()))
    found = _claimed_cluster_ids(facts, newest)
    # The log positions of different ensembles cannot be compared.
    if len(found) > 1:
        return (
            f"the cluster and its volumes belong to different ensembles ({', '.join(sorted(found))}); "
            f"restore the right copies, or {NAME_SURVIVOR}"
        )
    voters = sum(member.votes for member in newest.config)
    restored = sum(
        node.state != "waiting"
        for pod, node in _reports(facts).items()
        if _is_voter_pod(facts, pod)
    )
    # A StatefulSet creates an empty claim in place of one that has not been restored yet. Without a majority, the
    # missing copies may have committed writes that none of these has.
    if restored < quorum(voters):
        return f"only {restored} of {voters} voters' volumes have data; restore the others, or {NAME_SURVIVOR}"
    return ""


def _claimed_cluster_ids(facts: Facts, newest: NodeStatus) -> set[str]:
    """Return the ensemble IDs that must agree before `newest` is chosen.

    Each recovery changes the ID, so only the IDs from the same recovery epoch are compared.
    """
    found = {
        node.cluster_id
        for node in _candidates(facts).values()
        if node.recovery_epoch == newest.recovery_epoch
    }
    predates_recovery = facts.order is not None and newest.recovery_epoch < facts.order.epoch
    if facts.cluster_id and not predates_recovery:
        found.add(facts.cluster_id)
    return found


def _unreported(facts: Facts) -> list[str]:
    """Return the voters' pods that exist or will be created, but have not reported their disks in isolation."""
    slots = {*facts.occupied_slots, *(Slot.of(pod.name) for pod in facts.state.pods)}
    for stateful_set in facts.state.stateful_sets:
        slots |= {Slot(stateful_set.name, ordinal) for ordinal in range(stateful_set.replicas)}
    pods = {slot.pod for slot in slots if _is_voter_pod(facts, slot.pod)}
    return sorted(pods - _reports(facts).keys())

"""Rules that give the StatefulSets the target revision: the spec's or, after a rollback, the last good one.

Changing the template restarts no pod, because the strategy is OnDelete. `rollout.py` restarts the pods, and
`rollback.py` decides when a revision has failed.
"""

from raftkeeper_operator.api import labels
from raftkeeper_operator.api.plan_reasons import Activity
from raftkeeper_operator.decide.availability.last_copies import are_templates_held
from raftkeeper_operator.decide.availability.local_volumes import (
    is_template_held,
    newly_excluded,
    replaces_volume,
)
from raftkeeper_operator.decide.availability.version_skew import (
    lacks_needed_pins,
    reject_incompatible_version,
)
from raftkeeper_operator.decide.facts import Facts
from raftkeeper_operator.decide.lifecycle.apply_objects import missing_prerequisite
from raftkeeper_operator.decide.plan import (
    Plan,
    RecordGoodRevision,
    SetPodTemplate,
    act,
    wait,
)
from raftkeeper_operator.decide.rollouts.upgrade_queue import wait_in_upgrade_queue
from raftkeeper_operator.observe.observed_state import Pod


def target_revision(facts: Facts) -> str:
    """Return the revision that all pods should converge to: the spec's, unless it was rolled back."""
    return facts.state.revisions.target(facts.desired.revision)


def is_rolled_back(facts: Facts) -> bool:
    """Return whether the operator has rolled the spec's revision back. A revert by the user is not a rollback."""
    return target_revision(facts) != facts.desired.revision


def healthy_ms(facts: Facts, pod: Pod) -> int:
    """Return how long the pod has been ready, or -1 if it is not ready."""
    if not pod.ready or pod.terminating:
        return -1
    return facts.state.now_ms - pod.ready_since_ms


def record_good_revision(facts: Facts) -> Plan | None:
    """Record a revision as the rollback target once all voters are healthy on it."""
    state, revisions = facts.state, facts.state.revisions
    # The pods of a scale-up do not count, because they may wait for a node for good.
    pods = [pod for pod in facts.member_pods if pod in facts.voter_pods] or facts.member_pods
    in_use = {stateful_set.revision for stateful_set in state.stateful_sets} | {
        pod.revision for pod in pods
    }
    if len(in_use) != 1 or state.ensemble is None or not pods:
        return None
    revision = in_use.pop()
    absent = {voter.pod for voter in facts.own_voters(state.ensemble)} - {pod.name for pod in pods}
    if absent or any(healthy_ms(facts, p) < facts.desired.min_healthy_ms for p in pods):
        return None
    if any(lacks_needed_pins(facts, pod) for pod in pods):
        return None
    rejected = revisions.rejected if revisions.rejected == facts.desired.revision else ""
    superfluous = set(revisions.known) - {revision, rejected, facts.desired.revision}
    # A pod that does not answer must not erase the level that later releases are compared with.
    recorded_level = revisions.good_level if revision == revisions.good else 0
    level = min(pod.node.feature_level if pod.node else recorded_level for pod in pods)
    recorded_pins = revisions.good_pins_certificates and revision == revisions.good
    pins = all(pod.node.pins_certificates if pod.node else recorded_pins for pod in pods)
    as_recorded = (revisions.good, revisions.rejected, revisions.good_level, recorded_pins)
    unrecorded = revision == facts.desired.revision and revision not in revisions.known
    if as_recorded == (revision, rejected, level, pins) and not superfluous and not unrecorded:
        return None
    return act(
        RecordGoodRevision(revision, rejected, level, revisions.resource_version, pins),
        Activity.RECORDING_REVISION,
        f"all {len(pods)} voters are healthy on revision {revision}",
    )


def handle_rollout_restart(facts: Facts) -> Plan | None:
    """Revert `kubectl rollout restart`, which has no effect with OnDelete, and suggest the restart annotation."""
    return facts.first_possible(
        act(
            SetPodTemplate(stateful_set.name, stateful_set.revision, stateful_set.resource_version),
            Activity.ROLLOUT_RESTART_IGNORED,
            f"a rollout restart of a StatefulSet ({stateful_set.restarted_at}) has no effect on members. "
            f"For a rolling restart, run `{facts.plugin_command('restart')}`, or "
            f"set the annotation {labels.RESTART} on the RaftKeeperCluster to a new value",
            stateful_set.name,
        )
        for stateful_set in facts.state.stateful_sets
        if stateful_set.restarted_at
        and not stateful_set.deleting
        # Setting the template again would apply zone constraints that are held.
        and not is_template_held(facts, stateful_set.name)
    )


def release_held_templates(facts: Facts) -> Plan | None:
    """Set a template that local volumes have held back, once the replacement of a volume needs it."""
    names = (stateful_set.name for stateful_set in facts.state.stateful_sets)
    is_needed = any(newly_excluded(facts, name) and replaces_volume(facts, name) for name in names)
    return set_pod_templates(facts) if is_needed else None


def set_pod_templates(facts: Facts) -> Plan | None:
    """Set the pod template of each outdated StatefulSet to the target revision. This must precede any pod restart."""
    target = target_revision(facts)
    outdated = [p for p in facts.state.stateful_sets if p.revision != target and not p.deleting]
    if not outdated:
        return None
    if facts.desired.strategy == "Paused":
        return wait(
            Activity.UPGRADE_PAUSED, f"revision {target} is on hold: upgrade.strategy is Paused"
        )
    if rejection := reject_incompatible_version(facts, target):
        return rejection
    if are_templates_held(facts):
        return None  # `explain_held_rollout` reports it
    if queued := wait_in_upgrade_queue(facts, target):
        return queued
    if why := missing_prerequisite(facts):
        return wait(Activity.OBJECT_MISSING, f"revision {target} is on hold: {why}")
    return facts.first_possible(
        act(
            SetPodTemplate(stateful_set.name, target, stateful_set.resource_version),
            Activity.UPDATING_POD_TEMPLATE,
            f"updating {stateful_set.name} to revision {target}; its pods will be restarted one at a time",
            stateful_set.name,
        )
        for stateful_set in outdated
        if not is_template_held(facts, stateful_set.name)
    )

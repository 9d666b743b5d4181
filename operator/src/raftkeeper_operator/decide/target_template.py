"""Which pod template the StatefulSets should have: that of the spec, or the last good one after a rollback.

A new template restarts no pod (OnDelete). The rollout decides when each pod is restarted.
"""

from raftkeeper_operator.api import labels
from raftkeeper_operator.decide.apply_objects import why_unprepared
from raftkeeper_operator.decide.facts import Facts
from raftkeeper_operator.decide.plan import (
    Plan,
    RecordGoodRevision,
    RejectRevision,
    SetPodTemplate,
    act,
    wait,
)
from raftkeeper_operator.decide.version_skew import incompatible_pod, level_in_use, refuse_version
from raftkeeper_operator.observe.desired_state import OnFailure, Strategy
from raftkeeper_operator.observe.observed_state import Pod

ROLLOUT_RESTART_IGNORED = "RolloutRestartIgnored"


def target_revision(facts: Facts) -> str:
    """The revision that all pods should have in the end: that of the spec, unless it was rolled back."""
    return facts.state.revisions.target(facts.desired.revision)


def healthy_ms(facts: Facts, pod: Pod) -> int:
    """How long the pod has been ready; -1 when it is not."""
    if not pod.ready or pod.terminating:
        return -1
    return facts.state.now_ms - pod.ready_since_ms


def record_good_revision(facts: Facts) -> Plan | None:
    """Records a revision as good when all pods run well with it. A rollback goes back to this revision."""
    state = facts.state
    revisions = state.revisions
    in_use = {stateful_set.revision for stateful_set in state.stateful_sets} | {
        pod.revision for pod in state.pods
    }
    if len(in_use) != 1 or state.ensemble is None or not state.pods:
        return None
    revision = in_use.pop()
    wanted = {slot.pod for slot in facts.wanted_slots} - {pod.name for pod in state.pods}
    if wanted or any(healthy_ms(facts, p) < facts.desired.min_healthy_ms for p in state.pods):
        return None
    rejected = revisions.rejected if revisions.rejected == facts.desired.revision else ""
    superfluous = set(revisions.known) - {revision, rejected, facts.desired.revision}
    level = min(pod.node.feature_level if pod.node else 0 for pod in state.pods)
    as_recorded = (revisions.good, revisions.rejected, revisions.good_level)
    unkept = revision == facts.desired.revision and revision not in revisions.known
    if as_recorded == (revision, rejected, level) and not superfluous and not unkept:
        return None
    return act(
        RecordGoodRevision(revision, rejected, level, revisions.resource_version),
        "RecordingRevision",
        f"all {len(state.pods)} pods run well with revision {revision}",
    )


def stalled_pod(facts: Facts) -> Pod | None:
    """A pod that is not ready although it has had enough time with the new template."""
    target = target_revision(facts)
    if facts.state.revisions.good == target:
        return None
    # Without a leader no pod is ready. With a new leader pods need a moment.
    ensemble = facts.state.ensemble
    led_since_ms = ensemble.leader_since_ms if ensemble is not None else 0
    for pod in facts.state.pods:
        if pod.revision != target or pod.ready or pod.terminating or _is_excused(facts, pod):
            continue
        since_ms = max(pod.created_ms, pod.unready_since_ms, pod.tried_since_ms, led_since_ms)
        if facts.state.now_ms - since_ms >= facts.desired.progress_deadline_ms:
            return pod
    return None


def _is_excused(facts: Facts, pod: Pod) -> bool:
    """Whether there is another reason than the template why the pod is not ready.

    Such pods are: a node with an empty disk that waits to be added; a learner, which first has to catch up; a
    drained pod; a pod whose member was removed, or that found a damaged disk of a removed member. So is a pod
    that Kubernetes cannot run, unless its template has other scheduling requirements than the good one. A pod
    that runs is not ready without a leader, unless it is the only voter.
    """
    state, ensemble, node = facts.state, facts.state.ensemble, pod.node
    if node is not None and (node.state == "waiting" or node.draining):
        return True
    if node is not None and node.member_id and ensemble is not None:
        member = ensemble.member(node.member_id)
        if member is None or not member.votes:
            return True
    if node is not None and node.corruption and ensemble is not None and not ensemble.at(pod.name):
        return True
    if facts.obstacle(pod) and pod.revision not in state.revisions.other_requirements:
        return True
    voters = {member.pod for member in state.previous.members if member.votes}
    return pod.running and ensemble is None and voters != {pod.name}


def roll_back(facts: Facts) -> Plan | None:
    """Goes back to the last good revision when pods do not start with the new one, or waits for a person."""
    if (skewed := incompatible_new_pod(facts)) is not None:
        return _give_up(facts, *skewed, "VersionSkew", "cannot work with the others")
    pod = stalled_pod(facts)
    if pod is None:
        return None
    trouble = pod.trouble or facts.obstacle(pod) or (pod.node.reason if pod.node else "")
    trouble = trouble or "it does not become ready"
    return _give_up(facts, pod, trouble, "UpgradeStalled", "does not come up")


def incompatible_new_pod(facts: Facts) -> tuple[Pod, str] | None:
    """A pod with the new template whose release must not work with the others, and why."""
    target = target_revision(facts)
    if facts.state.revisions.good == target:
        return None
    return incompatible_pod(facts, target)


def _give_up(facts: Facts, pod: Pod, trouble: str, reason: str, what: str) -> Plan:
    revisions, used = facts.state.revisions, level_in_use(facts)
    outrun = 0 < revisions.good_level < used
    known = bool(revisions.good) and revisions.good in revisions.known
    if facts.desired.on_failure is OnFailure.ROLLBACK and known and not outrun:
        return act(
            RejectRevision(
                facts.desired.revision, f"{pod.name}: {trouble}", revisions.resource_version
            ),
            "RollingBack",
            f"{pod.name} {what} with revision {pod.revision} ({trouble}); back to {revisions.good}",
            pod.name,
        )
    why = "onFailure is Pause" if known else "no earlier revision is known to be good"
    if known and outrun:
        why = (
            f"{revisions.good} cannot be used again: it supports feature level "
            f"{revisions.good_level}, and level {used} is in use"
        )
    return wait(
        reason,
        f"{pod.name} {what} with revision {pod.revision} ({trouble}); {why}: "
        "change the spec to go on",
        f"{pod.name}: {trouble}",
        target=pod.name,
    )


def explain_rollback(facts: Facts) -> Plan | None:
    """A rollback stays until the spec asks for something else."""
    good = target_revision(facts)
    if good == facts.desired.revision:
        return None
    return wait(
        "RolledBack",
        f"revision {facts.desired.revision} failed{rejection_reason(facts)}, and {good} runs in "
        "its place; change the spec to try again",
    )


def rejection_reason(facts: Facts) -> str:
    """Why a revision was rejected, in brackets; '' when that was not written down."""
    why = facts.state.revisions.why_rejected
    return f" ({why})" if why else ""


def answer_rollout_restart(facts: Facts) -> Plan | None:
    """`kubectl rollout restart` of a StatefulSet claims to restart its pods, but has no effect here."""
    return facts.first_possible(
        act(
            SetPodTemplate(stateful_set.name, stateful_set.revision, stateful_set.resource_version),
            ROLLOUT_RESTART_IGNORED,
            f"`kubectl rollout restart` ({stateful_set.restarted_at}) restarts no member: the operator "
            f"does, one by one, when asked by `kubectl raftkeeper restart {facts.state.name}`, or by the annotation "
            f"{labels.RESTART} of the RaftKeeperCluster with any new value",
            stateful_set.name,
        )
        for stateful_set in facts.state.stateful_sets
        if stateful_set.restarted_at and not stateful_set.deleting
    )


def set_pod_templates(facts: Facts) -> Plan | None:
    """Every StatefulSet gets the target's template before any pod is restarted for it."""
    target = target_revision(facts)
    outdated = [p for p in facts.state.stateful_sets if p.revision != target and not p.deleting]
    if not outdated:
        return None
    if facts.desired.strategy is Strategy.PAUSED:
        return wait("UpgradePaused", f"revision {target} waits: upgrade.strategy is Paused")
    if refusal := refuse_version(facts, target):
        return refusal
    if why := why_unprepared(facts):
        return wait("ObjectMissing", f"revision {target} waits: {why}")
    return facts.first_possible(
        act(
            SetPodTemplate(stateful_set.name, target, stateful_set.resource_version),
            "UpdatingPodTemplate",
            f"{stateful_set.name} gets the template of revision {target}; its pods follow one by one",
            stateful_set.name,
        )
        for stateful_set in outdated
    )

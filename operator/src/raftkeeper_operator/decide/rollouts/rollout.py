"""Rolling restart of outdated pods: broken pods first, then followers, and the leader last.

Each restart takes down a voter, and restarting the leader also causes an election. The
RollingUpdate strategy is unsuitable: it goes by ordinal regardless of who leads, proceeds even if
another member is down, and with one StatefulSet per zone would restart a pod in every zone
concurrently.

The StatefulSets therefore use OnDelete. `target_template.py` updates their template, and this
module decides when to restart each pod:

    broken pods ──► followers, zone by zone ──► leadership transfer ──► the former leader

A restarted pod must stay healthy for `minHealthySeconds` before the next restart. A pod that serves
no clients is deleted immediately; all others need the leader's permission (see `disruptions.py`).
The order is recomputed in every reconcile, because leadership can change at any time.

Observers take no part in this. `observers.py` restarts them after the voters.

A rollback is an ordinary rollout to a different target revision.
"""

from collections.abc import Sequence

from raftkeeper_operator.decide.availability.capacity import (
    is_held_by_cordon,
    is_restarting,
    lacks_room_on_new_revision,
    pod_competing_for_quota,
)
from raftkeeper_operator.decide.availability.disruptions import disrupt
from raftkeeper_operator.decide.availability.leaderless import leaderless_too_long
from raftkeeper_operator.decide.availability.leadership import best_new_leader
from raftkeeper_operator.decide.availability.local_volumes import why_restart_strands
from raftkeeper_operator.decide.availability.pod_obstacles import ANTI_AFFINITY
from raftkeeper_operator.decide.availability.quorum import known_voters, why_lost
from raftkeeper_operator.decide.availability.rejoining import stop_verdict, why_cannot_rejoin
from raftkeeper_operator.decide.availability.sites import is_forming
from raftkeeper_operator.decide.availability.version_skew import (
    hold_until_finalizable,
    reject_incompatible_version,
)
from raftkeeper_operator.decide.facts import Facts, quorum
from raftkeeper_operator.decide.lifecycle.apply_objects import missing_prerequisite
from raftkeeper_operator.decide.plan import DeletePod, EvictPod, Plan, TransferLeadership, act, wait
from raftkeeper_operator.decide.rollouts.change_order import precedes_outage
from raftkeeper_operator.decide.rollouts.rollback import incompatible_new_pod
from raftkeeper_operator.decide.rollouts.target_template import healthy_ms, target_revision
from raftkeeper_operator.observe.ensemble import Ensemble, Member
from raftkeeper_operator.observe.observed_state import BOOTSTRAP_SUFFIX, Pod


def roll_out(facts: Facts) -> Plan | None:
    """Return the plan that advances the rolling restart of outdated pods, or None if there is nothing to do."""
    target = target_revision(facts)
    stateful_sets = {
        stateful_set.name: stateful_set.revision for stateful_set in facts.state.stateful_sets
    }
    outdated = [
        pod
        for pod in facts.voter_pods
        if pod.revision != target == stateful_sets.get(pod.stateful_set)
    ]
    ensemble = facts.state.ensemble
    if (
        not ensemble
        or len(facts.own_voters(ensemble)) < facts.desired.replicas
        or is_forming(facts)
    ):
        # After a restore, some pods are outdated only because they still mount the backup's volumes. Leave these
        # pods running until all voters have joined, because a restart in an incomplete ensemble could cause an
        # outage.
        outdated = [pod for pod in outdated if pod.revision != target + BOOTSTRAP_SUFFIX]
    # Every restart below takes its pod from this list. `explain_held_rollout` reports the pods that are left out.
    outdated = [pod for pod in outdated if not why_restart_strands(facts, pod)]
    if not outdated:
        return None
    if facts.desired.strategy != "Auto":
        names = ", ".join(pod.name for pod in outdated)
        return wait(
            "UpgradePaused",
            f"{names} are outdated, and upgrade.strategy is {facts.desired.strategy}",
        )
    if rejection := reject_incompatible_version(facts, target):
        return rejection
    if why := missing_prerequisite(facts):
        return wait("ObjectMissing", f"rollout is blocked: {why}")
    if ensemble is None:
        return _without_leader(facts, outdated, target)
    if facts.terminating is not None:
        return wait("PodTerminating", f"{facts.terminating.name} is stopping")
    if (skewed := incompatible_new_pod(facts)) is not None:
        pod, why = skewed
        return wait("VersionSkew", f"rollout is blocked by {pod.name}: {why}", target=pod.name)
    return _with_leader(facts, ensemble, outdated, target)


# Rollout while the ensemble has no leader


def _without_leader(facts: Facts, outdated: list[Pod], target: str) -> Plan | None:
    """Advance a rollout while the ensemble has no leader, or report what holds it back."""
    # A pod on a failed node would not stop, so deleting it brings nothing back.
    outdated = [pod for pod in outdated if not pod.is_on_failed_node]
    plan = _replace_without_leader(facts, outdated, target)
    if plan is not None and plan.action is not None:
        return plan
    return _explain_hold(facts, outdated) or plan


def _replace_without_leader(facts: Facts, outdated: list[Pod], target: str) -> Plan | None:
    """Return the plan that replaces the next pod, or waits for the previous one.

    `_why_kept` decides which pods may get the target at all. Of these, the ones that are not running are replaced
    unless a new pod is starting. Running pods are replaced only if no pod is ready and there has been no leader for
    `LEADERLESS_TIMEOUT_MS`. Isolated pods serve nobody, and no leader is to be expected, so they are replaced at once.
    """
    replaceable = [pod for pod in outdated if not _why_kept(facts, pod)]
    for pod in facts.voter_pods:
        within_deadline = facts.state.now_ms - pod.created_ms < facts.desired.progress_deadline_ms
        # A pod without a node is not starting, and may be waiting for an outdated pod to be replaced.
        is_starting = not (pod.running or pod.unschedulable or pod.terminating)
        if pod.revision == target and is_starting and within_deadline:
            return wait("WaitingForPod", f"{pod.name} is starting", target=pod.name)
    for pod in replaceable:
        # This need not wait for another pod to stop, because it takes nothing from the quorum.
        if not pod.running and not pod.terminating:
            return _replace_broken(pod, "it is not running")
    if stopping := _stopping_pod(facts):
        return wait("PodTerminating", f"the rollout waits until {stopping.name} has stopped")
    if facts.is_isolated and outdated:
        # A recovery from moved volumes waits for this (`address_change.why_addresses_are_pending`).
        return _replace_broken(outdated[0], "it is isolated, and serves no clients")
    none_ready = not any(pod.ready for pod in facts.state.pods)
    if replaceable and none_ready and leaderless_too_long(facts):
        return _replace_broken(replaceable[0], "there is no leader and no pod is ready")
    return None


def _stopping_pod(facts: Facts) -> Pod | None:
    """Return a voter's pod that is about to be recreated. One on a failed node stays terminating for good."""
    stopping = (pod for pod in facts.voter_pods if pod.terminating)
    return next((pod for pod in stopping if not pod.is_on_failed_node), None)


def _explain_hold(facts: Facts, outdated: list[Pod]) -> Plan | None:
    """Report the first reason for which outdated pods keep their revision, or return None if none does."""
    reasons = {pod.name: _why_kept(facts, pod) for pod in outdated if not pod.terminating}
    why = next(filter(None, reasons.values()), "")
    if not why:
        return None
    names = [name for name, reason in reasons.items() if reason == why]
    message = f"the rollout is on hold for {', '.join(names)}: {why}"
    return wait("RolloutHeld", message, target=names[0])


def _why_kept(facts: Facts, pod: Pod) -> str:
    """Return why an outdated pod keeps its revision while there is no leader, or '' if it may get the target."""
    if pod.running and facts.has_other_sites:
        return "other sites may have a leader. If they have none, delete one pod at a time"
    if not pod.node_name:
        return ""  # it is of no use as it is, and has no node to lose
    if is_held_by_cordon(facts, pod):
        return f"node {pod.node_name} is cordoned, and no other is free. Uncordon it"
    if _restart_risks_last_copy(facts, pod):
        return "the last copies of the data keep their nodes until a majority of the voters is back"
    if pod.cannot_start:
        return ""  # its node is of no use to it, and the new template may be the repair
    if voter := _voter_that_needs_room_first(facts):
        return f"{voter} must first get a node with the new scheduling requirements"
    if precedes_outage(facts, target_revision(facts)):
        # This comes last, so that the command is named only if it would apply the change.
        return (
            "the change came before the outage. If it is the cause, revert it. If it is the "
            f"repair, apply it with `kubectl raftkeeper restart {facts.state.name}`"
        )
    return ""


def _voter_that_needs_room_first(facts: Facts) -> str:
    """Return the name of a voter's pod that has yet to show that new scheduling requirements fit, or ''.

    Even a repair may not fit. It would then cost every voter its node, and a rollback needs one on the old revision.
    """
    if target_revision(facts) not in facts.state.revisions.other_requirements:
        return ""
    if stopping := _stopping_pod(facts):
        return stopping.name
    for slot in facts.occupied_slots:
        if slot.stateful_set == facts.observer_set:
            continue
        if slot in facts.missing_slots:
            return slot.pod
        if not lacks_room_on_new_revision(facts, slot):
            continue
        # If the spec no longer keeps the voters apart, it is the outdated pods that keep this one off their nodes.
        other = facts.pod_at(slot)
        is_repelled = other is not None and ANTI_AFFINITY in other.unschedulable
        if facts.desired.requires_own_node or not is_repelled:
            return slot.pod
    return ""


def _restart_risks_last_copy(facts: Facts, pod: Pod) -> bool:
    """Return whether the pod may have the last copy of the data, and its successor may not fit on its node.

    That node would look empty, so nothing would keep a drain or an autoscaler from deleting it with its local volume.
    Unlike `why_restart_strands`, this covers what is not certain, such as larger requests.
    """
    if pod.cannot_start and not pod.running:
        return False  # a forced recovery needs this pod, and the new template may be the repair
    # A revert counts too, because the last good revision may never have run on this node.
    revisions = {pod.revision, target_revision(facts)}
    may_not_fit = bool(revisions & facts.state.revisions.other_requirements)
    return may_not_fit and _too_few_remain(facts)


def _too_few_remain(facts: Facts) -> bool:
    """Return whether so many voters have lost their data or their node that no restart can restore the quorum."""
    voters = known_voters(facts)
    # A pod that has yet to start does not count, because it may only need the new template.
    on_failed_nodes = {pod.name for pod in facts.voter_pods if pod.is_on_failed_node}
    gone = [voter for voter in voters if voter.pod in on_failed_nodes or why_lost(facts, voter)]
    return bool(gone) and len(voters) - len(gone) < quorum(len(voters))


def _replace_broken(pod: Pod, why: str) -> Plan:
    return act(
        DeletePod(pod.name, pod.uid),
        "ReplacingBrokenPod",
        f"recreating {pod.name} with the new template: {why}"
        + (f" ({pod.problem})" if pod.problem else ""),
        pod.name,
    )


# Rollout while the ensemble has a leader


def _with_leader(facts: Facts, ensemble: Ensemble, outdated: list[Pod], target: str) -> Plan:
    broken = [pod for pod in outdated if _is_broken(ensemble, pod)]
    stopped = [pod for pod in broken if not pod.running]
    if stopped and target == facts.state.revisions.good:
        # A rollback needs no proof from the last restarted pod, which may be down for an unrelated reason.
        return _replace_broken(stopped[0], "it is not running")
    if unsettled := _unsettled(facts, ensemble, target):
        problem = f"; it is not running: {unsettled.problem}" if unsettled.problem else ""
        work = f"; {unsettled.work}" if unsettled.work else ""
        return wait(
            "WaitingForPod",
            f"{unsettled.name} was restarted and must be healthy for "
            f"{facts.desired.min_healthy_ms // 1000}s before the next restart{problem}{work}",
            f"{unsettled.name} must be healthy",
            target=unsettled.name,
            recheck_ms=1_000,
        )
    if broken and (first := _awaits_trial(facts, broken[0])):
        return wait("WaitingForPod", f"{first} must start on the new revision first", target=first)
    if broken:
        why = "it is not running" if not broken[0].running else "it is not a member"
        return _replace_broken(broken[0], why)
    by_pod = [(pod, member) for pod in outdated if (member := _member_of(ensemble, pod))]
    if not by_pod:
        return _blocked(outdated[0], "a membership change is not committed")
    # Unhealthy members come first, because the restart may repair them. Followers complete one zone at a time.
    pod, member = min(
        by_pod,
        key=lambda item: (
            facts.healthy(item[1]),
            not (facts.healthy(item[1]) or stop_verdict(facts, item[1]).safe),
            item[1].id == ensemble.leader_id,
            item[1].votes,
            item[0].stateful_set,
            -item[0].ordinal,
        ),
    )
    if facts.healthy(member) and (held := hold_until_finalizable(facts, ensemble, pod)):
        return held
    return _restart(facts, ensemble, pod, member, target)


def _awaits_trial(facts: Facts, pod: Pod) -> str:
    """Return the voter that must first show that the target starts, if `pod` may only be restarting its container.

    Such a pod is back within seconds on its old revision. On an untried one, it may never be.
    """
    target = target_revision(facts)
    is_untried = facts.state.revisions.good not in {"", target}
    if not is_untried or pod.running or pod.cannot_start or not pod.node_name:
        return ""
    for slot in facts.occupied_slots:
        if slot.stateful_set == facts.observer_set:
            continue
        other = facts.pod_at(slot)
        # A pod that Kubernetes refuses, or one on a dead node, tries nothing.
        is_about_to_try = is_restarting(facts, slot) and not facts.creation_error(slot)
        has_failed = other is not None and other.revision == target and other.cannot_start
        if is_about_to_try or has_failed:
            return slot.pod
    return ""


def _is_broken(ensemble: Ensemble, pod: Pod) -> bool:
    """Return whether the pod can be deleted without affecting the ensemble.

    A member that is in contact with the leader counts as running, regardless of its pod's observed
    state. A removed member is still needed until its removal commits, because the commit may
    require its vote.
    """
    member = _member_of(ensemble, pod)
    if member is None:
        return ensemble.settled
    return not (pod.running or member.active)


def _unsettled(facts: Facts, ensemble: Ensemble, target: str) -> Pod | None:
    """Return a restarted member pod that has not yet been healthy for `minHealthySeconds`, or None.

    Outdated pods that have just become ready count too, because the spec may have changed again since they were
    restarted. A draining pod does not have to wait, because it is unready on purpose.
    """
    for pod in facts.voter_pods:
        drained = pod.node is not None and pod.node.draining and not pod.ready
        settled = drained or healthy_ms(facts, pod) >= facts.desired.min_healthy_ms
        if pod.revision != target and (settled or not pod.ready):
            continue
        member = _member_of(ensemble, pod)
        if member is None:
            continue
        if not settled or not facts.healthy(member):
            return pod
    return None


def _member_of(ensemble: Ensemble, pod: Pod) -> Member | None:
    """Return the pod's member, found by the ID that its node reports, or by pod name if it reports none yet."""
    if pod.node is not None and pod.node.state != "starting":
        return ensemble.member(pod.node.member_id)
    return next(iter(ensemble.at(pod.name)), None)


def _restart(facts: Facts, ensemble: Ensemble, pod: Pod, member: Member, target: str) -> Plan:
    """Return the next step in restarting a running member: the grant, a leadership transfer, or the eviction."""
    joining = facts.learners(ensemble) or any(
        m.active and not m.caught_up for m in ensemble.members if m.is_foreign
    )
    if ensemble.voters == (member,) and ensemble.settled and not joining:
        # The leader never lets its only voter stop, so its verdict is not asked. The outage must still end.
        if blocker := why_cannot_rejoin(facts, member):
            return _blocked(pod, blocker)
        if is_held_by_cordon(facts, pod):
            return _blocked(pod, f"it is the only voter, and node {pod.node_name} is cordoned")
        if competitor := pod_competing_for_quota(facts, pod):
            # That pod could take the voter's share of the quota, and without a leader it may never give way.
            return _blocked(pod, f"it is the only voter, and {competitor} cannot be created")
        return act(
            DeletePod(pod.name, pod.uid),
            "RestartingPod",
            f"{pod.name} is the only voter; the cluster is down while it restarts",
            pod.name,
        )
    is_healthy = facts.healthy(member)
    refused = [one.pod for one in facts.learners(ensemble) if one.pod in facts.rejections]
    if refused and is_healthy and facts.state.budget:
        # The budget counts the learner, so every eviction would fail, and the retries would keep Stalled unset.
        return _blocked(pod, f"the pod of learner {refused[0]} cannot be created")
    why = "with the new template" if is_healthy else "first, because it is unhealthy and outdated"
    plan = act(
        EvictPod(pod.name, pod.uid), "RestartingPod", f"restarting {pod.name} {why}", pod.name
    )
    if member.id == ensemble.leader_id:
        # An outdated voter would have to transfer leadership again. So would one that is due for removal, but there
        # may be no other, because a scale-up can wait for this rollout. `best_new_leader` takes it last.
        updated = [
            voter
            for voter in ensemble.voters
            if voter.is_foreign or ((other := facts.pod_of(voter)) and other.revision == target)
        ]
        candidates = updated if is_healthy else ensemble.voters
        plan = transfer_leadership(facts, ensemble, pod, member, candidates)
    return disrupt(facts, ensemble, member, plan)


def transfer_leadership(
    facts: Facts, ensemble: Ensemble, pod: Pod, leader: Member, candidates: Sequence[Member]
) -> Plan:
    """Transfer leadership to the best candidate, so that the pod can be restarted."""
    new_leader = best_new_leader(facts, ensemble, lambda member: member in candidates)
    if new_leader is None:
        return _blocked(pod, "it is the leader, and no other voter can take over")
    return act(
        TransferLeadership(leader.id, new_leader.id, ensemble.term),
        "TransferringLeadership",
        f"transferring leadership from outdated pod {pod.name} to {new_leader.pod}",
        pod.name,
    )


def _blocked(pod: Pod, why: str) -> Plan:
    message = f"{pod.name} is outdated but cannot be restarted now: {why}"
    return wait("DisruptionBlocked", message, why, target=pod.name, recheck_ms=1_000)

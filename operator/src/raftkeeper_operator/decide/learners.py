"""The life of a learner: a waiting node is added, catches up, and becomes a voter; or it is removed.

There is one learner at a time. Each is brought to its end before the next one is added.
"""

from raftkeeper_operator.decide.apply_objects import raise_budget
from raftkeeper_operator.decide.disruption_check import allows_promotion, change_blockers
from raftkeeper_operator.decide.facts import Facts, Slot, names
from raftkeeper_operator.decide.plan import (
    AddLearner,
    DeletePod,
    Plan,
    PromoteLearner,
    RemoveMember,
    ReplaceMember,
    act,
    wait,
)
from raftkeeper_operator.decide.version_skew import why_incompatible
from raftkeeper_operator.observe.ensemble import Ensemble, Member
from raftkeeper_operator.observe.observed_state import Pod


def add_learner(facts: Facts, ensemble: Ensemble, slot: Slot, pod: Pod, why: str) -> Plan | None:
    """Adds a waiting node as a learner, one at a time. None: it is a member already."""
    node = pod.node
    if node is None or ensemble.of_incarnation(node.incarnation) is not None:
        return None
    if incompatible := why_incompatible(facts, pod):
        return wait("VersionSkew", f"{slot.pod} cannot be added: {incompatible}", target=slot.pod)
    order = facts.order
    if order is not None and node.recovery_epoch < order.epoch:
        # The node would set aside at its next start what it gets from this ensemble now.
        return act(
            DeletePod(pod.name, pod.uid),
            "RestartingForRecovery",
            f"{pod.name} does not know of recovery {order.epoch} yet; it is restarted before it is added",
            pod.name,
        )
    blockers = list(change_blockers(ensemble))
    blockers += [f"learner {m.id} is catching up" for m in ensemble.members if not m.votes]
    if blockers:
        return wait("ChangeInProgress", f"{slot.pod}: {blockers[0]}", *blockers, target=slot.pod)
    return act(
        AddLearner(
            slot.pod,
            facts.address(slot),
            node.incarnation,
            facts.zone_of(pod),
            ensemble.config_index,
        ),
        "AddingLearner",
        f"{slot.pod} has an empty disk and becomes a learner: {why}",
        slot.pod,
    )


def finish_learners(facts: Facts) -> Plan | None:
    """Promotes a learner, replaces a lost voter by it, or removes it. Waits while it is catching up."""
    ensemble = facts.state.ensemble
    if ensemble is None:
        return None
    occupied = facts.members_by_slot(ensemble)
    learners = [
        (slot, member)
        for slot, members in sorted(occupied.items(), key=lambda item: item[0].pod)
        for member in members
        if not member.votes
    ]
    if not learners:
        return None
    if blockers := change_blockers(ensemble):
        return wait("ChangeInProgress", f"learners: {blockers[0]}", *blockers)
    plans = [_finish(facts, ensemble, slot, member) for slot, member in learners]
    return next((plan for plan in plans if plan.action is not None), plans[0])


def _finish(facts: Facts, ensemble: Ensemble, slot: Slot, learner: Member) -> Plan:
    if why := _why_given_up(facts, slot, learner):
        return act(
            RemoveMember(learner.id, ensemble.config_index),
            "RemovingLearner",
            f"learner {learner.id} of {slot.pod} is removed: {why}",
            slot.pod,
        )
    pod = facts.pod_of(learner)
    if not learner.caught_up or pod is None or pod.terminating:
        return wait(
            "LearnerCatchingUp",
            f"member {learner.id} of {slot.pod} is catching up: "
            f"it has {learner.match_index} of {ensemble.commit_index}",
            f"{slot.pod} must catch up",
            target=slot.pod,
        )
    if not pod.ready and not (pod.node is not None and pod.node.draining):
        # From its promotion on, the time that the member needs to become ready counts for the rollout.
        trouble = (
            pod.node.reason if pod.node is not None else ""
        ) or "its readiness probe has not succeeded yet"
        return wait(
            "LearnerNotReady",
            f"member {learner.id} of {slot.pod} has caught up and is not ready: {trouble}",
            f"{slot.pod} must become ready",
            target=slot.pod,
            recheck_ms=1_000,
        )
    old = next((member for member in ensemble.at(slot.pod) if member.votes), None)
    if not allows_promotion(facts, ensemble, old.id if old else 0):
        unwell = names(voter for voter in ensemble.voters if not facts.healthy(voter))
        return wait(
            "MemberDown",
            f"member {learner.id} of {slot.pod} cannot become a voter yet; not healthy: {unwell}",
            f"must be healthy again: {unwell}",
            target=slot.pod,
        )
    if old is not None:
        return act(
            ReplaceMember(old.id, learner.id, ensemble.config_index),
            "ReplacingMember",
            f"member {learner.id} takes the place of {old.id}, whose volume is gone ({slot.pod})",
            slot.pod,
        )
    if budget := raise_budget(facts, len(ensemble.voters) + 1):
        return budget
    return act(
        PromoteLearner(learner.id, ensemble.config_index),
        "PromotingLearner",
        f"member {learner.id} of {slot.pod} has caught up and becomes a voter",
        slot.pod,
    )


def _why_given_up(facts: Facts, slot: Slot, learner: Member) -> str:
    """Why the learner can never become a voter; '' when it can."""
    pod = facts.pod_at(slot)
    if pod is not None and pod.node is not None:
        if pod.node.incarnation not in {"", learner.incarnation}:
            return "its pod has another disk now"
        if pod.node.member_id not in {0, learner.id}:
            return f"its disk has the id {pod.node.member_id}, which was removed"
        if pod.node.corruption:
            return f"its disk is damaged: {pod.node.corruption}"
    if gone := [volume.name for volume in facts.volumes_at(slot) if facts.is_given_up(volume)]:
        return f"its volume {gone[0]} is lost, or the node that holds it is gone"
    ensemble = facts.state.ensemble
    taken = [m for m in ensemble.at(slot.pod) if m.votes] if ensemble is not None else []
    if slot not in facts.wanted_slots and not taken:
        return "the spec no longer asks for it"
    return ""

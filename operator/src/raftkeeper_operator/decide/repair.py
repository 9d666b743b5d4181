"""Replaces members whose disks were lost or damaged.

A pod with an empty disk joins as a new member, and replaces the old one when it has caught up. A pod that cannot
get to its disk has to get another one. So its member is removed first, and then no membership names the disk, and
it can be deleted (`volumes.py`).
"""

from raftkeeper_operator.decide.disruption_check import removal_blockers
from raftkeeper_operator.decide.facts import Facts, Slot
from raftkeeper_operator.decide.learners import add_learner
from raftkeeper_operator.decide.plan import (
    Plan,
    RemoveMember,
    act,
    wait,
)
from raftkeeper_operator.observe.ensemble import Ensemble, Member
from raftkeeper_operator.observe.observed_state import Pod


def repair_lost_volumes(facts: Facts) -> Plan | None:
    """Replaces voters whose pods now have another disk."""
    ensemble = facts.state.ensemble
    if ensemble is None:
        return None
    blocked = None
    for slot, members in facts.members_by_slot(ensemble).items():
        pod = facts.pod_at(slot)
        old = next((member for member in members if member.votes), None)
        if pod is None or pod.terminating or pod.node is None or old is None:
            continue
        # If the leader hears the voter, the observed state of its pod is out of date.
        if old.active or not facts.has_other_disk(old):
            continue
        plan = None
        if slot not in facts.wanted_slots:
            why = "its volume is gone, and the spec does not need it"
            plan = _remove(facts, ensemble, slot, old, why)
        elif pod.node.state == "waiting":
            why = f"the volume of member {old.id} is gone"
            plan = add_learner(facts, ensemble, slot, pod, why)
        if plan is not None and plan.action is not None:
            return plan
        blocked = blocked or plan
    return blocked


def give_up_lost_disks(facts: Facts) -> Plan | None:
    """Removes a voter whose disk was unavailable for `replaceAfter`; later it is added again with an empty
    disk.

    A disk counts as available if its Kubernetes node exists, even if that node is cordoned, full or not ready.
    It also counts as available while its whole zone is down: it comes back with the zone, and there is no other
    place for it. A member that has lost one of its two volumes is removed at once.
    """
    ensemble = facts.state.ensemble
    patience_ms = facts.desired.replace_after_ms
    if ensemble is None:
        return None
    blocked = None
    for slot, members in facts.members_by_slot(ensemble).items():
        old = next((member for member in members if member.votes), None)
        pod = facts.pod_at(slot)
        if old is None or len(members) > 1 or pod is None or not pod.unready_since_ms:
            continue
        half = _which_half_is_new(facts, slot, pod, old)
        trouble, since_ms = _why_out_of_reach(facts, slot, pod)
        trouble = half or trouble
        if not trouble or (patience_ms is None and not half):
            continue
        left_ms = since_ms + (patience_ms or 0) - facts.state.now_ms
        left_ms = 0 if half else left_ms
        if left_ms > 0:
            blocked = blocked or wait(
                "VolumeUnavailable",
                f"member {old.id} of {slot.pod} is removed in {left_ms // 1000} s: {trouble}",
                f"{slot.pod} may still come back",
                target=slot.pod,
                recheck_ms=left_ms,
            )
            continue
        plan = _remove(facts, ensemble, slot, old, trouble)
        if plan.action is not None:
            return plan
        blocked = blocked or plan
    return blocked


def _which_half_is_new(facts: Facts, slot: Slot, pod: Pod, old: Member) -> str:
    """Why the two volumes do not belong together: one is the member's, the other has never been used. ''
    otherwise.
    """
    volumes = facts.volumes_at(slot)
    if pod.node is None or not pod.node.corruption or len(volumes) < 2:
        return ""
    new = [volume for volume in volumes if not volume.member_id]
    kept = [volume for volume in volumes if volume.member_id == old.id]
    if len(new) != 1 or len(kept) != 1:
        return ""
    return f"its volume {new[0].name} is new, and {kept[0].name} is of no use without the old one"


def _why_out_of_reach(facts: Facts, slot: Slot, pod: Pod) -> tuple[str, int]:
    """Why the disk is unavailable, and since when; '' when it is there, or will be as soon as the pod runs."""
    since_ms = pod.unready_since_ms
    if pod.node is not None and pod.node.corruption:
        return f"its disk is damaged: {pod.node.corruption}", since_ms
    stateful_set = facts.state.stateful_set(slot.stateful_set)
    for volume in facts.volumes_at(slot):
        zone = (stateful_set.zone if stateful_set else "") or volume.zone
        if zone and zone not in facts.state.live_zones:
            return "", 0
        if volume.lost:
            # A Node object may be deleted and created again while its pod has been waiting for long.
            since_ms = max(since_ms, volume.lost_since_ms)
            return f"its volume {volume.name} is lost, or the node that holds it is gone", since_ms
    return "", 0


def _remove(facts: Facts, ensemble: Ensemble, slot: Slot, old: Member, why: str) -> Plan:
    if blockers := removal_blockers(facts, ensemble, old):
        return wait(
            "MemberDown",
            f"member {old.id} of {slot.pod} cannot be removed yet ({why}): {blockers[0]}",
            *blockers,
            target=slot.pod,
        )
    return act(
        RemoveMember(old.id, ensemble.config_index),
        "RemovingLostMember",
        f"member {old.id} of {slot.pod} is removed: {why}",
        slot.pod,
    )

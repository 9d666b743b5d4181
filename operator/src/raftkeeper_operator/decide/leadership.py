"""Which member should lead: by request of a person, or by the preferred zones of the spec. Leadership moves
only between healthy voters.
"""

from collections.abc import Callable

from raftkeeper_operator.decide.disruption_check import LEADER_SETTLE_MS, change_blockers
from raftkeeper_operator.decide.facts import Facts, Slot
from raftkeeper_operator.decide.plan import Plan, TransferLeadership, UpdateMember, act, wait
from raftkeeper_operator.observe.ensemble import Ensemble, Member


def best_new_leader(
    facts: Facts, ensemble: Ensemble, eligible: Callable[[Member], bool]
) -> Member | None:
    """The healthy voter that should lead next. Preferred are voters that stay, then those that are eligible,
    then those in a preferred zone, then those with a higher priority, then those with the longest log.
    """
    candidates = [
        member
        for member in ensemble.voters
        if member.id != ensemble.leader_id and facts.healthy(member) and eligible(member)
    ]
    preferred = facts.desired.leader_zones
    return max(
        candidates,
        key=lambda m: (
            stays(facts, m),
            not m.ineligible,
            m.zone in preferred,
            m.priority,
            m.match_index,
            -m.id,
        ),
        default=None,
    )


def answer_transfer_request(facts: Facts) -> Plan | None:
    """Transfers leadership because a person has asked for it."""
    request = facts.state.transfer_request
    ensemble = facts.state.ensemble
    if request is None or ensemble is None:
        return None
    if blockers := change_blockers(ensemble):
        return wait("ChangeInProgress", f"leadership: {blockers[0]}", *blockers)
    leader = ensemble.member(ensemble.leader_id)
    if leader is not None and request.pod == leader.pod:
        new_leader: Member | None = leader
    else:
        new_leader = best_new_leader(
            facts, ensemble, lambda member: request.pod in {"", member.pod}
        )
    if new_leader is None:
        wished = request.pod or "a healthy voter"
        return wait(
            "NoEligibleLeader",
            f"{wished} was asked to lead and cannot: it must be a voter, ready and caught up",
            target=request.pod,
        )
    return act(
        TransferLeadership(ensemble.leader_id, new_leader.id, ensemble.term, request.token),
        "TransferringLeadership",
        f"{new_leader.pod} was asked to lead",
        new_leader.pod,
    )


def move_leader(facts: Facts) -> Plan | None:
    """Moves the leader to a preferred zone, when all voters have been healthy for a while."""
    ensemble = facts.state.ensemble
    preferred = facts.desired.leader_zones
    if ensemble is None or not preferred or change_blockers(ensemble):
        return None
    leader = ensemble.member(ensemble.leader_id)
    if leader is None or leader.zone in preferred:
        return None
    if not all(facts.healthy(voter) for voter in ensemble.voters) or facts.terminating:
        return None
    if facts.state.now_ms - ensemble.leader_since_ms < LEADER_SETTLE_MS:
        return None
    new_leader = best_new_leader(
        facts,
        ensemble,
        lambda member: member.zone in preferred and stays(facts, member) and not member.ineligible,
    )
    if new_leader is None:
        return None
    return act(
        TransferLeadership(leader.id, new_leader.id, ensemble.term),
        "MovingLeader",
        f"{new_leader.pod} is in zone {new_leader.zone}, where the leader should be",
        new_leader.pod,
    )


def stays(facts: Facts, member: Member) -> bool:
    """Whether the member is wanted and not drained. A member that is about to go would have to hand over again
    at once.
    """
    pod = facts.pod_of(member)
    is_drained = pod is not None and pod.node is not None and pod.node.draining
    is_wanted = Slot.of(member.pod) in facts.wanted_slots or not facts.is_ours(member)
    return is_wanted and not is_drained


def update_member_zones(facts: Facts) -> Plan | None:
    """Corrects the zone of a member in the membership. A node knows its zone only if its StatefulSet has one,
    and the membership counts more than the node's configuration.
    """
    ensemble = facts.state.ensemble
    if ensemble is None or change_blockers(ensemble):
        return None
    for member in ensemble.members:
        pod = facts.pod_of(member)
        if pod is None or not (zone := facts.zone_of(pod)) or zone == member.zone:
            continue
        return act(
            UpdateMember(member.id, zone, ensemble.config_index),
            "UpdatingMemberZone",
            f"member {member.id} of {member.pod} is in zone {zone}",
            member.pod,
        )
    return None

"""Checks whether a member can be stopped without an outage. When in doubt, the stop is reported as unsafe."""

from collections.abc import Sequence

from raftkeeper.diagnostics.reports import MemberState, StopCheck
from raftkeeper.protocol.admin_models.member import Summary
from raftkeeper.wording import count


def check_stop(
    member: MemberState, members: Sequence[MemberState], leader: Summary | None
) -> StopCheck:
    """Return the effect of stopping `member`, which is one of `members`.

    `leader` is None if the leader did not respond.
    """
    voters = [one for one in members if one.voter]
    quorum = len(voters) // 2 + 1
    # A drained voter still votes. One that did not respond may have a fault that only the leader has heard of.
    healthy = [
        voter
        for voter in voters
        if voter.in_sync and not voter.problems and (voter.reachable or not voter.ineligible)
    ]
    others = [one for one in members if one.id != member.id]
    serving = [one for one in others if one.state and one.state.is_serving]
    remaining = [voter for voter in healthy if voter.id != member.id]
    safe = False
    if leader is None:
        has_leader = any(one.reachable and one.summary and one.summary.leader_id for one in members)
        reason = (
            "the leader did not respond, so it is unknown which voters are in sync"
            if has_leader
            else "no reachable member has a leader, and an election may need every running voter"
        )
    elif leader.is_joint:
        reason = "a membership change is in progress, and needs a quorum of the old and new voters"
    elif not member.voter:
        safe, reason = True, "it is a learner, so it does not count toward the quorum"
    else:
        safe = len(remaining) >= quorum
        reason = (
            f"{len(remaining)} of {count(len(voters), 'voter')} would remain healthy, "
            f"and the quorum is {quorum}"
        )
        for voter in voters:
            if voter.problems and voter.id != member.id:
                reason += f"; member {voter.id} {' and '.join(voter.problems)}"
    if safe and not serving:
        safe = False
        reasons = (f"member {one.id} {_why_not_serving(one)}" for one in others)
        reason = "; ".join(["no other member is known to accept clients", *reasons])
    effects = _effects(member, remaining, serving, quorum) if safe else []
    return StopCheck(
        member_id=member.id,
        safe=safe,
        reason=reason,
        voters=len(voters),
        quorum=quorum,
        healthy_voters=len(healthy) if leader else None,
        healthy_voters_after=len(remaining) if leader else None,
        effects=tuple(effects),
    )


def _why_not_serving(member: MemberState) -> str:
    return "did not respond" if member.state is None else member.state.fault or "is drained"


def _effects(
    member: MemberState,
    remaining: Sequence[MemberState],
    serving: Sequence[MemberState],
    quorum: int,
) -> list[str]:
    effects = []
    if not any(one.voter for one in serving):
        effects.append(
            "Only observers will accept clients. Check that the clients know their addresses."
        )
    elif len(serving) == 1:
        effects.append(f"Only member {serving[0].id} will accept clients.")
    if member.voter and len(remaining) == quorum:
        effects.append("The ensemble cannot tolerate another failure until this member is back.")
    if member.role == "leader":
        effects.append("It is the leader. Writes pause briefly while another member takes over.")
    if member.reachable and member.summary and member.summary.connections:
        clients = count(member.summary.connections, "client")
        effects.append(f"{clients} must reconnect to another member.")
    effects += [
        f"Member {voter.id} did not respond to this check, but the leader reports it in sync."
        for voter in remaining
        if not voter.reachable
    ]
    return effects

"""Applies the rule of `protocol.disruption` to what this member knows of the ensemble."""

from collections.abc import Sequence

from raftkeeper.protocol.disruption import Disruption, GrantStatus, Standing, check_disruption
from raftkeeper.protocol.member_reports import DRAINED, LOST_FILES, SLOW_DISK, UNLINKED, describe
from raftkeeper.protocol.problems import NOT_IN_SYNC
from raftkeeper.server.ensemble.views import EnsembleStatus, MemberStatus


def describe_grant(status: EnsembleStatus) -> GrantStatus | None:
    """Return the current disruption grant, or None if there is none."""
    if (grant := status.grant) is None:
        return None
    return GrantStatus(member_id=grant.member, holder=grant.holder, granted_ms=grant.granted_ms)


def standing_of(member: MemberStatus, config_index: int = 0) -> Standing:
    """Return a member's health, and whether it has stored `config_index`. This is meaningful only on the leader."""
    fault = ""
    in_contact = member.link_up and member.active
    # The member's own report comes first, because it is the cause if the member also lags.
    if in_contact and member.ineligible not in {"", DRAINED, SLOW_DISK, UNLINKED}:
        fault = f"reports a fault ({describe(member.ineligible or '')})"
    elif not (in_contact and member.caught_up):
        fault = NOT_IN_SYNC
    votes = member.role != "learner"
    is_drained, has_stored = member.ineligible == DRAINED, (member.match_index or 0) >= config_index
    return Standing(
        member.id,
        votes,
        bool(member.active),
        fault,
        is_drained,
        has_stored,
        member.unlinked,
        describe(member.restart_blocker),
        has_lost_files=member.restart_blocker == LOST_FILES,
    )


def judge_disruption(
    member: MemberStatus,
    members: Sequence[MemberStatus],
    status: EnsembleStatus,
    *,
    removal: bool = False,
    new_files: bool = False,
) -> Disruption | None:
    """Return whether `member` may be stopped or removed now, or None if this member is not the leader."""
    if status.leader_id != status.member_id:
        return None
    is_uncommitted = status.is_joint or status.config_index > status.commit_index
    return check_disruption(
        standing_of(member),
        [standing_of(one, status.config_index) for one in members],
        describe_grant(status),
        removal=removal,
        is_changing=is_uncommitted or bool(status.transferring),
        is_leader_new=status.is_leader_new,
        new_files=new_files,
    )

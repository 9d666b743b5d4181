"""Checks of the invariants that a `RaftCore` must always satisfy.

Core-level simulations and tests call `check_core` after every step. It is too slow for production, where the core
checks each invariant only at the point where it relies on it.

Each invariant has a stable number, which implies no order. Invariants 12 to 15 concern only the log and are checked
in `RaftLog.check`. The next free number is 32.
"""

from raftkeeper.raft.core import RaftCore
from raftkeeper.raft.errors import invariant
from raftkeeper.raft.messages import NO_MEMBER, Role


def check_core(core: RaftCore) -> None:
    """Raise InvariantViolation unless the core satisfies every invariant."""
    _check_indexes(core)
    _check_role(core)
    _check_leader(core)
    _check_ready(core)
    core.log.check()


def _check_indexes(core: RaftCore) -> None:
    log = core.log
    invariant(core.applied_index <= core.commit_index, "1: only committed entries are applied")
    invariant(core.commit_index <= log.last_index, "2: commit_index is within the log")
    invariant(core.persisted_index <= log.last_index, "3: persisted_index is within the log")
    invariant(
        core.buffered_index <= core.persisting_index,
        "4: only entries passed to the driver are buffered",
    )
    invariant(core.persisted_index >= log.first_index - 1, "31: only durable entries are compacted")
    invariant(log.first_index <= log.last_index + 1, "5: the log length is not negative")
    invariant(core.applied_index >= log.first_index - 1, "6: only applied entries are compacted")
    invariant(
        core.applied_index <= core.applying_index <= min(core.commit_index, core.persisting_index),
        "25: only committed entries that are being persisted are passed to the driver to apply",
    )
    invariant((log.term_at(log.last_index) or 0) <= core.term, "7: no entry has a future term")
    invariant(
        log.first_index <= log.first_cached <= core.persisted_index + 1,
        "16: entries that are not durable are cached",
    )
    invariant(
        core.persisted_index <= core.persisting_index <= log.last_index,
        "26: only entries passed to the driver are durable",
    )


def _check_role(core: RaftCore) -> None:
    me, role = core.config.member_id, core.role
    is_leader = role is Role.LEADER
    is_candidate = role in (Role.PRE_CANDIDATE, Role.CANDIDATE)
    invariant(
        is_leader == (core.leader_id == me),
        "8: leader_id is this member exactly when it is the leader",
    )
    invariant(
        role not in (Role.CANDIDATE, Role.LEADER) or core.vote == me,
        "9: candidates and leaders have voted for themselves",
    )
    invariant(
        not is_candidate or core.leader_id == NO_MEMBER,
        "10: a candidate has no leader",
    )
    invariant(core.term > 0 or core.vote == NO_MEMBER, "11: there is no vote in term 0")
    invariant(
        is_leader == (core.leader is not None), "17: leader state exists only in the leader role"
    )
    invariant(
        is_candidate == (core.candidate is not None),
        "24: candidate state exists only in a candidate role",
    )
    invariant(
        core.may_propose == (is_leader and not core.transferee),
        "28: a leader accepts proposals unless a transfer is in progress",
    )


def _check_ready(core: RaftCore) -> None:
    """Check that `may_have_ready` is set whenever work is pending.

    Otherwise the driver would not pick up the work until the next tick.
    """
    leader = core.leader
    has_reads = (
        leader.reads.waiting and leader.has_committed_in_term
        if leader
        else core.follower.reads.waiting
    )
    has_work = (
        core.messages
        or core.messages_after_persist
        or core.persisting_index < core.log.last_index
        or core.applying_index
        < min(core.commit_index, max(core.persisted_index, core.buffered_index))
        or core.reads_granted
        or core.reads_failed
        or core.disk_reads
        or core.restored_snapshot
        or core.reset_election_timeout
        or core.follower.fetch_due
        or has_reads
        or (leader is not None and leader.appends_due)
    )
    invariant(
        core.may_have_ready or not has_work, "27: may_have_ready is set whenever work is pending"
    )


def _check_leader(core: RaftCore) -> None:
    leader = core.leader
    if leader is None:
        return
    invariant(core.log.last_term == core.term, "18: a leader's last entry is from its own term")
    leaving = leader.followers.keys() - core.members
    invariant(
        core.members <= leader.followers.keys(), "19: a leader replicates to all other members"
    )
    invariant(
        not leaving or leader.change_open,
        "20: a leader replicates to a non-member only during its removal",
    )
    invariant(
        not (leader.partners and leader.change_open),
        "29: a leader has no partners during a membership change",
    )
    invariant(
        not leader.reads.uncommitted or leader.reads.uncommitted[0][0] > core.commit_index,
        "30: a confirmed read is granted as soon as its index is committed",
    )
    for member, progress in leader.followers.items():
        invariant(
            leader.match.get(member, 0) == progress.match_index,
            f"21: the quorum match index of member {member} equals its progress",
        )
        invariant(
            0 <= progress.match_index < progress.next_index <= core.last_index + 1,
            f"22: next_index of member {member} is after match_index and within the log",
        )
        invariant(
            progress.in_flight <= core.config.window_count,
            f"23: the messages in flight to member {member} fit in the window",
        )

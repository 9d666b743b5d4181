"""The invariants of a whole core, by number.

`check_core` reads everything, so it is too slow for every message in production. There the core checks only
what it is about to rely on. The simulator and the tests call `check_core` after every step.

A number is the name of an invariant, and says nothing about order. 12 to 15 are about the log alone, so they
stand in `RaftLog.check`. All others are here. The next new one is 29.
"""

from raftkeeper.raft.core import RaftCore
from raftkeeper.raft.errors import invariant
from raftkeeper.raft.messages import NO_MEMBER, Role


def check_core(core: RaftCore) -> None:
    """Every property of one member's core."""
    _check_indexes(core)
    _check_role(core)
    _check_leader(core)
    _check_ready(core)
    core.log.check()


def _check_indexes(core: RaftCore) -> None:
    log = core.log
    invariant(core.applied_index <= core.commit_index, "1: only committed entries are applied")
    invariant(core.commit_index <= log.last_index, "2: only entries of the log are committed")
    invariant(core.persisted_index <= log.last_index, "3: only entries of the log are durable")
    invariant(core.applied_index <= core.persisted_index, "4: only durable entries are applied")
    invariant(log.first_index <= log.last_index + 1, "5: the log has no negative length")
    invariant(core.applied_index >= log.first_index - 1, "6: nothing unapplied is compacted")
    invariant(
        core.applied_index <= core.applying_index <= min(core.commit_index, core.persisted_index),
        "25: only what is committed and durable is given out to be applied",
    )
    invariant((log.term_at(log.last_index) or 0) <= core.term, "7: no entry is of a term to come")
    invariant(
        log.first_index <= log.first_cached <= core.persisted_index + 1,
        "16: what is not durable is in memory",
    )
    invariant(
        core.persisted_index <= core.persisting_index <= log.last_index,
        "26: only what was given out for the disk is durable",
    )


def _check_role(core: RaftCore) -> None:
    me, role = core.config.member_id, core.role
    is_leader = role is Role.LEADER
    is_candidate = role in (Role.PRE_CANDIDATE, Role.CANDIDATE)
    invariant(
        is_leader == (core.leader_id == me), "8: the leader, and nobody else, takes itself for it"
    )
    invariant(
        role not in (Role.CANDIDATE, Role.LEADER) or core.vote == me,
        "9: candidates and leaders have voted for themselves",
    )
    invariant(
        not is_candidate or core.leader_id == NO_MEMBER,
        "10: a candidate knows no leader",
    )
    invariant(core.term > 0 or core.vote == NO_MEMBER, "11: there is no vote in term 0")
    invariant(is_leader == (core.leader is not None), "17: a leadership ends with its term")
    invariant(is_candidate == (core.candidate is not None), "24: an election ends with its role")
    invariant(
        core.may_propose == (is_leader and not core.transferee),
        "28: a leader proposes unless it hands over",
    )


def _check_ready(core: RaftCore) -> None:
    """The driver asks for no Ready while `may_have_ready` is false. What is not announced would wait for a tick."""
    leader = core.leader
    has_reads = (
        leader.reads.waiting and leader.has_committed_in_term
        if leader
        else core.follower.reads.waiting
    )
    waits = (
        core.messages
        or core.messages_after_persist
        or core.persisting_index < core.log.last_index
        or core.applying_index < min(core.commit_index, core.persisted_index)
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
        core.may_have_ready or not waits, "27: the driver is told of everything that waits for it"
    )


def _check_leader(core: RaftCore) -> None:
    leader = core.leader
    if leader is None:
        return
    invariant(core.log.last_term == core.term, "18: a leader's last entry is of its own term")
    leaving = leader.followers.keys() - core.members
    invariant(core.members <= leader.followers.keys(), "19: a leader replicates to all others")
    invariant(not leaving or leader.change_open, "20: and nobody else but those that are leaving")
    for member, progress in leader.followers.items():
        invariant(
            leader.match.get(member, 0) == progress.match_index,
            f"21: what counts for member {member} is what it has said",
        )
        invariant(
            0 <= progress.match_index < progress.next_index <= core.last_index + 1,
            f"22: what member {member} gets next continues what it has",
        )
        invariant(
            progress.in_flight <= core.config.window_count,
            f"23: what is under way to member {member} is bounded",
        )

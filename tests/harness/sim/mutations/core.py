"""The mutation registry, and injected bugs for simulations of the Raft core and storage.

A mutation temporarily replaces functions in the real code. node/tests/sim/mutations.toml records a
seed that catches each one, unless only the exhaustive search does (harness.explorer.catalog).
"""

import dataclasses
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from typing import Any

from harness.faulty_files import DiskJob, FaultyDisk, FaultyFiles
from harness.sim import core_node
from harness.sim.core_node import CoreNode
from harness.sim.disk import SimDisk
from harness.sim.machine import Machine
from raftkeeper._engine import scan_block
from raftkeeper.raft import (
    Append,
    AppendReply,
    Heartbeat,
    InitialState,
    Membership,
    RaftCore,
    Ready,
    Role,
    SnapshotMeta,
    VoteRequest,
    leader,
    membership_change,
    reads,
)
from raftkeeper.raft.follower import Follower
from raftkeeper.raft.leader import Leader
from raftkeeper.raft.log import RaftLog
from raftkeeper.raft.messages import NO_MEMBER
from raftkeeper.raft.quorum import decide_commit_index, majority
from raftkeeper.raft.state import RaftState
from raftkeeper.server.state.recovered_state import initial_state_from
from raftkeeper.storage import Recovered, Writer, data_directory, log_scan, recovery
from raftkeeper.storage.files import Files
from raftkeeper.storage.layout import SECTOR_BYTES
from raftkeeper.storage.log_scan import LogImage, LogScan
from raftkeeper.storage.segments import Segment

Replace = Callable[[Any, str, Any], None]


@dataclass(frozen=True, slots=True)
class Mutation:
    """An injected bug. `apply` installs it by calling `replace(owner, name, replacement)`."""

    name: str
    description: str
    level: str
    apply: Callable[[Replace], None]


MUTATIONS: dict[str, Mutation] = {}


@contextmanager
def injected(mutation: Mutation | None) -> Iterator[None]:
    """Inject a bug for the duration of the block."""
    with ExitStack() as undo:

        def replace(owner: Any, name: str, value: Any) -> None:
            undo.callback(setattr, owner, name, getattr(owner, name))
            setattr(owner, name, value)

        if mutation is not None:
            mutation.apply(replace)
        yield


def mutation(description: str, level: str = "core") -> Callable[[Callable[[Replace], None]], None]:
    """Return a decorator that registers a mutation under its function's name."""

    def register(apply: Callable[[Replace], None]) -> None:
        name = apply.__name__
        MUTATIONS[name] = Mutation(name, description, level, apply)

    return register


# Injected bugs in elections


@mutation("the term is persisted without the vote, so a member can vote twice after a crash")
def vote_not_persisted(replace: Replace) -> None:
    write = Writer.write

    def lossy(self: Writer, number: int, hard_state: Any, records: Any, **restart: Any) -> None:
        write(self, number, hard_state and (hard_state[0], 0), records, **restart)

    replace(Writer, "write", lossy)


@mutation("votes are granted regardless of the candidate's log")
def vote_for_a_shorter_log(replace: Replace) -> None:
    replace(RaftLog, "is_up_to_date", lambda *_: True)


@mutation("a member with a truncated log votes for a candidate that lacks the lost entries")
def vote_ignores_lost_tail(replace: Replace) -> None:
    def compare_remaining_log(core: RaftCore, request: VoteRequest) -> bool:
        return core.log.is_up_to_date(request.last_index, request.last_term)

    replace(RaftCore, "_is_up_to_date", compare_remaining_log)


@mutation("a member grants every vote request in a term")
def two_votes_in_a_term(replace: Replace) -> None:
    def grant_always(core: Any, request: VoteRequest) -> None:
        leader_id = core.leader_id
        if core.role is Role.FOLLOWER:
            core.vote = core.leader_id = NO_MEMBER
        on_vote_request(core, request)
        core.leader_id = leader_id

    on_vote_request = RaftCore._on_vote_request
    replace(RaftCore, "_on_vote_request", grant_always)


@mutation("a leader counts an acknowledgement from an earlier term")
def reply_of_an_earlier_term_counted(replace: Replace) -> None:
    def ignore_term(core: RaftCore, message: Any) -> None:
        if isinstance(message, AppendReply) and core.leader is not None:
            message = message._replace(term=max(message.term, core.term))
        step(core, message)

    step = RaftCore.step
    replace(RaftCore, "step", ignore_term)


@mutation("a member whose directory was rolled back ignores its lost acknowledgements")
def rollback_ignored(replace: Replace) -> None:
    def ignore_loss(self: Follower, heartbeat: Heartbeat) -> None:
        commit = min(heartbeat.commit, self._state.last_index)
        on_heartbeat(self, heartbeat._replace(commit=commit))

    on_heartbeat = Follower.on_heartbeat
    replace(Follower, "on_heartbeat", ignore_loss)
    replace(Follower, "_check_not_acknowledged", lambda *_: None)


@mutation("a candidate requests votes with entries that are not durable")
def undurable_entries_claimed(replace: Replace) -> None:
    replace(RaftState, "is_log_durable", True)


@mutation("the highest member ID is reused after that member is removed")
def member_id_reused(replace: Replace) -> None:
    build = membership_change._build

    def forget(now: Membership, *sets: Any) -> Membership:
        built = build(now, *sets)
        return dataclasses.replace(built, next_id=max(built.member_ids) + 1)

    replace(membership_change, "_build", forget)


@mutation("a wiped member restarts under its old ID and votes")
def id_reused_after_a_wipe(replace: Replace) -> None:
    wipe = Machine.wipe

    def keep_the_id(self: Machine) -> None:
        member, incarnation = self.member, self.incarnation
        wipe(self)
        if member:
            self.incarnation = incarnation
            self.bind(member)
            self.world.loop.after(10_000, self.start)

    replace(Machine, "wipe", keep_the_id)


# Injected bugs in replication and commitment


@mutation("an entry from an earlier term is committed by counting replicas (Raft, figure 8)")
def old_term_committed_by_counting(replace: Replace) -> None:
    def count(self: Leader) -> None:
        advance_commit(self)
        self._state.commit(decide_commit_index(self._state.membership, self.match))

    advance_commit = Leader.advance_commit
    replace(Leader, "advance_commit", count)


@mutation("learners count toward the commit quorum")
def learner_counted_in_a_quorum(replace: Replace) -> None:
    def count(membership: Membership, match: Any) -> int:
        members = membership.voters | membership.learners
        return decide_commit_index(Membership.of(members, (), membership.outgoing), match)

    replace(leader, "decide_commit_index", count)


@mutation("removed members still count toward the commit quorum")
def removed_member_still_counted(replace: Replace) -> None:
    follow = Leader.update_followers

    def keep_match(self: Leader) -> None:
        before = dict(self.match)
        follow(self)
        self.match.update(before)

    def count(membership: Membership, match: Any) -> int:
        voters = [index for member, index in match.items() if member not in membership.learners]
        enough = majority(len(membership.voters))
        return sorted(voters, reverse=True)[enough - 1] if len(voters) >= enough else 0

    replace(Leader, "update_followers", keep_match)
    replace(leader, "decide_commit_index", count)


@mutation("a joint membership commits with only the new voters")
def outgoing_voters_ignored(replace: Replace) -> None:
    def count(membership: Membership, match: Any) -> int:
        return decide_commit_index(Membership.of(membership.voters), match)

    replace(leader, "decide_commit_index", count)


@mutation("votes and acknowledgements are sent before they are durable")
def reply_before_fsync(replace: Replace) -> None:
    persist = CoreNode._persist

    def premature(self: CoreNode, ready: Ready) -> None:
        for message in ready.messages_after_persist:
            self._send(message)
        ready.messages_after_persist = ()
        persist(self, ready)

    replace(CoreNode, "_persist", premature)


@mutation("a follower truncates its log on every append, including stale and duplicate ones")
def truncate_on_every_append(replace: Replace) -> None:
    take = Follower._append_entries

    def truncate_first(self: Follower, entries: Any) -> None:
        if entries[0].index <= self._state.last_index:
            self._state.log.truncate_from(entries[0].index)
            self._state._cap_persisted(entries[0].index - 1)
        take(self, entries)

    replace(Follower, "_append_entries", truncate_first)


@mutation("a follower appends entries without checking the previous term")
def append_without_term_check(replace: Replace) -> None:
    def skip_check(self: Follower, append: Append) -> None:
        own = self._state.term_at(append.prev_index)
        on_append(self, append if own is None else append._replace(prev_term=own))

    on_append = Follower.on_append
    replace(Follower, "on_append", skip_check)


@mutation("a follower keeps a log that has another entry at the index of its fetched snapshot")
def snapshot_keeps_a_conflicting_log(replace: Replace) -> None:
    def ignore_term(self: Follower, meta: SnapshotMeta) -> bool:
        own_term = self._state.term_at(meta.index)
        return install_snapshot(self, meta._replace(term=own_term or meta.term))

    install_snapshot = Follower.install_snapshot
    replace(Follower, "install_snapshot", ignore_term)


# Injected bugs in reads


@mutation("a leader grants reads without confirming its leadership")
def read_without_a_quorum(replace: Replace) -> None:
    replace(reads, "has_quorum", lambda *_: True)


@mutation("the new voters alone confirm a read during joint consensus")
def read_ignores_outgoing_voters(replace: Replace) -> None:
    def has_new_majority(membership: Membership, members: list[int]) -> bool:
        return len(membership.voters & set(members)) >= majority(len(membership.voters))

    replace(reads, "has_quorum", has_new_majority)


@mutation("a new leader grants reads before committing an entry in its own term")
def read_before_the_first_commit(replace: Replace) -> None:
    replace(Leader, "has_committed_in_term", True)


@mutation("read request IDs are reused after a restart")
def read_ids_reused_after_restart(replace: Replace) -> None:
    init = reads.ForwardedReads.__init__
    replace(reads.ForwardedReads, "__init__", lambda self, state, _nonce: init(self, state, 0))


@mutation("a granted read is served before its index is applied")
def read_before_it_is_applied(replace: Replace) -> None:
    def premature(self: CoreNode) -> None:
        granted, self._reads[:] = list(self._reads), []
        for _, token in granted:
            self.world.clients.read_done(token, self.core.applied_index)

    replace(CoreNode, "_serve_reads", premature)


# Injected bugs in storage


@mutation("directories are never synced")
def directory_not_synced(replace: Replace) -> None:
    replace(FaultyFiles, "sync_directory", lambda *_: None)


@mutation("the log is not restarted after a snapshot is installed")
def log_not_restarted(replace: Replace) -> None:
    write = Writer.write

    def write_without_restart(
        self: Writer, number: int, hard_state: Any, records: Any, **_: Any
    ) -> None:
        write(self, number, hard_state, records)

    replace(Writer, "write", write_without_restart)


@mutation("a corrupt block in the middle of the log is treated as a torn last block")
def corruption_treated_as_torn_block(replace: Replace) -> None:
    def treat_as_torn(self: LogScan, segment: Segment) -> None:
        rest = self._files.read(segment.fd, segment.size - segment.end, segment.end).rstrip(b"\0")
        self._image.torn = (segment, segment.end, segment.end + len(rest))

    replace(LogScan, "_check_invalid_rest", treat_as_torn)


@mutation("a log that ends before its durable mark is treated as complete")
def durable_mark_ignored(replace: Replace) -> None:
    replace(LogScan, "_find_early_end", lambda _: None)


@mutation("startup keeps the blocks after the durable mark, but does not advance the mark")
def startup_leaves_the_mark_behind(replace: Replace) -> None:
    def only_rewrite(files: Files, recovered: Recovered) -> None:
        marked = recovered.hard_state_file.mark.end
        recovery._rewrite_last_blocks(files, recovered.log.segments[-1], marked)

    replace(data_directory, "mark_kept_blocks", only_rewrite)
    replace(data_directory, "check_mark_covers_log", lambda *_: None)


@mutation("a sole voter starts with a truncated log")
def sole_voter_accepts_truncation(replace: Replace) -> None:
    def lossy(recovered: Recovered) -> InitialState:
        return dataclasses.replace(initial_state_from(recovered), lost_tail=(0, 0))

    replace(core_node, "initial_state_from", lossy)
    replace(core_node, "check_not_alone", lambda *_: None)


@mutation("the log mark is written before the block that it covers")
def mark_before_its_block(replace: Replace) -> None:
    write = SimDisk._write

    def premature(self: SimDisk, job: DiskJob, *arguments: Any) -> None:
        if job.note is not None:
            fd, offset, mark = job.note
            self._files.write(fd, mark, offset)
        write(self, job, *arguments)

    replace(SimDisk, "_write", premature)


@mutation("a durable block is acknowledged while an earlier block is still in flight")
def block_acknowledged_early(replace: Replace) -> None:
    def highest(self: FaultyDisk) -> tuple[int, str, int]:
        return (max(self._durable, default=self._done), *self._failure)

    replace(FaultyDisk, "done", highest)


@mutation("recovery leaves the valid blocks of a torn tail in place, so they can rejoin the log")
def stale_block_kept(replace: Replace) -> None:
    zero = log_scan.zero_torn_block

    def zero_first_block(files: Files, image: LogImage) -> None:
        if image.torn is not None:
            segment, start, end = image.torn
            data = files.read(segment.fd, segment.size, 0)
            valid = (
                at for at in range(start, end, SECTOR_BYTES) if scan_block(data, at, segment.salt)
            )
            zero(files, dataclasses.replace(image, torn=(segment, start, next(valid, end))))

    replace(log_scan, "zero_torn_block", zero_first_block)


@mutation("overlapping blocks share a descriptor, so one fsync consumes the error of another")
def fsync_error_lost(replace: Replace) -> None:
    def share(self: Segment, files: Files, depth: int) -> None:
        open_for_writing(self, files, 1)
        self.write_fds = self.write_fds[:1] * depth

    open_for_writing = Segment.open_for_writing
    replace(Segment, "open_for_writing", share)


@mutation("recovery takes a block for durable because it is readable after a failed fsync")
def readable_taken_for_durable(replace: Replace) -> None:
    replace(recovery, "_rewrite_last_blocks", lambda *_: None)

"""Deliberate bugs: each is a patch that the simulator must notice, or the simulator is worth little.

They are put into the real code by replacing a function, and taken out again. Which seed catches which
is kept beside the tests (node/tests/sim/mutations.toml). To be used in tests only.
"""

import dataclasses
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from typing import Any

from harness.faulty_files import FaultyFiles
from harness.sim import core_node as sim_core_node
from harness.sim.core_node import CoreNode
from harness.sim.disk import SimDisk
from harness.sim.machine import Machine
from raftkeeper.raft import (
    Append,
    Heartbeat,
    InitialState,
    Membership,
    RaftCore,
    Ready,
    Role,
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
from raftkeeper.storage import Recovered, Writer
from raftkeeper.storage.log_scan import LogScan
from raftkeeper.storage.segments import Segment

Replace = Callable[[Any, str, Any], None]


@dataclass(frozen=True, slots=True)
class Mutation:
    """`apply` puts the bug in with the function it is given: (owner, name, replacement)."""

    name: str
    story: str
    level: str
    apply: Callable[[Replace], None]


MUTATIONS: dict[str, Mutation] = {}


@contextmanager
def switched_on(mutation: Mutation | None) -> Iterator[None]:
    """The bug is there inside, and gone afterwards."""
    with ExitStack() as undo:

        def replace(owner: Any, name: str, value: Any) -> None:
            undo.callback(setattr, owner, name, getattr(owner, name))
            setattr(owner, name, value)

        if mutation is not None:
            mutation.apply(replace)
        yield


def mutation(story: str, level: str = "core") -> Callable[[Callable[[Replace], None]], None]:
    """Registers a bug under the name of its function."""

    def register(apply: Callable[[Replace], None]) -> None:
        name = apply.__name__
        MUTATIONS[name] = Mutation(name, story, level, apply)

    return register


# -- elections


@mutation("term is written, the vote in it is not: after a crash the member votes a second time")
def vote_not_persisted(replace: Replace) -> None:
    write = Writer.write

    def forgetful(self: Writer, number: int, hard_state: Any, records: Any, **restart: Any) -> None:
        write(self, number, hard_state and (hard_state[0], 0), records, **restart)

    replace(Writer, "write", forgetful)


@mutation("a vote is given to anybody, however much its log lacks")
def vote_for_a_shorter_log(replace: Replace) -> None:
    replace(RaftLog, "is_up_to_date", lambda *_: True)


@mutation("a member gives its vote in a term to everybody who asks")
def two_votes_in_a_term(replace: Replace) -> None:
    def generous(core: Any, request: VoteRequest) -> None:
        leader_id = core.leader_id
        if core.role is Role.FOLLOWER:
            core.vote = core.leader_id = NO_MEMBER
        on_vote_request(core, request)
        core.leader_id = leader_id

    on_vote_request = RaftCore._on_vote_request
    replace(RaftCore, "_on_vote_request", generous)


@mutation("a member whose folder was put back goes on, whatever it had acknowledged")
def forgotten_entries_ignored(replace: Replace) -> None:
    def careless(self: Follower, heartbeat: Heartbeat) -> None:
        commit = min(heartbeat.commit, self._state.last_index)
        on_heartbeat(self, heartbeat._replace(commit=commit))

    on_heartbeat = Follower.on_heartbeat
    replace(Follower, "on_heartbeat", careless)
    replace(Follower, "_check_not_acknowledged", lambda *_: None)


@mutation("a candidate says that it has entries which are not on its disk yet")
def undurable_entries_claimed(replace: Replace) -> None:
    replace(RaftState, "is_log_durable", True)


@mutation("the id of the newest member is given out again once that is gone")
def id_given_out_twice(replace: Replace) -> None:
    build = membership_change._build

    def forget(now: Membership, *sets: Any) -> Membership:
        built = build(now, *sets)
        return dataclasses.replace(built, next_id=max(built.member_ids) + 1)

    replace(membership_change, "_build", forget)


@mutation("a member whose disk is gone starts again under its old id, and votes")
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


# -- replication and commit


@mutation("an entry of an earlier term is committed by counting its copies (Raft, figure 8)")
def old_term_committed_by_counting(replace: Replace) -> None:
    def count(self: Leader) -> None:
        advance_commit(self)
        self._state.commit(decide_commit_index(self._state.membership, self.match))

    advance_commit = Leader.advance_commit
    replace(Leader, "advance_commit", count)


@mutation("learners count for the commit")
def learner_counted_in_a_quorum(replace: Replace) -> None:
    def count(membership: Membership, match: Any) -> int:
        everyone = membership.voters | membership.learners
        return decide_commit_index(Membership.of(everyone, (), membership.outgoing), match)

    replace(leader, "decide_commit_index", count)


@mutation("members that were removed go on counting for the commit")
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


@mutation("while a change of the voters is under way only the new ones are asked")
def old_voters_not_asked(replace: Replace) -> None:
    def count(membership: Membership, match: Any) -> int:
        return decide_commit_index(Membership.of(membership.voters), match)

    replace(leader, "decide_commit_index", count)


@mutation("votes and acknowledgements leave before the disk has what they rest on")
def answer_before_the_fsync(replace: Replace) -> None:
    persist = CoreNode._persist

    def hasty(self: CoreNode, ready: Ready) -> None:
        for message in ready.messages_after_persist:
            self._send(message)
        ready.messages_after_persist = ()
        persist(self, ready)

    replace(CoreNode, "_persist", hasty)


@mutation("a follower cuts its log off behind every message, late and repeated ones too")
def committed_entries_cut_off(replace: Replace) -> None:
    take = Follower._append_entries

    def cut_first(self: Follower, entries: Any) -> None:
        if entries[0].index <= self._state.last_index:
            self._state.log.truncate_from(entries[0].index)
            self._state._cap_persisted(entries[0].index - 1)
        take(self, entries)

    replace(Follower, "_append_entries", cut_first)


@mutation("a follower does not look whether its log and the leader's are the same before an entry")
def entries_taken_without_a_match(replace: Replace) -> None:
    def trusting(self: Follower, append: Append) -> None:
        own = self._state.term_at(append.prev_index)
        on_append(self, append if own is None else append._replace(prev_term=own))

    on_append = Follower.on_append
    replace(Follower, "on_append", trusting)


# -- reads


@mutation("a leader grants reads without asking whether it still leads")
def read_without_a_quorum(replace: Replace) -> None:
    replace(reads, "has_quorum", lambda *_: True)


@mutation("a new leader grants reads before an entry of its own term is committed")
def read_before_the_first_commit(replace: Replace) -> None:
    replace(Leader, "has_committed_in_term", True)


@mutation("answers to reads of the life before are taken for those of this one")
def read_contexts_start_again(replace: Replace) -> None:
    init = reads.ForwardedReads.__init__
    replace(reads.ForwardedReads, "__init__", lambda self, state, _nonce: init(self, state, 0))


@mutation("a granted read is served before its index is applied")
def read_before_it_is_applied(replace: Replace) -> None:
    def hasty(self: CoreNode) -> None:
        granted, self._reads[:] = list(self._reads), []
        for _, token in granted:
            self.world.clients.read_done(token, self.core.applied_index)

    replace(CoreNode, "_serve_reads", hasty)


# -- the disk


@mutation("new names of files are not synced with their directory")
def directory_not_synced(replace: Replace) -> None:
    replace(FaultyFiles, "sync_directory", lambda *_: None)


@mutation("after a snapshot of another member the old log goes on counting")
def log_not_restarted(replace: Replace) -> None:
    write = Writer.write

    def go_on(self: Writer, number: int, hard_state: Any, records: Any, **_: Any) -> None:
        write(self, number, hard_state, records)

    replace(Writer, "write", go_on)


@mutation("a bad block in the middle of the log is cut off like a torn one, with all behind it")
def damage_taken_for_a_torn_block(replace: Replace) -> None:
    def cut_all(self: LogScan, segment: Segment, data: bytes, offset: int) -> None:
        rest = data[offset:].rstrip(b"\0")
        if rest:
            self._image.torn = (segment, offset, offset + len(rest))

    replace(LogScan, "_check_rest", cut_all)


@mutation("a log whose end is missing is taken for whole, although it was durable further on")
def durable_end_not_believed(replace: Replace) -> None:
    replace(LogScan, "_find_early_end", lambda _: None)


@mutation("a voter that is alone and has lost the end of its log goes on with what is left")
def loss_accepted_alone(replace: Replace) -> None:
    def forgetful(recovered: Recovered) -> InitialState:
        return dataclasses.replace(initial_state_from(recovered), lost_tail=(0, 0))

    replace(sim_core_node, "initial_state_from", forgetful)
    replace(sim_core_node, "check_not_alone", lambda *_: None)


@mutation("the mark of the log's end is written before the block that it speaks of")
def mark_before_its_block(replace: Replace) -> None:
    write = SimDisk._write

    def hasty(self: SimDisk, delay_us: int) -> None:
        note = self._jobs[0][3]
        if note is not None:
            fd, offset, mark = note
            self._files.write(fd, mark, offset)
        write(self, delay_us)

    replace(SimDisk, "_write", hasty)

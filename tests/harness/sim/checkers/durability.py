"""Checks that members acknowledge only durable state, and never lose that state silently.

The checker observes the bytes that reach the simulated disk, so it does not have to trust the node.
"""

from collections import deque
from collections.abc import Iterator
from dataclasses import dataclass, field
from itertools import pairwise
from typing import TYPE_CHECKING, Any

from harness.sim.checkers.base import Checker
from harness.sim.disk import DurableEntries, DurableVote
from raftkeeper.raft import EntryKind, Membership, RaftCore, Ready, Role
from raftkeeper.raft.messages import (
    AppendReply,
    Heartbeat,
    HeartbeatReply,
    VoteReply,
    VoteRequest,
)
from raftkeeper.storage import Recovered

if TYPE_CHECKING:
    from harness.sim.machine import Machine


@dataclass(slots=True)
class DiskState:
    """The durable state of one member's disk."""

    vote: tuple[int, int] = (0, 0)
    terms: dict[int, int] = field(default_factory=dict)
    """The term of each log entry, by index."""
    last: int = 0
    base: int = 0
    """The index of the last entry that is covered by a snapshot instead of the log."""
    ever: int = 0
    """The highest index that was ever durable."""
    lost: dict[int, int] = field(default_factory=dict)
    """The term of each log entry that the member reported as lost, by index.

    These entries still count toward quorums, because the member keeps voting as if it had them.
    """
    waiting: deque[tuple[int, int]] = field(default_factory=deque)
    """The (index, term) of each write that is not yet known to be durable.

    A write is either a log entry or a log reset after a snapshot.

    Any prefix of these pending writes may survive a crash.
    """

    def append(self, positions: list[tuple[int, int]]) -> None:
        first = positions[0][0]
        for index in range(first, self.last + 1):
            self.terms.pop(index, None)
        self.terms.update(positions)
        self.last = positions[-1][0]
        self.ever = max(self.ever, self.last)
        for position in positions:
            while self.waiting and self.waiting.popleft() != position:
                pass  # skip entries that never reached the disk

    def holds(self, index: int, term: int) -> bool:
        return index <= self.base or term in (self.terms.get(index), self.lost.get(index))

    def may_be_found(self) -> Iterator[dict[int, int]]:
        """Yield every log that could be on disk after a crash.

        Each consists of the durable entries plus a prefix of the pending writes.
        """
        terms = dict(self.terms)
        yield terms
        last = self.last
        for index, term in self.waiting:
            for gone in range(index, last + 1):
                terms.pop(gone, None)
            terms[index], last = term, index
            yield terms


class Durability(Checker):
    """Checks that votes, vote requests, acknowledgements and commits are backed by durable state on disk."""

    def __init__(self) -> None:
        self._disks: dict[int, DiskState] = {}
        self._configs: dict[int, list[tuple[int, Membership]]] = {}
        """The memberships in each machine's log."""
        self._before: dict[int, Membership] = {}
        """The membership that each machine had when its commit index last advanced."""
        self._highest_commit = 0
        """The highest commit index of any member."""
        self._heartbeats: dict[int, tuple[int, int, int]] = {}
        """The (term, sequence number, commit index) of the latest heartbeat sent to each member.

        If several heartbeats have the same sequence number, only the first is recorded.
        """

    def started(self, machine: Machine, core: RaftCore, recovered: Recovered) -> None:
        self._check_tail(machine, recovered)
        old = self._disks.get(machine.member)
        disk = disk_state_of(recovered)
        if old is not None:
            disk.lost = old.lost
            if recovered.lost is not None:
                self._accept_loss(machine, old, disk)
            else:
                self._compare(machine, old, disk, recovered.restart)
        if recovered.restart is not None:
            disk.waiting.append(recovered.restart)
        self._disks[machine.member] = disk
        base = (core.first_index - 1, core.membership_at(core.first_index - 1))
        decoded = [(index, Membership.decode(payload)) for index, payload in recovered.configs]
        self._configs[machine.number] = [base, *decoded]
        self._before[machine.number] = core.membership

    def rollback(self, machine: Machine) -> None:
        del self._disks[machine.member]

    def ready(self, machine: Machine, ready: Ready) -> None:
        configs = self._configs[machine.number]
        if ready.snapshot is not None:
            configs[:] = [(ready.snapshot.index, ready.snapshot.membership)]
            disk = self._disks[machine.member]
            # The member is installing a snapshot, which replaces its log. From now on, treat every entry up to the
            # snapshot's index as durable.
            disk.base = max(disk.base, ready.snapshot.index)
            disk.waiting.append((ready.snapshot.index, ready.snapshot.term))
        if ready.entries:
            first = ready.entries[0].index
            while len(configs) > 1 and configs[-1][0] >= first:
                configs.pop()
        for entry in ready.entries:
            self._disks[machine.member].waiting.append((entry.index, entry.term))
            if entry.kind == EntryKind.CONFIG:
                configs.append((entry.index, Membership.decode(entry.payload)))

    def durable(self, machine: Machine, what: DurableVote | DurableEntries) -> None:
        disk = self._disks[machine.member]
        if isinstance(what, DurableVote):
            disk.vote = (what.term, what.vote)
        else:
            disk.append(what.positions)

    def sent(self, machine: Machine, message: Any) -> None:
        if isinstance(message, VoteReply):
            if message.granted:
                self._check_vote(machine, message.term, message.to)
        elif isinstance(message, VoteRequest):
            self._check_claim(machine, message)
        elif isinstance(message, AppendReply) and message.accepted:
            self._check_match(machine, message)
        elif isinstance(message, Heartbeat):
            heartbeat = self._heartbeats.get(message.to, (0, 0, 0))
            if (message.term, message.sequence) > heartbeat[:2]:
                self._heartbeats[message.to] = (message.term, message.sequence, message.commit)
        elif isinstance(message, HeartbeatReply):
            self._check_reply_term(machine, message)
            self._check_loss(machine, message)

    def leads(self, machine: Machine, core: RaftCore) -> None:
        self._check_vote(machine, core.term, machine.member)

    def committed(self, machine: Machine, core: RaftCore, before: int) -> None:
        now = core.membership
        previous = self._before.get(machine.number, now)
        self._before[machine.number] = now
        index, term = core.commit_index, core.term_at(core.commit_index)
        is_first = index > self._highest_commit
        self._highest_commit = max(self._highest_commit, index)
        # A follower can commit an entry before the leader does, if the leader sent it a commit offer
        # (docs/design/consensus.md#commit-offers). Check a follower only if it is the first member to commit the entry.
        if core.role is not Role.LEADER and not is_first:
            return
        if term is None or index <= core.first_index - 1:
            return
        holders = {member for member, disk in self._disks.items() if disk.holds(index, term)}
        # The leader may have committed the entry just before or just after a membership change, so
        # accept a quorum of either membership.
        newest = self._configs[machine.number][-1][1]
        memberships = [newest, previous]
        if core.role is not Role.LEADER:
            # A follower may commit on an offer that the leader sent before the membership changed. Therefore, also
            # accept a quorum of the membership that was in effect at the entry's index.
            memberships.append(core.membership_at(index))
        if not any(is_quorum(membership, holders) for membership in memberships):
            self.fail(
                f"{machine.name}, {core.role.value} in term {core.term}, committed entry {index}, but only "
                f"members {sorted(holders)} of {describe(newest)} have it on disk"
            )

    def _check_tail(self, machine: Machine, recovered: Recovered) -> None:
        """Check that recovery left nothing on disk after the log's end, where it could later rejoin the log."""
        segment = recovered.log.segments[-1]
        if machine.files.durable_content(segment.path)[segment.end :].strip(b"\0"):
            self.fail(
                f"{machine.name} kept stale data after byte {segment.end} of its last segment"
            )

    def _check_vote(self, machine: Machine, term: int, vote: int) -> None:
        disk = self._disks[machine.member]
        if disk.vote[0] < term or (disk.vote[0] == term and disk.vote[1] != vote):
            self.fail(
                f"{machine.name} voted for member {vote} in term {term}, but its disk has term "
                f"{disk.vote[0]}, vote {disk.vote[1]}"
            )

    def _check_claim(self, machine: Machine, request: VoteRequest) -> None:
        """Check that a candidate's last log entry is durable before it requests votes.

        The votes remain on the voters' disks even if the candidate crashes. The log entry that the candidate
        advertised must therefore survive the crash too.
        """
        disk = self._disks[machine.member]
        if not disk.holds(request.last_index, request.last_term):
            self.fail(
                f"{machine.name} requested votes with entry {request.last_index} of term "
                f"{request.last_term}, but its disk ends at {disk.last}"
            )

    def _check_match(self, machine: Machine, reply: AppendReply) -> None:
        disk = self._disks[machine.member]
        index = reply.match_index
        # A reply from an earlier term may have been delayed, and a new leader may have truncated the member's log
        # since. For such a reply, only require that the acknowledged index was durable at some point.
        last = disk.last if reply.term == disk.vote[0] else disk.ever
        if index > max(disk.base, last):
            self.fail(
                f"{machine.name} acknowledges entry {index}, but its disk ends at {disk.last}"
            )
        if disk.vote[0] < reply.term:
            self.fail(
                f"{machine.name} replied in term {reply.term}, but its disk has term {disk.vote[0]}"
            )

    def _check_reply_term(self, machine: Machine, reply: HeartbeatReply) -> None:
        """Check the term in a heartbeat reply against the term on the sender's disk.

        A reply with a sequence number confirms the leader for linearizable reads, so its term must not be older
        than the term on disk. A reply without one must not report a term that is not yet on disk.
        """
        term = self._disks[machine.member].vote[0]
        if reply.sequence and term > reply.term:
            self.fail(
                f"{machine.name} confirmed the leader of term {reply.term}, but its disk has term {term}"
            )
        if not reply.sequence and term < reply.term:
            self.fail(f"{machine.name} reported term {reply.term}, but its disk has term {term}")

    def _check_loss(self, machine: Machine, reply: HeartbeatReply) -> None:
        """Check that a member does not answer a heartbeat that reveals it has lost acknowledged entries."""
        disk = self._disks[machine.member]
        term, sequence, commit = self._heartbeats.get(machine.member, (0, 0, 0))
        if machine.is_rolled_back and any(index == commit for index, _ in disk.waiting):
            # The leader sent the entry again before it saw the old acknowledgement. The member's log has it, so the
            # heartbeat reveals nothing. If this write is lost too, the next heartbeat does.
            return
        if (reply.term, reply.sequence) == (term, sequence) and commit > max(disk.base, disk.last):
            self.fail(
                f"{machine.name} still follows, although it had acknowledged entry {commit} and "
                f"its disk ends at {disk.last}"
            )

    def _accept_loss(self, machine: Machine, old: DiskState, new: DiskState) -> None:
        """Accept a member's report of a truncated log, provided that the simulator injected the truncation."""
        if machine.files_before_loss is None:
            self.fail(f"{machine.name} reported a truncated log, but none was injected")
        new.lost = {**old.lost, **old.terms}

    def _compare(
        self,
        machine: Machine,
        old: DiskState,
        new: DiskState,
        restart: tuple[int, int] | None,
    ) -> None:
        """Check that everything that was durable before a crash was recovered."""
        if new.vote < old.vote and not (new.vote[0] == old.vote[0] and old.vote[1] == 0):
            self.fail(f"{machine.name} recovered vote {new.vote}, but {old.vote} was durable")
        if new.vote[0] == old.vote[0] and old.vote[1] not in {0, new.vote[1]}:
            self.fail(f"{machine.name} recovered vote {new.vote}, but {old.vote} was durable")
        if restart is not None and old.terms.get(restart[0]) != restart[1]:
            return  # a snapshot replaced the old log, so its entries need not survive
        lost = [find_lost(terms, new) for terms in old.may_be_found()]
        if all(lost):
            index, term = lost[0] or (0, 0)
            self.fail(
                f"{machine.name} has lost entry {index} of term {term}: its log is"
                f" {new.base + 1}..{new.last}"
            )


def find_lost(terms: dict[int, int], new: DiskState) -> tuple[int, int] | None:
    """Return the (index, term) of an entry that is in neither the recovered log nor the snapshot, or else None."""
    for index, term in terms.items():
        if index > new.base and new.terms.get(index) != term:
            return index, term
    return None


def disk_state_of(recovered: Recovered) -> DiskState:
    """Return the disk state that recovery found."""
    snapshot = recovered.snapshot.index if recovered.snapshot else 0
    last = recovered.last_index
    disk = DiskState((recovered.term, recovered.vote), base=snapshot, last=last, ever=last)
    runs = [*recovered.term_starts, (last + 1, 0)]
    for (start, term), (end, _) in pairwise(runs):
        disk.terms.update(dict.fromkeys(range(start, end), term))
    return disk


def is_quorum(membership: Membership, members: set[int]) -> bool:
    """Return whether `members` form a quorum. This deliberately does not use the Raft core's quorum code."""
    voter_sets = (
        [membership.voters, membership.outgoing] if membership.outgoing else [membership.voters]
    )
    return all(2 * len(voters & members) > len(voters) for voters in voter_sets)


def describe(membership: Membership) -> str:
    text = f"voters {sorted(membership.voters)}"
    return text + (f", outgoing {sorted(membership.outgoing)}" if membership.outgoing else "")

"""Injected bugs in receipts and buffered entries. Each violates one of the invariants of a stall.

See docs/design/consensus.md#invariants-of-a-stall.
"""

from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

from harness.sim.mutations.core import Replace, mutation
from raftkeeper.raft import AppendReply, Index, MemberId, RaftCore, Ready, Receipt
from raftkeeper.raft.follower import Follower
from raftkeeper.raft.leader import Leader
from raftkeeper.raft.progress import Progress
from raftkeeper.raft.state import RaftState


@contextmanager
def _buffered_as_durable(state: RaftState) -> Iterator[None]:
    persisted_index = state.persisted_index
    state.persisted_index = max(persisted_index, state.buffered_index)
    try:
        yield
    finally:
        state.persisted_index = persisted_index


# Invariant 1: what is only in memory counts toward no quorum


@mutation("a follower with a stalled disk sends an acknowledgement instead of a receipt")
def receipt_sent_as_acknowledgement(replace: Replace) -> None:
    def acknowledge(self: Follower) -> None:
        send_receipt(self)
        messages = self._state.messages
        if messages and isinstance(receipt := messages[-1], Receipt):
            sender, to, term, up_to = receipt
            messages[-1] = AppendReply(sender, to, term, up_to, True, up_to, 0, 0)

    send_receipt = Follower.send_receipt
    replace(Follower, "send_receipt", acknowledge)


@mutation("a leader raises a follower's match index on a receipt")
def receipt_raises_the_match_index(replace: Replace) -> None:
    def match(self: Progress, index: Index) -> None:
        received(self, index)
        self.match_index = max(self.match_index, self.received_index)

    received = Progress.received
    replace(Progress, "received", match)


@mutation("a follower commits offered entries that it has only buffered")
def offer_commits_buffered_entries(replace: Replace) -> None:
    def commit(self: Follower) -> bool:
        with _buffered_as_durable(self._state):
            return commit_offered(self)

    commit_offered = Follower.commit_offered
    replace(Follower, "commit_offered", commit)


@mutation("a leader counts its own buffered entries toward the commit quorum")
def leader_counts_buffered_entries(replace: Replace) -> None:
    def count(self: Leader) -> None:
        with _buffered_as_durable(self._state):
            advance_commit(self)

    advance_commit = Leader.advance_commit
    replace(Leader, "advance_commit", count)


@mutation("a leader offers entries that it has only buffered")
def leader_offers_buffered_entries(replace: Replace) -> None:
    def offer(self: Leader, member: MemberId, progress: Progress) -> None:
        with _buffered_as_durable(self._state):
            offer_commit(self, member, progress)

    offer_commit = Leader._offer_commit
    replace(Leader, "_offer_commit", offer)


# Invariant 2: an entry stays cached until it is durable


@mutation("an applied entry leaves the cache before it is durable")
def buffered_entry_evicted(replace: Replace) -> None:
    def evict(self: RaftCore) -> Ready:
        taken = ready(self)
        if taken.committed and self.log.cached_bytes > self.config.cache_bytes_max:
            self.log.evict(self.applying_index)
        return taken

    ready = RaftCore.ready
    replace(RaftCore, "ready", evict)


# Which entries are buffered, reported and applied


@mutation("buffered entries are applied before they are committed")
def buffered_entry_applied_uncommitted(replace: Replace) -> None:
    def premature(self: RaftCore) -> Ready:
        taken = ready(self)
        if taken.committed and self.applying_index < self.buffered_index:
            taken.committed += self.log.entries(self.applying_index + 1, self.buffered_index)
            self.applying_index = self.buffered_index
        return taken

    ready = RaftCore.ready
    replace(RaftCore, "ready", premature)


@mutation("the entries that replace buffered ones count as buffered")
def buffer_survives_a_truncation(replace: Replace) -> None:
    def keep(self: RaftState, index: Index) -> None:
        buffered_index = self.buffered_index
        cap_persisted(self, index)
        self.buffered_index = buffered_index

    cap_persisted = RaftState._cap_persisted
    replace(RaftState, "_cap_persisted", keep)


@mutation("a receipt covers entries that were compared only with the log of an earlier leader")
def receipt_for_an_earlier_term(replace: Replace) -> None:
    def keep(self: RaftCore, *arguments: Any) -> None:
        match_index = self.follower.match_index
        enter_term(self, *arguments)
        self.follower.match_index = match_index

    enter_term = RaftCore._enter_term
    replace(RaftCore, "_enter_term", keep)

"""The follower role: appends and commits the leader's entries, resolves conflicts and forwards reads.

Acknowledgements are queued in `messages_after_persist`, so they are sent only once the entries they
acknowledge are durable. A committed entry is never removed.

A follower acknowledges an append only as far as it has compared the two logs. Raft guarantees that a
leader has every committed entry, but not after a majority was restored from older copies. Committed
entries are therefore compared like any others, and a member whose history differs stops.

A follower learns of commits from appends and heartbeats, or commits entries itself when the leader
has sent it a commit offer (see replication.py).
"""

from raftkeeper.raft.election_timer import ElectionTimer
from raftkeeper.raft.errors import AcknowledgedEntryLost, ConflictingHistory
from raftkeeper.raft.membership import Membership
from raftkeeper.raft.messages import (
    CONFIG,
    NO_MEMBER,
    Append,
    AppendReply,
    Entry,
    Heartbeat,
    HeartbeatReply,
    Index,
    Receipt,
    SnapshotFetch,
    SnapshotOffer,
    Term,
)
from raftkeeper.raft.reads import ForwardedReads
from raftkeeper.raft.ready import SnapshotMeta
from raftkeeper.raft.state import RaftState


class Follower:
    """The follower role. One instance is used for the lifetime of the core, across leader changes."""

    __slots__ = (
        "_acknowledged_commit",
        "_state",
        "fetch",
        "fetch_due",
        "match_index",
        "offered_index",
        "reads",
        "timer",
    )

    def __init__(self, state: RaftState) -> None:
        self._state = state
        self.timer = ElectionTimer(state.config.member_id, state.config.election_ticks)
        self.reads = ForwardedReads(state, state.config.nonce)
        self.fetch: SnapshotFetch | None = None
        """The snapshot fetch in progress, or None."""
        self.fetch_due = False
        """Whether the next Ready must tell the caller to start the snapshot fetch in `fetch`."""
        self.offered_index: Index = 0
        """The highest index covered by a commit offer from the current leader, or 0 if there has been no offer."""
        self.match_index: Index = 0
        """The last index at which the log, durable or not, is known to match that of this term's leader."""
        self._acknowledged_commit: Index = 0
        """The highest commit index received in a heartbeat.

        A heartbeat's commit index never exceeds the last entry that this member acknowledged, so all entries up to
        this index are both acknowledged and committed.
        """

    def on_append(self, append: Append) -> None:
        """Check that the log matches at `prev_index`, append any entries, and queue the reply."""
        state = self._state
        prev_index, entries = append.prev_index, append.entries
        prev_term = append.prev_term
        if prev_index < state.commit_index and entries:
            # The message starts with entries that this member has already committed, and may have compacted. It is
            # enough to compare the last of them, because logs that agree on an entry agree on all earlier ones.
            skipped = entries[: state.commit_index - prev_index]
            entries = entries[len(skipped) :]
            prev_index = skipped[-1].index
            prev_term = skipped[-1].term
        if state.log.term_at(prev_index) != prev_term:
            if prev_index <= state.commit_index:
                self._on_unmatched_commit(append, prev_index, prev_term)
            else:
                self._reject(append)
            return
        if entries:
            self._append_entries(entries)
        match_index = prev_index + len(entries)
        if match_index > self.match_index:
            self.match_index = match_index
        if append.commit > state.commit_index:
            state.commit(min(append.commit, match_index))
        self._acknowledge(append.prev_index, match_index, append.sequence)

    def on_heartbeat(self, heartbeat: Heartbeat) -> None:
        """Advance the commit index and reply if the heartbeat requests it."""
        state, commit = self._state, heartbeat.commit
        if commit > state.log.last_index:
            raise AcknowledgedEntryLost(
                f"the log ends at entry {state.log.last_index}, but this member had "
                f"acknowledged entry {commit} to the leader (member {heartbeat.sender})"
            )
        if commit > self._acknowledged_commit:
            self._acknowledged_commit = commit
        if state.log.last_term == state.term:
            # A heartbeat does not check that the logs match, and a log restored from an old copy of the disk could
            # differ from the leader's. Advance the commit index only if the last entry is from the current term,
            # which proves that the logs match.
            state.commit(commit)
        if heartbeat.sequence:
            # Reply without waiting for the disk. The reply only confirms that this member has not voted in a later
            # term, and a crash cannot make that untrue.
            me = state.config.member_id
            state.messages.append(
                HeartbeatReply(me, heartbeat.sender, state.term, heartbeat.sequence)
            )

    def commit_offered(self) -> bool:
        """Commit the locally durable entries covered by a commit offer. Return whether the commit index advanced."""
        state = self._state
        index = min(self.offered_index, state.persisted_index)
        # The offer applies only if the local log matches the leader's. That is certain only if the last local entry
        # is from the current term.
        if index <= state.commit_index or state.log.last_term != state.term:
            return False
        state.commit(index)
        return True

    def send_receipt(self) -> None:
        """Tell the leader which of its entries are buffered, so that it keeps sending without an acknowledgement."""
        state = self._state
        up_to = min(self.match_index, state.buffered_index)
        if up_to and state.leader_id != NO_MEMBER:
            me = state.config.member_id
            state.messages.append(Receipt(me, state.leader_id, state.term, up_to))

    def on_snapshot_offer(self, offer: SnapshotOffer) -> None:
        """Start fetching the leader's snapshot if it is needed.

        A fetch in progress continues even if a newer snapshot is offered. If each new snapshot restarted the fetch,
        a slow fetch might never finish.
        """
        if offer.covers_index <= self._state.commit_index:
            # No snapshot is needed, but the offer contains nothing to compare.
            self._ask_for_probe(prev_index=0)
        elif self.fetch is None:
            self.fetch = SnapshotFetch(offer.sender, offer.covers_index)
            self.fetch_due = True

    def take_fetch(self) -> SnapshotFetch | None:
        """Return the snapshot fetch that the caller must start, and mark it as reported."""
        self.fetch_due = False
        return self.fetch

    def end_fetch(self) -> None:
        """Clear the current fetch after it has completed or failed."""
        self.fetch = None
        self.fetch_due = False

    def install_snapshot(self, meta: SnapshotMeta) -> bool:
        """Install a durable snapshot that is ahead of the commit index. Return whether it replaces the log."""
        state = self._state
        is_needed = state.log.term_at(meta.index) != meta.term
        if is_needed:
            state.replace_log(meta)
        else:
            # The log already contains the snapshot's last entry, so the snapshot is not needed.
            # Commit up to that entry and keep any later entries.
            state.commit(meta.index)
        if state.leader_id != NO_MEMBER:
            self._acknowledge(state.commit_index, state.commit_index)
        return is_needed

    def _append_entries(self, entries: tuple[Entry, ...]) -> None:
        """Append entries, truncating only at a conflict, so that a delayed message cannot remove newer entries."""
        state, log = self._state, self._state.log
        for entry in entries:
            if entry.index <= log.last_index:
                if log.term_at(entry.index) == entry.term:
                    continue
                self._check_not_acknowledged(entry.index)
                state.truncate_from(entry.index)
            log.append(entry)
            if entry.kind == CONFIG:
                state.memberships.append(entry.index, Membership.decode(entry.payload))

    def _check_not_acknowledged(self, index: Index) -> None:
        """Raise AcknowledgedEntryLost if the conflicting entry at `index` was acknowledged and committed."""
        if index <= self._acknowledged_commit:
            raise AcknowledgedEntryLost(
                f"log entry {index} differs from the committed entry, but this member had "
                f"acknowledged all entries up to {self._acknowledged_commit}"
            )

    def _on_unmatched_commit(self, append: Append, index: Index, term: Term) -> None:
        """Handle a leader's entry, at `index` and of `term`, that was not found among the committed entries.

        Raises:
            ConflictingHistory: The entries differ, and the leader has committed its own.
        """
        log = self._state.log
        own_index = max(index, log.base_index)
        own_term = log.term_at(own_index) or 0
        if index < own_index and term <= own_term:
            # The local entry is compacted, and may be the same. (It cannot be if the leader's term is later than
            # that of a following entry, because terms never decrease.)
            self._ask_for_probe(append.prev_index, append.sequence)
        elif index <= append.commit:
            raise ConflictingHistory(
                f"this member has committed entry {own_index} of term {own_term}, but the leader "
                f"(member {append.sender}) has committed entry {index} of term {term}"
            )
        # Otherwise the sender may be a deposed leader, whose entry will never commit. Do not reply. A leader with a
        # quorum commits the entry without this member, and then sends it again.

    def _ask_for_probe(self, prev_index: Index, sequence: int = 0) -> None:
        """Reject a message that cannot be compared, and ask the leader to probe at the commit index instead."""
        state = self._state
        me, to, index = state.config.member_id, state.leader_id, state.commit_index
        term = state.log.term_at(index) or 0
        self._send_rejection(
            AppendReply(me, to, state.term, prev_index, False, index, term, sequence)
        )

    def _reject(self, append: Append) -> None:
        """Reject an append, with a hint for the leader's next probe."""
        state = self._state
        self._check_not_acknowledged(append.prev_index)
        match_index, term = state.log.find_conflict_by_term(append.prev_index, append.prev_term)
        me, to, prev_index = state.config.member_id, append.sender, append.prev_index
        self._send_rejection(
            AppendReply(me, to, state.term, prev_index, False, match_index, term, append.sequence)
        )

    def _send_rejection(self, rejection: AppendReply) -> None:
        state = self._state
        if state.buffered_index:
            # The leader must learn of a gap although the disk is stalled. A rejection promises nothing about the log,
            # and confirms leadership no more than a heartbeat reply does.
            state.messages.append(rejection)
        else:
            # Stay behind the earlier acknowledgements, which may spare the leader a probe.
            state.messages_after_persist.append(rejection)

    def _acknowledge(self, prev_index: Index, match_index: Index, sequence: int = 0) -> None:
        """Queue an acknowledgement of all entries up to `match_index`, to be sent once they are durable."""
        state = self._state
        me, to = state.config.member_id, state.leader_id
        state.messages_after_persist.append(
            AppendReply(me, to, state.term, prev_index, True, match_index, 0, sequence)
        )

"""What a member does for its leader: it takes entries, removes wrong ones, commits, and forwards reads.

No append reply leaves before the disk is ready: they go into `messages_after_persist`, and are sent when what
they acknowledge is durable. A committed entry is never removed: no leader of this ensemble asks for that.
"""

from raftkeeper.raft.election_timer import ElectionTimer
from raftkeeper.raft.errors import AcknowledgedEntryLost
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
    SnapshotFetch,
    SnapshotOffer,
)
from raftkeeper.raft.reads import ForwardedReads
from raftkeeper.raft.ready import SnapshotMeta
from raftkeeper.raft.state import RaftState


class Follower:
    """It exists as long as the core, because what it knows is also true for the next leader."""

    __slots__ = ("_acknowledged_commit", "_state", "fetch", "fetch_due", "reads", "timer")

    def __init__(self, state: RaftState) -> None:
        self._state = state
        self.timer = ElectionTimer(
            state.config.member_id, state.config.election_ticks, state.backoff
        )
        self.reads = ForwardedReads(state, state.config.nonce)
        self.fetch: SnapshotFetch | None = None
        """The fetch that is under way. There is one at a time."""
        self.fetch_due = False
        """The next Ready brings `fetch`."""
        self._acknowledged_commit: Index = 0
        """Leaders have said that entries up to here are committed, and that this member had acknowledged them."""

    def on_append(self, append: Append) -> None:
        """Entries, or only the question whether the one before them is the same here."""
        state = self._state
        prev_index, entries = append.prev_index, append.entries
        if prev_index < state.commit_index:
            # Committed entries are the same on all members, so they are not compared. They may not even be in the log
            # any more.
            entries = entries[state.commit_index - prev_index :]
            prev_index = state.commit_index
        elif state.log.term_at(prev_index) != append.prev_term:
            self._refuse(append)
            return
        if entries:
            self._take(entries)
        match_index = prev_index + len(entries)
        if append.commit > state.commit_index:
            state.commit(min(append.commit, match_index))
        self._acknowledge(append.prev_index, match_index, append.sequence)

    def on_heartbeat(self, heartbeat: Heartbeat) -> None:
        """The leader lives, and knows how much of this log is committed."""
        state, commit = self._state, heartbeat.commit
        if commit > state.log.last_index:
            raise AcknowledgedEntryLost(
                f"the log ends at entry {state.log.last_index}, and this member had acknowledged entry"
                f" {commit} to the leader, which is member {heartbeat.sender}"
            )
        if commit > self._acknowledged_commit:
            self._acknowledged_commit = commit
        if state.log.last_term == state.term:
            # Only this leader makes entries of this term, so the log is the same as its own up to the end. Without
            # such an entry, this disk may be an older copy of itself, and hold other entries than were committed.
            state.commit(commit)
        if heartbeat.sequence:
            # The reply only states that this member has not voted in a later term. That is true even if the current
            # term is not durable yet, so it does not wait for the disk.
            me = state.config.member_id
            state.messages.append(
                HeartbeatReply(me, heartbeat.sender, state.term, heartbeat.sequence)
            )

    def on_snapshot_offer(self, offer: SnapshotOffer) -> None:
        """The leader's log begins behind the end of this one. A fetch that is under way goes on, even if a newer
        snapshot is offered: if each offer began a new fetch, none would end.
        """
        commit_index = self._state.commit_index
        if offer.covers_index <= commit_index:
            self._acknowledge(commit_index, commit_index)
        elif self.fetch is None:
            self.fetch = SnapshotFetch(offer.sender, offer.covers_index)
            self.fetch_due = True

    def take_fetch(self) -> SnapshotFetch | None:
        """The driver begins the fetch now."""
        self.fetch_due = False
        return self.fetch

    def end_fetch(self) -> None:
        """The snapshot has arrived, or the fetch was given up."""
        self.fetch = None
        self.fetch_due = False

    def install_snapshot(self, meta: SnapshotMeta) -> bool:
        """A snapshot beyond the commit index is durable. Returns whether it takes the place of the log."""
        state = self._state
        is_needed = state.log.term_at(meta.index) != meta.term
        if is_needed:
            state.replace_log(meta)
        else:
            # The log has got this entry without the snapshot. Up to there both are the same, and the log may go on
            # behind it.
            state.commit(meta.index)
        if state.leader_id != NO_MEMBER:
            self._acknowledge(state.commit_index, state.commit_index)
        return is_needed

    def _take(self, entries: tuple[Entry, ...]) -> None:
        """Entries that are here already stay: an old message must not cut off newer entries."""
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
        """The leader has another entry at `index`, or this log none. That must not be where this member had
        acknowledged the leader's entry.
        """
        if index <= self._acknowledged_commit:
            raise AcknowledgedEntryLost(
                f"entry {index} of the log is not the committed one, which this member had acknowledged"
                f" to its leader, as everything up to entry {self._acknowledged_commit}"
            )

    def _refuse(self, append: Append) -> None:
        """Refuses, and says where the leader should look next."""
        state = self._state
        self._check_not_acknowledged(append.prev_index)
        match_index, term = state.log.find_conflict_by_term(append.prev_index, append.prev_term)
        me, to, prev_index = state.config.member_id, append.sender, append.prev_index
        state.messages_after_persist.append(
            AppendReply(me, to, state.term, prev_index, False, match_index, term, append.sequence)
        )

    def _acknowledge(self, prev_index: Index, match_index: Index, sequence: int = 0) -> None:
        """To the leader: everything up to `match_index` is durable here, by the time this is sent."""
        state = self._state
        me, to = state.config.member_id, state.leader_id
        state.messages_after_persist.append(
            AppendReply(me, to, state.term, prev_index, True, match_index, 0, sequence)
        )

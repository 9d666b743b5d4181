"""Replication to the followers: what each is sent next, and what their answers change.

Messages are made when a Ready is taken, not when something happens: so everything that was proposed
since the last one goes out together. What is under way to each follower is bounded by count and
bytes; what is no longer in memory is asked from the driver, one range at a time.

When does a follower hear that an entry is committed?
-----------------------------------------------------
The simple way is a heartbeat to each follower after each commit: a *notice*. In a stream of writes the next append
tells the same half a millisecond later, and a notice costs both sides about as much as that append. With one client
that was a quarter of all CPU time.

The other simple way is to tell it with appends and heartbeats only. But then a client of a follower waits for its
answer until somebody else writes.

So in a stream of writes only those followers get notices whose clients wait for the entry. The others hear with the
next append. The batcher says what is a stream, and ends the wait if no append comes (`RaftCore.release_notices`).
Notices are never needed: Raft allows every message to be lost.

    leader     append 7 ──► 7 is committed ──► append 8, "7 is committed" ──► 8 is committed ── no append comes
    follower                hears nothing      applies 7                      hears nothing      notice: applies 8

Source: Raft, section 5.3, where appends and heartbeats carry the commit index. The wait is our own addition.
"""

from collections.abc import Iterable

from raftkeeper.raft.errors import broken, invariant
from raftkeeper.raft.messages import (
    Append,
    AppendReply,
    DiskRead,
    Entry,
    Heartbeat,
    Index,
    MemberId,
    SnapshotOffer,
)
from raftkeeper.raft.progress import (
    PROBE,
    REPLICATE,
    SNAPSHOT,
    CommitLatency,
    FollowerStatus,
    Progress,
)
from raftkeeper.raft.state import RaftState


class Replication:
    """The part of a `Leader` that keeps the followers' logs equal to its own. It commits nothing."""

    def __init__(self, state: RaftState) -> None:
        self._state = state
        self.followers: dict[MemberId, Progress] = {}
        """All other members: voters, learners, and those whose removal is not committed."""
        self.match: dict[MemberId, Index] = {state.config.member_id: state.persisted_index}
        """What each is known to have on disk, this member included."""
        self.latency = CommitLatency(state)
        self.sequence = 1
        """The newest round of confirmation. 0 would mean that nobody has to answer."""
        self.appends_due = False
        """There may be something to send."""
        self.holds_notices = False
        """Whether followers whose clients do not wait get no notices."""
        self.update_followers()

    def update_followers(self) -> None:
        """New members are probed from the end of the log. A member that is being removed gets entries until its
        removal is committed. So it learns of its removal; otherwise it would campaign for ever.
        """
        config, next_index = self._state.config, self._state.log.last_index + 1
        for member in sorted(self._state.members - self.followers.keys()):
            self.followers[member] = Progress(next_index, config.window_count, config.window_bytes)
        self.appends_due = bool(self.followers)

    def drop_removed_followers(self) -> None:
        """The removal of these members is committed. Each is told so, once."""
        state = self._state
        for gone in sorted(self.followers.keys() - state.members):
            told = min(state.commit_index, self.followers.pop(gone).match_index)
            self.match.pop(gone, None)
            state.messages.append(Heartbeat(state.config.member_id, gone, state.term, told, 0))

    def send_appends(self) -> None:
        """Sends each follower the entries it may get now. One that gets none is told the commit index: a notice."""
        self.appends_due = False
        state, last_index = self._state, self._state.log.last_index
        commit_index = state.commit_index
        for member, progress in self.followers.items():
            if progress.state is REPLICATE:
                if progress.next_index <= last_index or progress.probe_due:
                    self._replicate(member, progress)
            elif progress.state is PROBE:
                self._probe(member, progress)
            if progress.state is SNAPSHOT:
                self._offer_snapshot(member, progress)
            if (
                progress.sent_commit < commit_index
                and progress.sent_commit < progress.match_index
                and (
                    not self.holds_notices
                    or (
                        progress.first_awaited <= commit_index
                        and progress.last_awaited > progress.sent_commit
                    )
                )
            ):
                self._notify_commit(member, progress)

    def release_notices(self) -> None:
        """The stream of writes has ended."""
        self.holds_notices = False
        self.appends_due = True

    def _notify_commit(self, member: MemberId, progress: Progress) -> None:
        """Tells a follower how much of what it has is committed."""
        state = self._state
        commit = progress.sent_commit = min(state.commit_index, progress.match_index)
        state.messages.append(Heartbeat(state.config.member_id, member, state.term, commit, 0))

    def on_accepted(self, progress: Progress, reply: AppendReply) -> bool:
        """The follower has everything up to `match_index` on disk. Returns whether the leader did not know that."""
        state, match_index = self._state, reply.match_index
        if match_index > state.log.last_index:
            broken(f"this leader has sent entry {match_index}, which a follower has")
        is_news = progress.accepted(match_index)
        self.match[reply.sender] = progress.match_index
        if progress.state is REPLICATE:
            notice_due = progress.sent_commit < state.commit_index and (
                not self.holds_notices or progress.last_awaited > progress.sent_commit
            )
            if notice_due or progress.next_index <= state.log.last_index:
                self.appends_due = True
        else:
            # In PROBE this answers the last question, or says even more. In SNAPSHOT the follower has everything that
            # was compacted, so it can get entries again.
            is_probing = progress.state is PROBE
            if match_index >= (progress.next_index - 1 if is_probing else state.log.base_index):
                progress.become_replicate()
            self.appends_due = True
        return is_news

    def on_refused(self, progress: Progress, reply: AppendReply) -> None:
        """At `prev_index` the follower has another entry, or none. The next question skips whole runs of terms.
        Answers to older questions do not count any more.
        """
        is_probing = progress.state is PROBE
        is_replicating = progress.state is REPLICATE
        is_answer = reply.prev_index == progress.next_index - 1
        if (is_probing and is_answer) or (
            is_replicating and reply.prev_index > progress.match_index
        ):
            log = self._state.log
            agreement, _ = log.find_conflict_by_term(reply.match_index, reply.hint_term)
            progress.become_probe(min(agreement + 1, reply.prev_index))
            self.appends_due = True

    def on_entries_read(self, disk_read: DiskRead, entries: Iterable[Entry]) -> None:
        """The entries that were read from disk are sent. If there are none, they are read again with the next
        heartbeat.
        """
        progress = self.followers.get(disk_read.to)
        if (
            progress is None
            or progress.disk_read != disk_read
            or disk_read.term != self._state.term
        ):
            return
        progress.disk_read = None
        self.appends_due = True
        found = tuple(entries)
        if not found:
            progress.paused = True
            return
        invariant(
            found[0].index == disk_read.first
            and found[-1].index == disk_read.first + len(found) - 1 <= disk_read.last,
            f"entries {disk_read.first}..{disk_read.last} were read from disk",
        )
        if progress.next_index == disk_read.first > self._state.log.base_index:
            self._send_append(disk_read.to, disk_read.first, found)
            progress.sent(found, self._state.commit_index)

    def mark_ineligible(self, member: MemberId, ineligible: str) -> None:
        """Keeps why a follower should not lead; '' when it may."""
        if member in self.followers:
            self.followers[member].ineligible = ineligible

    def list_followers(self) -> tuple[FollowerStatus, ...]:
        """For the administration."""
        election_ticks = self._state.election_ticks
        return tuple(
            FollowerStatus(
                member=member,
                state=progress.state,
                match_index=progress.match_index,
                next_index=progress.next_index,
                active=progress.ticks_silent <= election_ticks,
                ticks_silent=progress.ticks_silent,
                caught_up=progress.is_caught_up(self.latency.catch_up_ticks),
                in_flight=progress.in_flight,
                ineligible=progress.ineligible,
            )
            for member, progress in self.followers.items()
        )

    def find_first_needed_index(self) -> Index:
        """The first entry that a living follower may still need from this log."""
        first = self._state.log.last_index + 1
        for progress in self.followers.values():
            if progress.ticks_silent <= self._state.election_ticks:
                is_fetching = progress.state is SNAPSHOT
                has = progress.pending_index if is_fetching else progress.match_index
                first = min(first, has + 1)
        return first

    def _replicate(self, member: MemberId, progress: Progress) -> None:
        state, config, log = self._state, self._state.config, self._state.log
        probe_due, progress.probe_due = progress.probe_due, False
        if progress.next_index < log.first_cached and progress.next_index <= log.base_index:
            progress.become_snapshot()
            return
        while (
            progress.next_index <= log.last_index
            and not progress.paused
            and progress.disk_read is None
            and progress.room_count > 0
            and progress.available_bytes > 0
        ):
            first = progress.next_index
            if first < log.first_cached:
                last = min(log.first_cached - 1, first + config.disk_read_entries_max - 1)
                progress.disk_read = DiskRead(member, state.term, first, last)
                state.disk_reads.append(progress.disk_read)
            else:
                entries = log.entries(first, log.last_index, config.append_bytes_max)
                self._send_append(member, first, entries)
                progress.sent(entries, state.commit_index)
            probe_due = False
        if probe_due:
            self._send_append(member, progress.next_index, ())

    def _probe(self, member: MemberId, progress: Progress) -> None:
        """Asks one question at a time. Only the first attempt carries entries, if they are in memory: repeating them
        with every heartbeat would flood a slow link.
        """
        if progress.paused:
            return
        log, first = self._state.log, progress.next_index
        if first <= log.base_index:
            progress.become_snapshot()
            return
        progress.paused = True
        entries: tuple[Entry, ...] = ()
        if not progress.probe_sent and log.first_cached <= first <= log.last_index:
            entries = log.entries(first, log.last_index, self._state.config.append_bytes_max)
        progress.probe_sent = True
        self._send_append(member, first, entries)

    def _offer_snapshot(self, member: MemberId, progress: Progress) -> None:
        if progress.paused:
            return
        state = self._state
        progress.paused = True
        progress.pending_index = state.log.base_index
        me, covers_index = state.config.member_id, progress.pending_index
        state.messages.append(SnapshotOffer(me, member, state.term, covers_index))

    def _send_append(self, member: MemberId, first: Index, entries: tuple[Entry, ...]) -> None:
        """Without entries it only asks whether the one before `first` is there."""
        state, prev_index = self._state, first - 1
        state.messages.append(
            Append(
                state.config.member_id,
                member,
                state.term,
                prev_index,
                state.log.term_at(prev_index) or 0,
                entries,
                state.commit_index,
                self.sequence,
            )
        )

"""Schedules the exchange of state digests between members.

A member sends its digest to all others:

- at multiples of a fixed index, so that busy members compare the same states;
- after catching up, to verify the state that it loaded from disk;
- periodically while idle, when all members are at the same last index.

Digests are comparable only at the same log index. A member that receives a digest for its current index therefore
sends its own digest. A member also replies once to a mismatching digest, because the sender may have just started
and missed earlier digests.
"""

from collections.abc import Callable

from raftkeeper._engine import Engine
from raftkeeper.raft import Index, MemberId, Membership, RaftCore
from raftkeeper.server.basics.clock import Clock
from raftkeeper.server.interfaces import Digest, PeerLinks
from raftkeeper.server.settings.ensemble_settings import EnsembleSettings
from raftkeeper.server.state.digests import Digests, State


class ConsistencyCheck:
    """Sends and checks state digests while this member is serving."""

    def __init__(
        self,
        *,
        engine: Engine,
        core: RaftCore,
        clock: Clock,
        links: PeerLinks,
        settings: EnsembleSettings,
    ) -> None:
        self.at: Index = 0
        """The next index at which digests are compared, or 0 while checks are stopped."""
        self.mismatches = 0
        """Number of times this member's state diverged from the majority."""
        self.on_mismatch: Callable[[frozenset[MemberId]], None] = lambda _majority: None
        """Called when this member's state has diverged.

        The argument is the majority of voters that agree on a different digest.
        """
        self._digests = Digests(core.config.member_id)
        self._engine = engine
        self._core = core
        self._clock = clock
        self._links = links
        self._every_entries = settings.compare_every_entries
        self._every_us = int(settings.compare_every_s * 1_000_000)
        self._running = False
        self._due_us = 0
        self._index_at_tick: Index = 0
        self._responded: dict[MemberId, Index] = {}

    def start(self) -> None:
        """Start checking after this member has caught up, and compare the current state immediately."""
        self._running = True
        self._schedule_next()
        if self.at:
            self._compare()

    def stop(self) -> None:
        """Stop checking and discard all digests, because the local state is no longer valid."""
        self._running = False
        self.at = 0
        self._digests.clear()
        self._responded.clear()

    def follow(self, membership: Membership) -> None:
        """Update the set of members whose digests are compared, after a membership change."""
        self._digests.keep_members(membership.member_ids)
        self._schedule_next()

    def pass_index(self) -> None:
        """Compare state digests. Called when the engine has applied the log up to `self.at`."""
        self.at += self._every_entries
        self._compare()

    def tick(self) -> None:
        """Compare state digests if a periodic comparison is due and no entry was applied since the previous tick."""
        index = self._engine.applied_index
        is_idle, self._index_at_tick = index == self._index_at_tick, index
        if self.at and is_idle and self._clock.now_us() >= self._due_us:
            self._compare()

    def on_digest(self, sender: MemberId, index: Index, zxid: int, digest: int) -> None:
        """Compare another member's state digest with this member's digest at the same log index."""
        membership = self._core.membership
        if sender not in membership.member_ids:
            return
        majority = self._digests.record_peer(sender, index, zxid, digest, membership)
        mine = self._digests.own_at(index)
        if majority:
            self._on_mismatch(majority)
        elif self.at and mine is None and index == self._engine.applied_index:
            self._compare()
        elif mine is not None and mine != State(zxid, digest):
            self._respond(sender, index, mine)

    def _schedule_next(self) -> None:
        """Set the next log index at which digests are compared. A single-member ensemble never compares digests."""
        every = self._every_entries
        if self._running and every and self._core.members:
            self.at = (self._engine.applied_index // every + 1) * every
        else:
            self.at = 0

    def _compare(self) -> None:
        self._due_us = self._clock.now_us() + self._every_us
        index, zxid, digest = self._engine.digest()
        majority = self._digests.record_own(index, zxid, digest, self._core.membership)
        for member in self._core.members:
            self._links.send_control(member, Digest(index, zxid, digest))
        if majority:
            self._on_mismatch(majority)

    def _on_mismatch(self, majority: frozenset[MemberId]) -> None:
        self.mismatches += 1
        self.on_mismatch(majority)

    def _respond(self, sender: MemberId, index: Index, mine: State) -> None:
        if self._responded.get(sender) != index:
            self._responded[sender] = index
            self._links.send_control(sender, Digest(index, *mine))

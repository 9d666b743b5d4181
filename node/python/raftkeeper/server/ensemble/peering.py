"""One member among others: what arrives over the links, whom it follows, and what it tells them.

It turns the core's view (role, leader, term) into who proposes, which batches go out again, and what
the engine is told about leadership. The driver calls it; it must not apply, persist or wait.
"""

from collections.abc import Callable

from raftkeeper._engine import Engine
from raftkeeper.raft import (
    NO_MEMBER,
    Member,
    MemberId,
    Membership,
    RaftCore,
    Ready,
    Role,
)
from raftkeeper.server import limits
from raftkeeper.server.clock import Clock
from raftkeeper.server.ensemble.client_addresses import ClientAddresses
from raftkeeper.server.ensemble.level_in_use import LevelInUse
from raftkeeper.server.ensemble.settings import EnsembleSettings
from raftkeeper.server.logs import get_logger
from raftkeeper.server.write_path.batchers import (
    Batcher,
    ForwardingBatcher,
    LeaderBatcher,
    NoBatcher,
)
from raftkeeper.server.write_path.driver_metrics import DriverMetrics, ElectionMetrics
from raftkeeper.server.write_path.interfaces import ForwardedBatch, Loop, PeerLinks, RandInt
from raftkeeper.storage import Writer

log = get_logger(__name__)


class Peering:
    """The parts of a driver that exist because there may be others."""

    def __init__(
        self,
        *,
        engine: Engine,
        core: RaftCore,
        writer: Writer,
        clock: Clock,
        links: PeerLinks,
        loop: Loop,
        schedule: Callable[[], None],
        randint: RandInt,
        metrics: DriverMetrics,
        settings: EnsembleSettings,
        record_bytes_max: int,
    ) -> None:
        self.links = links
        self.levels = LevelInUse(core=core, writer=writer, links=links)
        self.client_addresses = ClientAddresses(
            core=core, writer=writer, links=links, own=settings.client_address
        )
        self.batcher: Batcher = NoBatcher()
        self.may_serve = False
        """This node's state is known to be as new as it must be; then its batches may go out."""
        self.has_others = False
        """Whether there are other members."""
        self.elections = ElectionMetrics()
        self.leaderless = False
        """No leader was heard of for an election timeout."""
        self._engine = engine
        self._core = core
        self._clock = clock
        self._randint = randint
        self._settings = settings
        self._following = ForwardingBatcher(
            engine, core, links, clock, loop, schedule=schedule, metrics=metrics
        )
        self._leading = LeaderBatcher(
            engine=engine,
            core=core,
            writer=writer,
            clock=clock,
            loop=loop,
            schedule=schedule,
            metrics=metrics,
            record_bytes_max=record_bytes_max,
            log_bytes_max=settings.log_bytes_max,
        )
        self._followed: tuple[Role, MemberId, int] | None = None
        self._leaderless_ticks = 0
        self._linked: dict[MemberId, Member] = {}
        self._joining = False
        self._departed: dict[MemberId, tuple[Member, int]] = {}

    @property
    def is_alone(self) -> bool:
        """The only member there is."""
        return not self.has_others and bool(self._core.membership.voters)

    # ---- at the start, and when things change ---------------------------------------------------

    def start(self) -> None:
        """Before the first tick."""
        self._engine.set_quota_enforcement(enabled=self._settings.enforce_quotas)
        self._reset_election_timeout()
        self._follow_membership(self._core.membership)
        if not self.is_alone:
            self._engine.set_leader(False, self._clock.now_us())
        self.follow_role()

    def allow_own_batches(self, *, allowed: bool) -> None:
        """This node's state is new enough for clients, or (False) is being replaced. Then its batches must wait: the
        node does not know the number of its run.
        """
        self.may_serve = allowed
        bytes_max = self._settings.pending_bytes_max if allowed else 0
        self._leading.pending_bytes_max = self._following.pending_bytes_max = bytes_max
        self._choose_batcher()

    def on_ready(self, ready: Ready) -> None:
        """The rare parts of a Ready, those that need a link or randomness."""
        if ready.reset_election_timeout:
            self._reset_election_timeout()
        if ready.membership is not None:
            self._follow_membership(ready.membership)
        if ready.snapshot_fetch is not None:
            fetch = ready.snapshot_fetch
            self.links.fetch_snapshot(fetch.sender, fetch.covers_index)

    def follow_role(self) -> bool:
        """Looks whether role, leader or term have changed, and does what that means."""
        core = self._core
        now = (core.role, core.leader_id, core.term)
        if now == self._followed:
            return False
        led = self._followed is not None and self._followed[0] is Role.LEADER
        told = self._followed[1:] if self._followed else (NO_MEMBER, 0)
        self._followed = now
        if self.has_others:
            self.elections.follow(core.leader_id, core.term, self._clock.now_us())
        leads = core.role is Role.LEADER
        if leads != led:
            self._engine.set_leader(leads, self._clock.now_us())
        if core.leader_id != NO_MEMBER:
            self._on_leader_known()
            if told != now[1:] and not self.is_alone:
                log.info("ensemble.leader", leader=core.leader_id, term=core.term)
        self._choose_batcher()
        if self.batcher is self._following:
            self._following.send_again()
        return True

    def tick(self) -> None:
        """By each Raft tick."""
        if self._core.leader_id != NO_MEMBER:
            return
        self._leaderless_ticks += 1
        if self._leaderless_ticks == self._settings.election_ticks and not self.is_alone:
            self.leaderless = True
            log.warning("ensemble.no_leader", effect="no writes until there is one again")

    def send_eligibility(self, ineligible: str) -> None:
        """By each slow tick: whether this follower should lead. Again and again, because any message may
        be lost, and leaders change.
        """
        if self._has_leader_to_tell:
            self.links.send_eligibility(self._core.leader_id, self._core.term, ineligible)

    def connect_new_members(self) -> None:
        """Connects to a new member as soon as its id is final. The first message binds a
        waiting node to its id, and that cannot be taken back if the entry with the id is cut off.
        """
        if self._joining and self._choose_linked() != self._linked:
            self._follow_links()

    def drop_removed_links(self) -> None:
        """By each slow tick: ends links to those whose removal is committed since a while."""
        core = self._core
        if not self._departed or core.commit_index < core.config_index:
            return
        now_us = self._clock.now_us()
        for member in [m for m, (_, until_us) in self._departed.items() if now_us >= until_us]:
            del self._departed[member]
            self._tell_links()

    # ---- what arrives ---------------------------------------------------------------------------

    def on_batch(self, sender: MemberId, batch: ForwardedBatch) -> bool:
        """A follower's batch; whether there is something to propose now."""
        core = self._core
        if core.role is not Role.LEADER or batch.term != core.term:
            return False  # it goes to the right one when its node hears who that is
        try:
            self._engine.queue_batch(sender, batch.number, batch.data, batch.is_prompt)
        except ValueError as error:
            log.error("batch.rejected", member=sender, number=batch.number, reason=str(error))
            self.links.drop(sender, str(error))
            return False
        return True

    def on_eligibility(self, sender: MemberId, term: int, ineligible: str) -> None:
        """Whether a follower should lead."""
        if term == self._core.term:
            self._core.mark_ineligible(sender, ineligible)

    def link_up(self, member: MemberId) -> None:
        """A link is new. All unsettled batches must be sent over it again."""
        self._engine.discard_queued_batches(member)
        if self.batcher is not self._leading:
            self._following.count_reconnect(member)
        if member == self._core.leader_id and self.batcher is self._following:
            self._following.send_again()

    def link_lost(self, member: MemberId, *, reset: bool) -> None:
        """A process that is gone is no reason to wait for a timeout."""
        self._engine.discard_queued_batches(member)
        if reset:
            self._core.leader_unreachable(member)

    # ---- inside ---------------------------------------------------------------------------------

    @property
    def _has_leader_to_tell(self) -> bool:
        leader = self._core.leader_id
        return (
            self._core.role is not Role.LEADER and leader != NO_MEMBER and self.links.is_up(leader)
        )

    def _on_leader_known(self) -> None:
        self._leaderless_ticks = 0
        self.leaderless = False

    def _choose_batcher(self) -> None:
        core = self._core
        if core.role is Role.LEADER:
            self.batcher = self._leading
        elif core.leader_id == NO_MEMBER:
            self.batcher = NoBatcher()
        else:
            self.batcher = self._following

    def _follow_membership(self, membership: Membership) -> None:
        me = self._core.config.member_id
        others = membership.member_ids - {me}
        self.has_others = self._leading.has_followers = bool(others)
        self._engine.require_leases(self.has_others, self._clock.now_us())
        self.levels.follow(membership)
        self._follow_links()
        self._choose_batcher()

    def _choose_linked(self) -> dict[MemberId, Member]:
        """All others, except for those that are not certain to become members under their ids."""
        core = self._core
        known = core.confirmed_members() - {core.config.member_id}
        return {member.id: member for member in core.membership.members if member.id in known}

    def _follow_links(self) -> None:
        linked = self._choose_linked()
        until_us = self._clock.now_us() + int(limits.DEPARTED_LINK_S * 1_000_000)
        for member in self._linked.keys() - linked.keys():
            self._engine.discard_queued_batches(member)
            self._departed[member] = (self._linked[member], until_us)
        for member in linked.keys() & self._departed.keys():
            del self._departed[member]
        self._linked = linked
        self._joining = linked.keys() != self._core.members
        self._tell_links()

    def _tell_links(self) -> None:
        """A leader that is removed leads until that is committed, so its link must stay."""
        departed = {member: known for member, (known, _) in self._departed.items()}
        self.links.set_members(self._linked | departed, self._core.membership.level)

    def _reset_election_timeout(self) -> None:
        shortest, longest = self._settings.election_ticks, self._settings.election_ticks_longest
        self._core.set_election_timeout(self._randint(shortest, longest))

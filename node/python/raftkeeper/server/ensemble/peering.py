"""Tracks this member's role and its links to the other members.

When the Raft role, leader or term changes, this module selects the matching write batcher, resends pending batches
and tells the engine whether this member is the leader. It never applies entries, writes to disk or blocks.
"""

from collections.abc import Callable

from raftkeeper._engine import Engine
from raftkeeper.protocol.member_reports import UNLINKED
from raftkeeper.raft import (
    NO_MEMBER,
    Grant,
    Member,
    MemberId,
    Membership,
    RaftCore,
    Ready,
    Role,
)
from raftkeeper.server.basics import limits
from raftkeeper.server.basics.clock import Clock
from raftkeeper.server.basics.feature_level import DATED_SESSIONS
from raftkeeper.server.ensemble.member_addresses import MemberAddresses
from raftkeeper.server.ensemble.restart_check import RestartCheck
from raftkeeper.server.ensemble.voter_links import VoterLinks, decode_members, encode_members
from raftkeeper.server.interfaces import (
    Eligibility,
    ForwardedBatch,
    Loop,
    PeerLinks,
    RandInt,
)
from raftkeeper.server.logs.logger import get_logger
from raftkeeper.server.settings.ensemble_settings import EnsembleSettings
from raftkeeper.server.write_path.batchers import (
    Batcher,
    ForwardingBatcher,
    LeaderBatcher,
    NoBatcher,
)
from raftkeeper.server.write_path.driver_metrics import DriverMetrics, ElectionMetrics
from raftkeeper.server.write_path.write_deadlines import WriteDeadlines
from raftkeeper.storage import Writer

log = get_logger(__name__)


class Peering:
    """Propagates the Raft core's role and membership to the write batcher, the engine and the peer links."""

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
        self.addresses = MemberAddresses(
            core=core, writer=writer, links=links, own=settings.client_address
        )
        self.deadlines = WriteDeadlines(engine, core, links, settings)
        self.voter_links = VoterLinks(core, links)
        self.restart_check = RestartCheck(core, links)
        self.batcher: Batcher = NoBatcher()
        self.may_serve = False
        """Whether this node has caught up with the log and may submit its clients' write batches."""
        self.has_others = False
        """Whether the ensemble has other members."""
        self.snapshot_index_min = 0
        """The lowest index that a fetched snapshot must cover, because older ones may not fit in memory."""
        self.elections = ElectionMetrics()
        self.leaderless = False
        """Whether no leader has been known for a full election timeout."""
        self._engine = engine
        self._core = core
        self._clock = clock
        self._randint = randint
        self._settings = settings
        self._following = ForwardingBatcher(
            engine,
            core,
            links,
            clock,
            loop,
            schedule=schedule,
            metrics=metrics,
            deadlines=self.deadlines,
        )
        self._leading = LeaderBatcher(
            engine=engine,
            core=core,
            writer=writer,
            clock=clock,
            loop=loop,
            schedule=schedule,
            metrics=metrics,
            deadlines=self.deadlines,
            record_bytes_max=record_bytes_max,
            log_bytes_max=settings.log_bytes_max,
        )
        self.entry_interval = self._leading.interval
        self._ticked_us: int | None = None
        self._thawed_us: int | None = None
        self._followed: tuple[Role, MemberId, int] | None = None
        self._announced_term = core.term
        """The last term whose leader was logged, or the term at startup. Its election is no news."""
        self._reported = Eligibility(0, "")
        self._repeat_at_us = 0
        self._leaderless_ticks = 0
        self._linked: dict[MemberId, Member] = {}
        self._joining = False
        self._logged_roles: tuple[frozenset[MemberId], frozenset[MemberId]] | None = None
        self._logged_level = 0
        self._logged_grant: Grant | None = None
        self._departed: dict[MemberId, tuple[Member, int]] = {}

    @property
    def is_alone(self) -> bool:
        """Whether this node is the only member of the ensemble."""
        return not self.has_others and bool(self._core.membership.voters)

    def start(self) -> None:
        """Initialize the engine and the peer connections from the Raft core's state. Call it before the first tick."""
        self._engine.set_quota_enforcement(enabled=self._settings.enforce_quotas)
        self._reset_election_timeout()
        self._core.shorten_first_timeout()
        self._follow_membership(self._core.membership)
        if not self.is_alone:
            self._engine.set_leader(False, self._clock.now_us())
        self.sync_role()

    def allow_own_batches(self, *, allowed: bool) -> None:
        """Allow or block the submission of write batches from this node's own clients.

        Batches are blocked while the state machine's state is being replaced, because their sequence numbers come
        from that state.
        """
        if self.deadlines.is_suspended:
            # Sockets close asynchronously, so writes may have arrived since the last check.
            self.deadlines.check(self._clock.now_us())
        self.deadlines.is_suspended = not allowed
        self.may_serve = allowed
        bytes_max = self._settings.pending_bytes_max if allowed else 0
        self._leading.pending_bytes_max = self._following.pending_bytes_max = bytes_max
        self._choose_batcher()

    def on_ready(self, ready: Ready) -> None:
        """Reset the election timeout, update the peer links and fetch a snapshot, as requested by `ready`."""
        if ready.reset_election_timeout:
            self._reset_election_timeout()
        if ready.membership is not None:
            self._follow_membership(ready.membership)
        if ready.snapshot_fetch is not None:
            fetch = ready.snapshot_fetch
            self.links.fetch_snapshot(
                fetch.sender, max(fetch.covers_index, self.snapshot_index_min)
            )

    def sync_role(self) -> bool:
        """Update the engine and the write batcher if the Raft role, leader or term changed. Return whether any did."""
        core = self._core
        now = (core.role, core.leader_id, core.term)
        if now == self._followed:
            return False
        led = self._followed is not None and self._followed[0] is Role.LEADER
        previous = self._followed[1:] if self._followed else (NO_MEMBER, 0)
        self._followed = now
        if previous[1] != core.term:
            self.deadlines.granted_us = 0  # Another leader has another clock.
        if self.has_others:
            self.elections.follow(core.leader_id, core.term, self._clock.now_us())
        leads = core.role is Role.LEADER
        if leads != led:
            self._engine.set_leader(leads, self._clock.now_us())
            self.deadlines.begin_term(self._clock.now_us())
            self.voter_links.reported.clear()
            self.restart_check.reported.clear()
            # After a full restart, all members are replaying their logs. They would pass leadership around if a new
            # leader assumed that its followers are eligible.
            for member in core.members:
                core.mark_ineligible(member, "it has not reported its state yet")
        if core.leader_id != NO_MEMBER:
            self._on_leader_known()
            if previous != now[1:] and not self.is_alone:
                voted = core.term > self._announced_term and core.vote == core.leader_id
                # A vote dates the election, unless the request or the result has waited for a frozen process.
                voted = voted and not self._has_just_thawed()
                self._announced_term = core.term
                log.info("ensemble.leader", leader=core.leader_id, term=core.term, voted=voted)
        self._choose_batcher()
        if self.batcher is self._following:
            self._following.resend_pending()
        return True

    def _is_tick_overdue(self, now_us: int) -> bool:
        return self._ticked_us is not None and now_us - self._ticked_us > limits.FROZEN_US

    def _has_just_thawed(self) -> bool:
        now_us = self._clock.now_us()
        if self._is_tick_overdue(now_us):
            return True  # the message has arrived before the late tick
        return self._thawed_us is not None and now_us - self._thawed_us < limits.FROZEN_US

    def tick(self) -> None:
        """Count Raft ticks without a leader, and set `leaderless` after an election timeout.

        With a leader, abandon a snapshot fetch from a former leader that has sent nothing for an election timeout.
        Its timeouts and retries take seconds, and the quorum may need this member. The link is no evidence, because it
        outlives a silent machine or a hung process. A fetch that advances continues, so that an election does not
        restart it.
        """
        core, settings = self._core, self._settings
        now_us = self._clock.now_us()
        if self._is_tick_overdue(now_us):
            self._thawed_us = now_us
        self._ticked_us = now_us
        if core.leader_id != NO_MEMBER:
            fetch = core.follower.fetch
            if (
                fetch
                and fetch.sender != core.leader_id
                and self.links.fetch_waited_s() >= settings.election_ticks * settings.tick_s
            ):
                core.snapshot_failed()
            return
        self._leaderless_ticks += 1
        if self._leaderless_ticks == self._settings.election_ticks and not self.is_alone:
            self.leaderless = True

    def send_eligibility(self, ineligible: str) -> None:
        """Tell the leader whether this member is eligible for leadership, if the answer or the term has changed.

        An unchanged report is repeated now and then, because messages can be lost.
        """
        # Ask on the leader too, because the call starts the handshakes that follow a reload.
        unproven = self.restart_check.track_unproven(self._clock.now_us())
        if not self._is_linked_to_leader:
            return
        unlinked = self.voter_links.missing()
        if unlinked and not ineligible:
            ineligible = UNLINKED
        report = Eligibility(
            self._core.term,
            ineligible,
            encode_members(unlinked),
            self.restart_check.why_files_unusable(),
            encode_members(unproven),
        )
        now_us = self._clock.now_us()
        if report != self._reported or now_us >= self._repeat_at_us:
            self._reported = report
            self._repeat_at_us = now_us + limits.REPEAT_REPORTS_US
            self.links.send_control(self._core.leader_id, report)

    def connect_new_members(self) -> None:
        """Connect to newly added members once their member IDs are final.

        A waiting node permanently adopts its ID from the first message it receives. Connecting earlier is unsafe,
        because the log entry that assigned the ID could still be truncated.
        """
        if self._joining and self._choose_linked() != self._linked:
            self._follow_links()

    def drop_removed_links(self) -> None:
        """Close the links to removed members once the removal is committed and a grace period has passed."""
        core = self._core
        if not self._departed or core.commit_index < core.config_index:
            return
        now_us = self._clock.now_us()
        for member in [m for m, (_, until_us) in self._departed.items() if now_us >= until_us]:
            del self._departed[member]
            self._update_links()

    # Handling events from peer connections

    def on_batch(self, sender: MemberId, batch: ForwardedBatch) -> bool:
        """Queue a write batch that a follower forwarded to this leader, and return whether it was accepted."""
        core = self._core
        if core.role is not Role.LEADER or batch.term != core.term:
            return False  # The follower resends the batch after learning of the new leader.
        if not self.deadlines.admits(sender, self._clock.now_us(), batch.granted_us):
            return False
        try:
            self._engine.queue_batch(sender, batch.number, batch.data)
        except ValueError as error:
            log.error("batch.rejected", member=sender, number=batch.number, reason=str(error))
            self.links.drop(sender, str(error))
            return False
        return True

    def on_echo(self, sender: MemberId, term: int, granted_us: int) -> None:
        """Record that a follower has received the lease that this leader granted at `granted_us`."""
        if term == self._core.term and 0 < granted_us <= self._clock.now_us():
            self.deadlines.note_contact(sender, granted_us)

    def on_eligibility(self, sender: MemberId, report: Eligibility) -> None:
        """Record whether a follower may become the leader."""
        if report.term == self._core.term:
            self._core.mark_ineligible(sender, report.ineligible)
            self.voter_links.reported[sender] = decode_members(report.unlinked)
            self.restart_check.reported[sender] = report

    def link_up(self, member: MemberId) -> None:
        """Handle a new connection to a member. If that member is the leader, resend all pending write batches."""
        self._engine.discard_queued_batches(member)
        self.deadlines.note_contact(member, self._clock.now_us())
        self._repeat_at_us = 0
        if self.batcher is not self._leading:
            self._following.count_reconnect(member)
        if member == self._core.leader_id and self.batcher is self._following:
            self._following.resend_pending()

    def link_lost(self, member: MemberId, *, reset: bool) -> None:
        """Discard the queued write batches of a member whose connection was lost.

        If that member is the leader and it reset the connection, campaign without waiting for the
        election timeout.
        """
        self._engine.discard_queued_batches(member)
        if reset:
            self._core.leader_unreachable(member)

    @property
    def _is_linked_to_leader(self) -> bool:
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
        self._engine.set_dated_sessions(enabled=membership.level >= DATED_SESSIONS)
        if membership.level != self._logged_level:
            self._logged_level, supported = membership.level, self._core.config.level_max
            log.info("ensemble.feature_level", in_use=membership.level, supported=supported)
        roles = (membership.voters, membership.learners)
        if self._logged_roles not in {None, roles}:
            voters, learners = (", ".join(map(str, sorted(ids))) or "none" for ids in roles)
            log.info("ensemble.membership", voters=voters, learners=learners)
        grant = membership.grant or self._logged_grant
        if grant and self._logged_roles is not None and membership.grant != self._logged_grant:
            if membership.grant:
                log.info("ensemble.disruption_granted", member=grant.member, holder=grant.holder)
            else:
                log.info("ensemble.grant_ended", member=grant.member)
        self._logged_roles, self._logged_grant = roles, membership.grant
        self.addresses.follow()
        self._follow_links()
        self._choose_batcher()

    def _choose_linked(self) -> dict[MemberId, Member]:
        """Return the peers to connect to. Skip those whose IDs could still be reassigned after a log truncation."""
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
        self._update_links()

    def _update_links(self) -> None:
        """Update the members that the transport connects to.

        Links to removed members stay open for a grace period, because a removed leader keeps leading until its
        removal commits.
        """
        departed = {member: known for member, (known, _) in self._departed.items()}
        self.links.set_members(self._linked | departed, self._core.membership.level)

    def _reset_election_timeout(self) -> None:
        shortest, longest = self._settings.election_ticks, self._settings.election_ticks_longest
        self._core.set_election_timeout(self._randint(shortest, longest))

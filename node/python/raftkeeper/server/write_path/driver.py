"""Joins the stages of a write, and decides what comes when. Only this file takes Readys from the core.

    requests gathered → a batch → proposed (a follower forwards it to the leader) → written and fsynced
    → committed → applied → one write for each socket

What arrives while a batch is under way is the next batch. Everything here is synchronous and runs on
the loop's thread; it suspends nothing, so no state is ever half changed. It must never acknowledge
what is not durable on a majority, and never go on after a failed fsync. What a node does because
there are others is in `ensemble`.
"""

import asyncio
from collections import deque
from collections.abc import Callable
from dataclasses import dataclass, field

from raftkeeper._engine import Engine
from raftkeeper.raft import Message, RaftCore, Ready, Role
from raftkeeper.server import limits
from raftkeeper.server.clock import Clock
from raftkeeper.server.ensemble.catch_up_reads import CatchUpReads
from raftkeeper.server.ensemble.consistency_check import ConsistencyCheck
from raftkeeper.server.ensemble.disk_latency import DiskLatency
from raftkeeper.server.ensemble.leader_placement import LeaderPlacement
from raftkeeper.server.ensemble.leases import Leases
from raftkeeper.server.ensemble.peering import Peering
from raftkeeper.server.ensemble.reconfig_requests import ReconfigRequests
from raftkeeper.server.ensemble.settings import EnsembleSettings
from raftkeeper.server.ensemble.views import (
    EnsembleStatus,
    MemberStatus,
    describe_role,
    list_members,
)
from raftkeeper.server.logs import get_logger
from raftkeeper.server.memory.alarm import MemoryAlarm
from raftkeeper.server.state.snapshot_installer import SnapshotInstaller
from raftkeeper.server.write_path.applier import Applier
from raftkeeper.server.write_path.barriers import Barriers
from raftkeeper.server.write_path.condition_waiters import ConditionWaiters
from raftkeeper.server.write_path.driver_metrics import DriverMetrics
from raftkeeper.server.write_path.interfaces import (
    WANTS_ACTIONS,
    WANTS_BARRIER,
    WANTS_BATCH,
    WANTS_LOGINS,
    WANTS_RECONFIGS,
    Clients,
    PeerLinks,
)
from raftkeeper.server.write_path.serving_gate import ServingGate
from raftkeeper.server.write_path.step_runner import StepRunner
from raftkeeper.server.write_path.storage_health import StorageHealth
from raftkeeper.storage import Writer

log = get_logger(__name__)

WANTS_SERVICE = WANTS_ACTIONS | WANTS_BARRIER | WANTS_RECONFIGS | WANTS_LOGINS
"""What the engine may want apart from writes."""


@dataclass(kw_only=True, eq=False, repr=False)
class Driver:
    """Moves writes through one node. `wiring.build_driver` creates it.

    It runs on every tick, on every peer message, and when a client thread or the log writer wakes the loop.
    """

    engine: Engine
    core: RaftCore
    writer: Writer
    links: PeerLinks
    clients: Clients
    clock: Clock
    runner: StepRunner
    peering: Peering
    """Holds the batcher for the current role."""
    applier: Applier
    metrics: DriverMetrics

    # Components that ordinary writes do not pass through.
    settings: EnsembleSettings
    barriers: Barriers
    waiters: ConditionWaiters
    serving_gate: ServingGate
    installer: SnapshotInstaller
    catch_up_reads: CatchUpReads
    consistency: ConsistencyCheck
    reconfigs: ReconfigRequests
    leases: Leases
    memory_alarm: MemoryAlarm
    storage_health: StorageHealth
    disk_latency: DiskLatency
    leader_placement: LeaderPlacement

    take_sasl_events: Callable[[], None] | None = None
    """Handler for SASL tokens, set if SASL is enabled."""
    draining: bool = False
    """Whether clients are being disconnected, a few per slow tick, so that they move to other members."""
    clients_left: int = 0

    _rejecting: str = field(default="", init=False)
    _membership_uncommitted: bool = field(default=True, init=False)
    """Whether the latest membership was still uncommitted when it was last checked."""
    _messages_after_persist: deque[tuple[int, tuple[Message, ...]]] = field(
        default_factory=lambda: deque(maxlen=limits.HELD_RESPONSES_MAX), init=False
    )

    # ---- write path ----

    def on_wake(self) -> None:
        """Another thread has woken the loop: clients have sent writes, or the disk has finished something."""
        number = self.writer.poll()
        if number is not None:
            self.core.persisted(number)
            while self._messages_after_persist and self._messages_after_persist[0][0] <= number:
                for message in self._messages_after_persist.popleft()[1]:
                    self.links.send(message)
            self.metrics.block.end(number, self.clock.now_us())
        if self.writer.full != self._rejecting:
            self.check_disk_full()
        self.advance()

    def advance(self) -> None:
        """Moves all writes on as far as they can go now.

        When the core has no Ready left, the batcher may let the next batch leave, which brings another Ready. So
        every change of the role is handled before a batcher is called.
        """
        core, engine, applier = self.core, self.engine, self.applier
        while core.may_have_ready or (
            engine.pending_work & WANTS_BATCH and self.peering.batcher.propose()
        ):
            ready = core.ready()
            for message in ready.messages:
                self.links.send(message)
            if ready.entries or ready.hard_state or ready.snapshot:
                restart = self.installer.install(ready.snapshot) if ready.snapshot else None
                self.metrics.block.begin(ready.number, self.clock.now_us())
                self.writer.write(ready.number, ready.hard_state, ready.entries, restart=restart)
            if ready.messages_after_persist:
                self._messages_after_persist.append((ready.number, ready.messages_after_persist))
            if ready.committed_on_disk is not None:
                applier.replay(*ready.committed_on_disk)
            if ready.committed:
                applier.apply(ready.committed)
            if ready.has_rare_parts or ready.hard_state:
                self._handle_rare_parts(ready)
        if applier.applied_index > core.applied_index:
            core.applied(applier.applied_index)
        if (
            self.barriers.granted
            or self.waiters.waiting
            or self._membership_uncommitted
            or not self.peering.may_serve
        ):
            self._tell_who_waits()
        if engine.pending_work & WANTS_SERVICE:
            self.runner.schedule()

    def serve_engine(self) -> None:
        """Does what the engine wants apart from writes."""
        self.check_disk_full()
        if self.engine.pending_work & WANTS_BARRIER:
            self.barriers.gather()
        if self.engine.pending_work & WANTS_RECONFIGS:
            self.reconfigs.take_requests()
        if self.engine.pending_work & WANTS_LOGINS and self.take_sasl_events is not None:
            self.take_sasl_events()
        if self.engine.pending_work & WANTS_ACTIONS:
            self.clients.deliver()
        self.advance()

    def _handle_rare_parts(self, ready: Ready) -> None:
        """Handles what writes do not bring: reads, another role, leader, term or membership, a member far behind."""
        if ready.reads:
            self.barriers.on_grants(ready.reads)
        if ready.reads_failed:
            self.barriers.on_failed(ready.reads_failed)
        if ready.snapshot_fetch is not None:
            self.installer.on_core_fetch()
        self.peering.on_ready(ready)
        if ready.disk_reads:
            self.catch_up_reads.take(ready.disk_reads)
        if self.peering.follow_role():
            self.barriers.ask_again()
        if ready.membership is not None:
            self._membership_uncommitted = True
            self.consistency.follow(ready.membership)

    def _tell_who_waits(self) -> None:
        """These parts wait until some entry is committed or applied."""
        if self.barriers.granted and not self.applier.blocked:
            self.barriers.pass_applied()
        if self._membership_uncommitted:
            # The newest membership counts for the core at once, and for others when it is committed.
            self.peering.connect_new_members()
            self.reconfigs.publish()
            self._membership_uncommitted = self.core.commit_index < self.core.config_index
        if not self.peering.may_serve and self.applier.is_empty:
            self.serving_gate.begin()
            if self.peering.may_serve:
                # Set a limit before the first client writes.
                self.memory_alarm.tick(is_current=True)
                self.runner.schedule()
        if self.waiters.waiting:
            self.waiters.check()

    def check_disk_full(self) -> None:
        """A full disk refuses writes with an error; room again allows them."""
        full = self.writer.full
        if full != self._rejecting:
            self._rejecting = full
            self.engine.reject_writes(full)
            if full:
                log.error("storage.full", reason=full, effect="writes are refused, reads go on")
            else:
                log.warning("storage.space_available", effect="writes are taken again")
            self.runner.schedule()

    # ---- status and administration ----

    @property
    def serving(self) -> asyncio.Event:
        """The event that is set while the node accepts clients."""
        return self.serving_gate.serving

    def leave(self) -> None:
        """The node stops: leadership goes to another member first."""
        self.leader_placement.leaving = True
        self.leader_placement.tick(ineligible="")
        self.runner.schedule()

    def status(self) -> EnsembleStatus:
        """How this member sees itself."""
        core = self.core
        return EnsembleStatus(
            member_id=core.config.member_id,
            role=describe_role(core),
            leader_id=core.leader_id,
            term=core.term,
            commit_index=core.commit_index,
            applied_index=core.applied_index,
            last_index=core.last_index,
            config_index=core.config_index,
            level_in_use=core.membership.level,
            is_joint=core.membership.is_joint,
            transferring=core.transferee,
            read_only=self.engine.read_only,
            diverged=self.installer.diverged,
            serving=self.serving.is_set(),
            waiting=self.serving_gate.waits_for(),
        )

    def members(self) -> tuple[MemberStatus, ...]:
        """Everyone, as this member sees them."""
        ineligible = self.leader_placement.ineligible
        return list_members(self.core, self.links, self.settings.tick_s, ineligible)

    def propose_collection(self) -> bool:
        """Puts some removable containers and TTL nodes into the next batch; whether there may be more."""
        leads = self.serving.is_set() and self.core.role is Role.LEADER
        goes_on = leads and self.engine.collect(self.clock.wall_ms())
        if self.engine.pending_work & WANTS_BATCH:
            self.runner.schedule()
        return goes_on

    def count_fsyncs(self) -> None:
        """Brings the histogram of fsyncs up to date. By each tick, and by whoever shows it."""
        durations_us = self.writer.fsync_us()
        self.metrics.count_fsyncs(durations_us)
        self.disk_latency.record(durations_us)

    @property
    def is_idle(self) -> bool:
        """Whether no write of this node's clients is gathered or under way. Those of other members may never end."""
        return not self.engine.has_own_writes and self.applier.is_empty

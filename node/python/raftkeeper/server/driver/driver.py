"""Drives the write path. This is the only module that takes `Ready` batches from the Raft core.

    requests → batch → proposed (via the leader) → written and fsynced → committed → applied →
    responses

Requests that arrive while a batch is in flight form the next batch. All code here is synchronous and runs on the
event loop's thread, so no partial state is ever visible. The driver never acknowledges a write before it is durable
on a majority, and never continues after a failed fsync.
"""

import asyncio
from collections import deque
from collections.abc import Callable
from dataclasses import dataclass, field

from raftkeeper._engine import Engine
from raftkeeper.raft import Message, RaftCore, Ready, Role
from raftkeeper.server.basics import limits
from raftkeeper.server.basics.clock import Clock
from raftkeeper.server.ensemble.awaited_members import AwaitedMembers
from raftkeeper.server.ensemble.catch_up_reads import CatchUpReads
from raftkeeper.server.ensemble.disk_latency import DiskLatency
from raftkeeper.server.ensemble.leader_placement import LeaderPlacement
from raftkeeper.server.ensemble.leases import Leases
from raftkeeper.server.ensemble.non_voter_memory import NonVoterMemory
from raftkeeper.server.ensemble.peering import Peering
from raftkeeper.server.ensemble.reconfig_requests import ReconfigRequests
from raftkeeper.server.ensemble.serving_gate import ServingGate
from raftkeeper.server.ensemble.snapshot_installer import SnapshotInstaller
from raftkeeper.server.ensemble.views import (
    EnsembleStatus,
    MemberStatus,
    describe_role,
    list_members,
)
from raftkeeper.server.interfaces import (
    WANTS_ACTIONS,
    WANTS_BARRIER,
    WANTS_BATCH,
    WANTS_RECONFIGS,
    WANTS_SASL,
    Clients,
    PeerLinks,
)
from raftkeeper.server.logs.logger import get_logger
from raftkeeper.server.memory.alarm import MemoryAlarm
from raftkeeper.server.settings.ensemble_settings import EnsembleSettings
from raftkeeper.server.state.consistency_check import ConsistencyCheck
from raftkeeper.server.write_path.applier import Applier
from raftkeeper.server.write_path.barriers import Barriers
from raftkeeper.server.write_path.condition_waiters import ConditionWaiters
from raftkeeper.server.write_path.driver_metrics import DriverMetrics
from raftkeeper.server.write_path.stall_buffer import StallBuffer
from raftkeeper.server.write_path.step_runner import StepRunner
from raftkeeper.server.write_path.storage_health import StorageHealth
from raftkeeper.server.write_path.write_stalls import WriteStalls
from raftkeeper.storage import Writer

log = get_logger(__name__)

WANTS_SERVICE = WANTS_ACTIONS | WANTS_BARRIER | WANTS_RECONFIGS | WANTS_SASL
"""Bit mask of the engine's pending work other than writes: socket actions, read barriers, reconfigs and SASL."""


@dataclass(kw_only=True, eq=False, repr=False)
class Driver:
    """Drives the Raft core and the engine of one node. `lifecycle.wiring.build_driver` creates it.

    It runs on every tick, on every peer message, and when a client thread or the log writer wakes
    the loop.
    """

    engine: Engine
    core: RaftCore
    writer: Writer
    links: PeerLinks
    clients: Clients
    clock: Clock
    runner: StepRunner
    peering: Peering
    """The component that tracks this member's Raft role and selects how write batches are submitted in that role."""
    applier: Applier
    stall_buffer: StallBuffer
    metrics: DriverMetrics

    # Components outside the write path.
    settings: EnsembleSettings
    barriers: Barriers
    waiters: ConditionWaiters
    serving_gate: ServingGate
    installer: SnapshotInstaller
    catch_up_reads: CatchUpReads
    awaited_members: AwaitedMembers
    consistency: ConsistencyCheck
    reconfigs: ReconfigRequests
    leases: Leases
    memory_alarm: MemoryAlarm
    non_voter_memory: NonVoterMemory
    storage_health: StorageHealth
    write_stalls: WriteStalls
    disk_latency: DiskLatency
    leader_placement: LeaderPlacement

    take_sasl_events: Callable[[], None] | None = None
    """Handler for SASL tokens, set if SASL is enabled."""
    draining: bool = False
    """Whether clients are being disconnected gradually, so that they move to other members."""
    clients_left: int = 0

    _rejecting: str = field(default="", init=False)
    _membership_uncommitted: bool = field(default=True, init=False)
    """Whether the latest membership was still uncommitted when it was last checked."""
    _messages_after_persist: deque[tuple[int, tuple[Message, ...]]] = field(
        default_factory=lambda: deque(maxlen=limits.HELD_RESPONSES_MAX), init=False
    )

    # The write path

    def on_wake(self) -> None:
        """Handle a wakeup from another thread: clients have sent writes, or a disk write has completed."""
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
        """Process the Raft core's `Ready` batches and submit client writes until there is nothing left to do.

        Writes are submitted only after every pending `Ready` is processed, so the batcher always matches the
        current Raft role.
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
                if self.stall_buffer.is_active:
                    self.stall_buffer.extend()
            if ready.messages_after_persist:
                self._messages_after_persist.append((ready.number, ready.messages_after_persist))
            if ready.committed_on_disk is not None:
                applier.replay(*ready.committed_on_disk)
            if ready.committed:
                applied_us = applier.apply(ready.committed)
                self.peering.entry_interval.on_committed(ready.committed[-1].index, applied_us)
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
            self._notify_waiters()
        if engine.pending_work & WANTS_SERVICE:
            self.runner.schedule()

    def serve_engine(self) -> None:
        """Perform the engine's pending work other than writes, then call `advance`."""
        self.check_disk_full()
        if self.engine.pending_work & WANTS_BARRIER:
            self.barriers.start_for_clients()
        if self.engine.pending_work & WANTS_RECONFIGS:
            self.reconfigs.take_requests()
        if self.engine.pending_work & WANTS_SASL and self.take_sasl_events is not None:
            self.take_sasl_events()
        if self.engine.pending_work & WANTS_ACTIONS:
            self.clients.deliver()
        self.advance()

    def _handle_rare_parts(self, ready: Ready) -> None:
        """Handle the infrequent parts of a Ready: reads, role and membership changes, and lagging members."""
        if ready.reads:
            self.barriers.on_grants(ready.reads)
        if ready.reads_failed:
            self.barriers.on_failed(ready.reads_failed)
        if ready.snapshot_fetch is not None:
            self.installer.on_core_fetch()
        self.peering.on_ready(ready)
        if ready.disk_reads:
            self.catch_up_reads.take(ready.disk_reads)
        if self.peering.sync_role():
            self.barriers.retry_failed()
        if ready.membership is not None:
            self._membership_uncommitted = True
            self.consistency.follow(ready.membership)

    def _notify_waiters(self) -> None:
        """Notify the components that are waiting for an entry to be committed or applied."""
        if self.barriers.granted and not self.applier.blocked:
            self.barriers.pass_applied()
        if self._membership_uncommitted:
            # A membership takes effect in the Raft core as soon as its entry is appended, but other components must
            # wait until the entry commits. Keep notifying them until it has committed.
            self.peering.connect_new_members()
            self.reconfigs.publish()
            self._membership_uncommitted = self.core.commit_index < self.core.config_index
        if not self.peering.may_serve and self.applier.is_empty:
            self.serving_gate.begin()
            if self.peering.may_serve:
                # Replicate this member's memory limit before accepting clients, so that the limit is enforced from
                # the first client write.
                self.memory_alarm.tick(is_current=True)
                self.runner.schedule()
        if self.waiters.waiting:
            self.waiters.check()

    def check_disk_full(self) -> None:
        """Reject writes while the disk is full, and accept them again when space is available."""
        full = self.writer.full
        if full != self._rejecting:
            self._rejecting = full
            self.engine.reject_writes(full)
            if full:
                log.error("storage.full", reason=full, effect="writes are rejected")
            else:
                log.warning("storage.space_available", effect="writes are accepted again")
            self.runner.schedule()

    @property
    def serving(self) -> asyncio.Event:
        """The event that is set while the node accepts clients."""
        return self.serving_gate.serving

    def leave(self) -> None:
        """Start transferring leadership to another member, in preparation for shutdown."""
        self.leader_placement.leaving = True
        self.leader_placement.tick(ineligible="")
        self.runner.schedule()

    def status(self) -> EnsembleStatus:
        """Return this member's view of its own state."""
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
            diverged=self.installer.diverged,
            grant=core.membership.grant,
            is_leader_new=self._is_leader_new(),
        )

    def _is_leader_new(self) -> bool:
        election_ms = self.settings.election_ticks * self.settings.tick_s * 1000
        settled_ms = limits.LEADER_NEW_TIMEOUTS * election_ms
        placement = self.leader_placement
        return self.peering.has_others and (
            placement.has_unseen_leader or placement.leader_age_ms < settled_ms
        )

    def members(self) -> tuple[MemberStatus, ...]:
        """Return the status of every member, as known to this one."""
        return list_members(
            self.core,
            self.links,
            self.settings.tick_s,
            # A follower's hung write shows in its acknowledgements, but the leader's does not.
            self.why_ineligible(self.storage_health.hung_write),
            self.peering.voter_links.reported,
            restart_blockers=self.peering.restart_check.blockers(),
            is_leader_new=self._is_leader_new(),
        )

    def why_ineligible(self, known_fault: str) -> str:
        """Return why this member should not become the leader, or ''. A stop verdict judges its health by this."""
        fault = known_fault or self.storage_health.disk_fault
        return self.leader_placement.report(fault, draining=self.draining)

    def propose_collection(self) -> bool:
        """Queue a batch of empty containers and expired TTL znodes for deletion.

        Return whether more of them may remain.
        """
        leads = self.serving.is_set() and self.core.role is Role.LEADER
        has_more = leads and self.engine.collect(self.clock.wall_ms())
        if self.engine.pending_work & WANTS_BATCH:
            self.runner.schedule()
        return has_more

    def count_fsyncs(self) -> None:
        """Move the log writer's recent fsync durations into the metrics. Called periodically and before reporting."""
        fsyncs = self.writer.collect_fsyncs()
        self.metrics.count_fsyncs([us for us, _ in fsyncs])
        # An overlapping fsync may have queued behind our own writes, which says nothing about the disk's health.
        lone_us = [us for us, overlapped in fsyncs if not overlapped]
        self.disk_latency.record(lone_us)

    @property
    def is_idle(self) -> bool:
        """Whether no writes from this node's own clients are queued or in flight."""
        return not self.engine.has_own_writes and (
            self.applier.is_empty or bool(self.serving_gate.out_of_memory)
        )

"""A simulated full node: the real driver, engine, Raft core, storage and peer transport, on simulated I/O and time.

Startup follows the same order as server/lifecycle/startup.py. The checkers observe the node through the
wrappers in observers.py.
"""

from collections.abc import Callable, Iterator
from pathlib import Path
from typing import TYPE_CHECKING, Any, cast

from harness.faulty_files import Survival
from harness.sim.core_node import CLUSTER_ID, ROOT, core_config
from harness.sim.disk import SimDisk, SimExecutor, SimWakeup, vary_depth
from harness.sim.loop import MachineLoop
from harness.sim.observers import ObservedCore, ObservedEngine, ObservedTransport
from harness.sim.options import ELECTION_TICKS, TICK_US
from harness.sim.sockets import SimSockets
from raftkeeper._engine import Engine
from raftkeeper.server.basics import limits
from raftkeeper.server.basics.scheduler import Scheduler
from raftkeeper.server.driver.driver import Driver
from raftkeeper.server.driver.peer_message_handler import PeerMessageHandler
from raftkeeper.server.driver.ticker import Ticker
from raftkeeper.server.lifecycle.wiring import build_driver
from raftkeeper.server.peers import PeerSettings
from raftkeeper.server.settings.ensemble_settings import EnsembleSettings
from raftkeeper.server.state.recovered_state import (
    check_not_alone,
    initial_state_from,
    load_state,
)
from raftkeeper.storage import (
    DataDirectory,
    Identity,
    SnapshotMeta,
    StorageFull,
    Writer,
)

if TYPE_CHECKING:
    from harness.sim.machine import Machine

SEGMENT_BYTES = 65_536
RECORD_BYTES_MAX = 16_384
FRAME_BYTES_MAX = 4_000
SESSION_MIN_MS = 400
SESSION_MAX_MS = 40_000
CHUNK_BYTES = 600
BUSY_FACTOR = 1_000
COMPARE_EVERY_S = 1.0
SECRET = b"the simulated ensemble's secret."
PEER_SECRET_FILE = Path(__file__).with_name("peer_secret.txt")


class FakeSnapshots:
    """Implements `server.interfaces.Snapshots` on a machine's simulated disk and background thread."""

    def __init__(self, node: FullNode) -> None:
        self._node = node

    def read(self, meta: SnapshotMeta) -> Iterator[bytes]:
        machine = self._node.machine
        for chunk in self._node.data.snapshots.read(meta):
            yield chunk
            while machine.is_replaying:
                machine.compute(limits.RESTORE_SLICE_US)
                yield b""

    def keep_only(
        self, meta: SnapshotMeta, on_done: Callable[[BaseException | None], None]
    ) -> None:
        node = self._node
        future = node.executor.submit(node.data.snapshots.keep_only, meta)
        future.add_done_callback(lambda _: node.loop.soon(on_done, future.exception()))


class FullNode:
    """One simulated process that runs a full node."""

    core: ObservedCore
    driver: Driver

    def __init__(self, machine: Machine) -> None:
        assert machine.loop is not None
        self.machine = machine
        self.world = machine.world
        self.loop: MachineLoop = machine.loop
        self.rng = machine.rng
        self.member = machine.member
        self.feature_level = machine.feature_level
        self._snapshot_index = 0
        self._snapshot_busy = False
        self._job: Any = None

    # Methods that start and stop the node

    def start(self) -> None:
        machine, world = self.machine, self.world
        options = world.options.draw_storage(self.rng, SEGMENT_BYTES, RECORD_BYTES_MAX)
        self._record_bytes_max = options.record_bytes_max
        self.data = DataDirectory.open(
            ROOT, options, files=machine.files, random_bytes=self.rng.octets
        )
        if self.data.identity is None:
            self.data.create(Identity(world.cluster_id, self.member, machine.incarnation))
        engine = self._make_engine()
        recovered = self.data.recover()
        core = ObservedCore(core_config(machine), initial_state_from(recovered))
        check_not_alone(core, recovered)
        snapshot = recovered.snapshot
        if snapshot is not None:
            load_state(engine, self.data.snapshots.read(snapshot))
            self._snapshot_index = snapshot.index
        self.executor = self._make_executor()
        wakeup = self.wakeup = SimWakeup(self.loop, self._on_wake)
        writer = self.data.start_writer(
            wakeup=wakeup,
            disk=SimDisk(
                machine.files,
                self.loop,
                self.rng,
                lambda: world.disk_options,
                sync_delay_us=lambda: machine.sync_delay_us,
                wake=wakeup.notify,
                on_durable=lambda what: world.checks.durable(machine, what),
            ),
            executor=self.executor,
        )
        if world.options.disk.overlaps:
            vary_depth(writer, self.loop, self.rng)
        self.core = core
        self.core.machine = machine
        world.checks.started(machine, self.core, recovered)
        if world.bootstraps(machine) and self.core.last_index == 0:
            self.core.bootstrap(world.first_membership)
        self._make_driver(engine, writer)

    @property
    def writer(self) -> Writer:
        return self.driver.writer

    def leave(self) -> None:
        sockets = getattr(self, "sockets", None)
        if sockets is not None:
            sockets.process_gone()

    # Methods that handle messages and clock ticks

    def receive(self, sender: int, message: Any) -> None:
        """Do nothing: full nodes receive messages over links."""

    def peer_reset(self, member: int) -> None:
        """Do nothing: the peer transport reports resets."""

    # Methods that take snapshots. They mirror server/state/snapshotter.py, but do not use asyncio.

    @property
    def handles_snapshot(self) -> bool:
        """Whether a snapshot is being taken, fetched or installed, or the state awaits a repair."""
        installer = self.driver.installer
        is_receiving = self.core.follower.fetch or installer.is_busy or installer.diverged
        return self._snapshot_busy or bool(is_receiving)

    def take_snapshot(self) -> None:
        """Start writing a snapshot in chunks, while the engine keeps running."""
        engine, core = self.engine, self.core
        index = engine.applied_index
        busy = (
            self._snapshot_busy
            or engine.entry_in_progress
            or self.driver.installer.is_replacing
            or self.driver.installer.diverged
        )
        if busy or index <= self._snapshot_index or core.term_at(index) is None:
            return
        self._snapshot_busy = True
        index, zxid = engine.snapshot_begin()
        meta = SnapshotMeta(
            index=index,
            term=core.term_at(index) or 0,
            zxid=zxid,
            membership=core.membership_at(index).encode(),
            cluster_id=self.world.cluster_id,
            config_index=core.memberships.index_at(index),
        )
        self._then(self.executor.submit(self.data.snapshots.begin, meta), self._on_begun, meta)

    def _snapshot_for_peer(self) -> None:
        """Take a snapshot that a peer needs. The latest one may have been set aside as corrupt."""
        self._snapshot_index = self.data.snapshots.newest_index()
        self.take_snapshot()

    def _on_begun(self, future: Any, meta: SnapshotMeta) -> None:
        if isinstance(future.exception(), ValueError | StorageFull):
            self._abandon()  # a newer snapshot was fetched in the meantime, or the disk is full
            return
        self._job = future.result()
        self._next_chunk(meta)

    def _next_chunk(self, meta: SnapshotMeta) -> None:
        if not self._snapshot_busy:
            return  # the snapshot was abandoned
        chunk = self.engine.snapshot_next(CHUNK_BYTES)
        if chunk:
            self._then(self.executor.submit(self._job.add, chunk), self._on_chunk, meta)
        else:
            self._finish(self._job, meta)

    def _finish(self, job: Any, meta: SnapshotMeta) -> None:
        if job is not self._job:
            return  # the snapshot was abandoned
        if self.core.persisted_index < meta.index:
            self.loop.after(TICK_US, self._finish, job, meta)
        else:
            self._then(self.executor.submit(job.finish), self._on_snapshot, meta)

    def _on_chunk(self, future: Any, meta: SnapshotMeta) -> None:
        if isinstance(future.exception(), StorageFull):
            self._abandon()
            return
        future.result()
        self._next_chunk(meta)

    def _on_snapshot(self, future: Any, meta: SnapshotMeta) -> None:
        if isinstance(future.exception(), StorageFull):
            self._abandon()
            return
        future.result()
        self._snapshot_busy = False
        self._job = None
        self._snapshot_index = max(self._snapshot_index, meta.index)
        self.machine.trace("snapshot", f"of entry {meta.index}")
        self.machine.release_space(self.writer, self.data.snapshots, meta.index)
        self.driver.runner.schedule()

    def _follow_install(self, meta: SnapshotMeta) -> None:
        """Abandon any local snapshot in progress, because a received snapshot is replacing the state."""
        self.machine.trace("restores", f"entry {meta.index}")
        if self._snapshot_busy:
            self._abandon()
        self._snapshot_index = meta.index

    def _abandon(self) -> None:
        self._snapshot_busy = False
        self.engine.snapshot_abort()
        if self._job is not None:
            self.executor.submit(self._job.abandon)
            self._job = None

    def _then(
        self, future: Any, step: Callable[[Any, SnapshotMeta], None], meta: SnapshotMeta
    ) -> None:
        future.add_done_callback(lambda _: self.loop.soon(step, future, meta))

    # Methods that build the node's components

    def _make_engine(self) -> Engine:
        options = self.world.options
        self.origin = self.rng.bits(64)
        engine = Engine(
            origin=self.origin,
            min_session_timeout_ms=SESSION_MIN_MS,
            max_session_timeout_ms=SESSION_MAX_MS,
            frame_bytes_max=FRAME_BYTES_MAX,
            batch_bytes_max=options.batch_bytes_max,
            connection_outstanding_max=100_000,
            outstanding_max=1_000_000,
            linearizable_reads=options.linearizable_reads,
            read_only_mode=options.read_only_mode,
            apply_steps_max=options.apply_steps_max,
        )
        engine.set_member(self.member)
        self.engine = cast("Engine", ObservedEngine(engine, self.machine, self.origin))
        return self.engine

    def _make_driver(self, engine: Engine, writer: Writer) -> None:
        self.sockets = SimSockets(self)
        loop = self.machine.event_loop
        assert loop is not None
        self.links = self._make_transport()
        driver = build_driver(
            engine=engine,
            core=self.core,
            writer=writer,
            clients=self.sockets,
            clock=self.machine.clock,
            loop=loop,
            record_bytes_max=self._record_bytes_max,
            first_entry=self._first_entry,
            on_fatal=loop.fail,
            randint=self.rng.between,
            links=self.links,
            snapshots=FakeSnapshots(self),
            settings=EnsembleSettings(
                tick_s=TICK_US / 1_000_000,
                election_ticks=ELECTION_TICKS,
                outage_tolerance_us=self.world.options.outage_tolerance_us(self.machine.number),
                catch_up_bytes_per_s=self.world.options.catch_up_bytes_per_s,
                log_stall_s=self.world.options.log_stall_ms / 1000,
                enforce_quotas=True,
                client_address=self.machine.client_address,
                compare_every_entries=self.world.options.compare_every,
                compare_every_s=COMPARE_EVERY_S,
            ),
        )
        self.driver = driver
        if self.world.options.is_busy:
            # The simulated clients write too slowly for pacing, without which few entries mix several connections.
            driver.peering.entry_interval._last_zxid = lambda: BUSY_FACTOR * engine.last_zxid
        driver.installer.load_faults(self.data)
        driver.consistency.on_mismatch = self._on_divergence
        self.peers = PeerMessageHandler(driver)
        driver.installer.on_replace = self._follow_install
        assert self.machine.host is not None
        loop.create_task(self.links.start(self.machine.host.open_socket()))
        self.loop.after(
            self.rng.below(TICK_US), self._serve, Ticker(driver, loop, self.machine.clock)
        )
        self.loop.after(TICK_US, self._maybe_snapshot)

    def _serve(self, ticker: Ticker) -> None:
        assert self.data.identity is not None
        self.links.serve(
            self.data.identity,
            self.peers,
            self.data.snapshots,
            on_missing=lambda: self.loop.soon(self._snapshot_for_peer),
            why_no_snapshot=lambda: self.driver.installer.diverged,
            is_awaited=self.driver.awaited_members.includes,
        )
        ticker.start()

    def _make_executor(self, *_: object) -> SimExecutor:
        return SimExecutor(self.loop, self.rng, lambda: self.world.disk_options)

    def _make_transport(self) -> ObservedTransport:
        machine = self.machine
        assert machine.host is not None
        transport = ObservedTransport(
            PeerSettings(
                secret_file=PEER_SECRET_FILE,
                address=machine.address,
                listed=machine.listed,
                client_address=machine.client_address,
                feature_level=machine.feature_level,
            ),
            clock=machine.clock,
            scheduler=Scheduler(machine.clock),
            uniform=lambda low, high: low + (high - low) * self.rng.below(1000) / 1000,
            open_socket=machine.host.open_socket,
            look_up=machine.host.look_up,
            make_executor=self._make_executor,
        )
        transport.machine = machine
        return transport

    def _on_divergence(self, right: frozenset[int]) -> None:
        self.machine.trace("divergence found", f"by members {sorted(right)}")
        self.driver.installer.on_mismatch(right)
        self.world.checks.diverged(self.machine)
        # The repair is so quick that a random crash would hardly ever interrupt it.
        if (
            self.world.options.intervals.crash
            and not self.machine.is_full
            and self.rng.happens(300)
        ):
            self.world.loop.after(0, self._restart_during_faults)

    def _restart_during_faults(self) -> None:
        if self.world.loop.now_us < self.world.options.faults_ms * 1000:
            self.machine.crash(Survival.LOST, "power failure before the repair")
            self.machine.start()

    def _first_entry(self) -> bytes:
        clock = self.machine.clock
        return self.engine.bootstrap_entry(
            cluster_id=CLUSTER_ID,
            secret=SECRET,
            first_session=(self.member << 56) + 1,
            now_ms=clock.wall_ms(),
        )

    def _on_wake(self) -> None:
        """Wake the driver on behalf of the log writer.

        The log writer is created before the driver, so it cannot be given a direct reference to the driver.
        """
        self.driver.runner.guarded(self.driver.on_wake)

    def _maybe_snapshot(self) -> None:
        self.loop.after(4 * TICK_US, self._maybe_snapshot)
        if self.core.applied_index - self._snapshot_index >= self.world.options.snapshot_every:
            self.take_snapshot()

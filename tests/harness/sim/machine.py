"""A simulated machine: a persistent disk, and at most one process, which runs a core-only or a full node."""

import asyncio
import traceback
from typing import TYPE_CHECKING, Any, Protocol

from harness.faulty_files import UNBOUNDED_BYTES, Crashed, FaultyFiles, Survival
from harness.retention import release_old_files
from harness.sim.event_loop import SimEventLoop
from harness.sim.failure import Kind, SimFailure
from harness.sim.loop import MachineClock, MachineLoop, Step
from harness.sim.tcp import IP_PREFIX, Host
from raftkeeper.raft import (
    BASE_LEVEL,
    AcknowledgedEntryLost,
    ConflictingHistory,
    InvariantViolation,
    RaftCore,
)
from raftkeeper.storage import SnapshotStore, StorageError, Writer

if TYPE_CHECKING:
    from harness.sim.world import World


CORRUPTION_HINT_TEXT = "rejoins without data loss"
"""Text that a node's error message must include when it refuses to start on corrupt data."""
TRUNCATION_HINT_TEXT = "the original log files"
"""Text that a sole voter's error message must include when it refuses to start on a truncated log."""


class Node(Protocol):
    """The interface of a simulated process, whether it runs only the Raft core or a full node."""

    @property
    def core(self) -> RaftCore:
        """The Raft core, which is available after recovery."""

    @property
    def writer(self) -> Writer:
        """The log writer, which is available after recovery."""

    def start(self) -> None:
        """Recover from disk and start ticking."""

    def receive(self, sender: int, message: Any) -> None:
        """Handle a message from the machine numbered `sender`."""

    def peer_reset(self, member: int) -> None:
        """Handle a connection reset caused by a peer's exit."""

    def take_snapshot(self) -> None:
        """Take a snapshot immediately."""

    def leave(self) -> None:
        """Notify the simulated clients that the process has exited."""


class Machine:
    """A simulated machine. `member` is the member ID stored on its disk, or 0 if the disk has none."""

    def __init__(self, world: World, number: int) -> None:
        self.world = world
        self.number = number
        self.name = f"m{number}"
        self.address = f"{self.name}:2888"
        self.ip = IP_PREFIX + self.name
        """A host name that always leads to this machine, in place of an IP address."""
        self.resolves: dict[str, str] = {}
        """The names that lead elsewhere on this machine, because of its `/etc/hosts` or a stale DNS cache."""
        self.listed: tuple[str, ...] = ()
        """The addresses in the machine's `ensemble.members`."""
        self.client_address = f"{self.name}:2181"
        self.rng = world.rng.stream(self.name)
        self.clock = MachineClock(world.loop)
        self.files = FaultyFiles()
        self.member = 0
        self.incarnation = b""
        self.incarnations = 0
        self.runs = 0
        self.feature_level = BASE_LEVEL
        """The highest feature level that the installed release supports."""
        self.disk_may_fail = False
        """Whether an I/O error was scheduled for the current process."""
        self.is_corrupt = False
        """Whether the disk has been corrupted."""
        self.is_rolled_back = False
        """Whether the data directory was rolled back to an older copy."""
        self.files_before_loss: FaultyFiles | None = None
        """A copy of the files from before an injected log truncation, kept until the member recovers the lost entries.
        """
        self.is_diverged = False
        """Whether the state built from this disk has diverged from the other members."""
        self.is_rejected = False
        """Whether the node has refused to start on this disk. If so, the disk must be wiped."""
        self.sync_delay_us = 0
        """The delay added to every fsync of the log."""
        self.link_bytes_per_s = 0
        """The bandwidth of each of the machine's links, or 0 for unlimited."""
        self.replays_until_us = 0
        """The time until which applying an entry or loading a snapshot keeps the CPU busy without finishing."""
        self._committed = (0, 0)
        """The index and term in the commit marker."""
        self.node: Node | None = None
        self.host: Host | None = None
        self.event_loop: SimEventLoop | None = None
        self.loop: MachineLoop | None = None
        self.wipe()

    @property
    def is_incomplete(self) -> bool:
        """Whether the disk has lost acknowledged entries, or will be discarded once its corruption is detected."""
        return self.is_corrupt or self.files_before_loss is not None

    @property
    def is_full(self) -> bool:
        return self.files.capacity_bytes < UNBOUNDED_BYTES

    @property
    def is_replaying(self) -> bool:
        return self.world.loop.now_us < self.replays_until_us

    # Methods that start and stop the node, and inject faults

    def wipe(self) -> None:
        """Replace the disk with an empty one that has a new incarnation and no member ID."""
        if self.node is not None:
            self._end()
        self.files = FaultyFiles()
        self.is_corrupt = self.is_rejected = self.is_diverged = self.is_rolled_back = False
        self.files_before_loss = None
        self.member = 0
        self.incarnations += 1
        self.incarnation = f"{self.name}.{self.incarnations}".encode().ljust(16, b".")

    def bind(self, member: int) -> None:
        self.member = member
        self.world.by_member[member] = self

    def start(self) -> None:
        """Start a process, unless one is already running.

        Do nothing if the disk has no member ID, or if a node has already refused to start on it.
        """
        if self.node is not None or not self.member or self.is_rejected:
            return
        self.runs += 1
        self.disk_may_fail = False
        self.trace("starts", f"run {self.runs} as member {self.member}")
        self.loop = MachineLoop(self.world.loop, self._guard)
        self.host = Host(self)
        self.event_loop = SimEventLoop(self.loop)  # type: ignore[abstract]
        self.node = self.world.make_node(self)
        self.world.network.attach(self.number, self._receive)
        if self.world.options.mixed_volumes:
            self.files.sector_bytes = self.rng.pick([0, 512, 4096])
        self._guard(self.node.start, ())
        if self.world.options.small_volumes and self.loop is not None:
            self.node.core.note_committed(*self._committed)

    def release_space(self, writer: Writer, store: SnapshotStore, snapshot_index: int) -> None:
        """Delete old files after a snapshot."""
        assert self.node is not None
        is_short = self.world.options.small_volumes and self.rng.happens(500)
        if is_short and self.rng.happens(300) and not self.node.core.is_ahead_of_disk:
            writer.release_spare()
        release_old_files(self.node.core, writer, store, snapshot_index, is_short=is_short)

    def crash(self, survival: Survival, reason: str) -> None:
        """Kill the process immediately. `survival` determines which unsynced data remains."""
        if self.node is None:
            return
        self.trace("crashes", f"{reason}; unsynced: {survival.name.lower()}")
        self._end()
        self.files = self.files.after_crash(survival, self.rng.twister())

    def shut_down(self, survival: Survival) -> bool:
        """Close the log as a clean shutdown does, and end the process. Return False if a crash came first."""
        assert self.node is not None
        self.trace("shuts down")
        self._guard(self.node.writer.close, ())
        is_clean = self.node is not None
        self.crash(survival, "the log is closed")
        return is_clean

    def restore_files(self, copy: FaultyFiles) -> None:
        """Restore the files from a copy, keeping the volume's current capacity."""
        copy.capacity_bytes = self.files.capacity_bytes
        self.files = copy

    def stall(self, duration_us: int) -> None:
        """Pause the process for `duration_us`."""
        if self.loop is not None:
            self.trace("stalls", f"for {duration_us // 1000} ms")
            until_us = self.world.loop.now_us + duration_us
            # If the process is already stalled, never end that stall early. Otherwise, the events that it delayed
            # could run out of order.
            self.loop.stalled_until_us = max(self.loop.stalled_until_us, until_us)

    def compute(self, duration_us: int) -> None:
        """Account for CPU time in the current callback, which delays the process's other events."""
        assert self.loop is not None
        self.clock.busy_until_us = self.clock.now_us() + duration_us
        self.loop.stalled_until_us = max(self.loop.stalled_until_us, self.clock.busy_until_us)

    def power_off(self) -> None:
        """Discard the process without telling anybody, at the end of a simulation."""
        if self.loop is not None and self.event_loop is not None:
            self.loop.alive = False
            self.event_loop.close()

    def trace(self, what: str, details: object = "") -> None:
        self.world.trace.add(self.world.loop.now_us, self.name, what, details)

    def _receive(self, sender: int, message: Any) -> None:
        if self.loop is not None and self.node is not None:
            self.loop.soon(self.node.receive, sender, message)

    def _end(self) -> None:
        node, self.node = self.node, None
        if core := getattr(node, "core", None):
            index = min(core.applied_index, core.persisted_index)
            self._committed = (index, core.term_at(index) or 0)
            if index < core.applied_index:
                self.trace(
                    "loses buffer", f"entries {index + 1} to {core.applied_index} were applied"
                )
        self.power_off()
        self.loop = None
        self.world.network.detach(self.number)
        self.world.checks.stopped(self)
        if node is not None:
            node.leave()
        self.world.announce_gone(self)

    def _guard(self, step: Step, arguments: tuple[Any, ...]) -> None:
        """Run one callback of the process and handle any exception that it raises."""
        loop, event_loop = self.loop, self.event_loop
        assert event_loop is not None
        try:
            asyncio._set_running_loop(event_loop)
            try:
                step(*arguments)
            finally:
                asyncio._set_running_loop(None)
            if event_loop.error is not None:
                raise event_loop.error
        except Crashed as crashed:
            self.crash(self.rng.pick(list(Survival)), str(crashed))
        except (StorageError, OSError) as error:
            self._stop_on_disk_error(error)
        except SimFailure:
            raise
        except (AcknowledgedEntryLost, ConflictingHistory) as lost:
            if not self.is_rolled_back:
                raise SimFailure(Kind.CRASH, "invariant", f"{self.name}: {lost}") from lost
            self.trace("rejects data", lost)
            self.is_rejected = True
            self.crash(Survival.KILLED, "its disk does not match the leader's log")
        except InvariantViolation as violation:
            raise SimFailure(Kind.CRASH, "invariant", f"{self.name}: {violation}") from violation
        except Exception as error:
            where = traceback.extract_tb(error.__traceback__)[-1]
            message = f"{self.name}: {error!r} at {where.name}:{where.lineno}"
            raise SimFailure(Kind.CRASH, type(error).__name__, message) from error
        else:
            if loop is not None and loop is self.loop and self.node is not None:
                self.world.checks.step(self)

    def _stop_on_disk_error(self, error: Exception) -> None:
        """Stop the process after a storage error.

        The simulation fails unless an injected fault explains the error. A full disk may stop the process only
        during startup.
        """
        is_starting = getattr(self.node, "core", None) is None
        if (
            is_starting
            and self.files_before_loss is not None
            and TRUNCATION_HINT_TEXT in str(error)
        ):
            self.trace("rejects data", error)
            self._end()
            self.restore_files(self.files_before_loss)
            self.files_before_loss = None
            return
        if self.is_corrupt and CORRUPTION_HINT_TEXT in str(error):
            self.trace("rejects data", error)
            self.is_rejected = is_starting
        elif not self.disk_may_fail and not (self.is_full and is_starting):
            raise SimFailure(Kind.CRASH, "storage", f"{self.name}: {error}") from error
        # A supervisor usually restarts the process in place, with the page cache as the error has left it.
        survival = self.rng.pick([Survival.TORN, Survival.KILLED, Survival.KILLED, Survival.KILLED])
        self.crash(survival, f"stops: {type(error).__name__}")

"""A member with a real log, Raft core, engine and snapshotter on a simulated disk."""

import asyncio
import random
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest
from tests.unit.server.ensemble.fakes import RecordingLinks
from tests.unit.storage.restartable_directory import CLUSTER

from harness.engines import engine_with
from harness.faulty_files import CountingWakeup, FaultyDisk, FaultyFiles, InlineExecutor, Survival
from harness.memory_nodes import FakeClock
from raftkeeper.raft import AppendReply, EntryKind, Membership, RaftConfig
from raftkeeper.server.driver.retention import Retention
from raftkeeper.server.settings.config import Config, Snapshot
from raftkeeper.server.state.disk_budget import DiskSpace
from raftkeeper.server.state.recovered_state import build_core
from raftkeeper.server.state.snapshotter import Snapshotter
from raftkeeper.server.write_path.stall_buffer import StallBuffer
from raftkeeper.storage import DataDirectory, Identity, StorageOptions

OPTIONS = StorageOptions(segment_bytes=8192, record_bytes_max=1500, tail_entries=0, tail_bytes=0)
"""A segment holds 15 entries."""
SNAPSHOT_INDEXES = [40, 80, 120]
LAST_INDEX = 122

BUDGETED_SEGMENT_BYTES = 1 << 20
"""The smallest `storage.segment_bytes`, which is what the budget keeps free for the next segment."""
SHORT_BYTES = 600_000
"""Free space that holds a snapshot, but stays below the budget whatever is deleted."""
FULL_BYTES = 100_000
"""Free space that holds segments, but is less than the room that is reserved for a snapshot."""


class InlineThreads(InlineExecutor, ThreadPoolExecutor):
    """Replaces the worker threads, because the simulated disk is not thread-safe."""


class Member:
    """A sole voter. It stands in for the driver, and the test starts each of `Retention`'s checks."""

    def __init__(self, path: Path, files: FaultyFiles) -> None:
        self.files = files
        self.data = DataDirectory.open(path, OPTIONS, files=files)
        if self.data.identity is None:
            self.data.create(Identity(CLUSTER, 1, b"i" * 16))
        recovered = self.data.recover()
        self.core = build_core(RaftConfig(member_id=1, nonce=1), recovered, path)
        self.file_thread = InlineExecutor()
        self.writer = self.data.start_writer(
            wakeup=CountingWakeup(), disk=FaultyDisk(files), executor=self.file_thread
        )
        self.stall_buffer = StallBuffer(self.core, self.writer, log_bytes_max=1 << 30)
        self.engine = engine_with(member=1)
        self.clock = FakeClock()
        self.links = RecordingLinks()
        self.serving = asyncio.Event()
        self.installer = SimpleNamespace(is_busy=False)
        self.runner = SimpleNamespace(fail=lambda error: pytest.fail(str(error)))
        self.why_blocked = ""
        self.while_measuring: Callable[[], None] = lambda: None
        self.snapshotter = Snapshotter(
            engine=self.engine,
            core=self.core,
            writer=self.writer,
            data=self.data,
            cluster_id=CLUSTER,
            settings=Snapshot(every_entries=100),
            clock=self.clock,
            restored=recovered.snapshot,
            queue_bytes=0,
            why_blocked=lambda: self.why_blocked,
            stop_after_entry=lambda: None,
            on_fatal=self.runner.fail,
        )
        self.snapshotter._thread = self.snapshotter._compressor = InlineThreads()

    def bootstrap(self) -> None:
        """Become the leader of a new ensemble, in which members 2 to 6 are learners that have not responded."""
        self.core.bootstrap(Membership.of([1], learners=range(2, 7)))
        self.core.campaign()
        self.settle()
        first_entry = self.engine.bootstrap_entry(
            cluster_id=CLUSTER, secret=b"s" * 32, first_session=1 << 56, now_ms=self.clock.wall_ms()
        )
        self.core.propose(first_entry)
        self.pass_election_timeout()

    async def start_retention(self, retain: int = 1, retention_ms: int = 0) -> Retention:
        config = Config.model_validate(
            {
                "storage": {"segment_bytes": BUDGETED_SEGMENT_BYTES},
                "snapshot": {"retain": retain},
                "history": {"retention_ms": retention_ms, "free_percent_min": 0},
            }
        )
        driver: Any = self
        retention = Retention(driver, self.data, self.snapshotter, config, self._measure)
        await retention.close()  # ends the periodic checks
        return retention

    def _measure(self, _path: Path) -> list[DiskSpace]:
        self.while_measuring()
        free_bytes = self.files.free_bytes(self.data.path)
        return [DiskSpace(free_bytes, self.files.capacity_bytes, has_log=True, has_snapshots=True)]

    def settle(self) -> None:
        """Persist and apply what the core has ready. Its messages are lost."""
        while self.core.may_have_ready:
            ready = self.core.ready()
            if ready.entries or ready.hard_state:
                self.writer.write(ready.number, ready.hard_state, ready.entries)
            for index, _, kind, payload in ready.committed:
                assert self.engine.apply(index, payload if kind == EntryKind.BATCH else b"", 0)
                self.core.applied(index)
            while not self.writer.idle:
                if number := self.writer.poll():
                    self.core.persisted(number)
        self.writer.tick()

    def append_until(self, index: int) -> None:
        while self.core.last_index < index:
            self.core.propose(b"")
            self.settle()

    def pass_election_timeout(self) -> None:
        for _ in range(self.core.config.election_ticks + 1):
            self.core.tick()
        self.settle()

    def acknowledge(self, follower: int, index: int) -> None:
        self.core.step(AppendReply(follower, 1, self.core.term, index, True, index, 0, 0))

    def leave_free(self, free_bytes: int) -> None:
        """Let another process take the rest of the volume."""
        self.files.capacity_bytes = self.files.used_bytes + free_bytes

    def after_power_failure(self) -> Member:
        return Member(self.data.path, self.files.after_crash(Survival.LOST, random.Random(0)))

    @property
    def snapshot_indexes(self) -> list[int]:
        return sorted(meta.index for meta, _ in self.data.snapshots.headers())

    def has_log_after(self, index: int) -> bool:
        return self.writer.first_index <= index + 1

    @property
    def has_all_files(self) -> bool:
        return self.snapshot_indexes == SNAPSHOT_INDEXES and self.has_log_after(0)

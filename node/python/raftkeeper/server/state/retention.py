"""Keeps a member within its disk budget, by starting snapshots and deleting old files. `disk_budget` has the rules."""

import asyncio
from contextlib import suppress
from typing import Final

from raftkeeper.raft import FollowerState, InvariantViolation
from raftkeeper.server import limits
from raftkeeper.server.logs import get_logger
from raftkeeper.server.memory.budget import WARNING_PERCENT
from raftkeeper.server.settings.config import Config
from raftkeeper.server.state import disk_budget
from raftkeeper.server.state.disk_budget import DiskSpace, RetentionPlan
from raftkeeper.server.state.history_bases import Base, find_bases, first_timestamp_ms
from raftkeeper.server.state.snapshotter import Snapshotter
from raftkeeper.server.write_path.driver import Driver
from raftkeeper.storage import DataDirectory, SnapshotMeta, StorageError
from raftkeeper.storage.commit_marker import read_commit_marker, write_commit_marker
from raftkeeper.storage.hard_state import EMPTY_LOG, LogPosition
from raftkeeper.wording import format_size

log = get_logger(__name__)

MEASURE_EVERY_US: Final = 5_000_000
"""The longest time between measurements of the volume, which another process may be filling."""
SEGMENTS_MIN: Final = 3
"""The log needs an active segment, a spare, and a full one that waits for its snapshot."""
SPACE_ADVICE: Final = (
    "grow the volume (docs/operating/sizing.md), or remove any discarded-* directories from it"
)


class Retention:
    """Applies the disk budget in the background, even before the member serves, because catching up needs space."""

    def __init__(
        self, driver: Driver, data: DataDirectory, snapshotter: Snapshotter, config: Config
    ) -> None:
        self.snapshot_bytes = 0
        """The file size of the newest snapshot as of the last check, or 0 if there is none."""
        self.history_bytes = 0
        self.early_releases = 0
        """How often history within the retention period was released for lack of space."""
        self.warning = ""
        """Why the state is about to outgrow its volume, or ''. The phrase follows the member's name."""
        self._driver = driver
        self._core, self._writer, self._clock = driver.core, driver.writer, driver.clock
        self._data = data
        self._snapshotter = snapshotter
        self._config = config
        self._oldest_ms: int | None = None
        self._bootstrap_ms: int | None = None
        self._volumes: list[DiskSpace] = []
        self._first_index = self._verified_index = self._measure_at_us = 0
        marked = read_commit_marker(data.path, data.snapshots.cluster_id) or EMPTY_LOG
        self._marked = marked if self._core.term_at(marked.index) == marked.term else EMPTY_LOG
        self._due, self._checking = asyncio.Event(), asyncio.Lock()
        self._is_closed = self._is_outdated = False
        self._newest_index = 0
        self._writer.space, snapshotter.on_taken = self, self.check
        self._task = asyncio.get_running_loop().create_task(self._run())

    @property
    def window_ms(self) -> int:
        """How far back a restore is possible, as of the last check."""
        return 0 if self._oldest_ms is None else max(0, self._clock.wall_ms() - self._oldest_ms)

    async def list_bases(self) -> list[Base]:
        """Return the states from which the log can be replayed up to the applied index, oldest first.

        Raises:
            OSError: The snapshot directory cannot be read.
            StorageError: The log cannot be read.
        """
        return self._find_bases(await asyncio.to_thread(self._data.snapshots.headers))

    async def check(self) -> None:
        """Apply the budget if the files may have changed, and start a snapshot if one is due."""
        try:
            async with self._checking:
                await self._mark_committed()
                is_new = self._snapshotter.last_index != self._newest_index
                if is_new or self._is_outdated or self._clock.now_us() >= self._measure_at_us:
                    await self._apply_budget()
                if self._driver.serving.is_set() and not self._writer.is_removing:
                    self._snapshot_if_due()
        except InvariantViolation as error:
            self._driver.runner.fail(error)
        except (OSError, StorageError) as error:
            log.warning("retention.check_failed", reason=str(error))
        except Exception as error:  # top-level handler; the next check tries again
            log.critical("retention.internal_error", exc_info=error)

    async def close(self) -> None:
        """Finish the check in progress, and record the final commit index."""
        self._is_closed = True
        self._due.set()
        await self._task
        await self._mark_committed()

    # The writer's `SpaceManager`

    def reserved_bytes(self) -> int:
        return self._volumes[0].share(0, self._unwritten_bytes()) if self._volumes else 0

    def is_reclaiming(self) -> bool:
        return self._writer.wal.has_full_segment and self._snapshotter.is_available

    def check_soon(self) -> None:
        self._is_outdated = True
        self._due.set()

    async def _run(self) -> None:
        while not self._is_closed:
            self._due.clear()
            await self.check()
            with suppress(TimeoutError):
                async with asyncio.timeout(limits.HOUSEKEEPING_EVERY_S):
                    await self._due.wait()

    async def _apply_budget(self) -> None:
        writer, snapshotter, snapshots = self._writer, self._snapshotter, self._data.snapshots
        newest_index, was_removing = snapshotter.last_index, writer.is_removing
        self._newest_index, self._is_outdated, self._measure_at_us = newest_index, False, 0
        headers, self._volumes = await asyncio.to_thread(
            lambda: (snapshots.headers(), disk_budget.measure_volumes(self._data.path))
        )
        if writer.allocation_error:
            # A snapshot covers only committed entries. If every member restarts with a full log, no leader can append
            # the entry that would commit them again.
            self._core.note_committed(self._marked.index, self._marked.term)
        if was_removing or self._driver.installer.is_busy or snapshotter.last_index != newest_index:
            return
        if snapshotter.why_blocked() and not any(
            self._shortfall(one, 0, 0) for one in self._volumes
        ):
            return  # The snapshot that repairs the state may be an old one, which needs the log after it.
        # A later snapshot is corrupt, or is not known to be durable.
        bases = [base for base in self._find_bases(headers) if base.index <= newest_index]
        if newest_index and (not bases or bases[-1].index != newest_index):
            snapshotter.start_if_available()  # The newest snapshot was quarantined.
        if not bases:
            return
        self.snapshot_bytes = bases[-1].file_bytes
        self._update_warning()
        plan = self._plan(bases)
        if len(bases) > len(plan.bases) == 1 and self._verified_index != bases[-1].index:
            # This snapshot is about to become the only copy of the state, and may have been written long ago.
            await asyncio.to_thread(snapshots.quarantine_corrupt)
            self._verified_index = bases[-1].index
            await self._apply_budget()
            return
        kept = [base.index for base in plan.bases]
        old = [size for meta, size in headers if meta.index < kept[-1] and meta.index not in kept]
        is_short = self._shortfall(self._volumes[0], writer.bytes_until(plan.purge_index), sum(old))
        self._purge(plan)
        if old:
            await asyncio.to_thread(snapshots.release, kept)
        if is_short:
            self._snapshot_for_space()
        else:
            self._measure_at_us = self._clock.now_us() + MEASURE_EVERY_US

    def _snapshot_if_due(self) -> None:
        every_bytes, volume = self._config.snapshot.every_log_bytes, self._volumes[0]
        self._snapshotter.start_if_due(
            disk_budget.decide_interval(every_bytes, self.snapshot_bytes, volume.budget_bytes)
        )

    def _plan(self, bases: list[Base]) -> RetentionPlan:
        writer, config = self._writer, self._config
        index, needed = writer.before_tail(bases[-1].index), self._core.first_needed_index - 1
        lag_bytes_max = limits.FOLLOWER_LOG_FACTOR * config.snapshot.every_log_bytes
        if writer.wal.bytes_after(needed) < lag_bytes_max:
            index = min(index, needed)
        shortfalls = [(volume, self._shortfall(volume, 0, 0)) for volume in self._volumes]
        return disk_budget.plan_retention(
            bases,
            writer.bytes_until,
            retain=config.snapshot.retain,
            history=config.history,
            now_ms=self._clock.wall_ms(),
            followers_index=index,
            is_enough=lambda *freed: all(one.share(*freed) >= short for one, short in shortfalls),
        )

    def _purge(self, plan: RetentionPlan) -> None:
        first = plan.bases[0]
        if plan.limited_by and first.index > self._first_index:
            self.early_releases += 1
            log.warning("history.released_early", limit=plan.limited_by, first_index=first.index)
        self._first_index, self._oldest_ms = first.index, first.time_ms
        self.history_bytes = plan.history_bytes
        if first_index := self._writer.wal.first_index_after_purge(plan.compact_index):
            self._warn_of_followers_before(first_index)
            self._core.compact(min(first_index - 1, self._core.applied_index))
        self._writer.purge(plan.purge_index)

    def _warn_of_followers_before(self, first_index: int) -> None:
        """Warn if the log will begin after an entry that a follower needs to finish catching up."""
        if first_index <= self._core.first_needed_index:
            return
        for follower in self._core.followers():
            # A member that has just stopped counts as active for an election timeout.
            is_running = follower.active and self._driver.links.is_up(follower.member)
            is_position_known = is_running and follower.state is not FollowerState.PROBE
            if is_position_known and follower.match_index + 1 < first_index:
                log.warning(
                    "storage.follower_log_released",
                    member=follower.member,
                    reason="this member cannot keep the log that the follower needs to catch up",
                    effect="the follower fetches another snapshot",
                    hint=f"if this repeats, reduce the writes, or {SPACE_ADVICE}",
                )

    def _snapshot_for_space(self) -> None:
        """Start a snapshot if that would free a segment, or replace a snapshot of a larger state."""
        writer, snapshotter, engine = self._writer, self._snapshotter, self._driver.engine
        has_shrunk = self.snapshot_bytes > engine.state_size()[0] + limits.SNAPSHOT_PIECE_BYTES
        if snapshotter.running or not (writer.bytes_until(engine.applied_index) or has_shrunk):
            return
        # Something else may have taken the snapshot's room. If the spare segment can make up for it, wait for that.
        if self._volumes[0].free_bytes < self.reserved_bytes() and writer.release_spare():
            return
        snapshotter.start_if_available()

    def _shortfall(self, volume: DiskSpace, log_bytes: int, snapshot_bytes: int) -> int:
        """Return how much free space the volume lacks, once so many bytes of log and of snapshots are freed."""
        segment_bytes = max(self._writer.needed_segment_bytes, self._config.storage.segment_bytes)
        needed = volume.share(segment_bytes - log_bytes, self._unwritten_bytes() - snapshot_bytes)
        margin = volume.budget_bytes * self._config.history.free_percent_min // 100
        return max(0, needed + margin - volume.free_bytes)

    def _next_snapshot_bytes(self) -> int:
        """Estimate the next snapshot from above. It is compressed, and only the log can have added to the state."""
        grown = self.snapshot_bytes + self._writer.wal.bytes_after(self._snapshotter.last_index)
        return min(grown, self._driver.engine.state_size()[0]) + limits.SNAPSHOT_PIECE_BYTES

    def _unwritten_bytes(self) -> int:
        """Return the space that the next snapshot still needs, whether it is taken or received."""
        received = self._data.snapshots.awaited_bytes(self._core.applied_index)
        return max(received, self._next_snapshot_bytes() - self._snapshotter.written_bytes)

    def _update_warning(self) -> None:
        log_bytes, warning = SEGMENTS_MIN * self._config.storage.segment_bytes, ""
        for volume in self._volumes:
            needed = volume.share(log_bytes, self.snapshot_bytes + self._next_snapshot_bytes())
            if needed * 100 > volume.budget_bytes * WARNING_PERCENT:
                warning = f"is outgrowing its {'data' if volume.has_snapshots else 'log'} volume"
                if not self.warning:
                    sizes = f"it needs {format_size(needed)} of {format_size(volume.budget_bytes)}"
                    reason = f"this member {warning}: {sizes}; delete znodes, {SPACE_ADVICE}"
                    log.warning("storage.nearly_full", reason=reason)
        self.warning = warning

    def _find_bases(self, headers: list[tuple[SnapshotMeta, int]]) -> list[Base]:
        applied = self._core.applied_index
        entries = self._writer.indexes_until(applied)
        if entries.start == 1 and self._bootstrap_ms is None:
            self._bootstrap_ms = first_timestamp_ms(self._writer.read(1, applied))
        return find_bases(headers, entries, self._bootstrap_ms)

    async def _mark_committed(self) -> None:
        data, index = self._data, self._core.applied_index
        if index <= self._marked.index or (term := self._core.term_at(index)) is None:
            return
        try:
            marked = LogPosition(term, index)
            await asyncio.to_thread(
                write_commit_marker, data.path, data.snapshots.cluster_id, marked
            )
            self._marked = marked
        except OSError as error:
            log.warning("history.commit_marker_failed", reason=str(error))

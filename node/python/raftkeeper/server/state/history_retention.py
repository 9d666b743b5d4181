"""Keeps older snapshots and log segments on disk for point-in-time restore (ADR 25).

Recovery needs only the most recent snapshots (`snapshot.retain` sets how many) and the log after them.
History is whatever is kept beyond that. It is released, oldest first, when it is older than
`history.retention_ms`, exceeds `history.bytes_max`, or would leave too little free disk space.
"""

import asyncio
import shutil
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import Final

from raftkeeper.raft import RaftCore
from raftkeeper.server.clock import Clock
from raftkeeper.server.logs import get_logger
from raftkeeper.server.settings.config import Config
from raftkeeper.server.state.history_bases import Base, find_bases, first_timestamp_ms
from raftkeeper.server.state.snapshotter import Snapshotter
from raftkeeper.storage import DataDirectory, SnapshotMeta, StorageError, Writer
from raftkeeper.storage.commit_marker import write_commit_marker
from raftkeeper.storage.hard_state import LogPosition
from raftkeeper.storage.layout import LOG, SNAPSHOTS

log = get_logger(__name__)

REFRESH_US: Final = 5_000_000
"""Interval at which the snapshot headers are reread and retention is checked, even on an idle member."""

STEPS: Final = 8
"""Controls the spacing of the snapshots that are kept as history.

One snapshot is kept per `retention_ms / STEPS` of time or `bytes_max / STEPS` of log, whichever comes first. The
states in between can be rebuilt from the log.
"""


@dataclass(frozen=True, slots=True)
class RetentionPlan:
    """The result of deciding which snapshots and log segments to keep for point-in-time restore."""

    bases: tuple[Base, ...]
    """The snapshots to keep, oldest first. The log is kept from the oldest one onward."""
    extra_bytes: int
    """The disk space that the kept history uses, in addition to what crash recovery needs."""
    is_limited: bool
    """Whether history within the retention period was released for lack of space."""


def plan_retention(
    bases: Sequence[Base],
    log_bytes_until: Callable[[int], int],
    *,
    now_ms: int,
    retention_ms: int,
    bytes_max: int,
    shortfall_bytes: int,
) -> RetentionPlan:
    """Decide which snapshots, and how much of the log, to keep for point-in-time restore.

    Args:
        bases: The candidates, oldest first. Recovery needs the last one, so it is always kept.
        log_bytes_until: Returns the disk space that purging the log up to an index would free.
        now_ms: The current time.
        retention_ms: How far back a restore should be possible.
        bytes_max: The most disk space that history may use.
        shortfall_bytes: The disk space that must be freed now.
    """
    *older, needed = bases

    def log_bytes(first: Base, last: Base) -> int:
        return log_bytes_until(last.index) - log_bytes_until(first.index)

    def extra_bytes(history: Sequence[Base]) -> int:
        return sum(base.file_bytes for base in history[:-1]) + log_bytes(history[0], needed)

    kept = older[:1]
    for base in older[1:]:
        is_later = base.time_ms - kept[-1].time_ms >= retention_ms // STEPS
        if is_later or log_bytes(kept[-1], base) >= bytes_max // STEPS:
            kept.append(base)
    kept.append(needed)
    while len(kept) > 1 and kept[1].time_ms <= now_ms - retention_ms:
        del kept[0]
    allowed_bytes, wanted = min(bytes_max, extra_bytes(bases) - shortfall_bytes), len(kept)
    while len(kept) > 1 and extra_bytes(kept) > allowed_bytes:
        del kept[0]
    return RetentionPlan(tuple(kept), extra_bytes(kept), is_limited=len(kept) < wanted)


class HistoryRetention:
    """Deletes old snapshots and log segments in the background, and reports how far back a restore is possible."""

    def __init__(
        self,
        *,
        core: RaftCore,
        writer: Writer,
        data: DataDirectory,
        snapshotter: Snapshotter,
        config: Config,
        clock: Clock,
    ) -> None:
        self.extra_bytes = 0
        self.early_releases = 0
        """How often history within the retention period was released for lack of space."""
        self._oldest_ms: int | None = None
        self._bootstrap_ms: int | None = None
        self._core = core
        self._writer = writer
        self._data = data
        self._snapshotter = snapshotter
        self._config = config
        self._clock = clock
        self._task: asyncio.Task[None] | None = None
        self._headers: list[tuple[SnapshotMeta, int]] | None = None
        """The cached snapshot headers, newest first, or None if they must be reread."""
        self._checked_index = 0
        self._snapshot_index = 0
        self._refresh_at_us = 0
        self._marked_index = 0
        self._has_purged = False
        if config.history.retention_ms:
            data.snapshots.keep_from = 0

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

    def check_if_due(self) -> None:
        """Start a background retention check if one is due and none is running. Call this about once a second."""
        if self._task is not None and not self._task.done():
            return
        now_us, snapshot_index = self._clock.now_us(), self._snapshotter.last_index
        if snapshot_index != self._snapshot_index or now_us >= self._refresh_at_us:
            self._headers = None
            self._snapshot_index, self._refresh_at_us = snapshot_index, now_us + REFRESH_US
        elif self._core.applied_index == self._checked_index:
            return
        self._checked_index = self._core.applied_index
        self._task = asyncio.get_running_loop().create_task(self._check())

    async def close(self) -> None:
        """Finish the check in progress, and record the final commit index."""
        if self._task is not None:
            await self._task
        await self._mark_committed()

    async def _check(self) -> None:
        try:
            await self._release_history()
        except (OSError, StorageError) as error:
            log.warning("history.check_failed", reason=str(error))
        # Log the error and continue, because the node can serve clients without history.
        except Exception as error:
            log.critical("history.internal_error", exc_info=error)
        await self._mark_committed()

    async def _release_history(self) -> None:
        snapshots, settings = self._data.snapshots, self._config.history
        if self._headers is None:
            self._headers = await asyncio.to_thread(snapshots.headers)
        headers, shortfall_bytes = self._headers, 0
        if settings.retention_ms:
            snapshot_bytes = headers[0][1] if headers else 0
            shortfall_bytes = await asyncio.to_thread(self._measure_shortfall, snapshot_bytes)
        bases = self._find_bases(headers)
        self._oldest_ms = bases[0].time_ms if bases else None
        if not bases or not settings.retention_ms or self._snapshotter.why_blocked():
            return
        for_recovery = {meta.index for meta, _ in headers[: self._config.snapshot.retain]}
        end = next((at for at, base in enumerate(bases) if base.index in for_recovery), len(bases))
        plan = plan_retention(
            bases[: end + 1],
            self._writer.bytes_until,
            now_ms=self._clock.wall_ms(),
            retention_ms=settings.retention_ms,
            bytes_max=settings.bytes_max,
            shortfall_bytes=shortfall_bytes,
        )
        self.extra_bytes, first = plan.extra_bytes, plan.bases[0].index
        has_advanced = first > (snapshots.keep_from or 0)
        if plan.is_limited and has_advanced:
            self.early_releases += 1
            log.info(
                "history.released_early",
                limit="history.free_percent_min" if shortfall_bytes else "history.bytes_max",
                first_index=first,
            )
        snapshots.keep_from = first
        kept = [base.index for base in plan.bases]
        if any(meta.index not in kept for meta, _ in headers[self._config.snapshot.retain :]):
            self._headers = None
            await asyncio.to_thread(snapshots.release, kept)
        # Purge the log if that would free disk space. Also purge once after a restart. Raft starts out tracking
        # every entry on disk, and the purge makes it forget the entries that are retained only as history.
        is_due = self._writer.bytes_until(first) or (plan.extra_bytes and not self._has_purged)
        if is_due and not self._snapshotter.why_blocked():
            self._has_purged = True
            self._snapshotter.purge()

    def _measure_shortfall(self, snapshot_bytes: int) -> int:
        """Return the number of bytes that must be freed to reach the free space reserve."""
        config = self._config
        # Always reserve room for two snapshots and two log segments. On a small volume,
        # `free_percent_min` alone may not leave room for the next snapshot.
        working_bytes = 2 * (config.storage.segment_bytes + snapshot_bytes)
        shortfall_bytes = 0
        for directory in (LOG, SNAPSHOTS):  # The two directories may be on different volumes.
            usage = shutil.disk_usage(self._data.path / directory)
            reserve_bytes = max(usage.total * config.history.free_percent_min // 100, working_bytes)
            shortfall_bytes = max(shortfall_bytes, reserve_bytes - usage.free)
        return shortfall_bytes

    def _find_bases(self, headers: list[tuple[SnapshotMeta, int]]) -> list[Base]:
        applied = self._core.applied_index
        entries = self._writer.indexes_until(applied)
        if entries.start == 1 and self._bootstrap_ms is None:
            self._bootstrap_ms = first_timestamp_ms(self._writer.read(1, applied))
        return find_bases(headers, entries, self._bootstrap_ms)

    async def _mark_committed(self) -> None:
        index, identity = self._core.applied_index, self._data.identity
        term = self._core.term_at(index)
        if index == self._marked_index or term is None or identity is None:
            return
        try:
            await asyncio.to_thread(
                write_commit_marker, self._data.path, identity.cluster_id, LogPosition(term, index)
            )
            self._marked_index = index
        except OSError as error:
            log.warning("history.commit_marker_failed", reason=str(error))

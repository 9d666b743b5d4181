"""Decides which snapshots and log segments a member keeps, and how often it takes a snapshot.

Only the newest verified snapshot and the log after it are essential. Older files serve point-in-time restore, lagging
followers, and recovery from a corrupt snapshot. They are kept as the settings ask while the volume has room, and are
otherwise released, oldest first.

    index        purge_index        compact_index
    log      ────────┼────────────────────┼────────────────────────────►
    snapshots        S         S          S        S        S
                     └──── history ───┘   └──── recent ─────┘

Invariants of a plan:

1.  The newest snapshot is kept, whatever the limits.
2.  Every kept snapshot has the log after it: `purge_index` does not exceed the index of the oldest one.
3.  `purge_index <= compact_index`, so the Raft core knows of no deleted entry.

See docs/design/storage.md#the-disk-budget.
"""

import os
import shutil
from bisect import bisect_left
from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Final, NamedTuple

from raftkeeper.server.settings.config import History
from raftkeeper.server.state.history_bases import Base
from raftkeeper.storage.layout import CORRUPT_SUFFIX, LOG, SNAPSHOTS

STEPS: Final = 8
"""Controls the spacing of the snapshots that are kept as history.

One snapshot is kept per `retention_ms / STEPS` of time or `bytes_max / STEPS` of log, whichever comes first. The
states in between can be rebuilt from the log.
"""

LOG_TO_SNAPSHOT_RATIO_MAX: Final = 4
"""A returning follower gets the newest snapshot if that replaces more than this many times its size in log.

The ratio is above 1 because a snapshot is compressed, and because the follower must rebuild its whole tree from it.
"""


class DiskSpace(NamedTuple):
    """The space on a volume that holds the log, the snapshots or both."""

    free_bytes: int
    budget_bytes: int
    """The free space plus the member's own files. Unlike the volume's size, this suits a shared disk too."""
    has_log: bool
    has_snapshots: bool
    used_bytes: int = 0
    """The space that anyone's files take."""

    @property
    def name(self) -> str:
        """What messages call the volume."""
        return "data" if self.has_snapshots else "log"

    def share(self, log_bytes: int, snapshot_bytes: int) -> int:
        """Return how many of these bytes are on this volume."""
        total = 0
        if self.has_log:
            total += log_bytes
        if self.has_snapshots:
            total += snapshot_bytes
        return total


def measure_volumes(data_dir: Path) -> list[DiskSpace]:
    """Return the log's volume, followed by that of the snapshots if it is another one. Raise OSError on failure."""
    log = data_dir / LOG
    snapshots = data_dir / SNAPSHOTS
    if log.stat().st_dev == snapshots.stat().st_dev:
        return [_measure_volume(log, snapshots)]
    return [_measure_volume(log), _measure_volume(snapshots)]


def directory_bytes(path: Path) -> int:
    """Return the total size of the files in a directory, ignoring concurrently deleted ones."""
    total = 0
    with suppress(FileNotFoundError), os.scandir(path) as entries:
        for entry in entries:
            with suppress(FileNotFoundError):
                total += entry.stat(follow_symlinks=False).st_size
    return total


def _measure_volume(*directories: Path) -> DiskSpace:
    """Measure the one volume that holds all of `directories`."""
    _, used_bytes, free_bytes = shutil.disk_usage(directories[0])
    own_bytes = 0
    for directory in directories:
        for file in directory.iterdir():
            if file.suffix == CORRUPT_SUFFIX:
                # Only an administrator removes a quarantined file, so the member cannot use its space.
                continue
            with suppress(FileNotFoundError):  # another thread has just removed or renamed it
                own_bytes += file.stat().st_size
    names = {directory.name for directory in directories}
    return DiskSpace(
        free_bytes=free_bytes,
        budget_bytes=free_bytes + own_bytes,
        has_log=LOG in names,
        has_snapshots=SNAPSHOTS in names,
        used_bytes=used_bytes,
    )


def decide_interval(every_log_bytes: int, snapshot_bytes: int, log_budget_bytes: int) -> int:
    """Return after how many bytes of log the next snapshot is due (section 5.1.2 of Ongaro's dissertation)."""
    # Snapshots should be at most a third of what the disk writes.
    interval = max(every_log_bytes, 2 * snapshot_bytes)
    # The replay at startup should be at most four times as long as configured.
    interval = min(interval, 4 * every_log_bytes)
    # But no snapshot should be larger than the log that it replaces, or a large tree would take them back to back.
    interval = max(interval, snapshot_bytes)
    # A small volume should still hold a few intervals.
    interval = min(interval, log_budget_bytes // 4)
    return max(1, interval)


def find_turn(last_index: int, interval: int, rank: int, voters: int) -> float:
    """Return the index at which voter `rank`, counted from 0, takes a snapshot about `interval` entries after its last.

    All members write the same log, and would otherwise take their snapshots together. Each has its own points on a
    grid of log indexes, and uses the nearest. Rounding the grid to a power of two lets them agree without messages,
    and the quarter step keeps them apart if they round differently.
    """
    due_index = last_index + interval
    if voters == 1:
        return due_index
    grid = 1 << (max(1, interval).bit_length() - 1)  # the largest power of two within the interval
    offset = grid * (rank + 0.25) / voters
    nearest_point = round((due_index - offset) / grid)
    return offset + grid * nearest_point


def largest_request_bytes(log_budget_bytes: int, segment_bytes: int) -> int:
    """Return the size of the largest request that the log has room for.

    An entry that never finds a segment would block all later ones. Two enlarged segments must fit, each with a spare,
    because the first is released only after the second is written.
    """
    return max(segment_bytes, log_budget_bytes // 2 - 2 * segment_bytes)


@dataclass(frozen=True, slots=True)
class RetentionPlan:
    """What a member keeps."""

    bases: tuple[Base, ...]
    """The snapshots to keep, oldest first."""
    purge_index: int
    """The index up to which the log is deleted."""
    compact_index: int
    """The index up to which the log is not replicated. A follower so far behind catches up faster from a snapshot."""
    history_bytes: int
    """The disk space of what is kept only for point-in-time restore."""
    limited_by: str
    """The limit that releases a snapshot earlier than the other settings ask, or ''."""


def plan_retention(
    bases: Sequence[Base],
    log_bytes_until: Callable[[int], int],
    *,
    retain: int,
    history: History,
    now_ms: int,
    followers_index: int,
    is_enough: Callable[[int, int], bool],
) -> RetentionPlan:
    """Decide which snapshots, and how much of the log, to keep.

    Args:
        bases: The candidates, oldest first. The last one is verified, and is always kept.
        log_bytes_until: Returns the disk space that purging the log up to an index would free.
        retain: The number of recent snapshots to keep.
        history: The limits of what is kept before those.
        now_ms: The current time.
        followers_index: The index after which followers may still need the log.
        is_enough: Returns whether freeing so many bytes of log and of snapshots leaves enough free space.
    """
    recent = bases[-retain:]

    def history_bytes(kept: Sequence[Base]) -> int:
        """Return the size of the snapshots in `kept` that precede the recent ones, and of the log between them."""
        older = kept[: -len(recent)]
        if not older:
            return 0
        log_bytes = log_bytes_until(recent[0].index) - log_bytes_until(older[0].index)
        return log_bytes + sum(base.file_bytes for base in older)

    # Start with what the settings ask for.
    kept: list[Base] = []
    if history.retention_ms:
        kept += _thin_out(bases[:-retain], log_bytes_until, history)
    kept += recent
    # A restore to the start of the period needs the last snapshot before it. So a snapshot expires with its successor.
    period_start_ms = now_ms - history.retention_ms
    while len(kept) > retain and kept[1].time_ms <= period_start_ms:
        del kept[0]

    limited_by = ""
    while history_bytes(kept) > history.bytes_max:
        del kept[0]
        limited_by = "history.bytes_max"

    def frees_enough(index: int) -> bool:
        """Return whether it is enough to also delete everything before `index`."""
        released = (base for base in bases if base.index < index or base not in kept)
        return is_enough(log_bytes_until(index), sum(base.file_bytes for base in released))

    purge_index = min(kept[0].index, followers_index)
    if not frees_enough(purge_index):
        # Find the lowest index that frees enough. If none does, the search ends at the newest snapshot (invariant 1).
        candidates = range(purge_index, kept[-1].index)
        purge_index += bisect_left(candidates, x=True, key=frees_enough)
    while kept[0].index < purge_index:
        # Invariant 2. A snapshot is useless without the log after it.
        del kept[0]
        limited_by = "the size of the volume"

    # Followers get the log from where it is cheaper than the snapshot, or from earlier if one of them needs that.
    replicated_index = min(_find_break_even(recent, log_bytes_until), followers_index)
    compact_index = max(purge_index, replicated_index)  # invariant 3
    return RetentionPlan(tuple(kept), purge_index, compact_index, history_bytes(kept), limited_by)


def _find_break_even(recent: Sequence[Base], log_bytes_until: Callable[[int], int]) -> int:
    """Return the lowest index, from the oldest recent snapshot on, after which the log is worth sending."""
    oldest, newest = recent[0], recent[-1]
    # The log after the newest snapshot is sent in either case.
    excess_bytes = log_bytes_until(newest.index) - LOG_TO_SNAPSHOT_RATIO_MAX * newest.file_bytes
    candidates = range(oldest.index, newest.index)
    return oldest.index + bisect_left(candidates, excess_bytes, key=log_bytes_until)


def _thin_out(
    bases: Sequence[Base], log_bytes_until: Callable[[int], int], history: History
) -> list[Base]:
    """Return the oldest snapshot, and each later one that is at least a step after the previous (see `STEPS`)."""
    kept = list(bases[:1])
    for base in bases[1:]:
        elapsed_ms = base.time_ms - kept[-1].time_ms
        log_bytes = log_bytes_until(base.index) - log_bytes_until(kept[-1].index)
        if elapsed_ms >= history.retention_ms // STEPS or log_bytes >= history.bytes_max // STEPS:
            kept.append(base)
    return kept

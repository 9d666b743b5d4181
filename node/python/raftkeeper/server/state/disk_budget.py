"""Decides which snapshots and log segments a member keeps, and how often it takes a snapshot (ADR 34).

Only the newest verified snapshot and the log after it are essential. Older files serve point-in-time restore, lagging
followers, and recovery from a corrupt snapshot. They are kept as the settings ask while the volume has room, and are
otherwise released, oldest first.
"""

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


class DiskSpace(NamedTuple):
    """The space on a volume that holds the log, the snapshots or both."""

    free_bytes: int
    budget_bytes: int
    """The free space plus the member's own files. Unlike the volume's size, this suits a shared disk too."""
    has_log: bool
    has_snapshots: bool

    def share(self, log_bytes: int, snapshot_bytes: int) -> int:
        """Return how many of these bytes are on this volume."""
        return log_bytes * self.has_log + snapshot_bytes * self.has_snapshots


def measure_volumes(data_dir: Path) -> list[DiskSpace]:
    """Return the log's volume, followed by that of the snapshots if it is another one. Raise OSError on failure."""
    devices = {name: (data_dir / name).stat().st_dev for name in (LOG, SNAPSHOTS)}
    volumes = []
    for device in dict.fromkeys(devices.values()):
        names = [name for name in devices if devices[name] == device]
        free_bytes = budget_bytes = shutil.disk_usage(data_dir / names[0]).free
        for file in (file for name in names for file in (data_dir / name).iterdir()):
            with suppress(FileNotFoundError):
                budget_bytes += 0 if file.suffix == CORRUPT_SUFFIX else file.stat().st_size
        volumes.append(DiskSpace(free_bytes, budget_bytes, LOG in names, SNAPSHOTS in names))
    return volumes


def decide_interval(every_log_bytes: int, snapshot_bytes: int, log_budget_bytes: int) -> int:
    """Return after how many bytes of log the next snapshot is due.

    Snapshots should be at most a third of what the disk writes, unless that makes the replay at startup more than four
    times as long as configured. A small volume should still hold a few intervals.
    """
    wanted = min(max(every_log_bytes, 2 * snapshot_bytes), 4 * every_log_bytes)
    return max(1, min(wanted, log_budget_bytes // 4))


def find_turn(last_index: int, interval: int, rank: int, voters: int) -> float:
    """Return the index at which voter `rank`, counted from 0, takes a snapshot about `interval` entries after its last.

    All members write the same log, and would otherwise take their snapshots together. Each has its own points on a
    grid of log indexes, and uses the nearest. Rounding the grid to a power of two lets them agree without messages,
    and the quarter step keeps them apart if they round differently.
    """
    if voters == 1:
        return last_index + interval
    grid = 1 << (max(1, interval).bit_length() - 1)
    offset = grid * (rank + 0.25) / voters
    return offset + grid * round((last_index + interval - offset) / grid)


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
    """The index up to which the log is only history. A follower so far behind catches up faster from a snapshot."""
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
    older, recent = bases[:-retain] if history.retention_ms else [], bases[-retain:]

    def log_bytes(first: Base, last: Base) -> int:
        return log_bytes_until(last.index) - log_bytes_until(first.index)

    def history_bytes() -> int:
        extra = kept[: -len(recent)]
        return sum(one.file_bytes for one in extra) + log_bytes(extra[0], recent[0]) if extra else 0

    def frees_enough(index: int) -> bool:
        released = (base for base in bases if base.index < index or base not in kept)
        return is_enough(log_bytes_until(index), sum(base.file_bytes for base in released))

    kept, limited_by = list(older[:1]), ""
    for base in older[1:]:
        is_later = base.time_ms - kept[-1].time_ms >= history.retention_ms // STEPS
        if is_later or log_bytes(kept[-1], base) >= history.bytes_max // STEPS:
            kept.append(base)
    kept += recent
    while len(kept) > retain and kept[1].time_ms <= now_ms - history.retention_ms:
        del kept[0]
    while history_bytes() > history.bytes_max:
        kept, limited_by = kept[1:], "history.bytes_max"
    index = min(kept[0].index, followers_index)
    if not frees_enough(index):
        index += bisect_left(range(index, kept[-1].index), x=True, key=frees_enough)
    while kept[0].index < index:
        kept, limited_by = kept[1:], "the size of the volume"
    compact_index = max(index, min(recent[0].index, followers_index))
    return RetentionPlan(tuple(kept), index, compact_index, history_bytes(), limited_by)

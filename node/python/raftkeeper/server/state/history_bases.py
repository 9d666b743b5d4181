"""Finds the snapshots from which the log can be replayed, for znode history and point-in-time restore."""

from collections.abc import Callable, Iterable
from dataclasses import dataclass

from raftkeeper._engine import describe_entry
from raftkeeper.raft import EntryKind
from raftkeeper.storage import Record, SnapshotMeta

TAIL_ENTRIES_MAX = 16
"""Number of entries at the end of the log that are searched for a timestamp.

Several entries are searched because the no-op entry that each new leader appends has no timestamp.
"""


@dataclass(frozen=True, slots=True)
class Base:
    """A starting point for log replay: a snapshot followed by a contiguous log. Index 0 is the empty initial state."""

    index: int
    term: int
    zxid: int
    time_ms: int
    """When the snapshot was taken, or the time of the ensemble's first entry if `index` is 0."""
    file_bytes: int


def find_bases(
    snapshots: Iterable[tuple[SnapshotMeta, int]], log: range, bootstrap_ms: int | None
) -> list[Base]:
    """Return the states from which the log can be replayed, oldest first.

    Installing a snapshot from another member leaves a gap in the log. Snapshots from before such a gap are
    excluded.

    Args:
        snapshots: The metadata and file size of each snapshot.
        log: The indexes of the committed entries on disk. If there are none, an empty range that
            starts after the last committed index.
        bootstrap_ms: The time of the ensemble's first entry, or None if it is unknown.
    """
    bases = {
        meta.index: Base(meta.index, meta.term, meta.zxid, meta.time_ms, file_bytes)
        for meta, file_bytes in snapshots
        if log.start - 1 <= meta.index < log.stop
    }
    if log.start == 1 and bootstrap_ms is not None:
        bases[0] = Base(0, 0, 0, bootstrap_ms, 0)
    return [bases[index] for index in sorted(bases)]


def first_timestamp_ms(records: Iterable[Record]) -> int | None:
    """Return the timestamp of the first entry that has one. Raft's no-op and configuration entries have none."""
    for _, _, kind, payload in records:
        if kind == EntryKind.BATCH and payload:
            return int(describe_entry(payload)["time_ms"])
    return None


def last_timestamp_ms(read: Callable[[int, int], Iterable[Record]], log: range) -> int | None:
    """Return the timestamp of the newest entry that has one, searching only the last `TAIL_ENTRIES_MAX` entries."""
    return first_timestamp_ms(
        record for index in reversed(log[-TAIL_ENTRIES_MAX:]) for record in read(index, index)
    )

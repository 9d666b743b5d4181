"""Storage limits and tunable options."""

from dataclasses import dataclass

MIB = 1024 * 1024

BLOCK_BYTES_MAX = 4 * MIB
"""The approximate size limit of a log block.

Records that queue up during a slow fsync are split into several blocks, so that each can be read
into memory.
"""

EXTENT_BYTES = 256 * 1024
"""The granularity of the in-memory log index. Finding any entry takes one read of about this size."""

SCAN_READ_BYTES = 1 * MIB
"""The size of each read of the startup log scan. Reading whole segments would spend most of the time on page faults."""

SNAPSHOT_SYNC_BYTES = 4 * MIB
"""Bytes written between fsyncs of a snapshot file. Frequent fsyncs keep log writes from waiting for one large flush."""

REQUEST_BYTES_MAX = 256 * MIB
"""The largest write request that any configuration admits."""

ENTRY_BYTES_MAX = 2 * REQUEST_BYTES_MAX
"""The largest log entry, snapshot chunk or peer message. A greater length is treated as corruption.

It is part of the formats and not a setting, so every member accepts whatever any member has committed. It holds the
largest request together with the largest batch.
"""


@dataclass(frozen=True, slots=True)
class StorageOptions:
    """The configurable storage options."""

    segment_bytes: int = 32 * MIB
    """The size of a log segment.

    Two segments are preallocated, so a larger size uses more disk space. A smaller size creates
    files more often.
    """
    tail_entries: int = 10_000
    """The number of log entries retained before the newest snapshot, for followers that lag slightly."""
    tail_bytes: int = 64 * MIB
    """The maximum total size of the entries that `tail_entries` retains: a few seconds of peak load.

    For a follower that lags further, sending a snapshot is cheaper.
    """
    record_bytes_max: int = 4 * MIB
    """The maximum payload size of an ordinary log entry. A larger one may have to wait for a segment."""
    large_write_bytes_max: int = 0
    """The maximum size of one large ClickHouse write. The log reserves space for it in case the disk fills up."""
    write_depth_max: int = 4
    """The maximum number of log blocks in flight. Each needs a thread, and a descriptor for every open segment."""
    mark_ticks: int = 4
    """Number of 250 ms ticks between fsyncs of the `LogMark`, which records where the durable log ends.

    0 disables these fsyncs. With the default, a power failure can hide the loss of at most the last second of the
    log.
    """

    def __post_init__(self) -> None:
        if self.segment_bytes < 4 * self.record_bytes_max or self.segment_bytes % 4096:
            raise ValueError(
                f"segment_bytes ({self.segment_bytes}) must be a multiple of 4096 and at least four"
                f" times the largest batch ({self.record_bytes_max})"
            )

    @property
    def block_bytes_max(self) -> int:
        """The size limit of a log block that has several records."""
        return min(BLOCK_BYTES_MAX, self.segment_bytes // 4)

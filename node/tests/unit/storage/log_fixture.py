"""A log on a fake disk that tests write and scan one block at a time."""

import random
from pathlib import Path

from harness.faulty_files import CountingWakeup, FaultyDisk, FaultyFiles
from raftkeeper._engine import LogWriter
from raftkeeper.storage.hard_state import MARK_OFFSET, UNKNOWN_END, HardStateFile, LogEnd
from raftkeeper.storage.layout import segment_name
from raftkeeper.storage.log_scan import LogImage, LogScan
from raftkeeper.storage.segments import SegmentAllocator
from raftkeeper.storage.wal import Record, Wal

LOG = Path("/log")
CLUSTER = b"cluster-of-tests"
HARD_STATE = Path("/hard_state")
SEGMENT_BYTES = 4096


def end_of(wal: Wal) -> LogEnd:
    """Return the log position (segment and offset) at which the last written block ends."""
    wal.follow()
    segment = wal._segments[-1]
    return LogEnd(segment.sequence, segment.end)


class BareWriter(LogWriter):
    """A log writer without the thread that creates segments."""

    def _on_segment_needed(self) -> None:
        """Do nothing, because `LogFixture.append` creates the segment before it writes the next block."""


class LogFixture:
    """A test fixture that writes log blocks directly to a fake disk and scans them as recovery does."""

    def __init__(self) -> None:
        self.files = FaultyFiles()
        self.files.make_directory(LOG)
        salts = random.Random(1)
        self.allocator = SegmentAllocator(
            self.files,
            LOG,
            segment_bytes=SEGMENT_BYTES,
            cluster_id=CLUSTER,
            random_bytes=salts.randbytes,
        )
        self.allocator.make(1)
        HardStateFile.create(self.files, HARD_STATE)
        self.wal = self.open()

    def scan(self, *, cluster_id: bytes = CLUSTER, durable_end: LogEnd = UNKNOWN_END) -> LogImage:
        return LogScan(self.files, LOG, cluster_id=cluster_id, durable_end=durable_end).run()

    def open(self) -> Wal:
        image = self.scan()
        for segment in (image.segments[-1], *image.spares):
            segment.open_for_writing(self.files, 1)
        hard_state = HardStateFile.open(self.files, HARD_STATE)
        self.disk = FaultyDisk(self.files)
        self.log = BareWriter(
            self.disk,
            CountingWakeup(),
            hard_state,
            (hard_state.fd, MARK_OFFSET, hard_state.mark),
            image.last_crc,
            image.segments[-1],
            segment_bytes=SEGMENT_BYTES,
            block_bytes_max=SEGMENT_BYTES,
            reserve_bytes=0,
        )
        self.wal = Wal(self.files, image, self.log)
        return self.wal

    def append(self, *records: Record) -> tuple[int, int]:
        """Write one block and return its (segment sequence, offset)."""
        if self.log.needed_segment_bytes:
            spare = self.allocator.make(self.wal.next_sequence)
            spare.open_for_writing(self.files, 1)
            self.wal.add_spare(spare)
        before = self.log.bytes_written
        self.log.write(1, None, records)
        self.log.poll()
        end = end_of(self.wal)
        return end.segment, end.offset - (self.log.bytes_written - before)

    def content(self, sequence: int) -> bytearray:
        return self.files.content(LOG / segment_name(sequence))

"""Measures the fsync latency of a disk with the log's access pattern, at several queue depths."""

import mmap
import os
import time
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from itertools import chain, cycle
from pathlib import Path
from statistics import median
from tempfile import TemporaryDirectory
from threading import Event
from typing import Final

from raftkeeper.storage.files import RealFiles, sync_to_disk
from raftkeeper.storage.segments import Segment, SegmentAllocator
from raftkeeper.storage.storage_options import MIB, StorageOptions

FILE_BYTES: Final = 4 * MIB


@dataclass(frozen=True, slots=True)
class DiskResult:
    """The latency of a write and its fsync, with `depth` of them in flight."""

    depth: int
    p50_us: int
    p99_us: int
    per_second: int


def measure_disk(directory: Path, seconds: float) -> list[DiskResult]:
    """Write and sync consecutive sectors of a temporary 4 MiB log segment in `directory`, for `seconds` in total.

    Returns:
        A result for each depth that the log can use. Without direct I/O, that is only 1.

    Raises:
        OSError: The directory is not writable, or its disk is full.
    """
    files = RealFiles()
    with TemporaryDirectory(dir=directory, prefix=".raftkeeper-bench-") as log:
        segment = SegmentAllocator(
            files, Path(log), segment_bytes=FILE_BYTES, cluster_id=b"", random_bytes=os.urandom
        ).make(1)
        try:
            segment.open_for_writing(files, StorageOptions().write_depth_max)
            depths = sorted({1, len(segment.write_fds)})
            return [_measure(segment, depth, seconds / len(depths)) for depth in depths]
        finally:
            segment.close(files)


def _measure(segment: Segment, depth: int, seconds: float) -> DiskResult:
    sync, block = getattr(os, "fdatasync", sync_to_disk), mmap.mmap(-1, segment.sector_bytes)
    block.write(os.urandom(len(block)))
    offsets = cycle(range(segment.end, segment.size, len(block)))
    started, stopped = time.monotonic(), Event()

    def run(fd: int) -> list[float]:
        durations: list[float] = []
        while not durations or (time.monotonic() < started + seconds and not stopped.is_set()):
            before = time.monotonic()
            os.pwrite(fd, block, next(offsets))
            sync(fd)
            durations.append(time.monotonic() - before)
        return durations

    with ThreadPoolExecutor(depth) as pool:
        try:
            taken = sorted(chain.from_iterable(pool.map(run, segment.write_fds[:depth])))
        finally:
            stopped.set()  # after an error or Ctrl-C
    p50_us, p99_us = (round(one * 1e6) for one in (median(taken), taken[len(taken) * 99 // 100]))
    return DiskResult(depth, p50_us, p99_us, round(len(taken) / (time.monotonic() - started)))

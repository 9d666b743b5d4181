"""Measures the fsync latency of a disk with the log's access pattern, at several queue depths."""

import os
import time
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path
from statistics import median
from tempfile import NamedTemporaryFile
from threading import Event
from typing import Final

from raftkeeper.storage.files import sync_to_disk

DEPTHS: Final = (1, 4)
BLOCK_BYTES: Final = 4096
BLOCKS: Final = 1024


@dataclass(frozen=True, slots=True)
class DiskResult:
    """The latency of a write and its fsync, with `depth` of them in flight."""

    depth: int
    p50_us: int
    p99_us: int
    per_second: int


def measure_disk(directory: Path, seconds: float) -> list[DiskResult]:
    """Write and sync blocks of a temporary 4 MiB file in `directory`, dividing `seconds` among DEPTHS.

    Raises:
        OSError: The directory is not writable, or its disk is full.
    """
    with NamedTemporaryFile(dir=directory, prefix=".raftkeeper-bench-") as file:
        # Like a log segment, the file is filled first, so that a write changes no metadata.
        for _ in range(BLOCKS):
            os.write(file.fileno(), bytes(BLOCK_BYTES))
        sync_to_disk(file.fileno())
        return [_measure(file.name, depth, seconds / len(DEPTHS)) for depth in DEPTHS]


def _measure(path: str, depth: int, seconds: float) -> DiskResult:
    sync, block = getattr(os, "fdatasync", sync_to_disk), os.urandom(BLOCK_BYTES)
    started, stopped = time.monotonic(), Event()

    def run(first: int) -> list[float]:
        durations: list[float] = []
        with Path(path).open("r+b", buffering=0) as file:
            while not durations or (time.monotonic() < started + seconds and not stopped.is_set()):
                before = time.monotonic()
                os.pwrite(
                    file.fileno(), block, (first + depth * len(durations)) % BLOCKS * BLOCK_BYTES
                )
                sync(file.fileno())
                durations.append(time.monotonic() - before)
        return durations

    with ThreadPoolExecutor(depth) as pool:
        try:
            taken = sorted(one for durations in pool.map(run, range(depth)) for one in durations)
        finally:
            stopped.set()  # after an error or Ctrl-C
    p50_us, p99_us = (round(one * 1e6) for one in (median(taken), taken[len(taken) * 99 // 100]))
    return DiskResult(depth, p50_us, p99_us, round(len(taken) / (time.monotonic() - started)))

"""Faults that fill a simulated disk or flip bits on it.

Only one disk in the ensemble is corrupted at a time, because a corrupt disk is discarded once the corruption is
detected. A log block is corrupted here only if a later block records it as durable. The `log_truncation` module covers
the end of the log.
"""

from pathlib import Path
from typing import TYPE_CHECKING

from harness.faulty_files import UNBOUNDED_BYTES, FaultyFiles
from raftkeeper._engine import block_overlap, scan_block
from raftkeeper.storage.layout import segment_sequence
from raftkeeper.storage.segments import HEADER_BYTES

if TYPE_CHECKING:
    from harness.sim.machine import Machine
    from harness.sim.world import World

FULL_MAX_US = 1_200_000
FREE_BYTES_MAX = 6_000
"""The maximum free space on a full disk: less than one log segment."""
_SECTOR_SHIFT = slice(48, 49)
_SALT = slice(16, 24)
"""The byte range of the salt in a log segment header. The salt is needed to validate the segment's blocks."""


class DiskFaults:
    """Injects full disks and bit rot, using a separate random stream so that other faults are unaffected."""

    def __init__(self, world: World) -> None:
        self._world = world
        self.rng = world.rng.stream("disk faults")

    def fill(self) -> None:
        """Fill a random machine's disk for a random duration."""
        running = self._world.running()
        if not running:
            return
        machine = self.rng.pick(running)
        free_bytes = self.rng.below(FREE_BYTES_MAX)
        machine.trace("disk full", f"{free_bytes} bytes free")
        machine.files.capacity_bytes = machine.files.used_bytes + free_bytes
        self._world.loop.after(self.rng.below(FULL_MAX_US), free_disk, machine)

    def rot(self) -> None:
        """Silently flip one durable bit on a random machine."""
        running = [machine for machine in self._world.running() if not machine.is_corrupt]
        if not running:
            return
        machine = self.rng.pick(running)
        if not self._world.administrator.may_wipe(machine):
            return
        ranges = list_ranges(machine.files)
        if not ranges:
            return
        path, start, end = self.rng.pick(ranges)
        offset = start + self.rng.below(end - start)
        machine.trace("bit rot", f"byte {offset} of {path.name}")
        machine.files.rot(path, offset, self.rng.below(8))
        machine.is_corrupt = True


def free_disk(machine: Machine) -> None:
    """Remove a machine's disk capacity limit."""
    if machine.is_full:
        machine.trace("disk freed")
        machine.files.capacity_bytes = UNBOUNDED_BYTES


def list_ranges(files: FaultyFiles) -> list[tuple[Path, int, int]]:
    """List the byte ranges that may be corrupted, as (path, start, end), excluding the end of the log."""
    ranges = [
        (path, 0, len(data))
        for path in files.paths()
        if segment_sequence(path.name) is None and (data := files.durable_content(path))
    ]
    blocks = list_blocks(files)
    if not blocks:
        return ranges
    last_path, last_start, _ = blocks[-1]
    data = files.durable_content(last_path)
    overlap = block_overlap(data, last_start, int.from_bytes(data[_SALT], "little")) or 0
    return ranges + [block for block in blocks if block[:2] < (last_path, last_start - overlap)]


def list_blocks(files: FaultyFiles) -> list[tuple[Path, int, int]]:
    """List the log's blocks in order, as (path, start, end)."""
    blocks: list[tuple[Path, int, int]] = []
    for path in files.paths():
        if segment_sequence(path.name) is None:
            continue
        data = files.durable_content(path)
        salt = int.from_bytes(data[_SALT], "little")
        offset = HEADER_BYTES << int.from_bytes(data[_SECTOR_SHIFT])
        while block := scan_block(data, offset, salt):
            blocks.append((path, offset, block[1]))
            offset = block[1]
    return blocks

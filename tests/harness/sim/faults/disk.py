"""What a disk does beside crashing: it fills up for a while, and its bits rot.

A rotten disk counts as a lost one, for it has to be given up when it is read: so it is never the
second of an ensemble. The last block of a log is spared: `sim_lost_ends` has that.
"""

from pathlib import Path
from typing import TYPE_CHECKING

from harness.faulty_files import UNBOUNDED_BYTES, FaultyFiles
from raftkeeper._engine import scan_block
from raftkeeper.storage.layout import segment_sequence
from raftkeeper.storage.segments import HEADER_BYTES

if TYPE_CHECKING:
    from harness.sim.machine import Machine
    from harness.sim.world import World

FULL_MAX_US = 1_200_000
ROOM_BYTES_MAX = 6_000
"""What a disk that fills up has left: less than a segment of the log."""
_SALT = slice(16, 24)
"""Of a segment's header: without it a block cannot be told from an old one."""


class DiskFaults:
    """Has a stream of randomness of its own, so that seeds without these faults live as before."""

    def __init__(self, world: "World") -> None:
        self._world = world
        self.rng = world.rng.stream("disk faults")

    def fill(self) -> None:
        """No room for a new file, for a while."""
        running = self._world.running()
        if not running:
            return
        machine = self.rng.pick(running)
        room = self.rng.below(ROOM_BYTES_MAX)
        machine.trace("fills", f"the disk has room for {room} bytes")
        machine.files.capacity_bytes = machine.files.used_bytes + room
        self._world.loop.after(self.rng.below(FULL_MAX_US), make_room, machine)

    def rot(self) -> None:
        """A bit turns over; nobody notices before it is read."""
        running = [machine for machine in self._world.running() if not machine.rotten]
        if not running:
            return
        machine = self.rng.pick(running)
        if not self._world.operator.may_wipe(machine):
            return
        places = list_places(machine.files)
        if not places:
            return
        path, start, end = self.rng.pick(places)
        offset = start + self.rng.below(end - start)
        machine.trace("rots", f"byte {offset} of {path.name}")
        machine.files.rot(path, offset, self.rng.below(8))
        machine.rotten = True


def make_room(machine: "Machine") -> None:
    """Somebody has cleaned up."""
    if machine.is_full:
        machine.trace("has room", "again on its disk")
        machine.files.capacity_bytes = UNBOUNDED_BYTES


def list_places(files: FaultyFiles) -> list[tuple[Path, int, int]]:
    """What holds something: (file, first byte, behind the last). Blocks of the log one by one."""
    places = [
        (path, 0, len(data))
        for path in files.paths()
        if segment_sequence(path.name) is None and (data := files.durable_content(path))
    ]
    return places + list_blocks(files)[:-1]


def list_blocks(files: FaultyFiles) -> list[tuple[Path, int, int]]:
    """Of the log, in its order."""
    blocks: list[tuple[Path, int, int]] = []
    for path in files.paths():
        if segment_sequence(path.name) is None:
            continue
        data = files.durable_content(path)
        salt = int.from_bytes(data[_SALT], "little")
        offset = HEADER_BYTES
        while block := scan_block(data, offset, salt):
            blocks.append((path, offset, block[1]))
            offset = block[1]
    return blocks

"""The end of a log is gone when a machine comes back: its last block has rotted, zeros lie in the place of
blocks, or segments are missing.

Only what the mark beside the hard state knows to have been durable: a power cut takes the mark of the last
moments back, and nobody can tell then. A member of an ensemble goes on and gets the end from the others. A
voter that is alone refuses, and the files are put back as they were: what its message advises first.
"""

from pathlib import Path
from typing import TYPE_CHECKING

from harness.faulty_files import FaultyFiles, Survival
from harness.sim.faults.disk import list_blocks
from raftkeeper.storage.files import opened
from raftkeeper.storage.hard_state import MARK_OFFSET, UNKNOWN_END, LogEnd, decode_mark
from raftkeeper.storage.layout import HARD_STATE, SECTOR_BYTES, segment_sequence
from raftkeeper.storage.segments import HEADER_BYTES

if TYPE_CHECKING:
    from harness.sim.machine import Machine
    from harness.sim.world import World

Block = tuple[Path, int, int]


class LostEnds:
    """Has a stream of randomness of its own, so that seeds without these faults live as before."""

    def __init__(self, world: "World") -> None:
        self._world = world
        self.rng = world.rng.stream("lost ends")

    def lose(self) -> None:
        """Of one that runs, where all others together still hold everything, or where it is alone."""
        running = [machine for machine in self._world.running() if self._may_lose(machine)]
        if not running:
            return
        machine = self.rng.pick(running)
        machine.crash(self.rng.pick(list(Survival)), "without power")
        files = machine.files.copy()
        blocks, known = list_blocks(files), find_durable_end(files)
        if not blocks or _end(blocks[-1]) > known:
            return
        machine.files_before_loss = machine.files.copy()
        machine.files = files
        machine.trace("loses the end", self._cut(files, blocks))

    def _may_lose(self, machine: "Machine") -> bool:
        if machine.rotten or machine.files_before_loss is not None or machine.node is None:
            return False
        core = machine.node.core
        # Also by the oldest membership of its log: with what is left it must find itself alone again, and refuse.
        # Otherwise it waits for voters that are gone.
        oldest = core.membership_at(core.first_index - 1)
        is_sole_voter = all(
            known.is_sole_voter(machine.member) for known in (oldest, core.membership)
        )
        alone = is_sole_voter and core.role.value == "leader"
        return alone or self._world.operator.may_wipe(machine)

    def _cut(self, files: FaultyFiles, blocks: list[Block]) -> str:
        """What was done, in words."""
        path, start, end = self.rng.pick([at for at in blocks if at[0] == blocks[-1][0]])
        segments = [other for other in files.paths() if segment_sequence(other.name) is not None]
        kind = self.rng.below(3)
        if kind == 0:
            path, start, end = blocks[-1]
            files.rot(path, self.rng.between(start, end - 1), self.rng.below(8))
            # A torn write in a later segment would make this corruption in the middle of the log, on which a node
            # refuses to start. That is the rot fault, not this one.
            for later in segments[segments.index(path) + 1 :]:
                if any(files.content(later)[HEADER_BYTES:]):
                    _zero_from(files, later, HEADER_BYTES)
            return f"a bit of the last block of {path.name}"
        if kind == 1 and path != segments[0]:
            for other in segments[segments.index(path) :]:
                files.remove(other)
            files.sync_directory(path.parent)
            return f"{path.name} and all behind it"
        _zero_from(files, path, start)
        return f"{path.name} from byte {start} on"


def find_durable_end(files: FaultyFiles) -> LogEnd:
    """What the mark says to who reads it now."""
    for path in files.paths():
        if path.name == HARD_STATE:
            mark = decode_mark(bytes(files.content(path)[MARK_OFFSET : MARK_OFFSET + SECTOR_BYTES]))
            return mark.end if mark is not None else UNKNOWN_END
    return UNKNOWN_END


def forget_healed(machines: "list[Machine]") -> None:
    """Who has got its end back may lose it again."""
    for machine in machines:
        core = getattr(machine.node, "core", None)
        if machine.files_before_loss is not None and core is not None and not core.has_lost_entries:
            machine.files_before_loss = None


def _zero_from(files: FaultyFiles, path: Path, start: int) -> None:
    with opened(files, files.open(path)) as fd:
        files.write(fd, bytes(files.size(fd) - start), start)
        files.sync(fd)


def _end(block: Block) -> LogEnd:
    return LogEnd(segment_sequence(block[0].name) or 0, block[2])

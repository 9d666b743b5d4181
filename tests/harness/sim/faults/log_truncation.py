"""Faults that make a node lose the end of its log across a restart.

The fault corrupts the last block, zeroes blocks or deletes segments. After a kill or a clean shutdown, it may damage
any block, and the node must notice the loss of whatever it has acknowledged. The fault does not read the node's
`LogMark` then, because a mark that is behind is one of the bugs to find.

After a power failure, it removes only data that the mark records as durable. That is an accepted limit
(docs/design/storage.md#what-recovery-cannot-detect).

A member that has peers keeps running and fetches the lost entries from them. A sole voter refuses to start. The
simulator then restores its files, as the error message advises.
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

RESTART_FIRST_PER_MILLE = 300
SHUTDOWN_PER_MILLE = 250


class TruncationFaults:
    """Injects log truncations, using a separate random stream so that other faults are unaffected."""

    def __init__(self, world: World) -> None:
        self._world = world
        self.rng = world.rng.stream("lost ends")

    def lose(self) -> None:
        """Truncate the log of a running machine.

        The machine must be the sole voter, or other members must still hold the lost entries.
        """
        running = [machine for machine in self._world.running() if self._may_lose(machine)]
        if not running:
            return
        machine = self.rng.pick(running)
        if self.rng.happens(RESTART_FIRST_PER_MILLE):
            # The next process finds the blocks that were in flight, and has had no time to write another.
            machine.crash(Survival.KILLED, "kill")
            machine.start()
            if not self._may_lose(machine):
                return
        has_lost_power = self._stop(machine)
        files = machine.files.copy()
        blocks = list_blocks(files)
        if not blocks or (has_lost_power and _end(blocks[-1]) > find_durable_end(files)):
            return
        machine.files_before_loss = machine.files.copy()
        machine.files = files
        machine.trace("log truncated", self._truncate(files, blocks))

    def _stop(self, machine: Machine) -> bool:
        """End the process in a random way, and return whether a power failure has ended it."""
        survival = self.rng.pick(list(Survival))
        if self.rng.happens(SHUTDOWN_PER_MILLE):
            return not machine.shut_down(survival)
        machine.crash(survival, "kill or power failure")
        return survival in {Survival.LOST, Survival.TORN}

    def _may_lose(self, machine: Machine) -> bool:
        if machine.is_corrupt or machine.files_before_loss is not None or machine.node is None:
            return False
        if machine.disk_may_fail:
            # The checkers count a synced block as durable, but it is never acknowledged if the next write fails.
            return False
        core = machine.node.core
        # A sole voter is expected to refuse to start once its log is truncated. However, truncation could revert it
        # to an older membership with other voters, and it would wait for those voters instead. Check the oldest
        # membership in its log too.
        oldest = core.membership_at(core.first_index - 1)
        is_sole_voter = all(
            known.is_sole_voter(machine.member) for known in (oldest, core.membership)
        )
        alone = is_sole_voter and core.role.value == "leader"
        return alone or self._world.administrator.may_wipe(machine)

    def _truncate(self, files: FaultyFiles, blocks: list[Block]) -> str:
        """Truncate the log in a random way and return a description."""
        path, start, end = self.rng.pick([at for at in blocks if at[0] == blocks[-1][0]])
        segments = [other for other in files.paths() if segment_sequence(other.name) is not None]
        kind = self.rng.below(3)
        if kind == 0:
            path, start, end = blocks[-1]
            files.rot(path, self.rng.between(start, end - 1), self.rng.below(8))
            # Zero the torn tail and any later segments, so that the corrupt block is at the very end of the log.
            # The bit rot fault already covers corruption in the middle of the log.
            _zero_from(files, path, end)
            for later in segments[segments.index(path) + 1 :]:
                if any(files.content(later)[HEADER_BYTES:]):
                    _zero_from(files, later, HEADER_BYTES)
            return f"a bit of the last block of {path.name}"
        if kind == 1 and path != segments[0]:
            for other in segments[segments.index(path) :]:
                files.remove(other)
            files.sync_directory(path.parent)
            return f"{path.name} and all later segments"
        _zero_from(files, path, start)
        return f"{path.name} from byte {start} on"


def find_durable_end(files: FaultyFiles) -> LogEnd:
    """Return the position up to which the log is known to be durable, as recorded in the node's `LogMark`."""
    for path in files.paths():
        if path.name == HARD_STATE:
            mark = decode_mark(bytes(files.content(path)[MARK_OFFSET : MARK_OFFSET + SECTOR_BYTES]))
            return mark.end if mark is not None else UNKNOWN_END
    return UNKNOWN_END


def clear_recovered(machines: list[Machine]) -> None:
    """Allow another log truncation on each machine that has recovered its lost entries."""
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

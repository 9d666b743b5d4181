"""Tests that no damage to one file of one member loses an acknowledged write in silence.

The writes are on members 1 and 2 only. Member 2 stops, and one of its files is damaged. Member 1 is away while the
other two may hold an election, and then returns. Either member 2 refuses to start, or every write survives.

The damage is derived from the bytes on the disk. It does not depend on what the storage layer knows or expects.
"""

import logging
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from pathlib import Path

import pytest
from tests.faults.stored_ensemble import MEMBER_IDS, OPTIONS, StoredEnsemble, open_directory
from tests.unit.storage.restartable_directory import ROOT

from harness.faulty_files import FaultyFiles, Survival
from harness.sim.faults.disk import list_blocks
from raftkeeper.raft import Append
from raftkeeper.raft.messages import Message
from raftkeeper.server.state.recovered_state import initial_state_from
from raftkeeper.storage import StorageError
from raftkeeper.storage.layout import SECTOR_BYTES, segment_sequence

ELECTION_TICKS = 45
"""Enough ticks for several election timeouts."""
ZEROS = bytes(SECTOR_BYTES)


class RememberingFiles(FaultyFiles):
    """Files that remember every sector that they have ever held."""

    def __init__(self) -> None:
        super().__init__()
        self.sectors: set[bytes] = set()

    def write(self, fd: int, data: bytes, offset: int) -> None:
        super().write(fd, data, offset)
        for start in range(offset - offset % SECTOR_BYTES, offset + len(data), SECTOR_BYTES):
            self.sectors.add(self.read(fd, SECTOR_BYTES, start).ljust(SECTOR_BYTES, b"\0"))


class Situation:
    """An ensemble whose member 3 is cut off, and the writes that it has acknowledged."""

    def __init__(self) -> None:
        self.ensemble = StoredEnsemble.bootstrap(RememberingFiles)
        self.acknowledged: list[bytes] = []
        self.last_bytes = 10
        """The size of the last write."""
        self.after_last_write: Callable[[], None] = lambda: None
        files = self.ensemble.members[2].files
        assert isinstance(files, RememberingFiles)
        self.sectors = files.sectors

    def propose(self, size: int = 10) -> bytes:
        payload = f"write {len(self.acknowledged)}".encode().ljust(size, b".")
        self.ensemble.members[1].core.propose(payload)
        return payload

    def await_commit(self, payload: bytes, follower: int = 2) -> None:
        self.ensemble.run(3, 1, follower)
        assert self.ensemble.members[1].writes[-1] == payload
        self.acknowledged.append(payload)

    def write(self, count: int, follower: int = 2) -> None:
        for _ in range(count):
            self.await_commit(self.propose(), follower)

    def sync_mark(self) -> None:
        """Let a second pass on member 2."""
        for _ in range(OPTIONS.mark_ticks):
            self.ensemble.members[2].writer.tick()


# What member 2 has on its disk


def only_a_log(situation: Situation) -> None:
    situation.write(7)


def write_begins_a_segment(situation: Situation) -> None:
    situation.write(5)


def write_has_several_sectors(situation: Situation) -> None:
    situation.write(1)
    situation.last_bytes = 1000


def log_after_two_snapshots(situation: Situation) -> None:
    for count in (6, 2):
        situation.write(count)
        situation.ensemble.members[2].take_snapshot()
    situation.write(2)


def write_follows_a_snapshot(situation: Situation) -> None:
    situation.write(1)
    situation.ensemble.members[2].take_snapshot()


def write_is_in_the_only_snapshot(situation: Situation) -> None:
    situation.write(7)
    situation.after_last_write = lambda: situation.ensemble.members[2].take_snapshot(
        is_short_of_space=True
    )


def log_after_an_installed_snapshot(situation: Situation) -> None:
    situation.write(7, follower=3)
    situation.ensemble.members[1].take_snapshot(is_short_of_space=True)
    situation.write(2)
    paths = situation.ensemble.members[2].files.paths()
    assert any(path.name.endswith(".installed.snap") for path in paths)


def log_with_replaced_entries(situation: Situation) -> None:
    ensemble = situation.ensemble
    ensemble.elect(2, 1, 3)
    for _ in range(3):
        ensemble.members[2].core.propose(b"never committed")
        ensemble.deliver(2)
    ensemble.elect(1, 3)
    ensemble.run(3, 1, 2)


# How member 2 receives the last write, and how it stops


def receive(situation: Situation) -> None:
    situation.await_commit(situation.propose(situation.last_bytes))


def receive_across_a_kill(situation: Situation) -> None:
    """Kill the member during the write's fsync. Its next process acknowledges the write, and writes nothing."""
    ensemble = situation.ensemble
    disk = ensemble.members[2].disk
    disk.manual = True
    payload = situation.propose(situation.last_bytes)
    ensemble.deliver(1, 2)
    (job,) = disk.in_flight
    assert (disk.write(job), disk.sync(job)) == (None, None)
    ensemble.start(2, ensemble.crash(2))
    situation.await_commit(payload)


def kill(situation: Situation) -> FaultyFiles:
    return situation.ensemble.crash(2)


def shut_down(situation: Situation) -> FaultyFiles:
    situation.ensemble.members[2].writer.close()
    return situation.ensemble.crash(2, Survival.LOST)


def lose_power_a_second_later(situation: Situation) -> FaultyFiles:
    situation.sync_mark()
    return situation.ensemble.crash(2, Survival.LOST)


def lose_power(situation: Situation) -> FaultyFiles:
    return situation.ensemble.crash(2, Survival.LOST)


# The damage


@dataclass(frozen=True)
class Damage:
    path: Path
    what: str
    content: bytes | None = field(repr=False)
    """The damaged contents, or None if the file is deleted."""

    def apply(self, intact: FaultyFiles) -> FaultyFiles:
        files = intact.copy()
        if self.content is None:
            files.remove(self.path)
        else:
            files.content(self.path)[:] = self.content
        return files.copy()  # The damage is durable.


def list_damage(files: FaultyFiles, sectors: set[bytes], flip_every: int) -> Iterator[Damage]:
    """Yield each way to damage one file. A bit is flipped in every `flip_every`th byte."""
    for path in files.paths():
        content = bytes(files.content(path))
        yield Damage(path, "deleted", None)
        for length in range(0, len(content), SECTOR_BYTES // 2):
            yield Damage(path, f"cut to {length} bytes", content[:length])
        for at in range(0, len(content), flip_every):
            flipped = bytes([content[at] ^ 1 << at % 8])
            yield Damage(path, f"bit flipped at {at}", content[:at] + flipped + content[at + 1 :])
        for at in list_sector_offsets(content):
            # The sectors that the disk has ever held include each stale version of this one.
            for sector in sorted({ZEROS, *sectors}):
                replaced = (content[:at] + sector + content[at + SECTOR_BYTES :])[: len(content)]
                if replaced != content:
                    yield Damage(
                        path,
                        f"sector at {at} replaced by {sector[:4]!r} {sector[4:40].hex()}",
                        replaced,
                    )


def list_sector_offsets(content: bytes) -> list[int]:
    """Return the offsets of the sectors with data, and of the first two in each run of zeros."""
    return [
        at
        for at in range(0, len(content), SECTOR_BYTES)
        if any(content[max(0, at - 2 * SECTOR_BYTES) : at + SECTOR_BYTES])
    ]


# The outcome


def find_silent_losses(situation: Situation, stopped: FaultyFiles, flip_every: int) -> list[Damage]:
    """Return the damage to member 2's files after which it starts, and an acknowledged write is lost."""
    others = {member_id: situation.ensemble.crash(member_id) for member_id in (1, 3)}
    # An election is much slower than a recovery, and depends only on what the recovery has found.
    survives: dict[object, bool] = {}
    losses, refusals = [], []
    for damage in list_damage(stopped, situation.sectors, flip_every):
        try:
            found = read_directory(damage.apply(stopped))
        except StorageError as error:
            refusals.append(error)
            continue
        if found not in survives:
            applied = run_election({**others, 2: damage.apply(stopped)})
            survives[found] = applied == [situation.acknowledged] * len(MEMBER_IDS)
        if not survives[found]:
            losses.append(damage)
    assert refusals, "no damage was detected"
    # A clear error names a file, and advises what to do about corruption.
    assert [one for one in refusals if not (one.is_corruption and ROOT in one.path.parents)] == []
    assert any(survives.values()), "the member never started"
    return losses


def read_directory(files: FaultyFiles) -> object:
    """Return everything that a member would start with. Raise StorageError if it refuses to."""
    data = open_directory(files, 2)
    recovered = data.recover()
    chunks = tuple(data.snapshots.read(recovered.snapshot)) if recovered.snapshot else ()
    return initial_state_from(recovered), chunks, tuple(data.read_recovered(recovered))


def run_election(files: dict[int, FaultyFiles]) -> list[list[bytes]]:
    """Run members 2 and 3, and then all three. Return the writes that each has applied."""
    ensemble = StoredEnsemble()
    for member_id in (2, 3, 1):
        core = ensemble.start(member_id, files[member_id].copy()).core
        # Member 3 lacks the writes, and gets the first chance.
        core.set_election_timeout(core.config.election_ticks + 3 * (3 - member_id))
        if member_id != 2:
            ensemble.run(ELECTION_TICKS, *ensemble.members)
    return [member.writes for member in ensemble.members.values()]


@pytest.fixture(autouse=True)
def _without_logs() -> Iterator[None]:
    """Drop the thousands of warnings about repairs, which take longer to capture than the repairs do."""
    logging.disable(logging.CRITICAL)
    yield
    logging.disable(logging.NOTSET)


Step = Callable[[Situation], None]
every_layout = pytest.mark.parametrize(
    "prepare",
    [
        only_a_log,
        write_begins_a_segment,
        write_has_several_sectors,
        log_after_two_snapshots,
        write_follows_a_snapshot,
        write_is_in_the_only_snapshot,
        log_after_an_installed_snapshot,
        log_with_replaced_entries,
    ],
)
FLIP_EVERY = 127


@every_layout
@pytest.mark.parametrize(
    ("last_write", "stop"),
    [
        (receive, kill),
        (receive, shut_down),
        (receive, lose_power_a_second_later),
        (receive_across_a_kill, kill),
        (receive_across_a_kill, shut_down),
        (receive_across_a_kill, lose_power),
    ],
)
def test_member_refuses_to_start_or_the_writes_survive(
    prepare: Step, last_write: Step, stop: Callable[[Situation], FaultyFiles]
) -> None:
    situation = Situation()
    prepare(situation)
    last_write(situation)
    situation.after_last_write()
    losses = find_silent_losses(situation, stop(situation), FLIP_EVERY)
    assert [(str(damage.path), damage.what) for damage in losses] == []


@every_layout
def test_power_failure_exposes_only_the_blocks_of_its_last_second(prepare: Step) -> None:
    """Hold the limit in guarantees.md to its words."""
    situation = Situation()
    prepare(situation)
    situation.sync_mark()
    a_second_ago = situation.ensemble.members[2].files.copy()
    receive(situation)
    situation.after_last_write()
    stopped = lose_power(situation)

    def touches_a_recent_block(damage: Damage) -> bool:
        if segment_sequence(damage.path.name) is None or damage.content is None:
            return False
        old, new = a_second_ago.content(damage.path), stopped.content(damage.path)
        return any(
            old[sector] != new[sector] != damage.content[sector]
            for sector in (slice(at, at + SECTOR_BYTES) for at in range(0, len(new), SECTOR_BYTES))
        )

    losses = find_silent_losses(situation, stopped, FLIP_EVERY)
    assert [(str(one.path), one.what) for one in losses if not touches_a_recent_block(one)] == []


@pytest.mark.parametrize("is_clean", [False, True])
def test_member_leaves_its_term_if_a_lost_block_uncovers_a_later_one(*, is_clean: bool) -> None:
    ensemble = StoredEnsemble.bootstrap()

    def has_entries(message: Message, term_min: int = 0) -> bool:
        return isinstance(message, Append) and any(one.term >= term_min for one in message.entries)

    # Member 1 has entry 3 of term 2, and member 3 has entry 3 of term 3.
    ensemble.members[1].core.propose(b"write")
    ensemble.deliver(1)
    ensemble.elect(3, 2, is_lost=has_entries)
    ensemble.start(1, ensemble.crash(1))
    # Member 1 leads term 4, and replaces that entry on member 3 with its own.
    ensemble.elect(1, 2, is_lost=has_entries)
    for _ in range(3):
        ensemble.members[1].core.tick()
        ensemble.deliver(1, 3, is_lost=lambda message: has_entries(message, term_min=4))
    leader, victim = ensemble.members[1].core.leader, ensemble.members[3]
    assert leader is not None
    assert (leader.match[3], victim.core.term, victim.core.log.last_term) == (3, 4, 2)

    if is_clean:
        victim.writer.close()
    files = ensemble.crash(3)
    path, start, _ = list_blocks(files)[-1]
    files.rot(path, start + 20, 3)
    # The loss must outlast a process that ends before its new term is durable.
    ensemble.start(3, files)
    core = ensemble.start(3, ensemble.crash(3)).core
    assert (core.term, core.log.last_term) == (5, 3)
    ensemble.run(ELECTION_TICKS, 1, 3)
    assert ensemble.members[1].writes == ensemble.members[3].writes == [b"write"]
    # Once it is repaired, a restart causes no election.
    term = core.term
    assert ensemble.start(3, ensemble.crash(3)).core.term == term

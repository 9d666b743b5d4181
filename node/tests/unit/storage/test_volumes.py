"""Tests of the log on volumes with different sectors, failed repairs and little space."""

import errno
import random
from dataclasses import dataclass
from itertools import product

import pytest
from tests.unit.storage.restartable_directory import CLUSTER, ROOT, settle

from harness.faulty_files import CountingWakeup, FaultyDisk, FaultyFiles, InlineExecutor, Survival
from raftkeeper.storage import DataDirectory, Identity, StorageError, StorageOptions
from raftkeeper.storage.layout import LOG, segment_name
from raftkeeper.storage.writer import RECLAIM_TICKS_MAX

SEGMENT_BYTES = 32_768
FIRST = ROOT / LOG / segment_name(1)


class Member:
    def __init__(self, files: FaultyFiles) -> None:
        options = StorageOptions(segment_bytes=SEGMENT_BYTES, record_bytes_max=1000)
        data = DataDirectory.open(ROOT, options, files=files)
        if data.identity is None:
            data.create(Identity(CLUSTER, 1, b"i" * 16))
        self.last = data.recover().last_index
        self.writer = data.start_writer(
            wakeup=CountingWakeup(), disk=FaultyDisk(files), executor=InlineExecutor()
        )
        self.writer.tick()

    def append(self, count: int = 1, length: int = 10) -> None:
        for _ in range(count):
            self.last += 1
            self.writer.write(self.last, None, [(self.last, 0, 2, b"x" * length)])
            settle(self.writer)
            self.writer.poll()


def killed(files: FaultyFiles) -> FaultyFiles:
    return files.after_crash(Survival.KILLED, random.Random(0))


@pytest.mark.parametrize("sectors", list(product([0, 512, 4096], repeat=3)))
@pytest.mark.parametrize("count", [0, 2, 9])
def test_no_sector_is_written_twice_when_the_log_moves_between_volumes(
    sectors: tuple[int, ...], count: int
) -> None:
    files = FaultyFiles()
    for sector in sectors:
        files, unit = killed(files), sector or 4096
        files.sector_bytes = sector
        member = Member(files)
        assert member.writer.available_bytes, "a leader must be able to propose"
        for length in ([10] * 8 + [SEGMENT_BYTES])[:count]:
            member.append(length=length)
            extent = member.writer.wal.locate(member.last, member.last, 1)[0]
            assert (extent.start % unit, extent.end % unit) == (0, 0)
            assert len(extent.segment.write_fds) == (4 if sector else 1)
    member = Member(killed(files))
    assert len(list(member.writer.read(1, member.last))) == 3 * count


def test_restart_after_a_kill_rewrites_no_acknowledged_block() -> None:
    Member(files := FaultyFiles()).append(3)
    files, steps = killed(files), list[str]()
    files.on_step = lambda _: steps.extend(path.name for path in files.unsynced_paths())
    Member(files)
    assert set(steps) == {"hard_state"}


@pytest.mark.parametrize("sector", [0, 512])
def test_torn_tail_is_zeroed_again_if_the_first_attempt_failed(sector: int) -> None:
    Member(files := FaultyFiles(sector_bytes=sector)).append()
    files.write(fd := files.open(FIRST), b"torn", 20_000)
    files.sync(fd)
    files = killed(files)
    files.fail_at = {3: errno.EIO}
    with pytest.raises(StorageError, match="Input/output error"):
        Member(files)
    assert b"torn" not in files.content(FIRST)
    assert b"torn" in files.durable_content(FIRST)
    files = killed(files)
    files.drops_cache = True
    Member(files)
    assert b"torn" not in files.durable_content(FIRST)


def test_log_is_measured_with_its_padding() -> None:
    member = Member(FaultyFiles(sector_bytes=4096))
    member.append(11)
    assert [member.writer.wal.bytes_after(index) // 4096 for index in (0, 9, 11)] == [11, 2, 0]


@dataclass
class Space:
    reserved: int = 1
    reclaiming: bool = True

    def reserved_bytes(self) -> int:
        return self.reserved

    def is_reclaiming(self) -> bool:
        return self.reclaiming

    def check_soon(self) -> None:
        pass


@pytest.mark.parametrize("outcome", ["freed", "given up", "too slow"])
def test_writes_wait_while_space_is_freed_and_leave_the_snapshot_its_room(outcome: str) -> None:
    member = Member(files := FaultyFiles())
    files.capacity_bytes = files.used_bytes + SEGMENT_BYTES
    writer = member.writer
    writer.space = space = Space()
    while writer.available_bytes:
        member.append()
    assert (writer.full, files.free_bytes(ROOT)) == ("", SEGMENT_BYTES)
    if outcome == "freed":
        writer.purge(member.last)
    space.reclaiming = outcome == "too slow"
    for _ in range(RECLAIM_TICKS_MAX + 1 if outcome == "too slow" else 2):
        writer.tick()
    assert ("grow its volume" in writer.full) == (outcome != "freed")
    assert writer.available_bytes > 1000, "the writes that waited must still fit"

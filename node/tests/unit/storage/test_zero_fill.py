"""Tests that the next segment is filled gently, and yet in time for the log."""

from collections.abc import Callable
from pathlib import Path

import pytest
from tests.unit.storage.test_writer import WriterFixture

from harness.faulty_files import FaultyFiles, InlineExecutor
from raftkeeper.storage import StorageOptions
from raftkeeper.storage.layout import segment_sequence
from raftkeeper.storage.storage_options import MIB
from raftkeeper.storage.zero_fill import LARGE_CHUNK_BYTES, SMALL_CHUNK_BYTES, ZeroFill

SIZE = 8 * MIB


class TimedFiles(FaultyFiles):
    """A disk that writes 125 MiB per second, and reports the time that passes."""

    def __init__(self, on_time: Callable[[float], None]) -> None:
        super().__init__()
        self.on_time = on_time
        self.chunks: list[int] = []

    def write(self, fd: int, data: bytes, offset: int) -> None:
        assert offset == sum(self.chunks)
        self.chunks.append(len(data))
        self.on_time(len(data) / (125 * MIB))

    def pause(self, seconds: float) -> None:
        self.on_time(seconds)


def fill_beside_log(log_mib_per_s: float, room_bytes: int = SIZE) -> tuple[list[int], int]:
    """Fill a segment, and return the sizes of the chunks and the room that the log has left."""
    fill = ZeroFill(room_bytes)

    def write_log(seconds: float) -> None:
        fill.log_room_bytes -= int(seconds * log_mib_per_s * MIB)

    files = TimedFiles(write_log)
    files.make_directory(Path("/log"))
    fill.run(files, files.create(Path("/log/segment")), SIZE)
    assert sum(files.chunks) == SIZE
    return files.chunks, fill.log_room_bytes


def test_slow_log_meets_only_small_chunks() -> None:
    chunks, _ = fill_beside_log(4)
    assert set(chunks) == {SMALL_CHUNK_BYTES}


@pytest.mark.parametrize("log_mib_per_s", [10, 30, 60])
def test_fill_ends_well_before_the_log_needs_the_segment(log_mib_per_s: int) -> None:
    _, room_bytes = fill_beside_log(log_mib_per_s)
    assert room_bytes > SIZE // 4


def test_segment_that_is_needed_soon_is_filled_at_full_speed() -> None:
    chunks, _ = fill_beside_log(0, room_bytes=SIZE // 4)
    assert set(chunks) == {LARGE_CHUNK_BYTES}


@pytest.mark.parametrize(("log_mib", "pauses"), [(0, True), (6, False)])
def test_writer_reports_the_demand_to_a_fill_in_progress(log_mib: int, *, pauses: bool) -> None:
    executor = InlineExecutor(manual=True)
    options = StorageOptions(segment_bytes=SIZE, record_bytes_max=MIB)
    fixture = WriterFixture(options, manual=False, executor=executor)
    paused: list[float] = []
    fixture.files.pause = paused.append  # type: ignore[method-assign, assignment]
    for index in range(1, log_mib + 1):
        fixture.writer.write(index, None, [(index, 1, 2, bytes(MIB))])
        fixture.writer.poll()
    executor.run()
    assert bool(paused) == pauses


def test_spare_that_is_being_filled_is_worth_waiting_for() -> None:
    executor = InlineExecutor(manual=True)
    writer = WriterFixture(manual=False, executor=executor).writer
    assert writer.release_spare()
    assert not writer.is_removing
    executor.run()
    writer.tick()
    assert writer.release_spare()
    assert writer.is_removing


def test_spare_is_not_released_while_the_segment_after_it_is_being_made() -> None:
    """That would leave a gap in the sequence, which recovery takes for a lost segment."""
    executor = InlineExecutor(manual=True)
    options = StorageOptions(segment_bytes=8192, record_bytes_max=1000)
    fixture = WriterFixture(options, manual=False, executor=executor)
    executor.run()
    fixture.writer.tick()
    fixture.writer.write(1, None, [(1, 1, 2, bytes(10_000))])
    fixture.writer.tick()
    fixture.writer.release_spare()
    executor.run()
    assert segments_of(fixture) == [1, 2, 3]


def test_released_spare_is_removed_before_a_segment_of_the_same_name_is_made() -> None:
    executor = InlineExecutor(manual=True)
    fixture = WriterFixture(manual=False, executor=executor)
    executor.run()
    fixture.writer.tick()
    fixture.writer.release_spare()
    for _ in range(2):
        fixture.writer.tick()
        executor._waiting.reverse()  # The threads may run in any order.
        executor.run()
    assert segments_of(fixture) == [1, 2]


def segments_of(fixture: WriterFixture) -> list[int]:
    return [sequence for path in fixture.files.paths() if (sequence := segment_sequence(path.name))]


def test_retry_after_a_shortage_is_not_awaited_and_runs_at_full_speed() -> None:
    executor = InlineExecutor(manual=True)
    options = StorageOptions(segment_bytes=SIZE, record_bytes_max=MIB)
    fixture = WriterFixture(options, manual=False, executor=executor)
    capacity_bytes = fixture.files.capacity_bytes
    fixture.files.capacity_bytes = SIZE + MIB
    executor.run()
    fixture.writer.tick()
    assert fixture.writer.allocation_error
    assert not fixture.writer.release_spare()

    paused: list[float] = []
    fixture.files.pause = paused.append  # type: ignore[method-assign, assignment]
    fixture.files.capacity_bytes = capacity_bytes
    executor.run()
    fixture.writer.tick()
    assert not fixture.writer.allocation_error
    assert not paused

"""Tests that neither a crash nor bit rot can revert the hard state to an older vote."""

from pathlib import Path

import pytest

from harness.faulty_files import FaultyFiles
from raftkeeper._engine import encode_mark
from raftkeeper.storage.hard_state import (
    MARK_OFFSET,
    SLOT_OFFSETS,
    HardStateFile,
    LogEnd,
    LogMark,
    LogPosition,
    SlotState,
    decode_slot,
    encode_slot,
)
from raftkeeper.storage.storage_errors import StorageError

PATH = Path("/data/hard_state")


@pytest.fixture
def files() -> FaultyFiles:
    files = FaultyFiles()
    files.make_directory(PATH.parent)
    HardStateFile.create(files, PATH)
    return files


def write(files: FaultyFiles, term: int, vote: int, *, slots: int = 2) -> None:
    """Write a term and vote to the hard state file. `slots` is how many of its two copies are updated."""
    hard_state = HardStateFile.open(files, PATH)
    for offset, data in hard_state.writes(term, vote)[:slots]:
        files.write(hard_state.fd, data, offset)
        files.sync(hard_state.fd)


def read(files: FaultyFiles) -> tuple[int, int]:
    state = HardStateFile.open(files, PATH).state
    return state.term, state.vote


def test_term_and_vote_round_trip(files: FaultyFiles) -> None:
    assert read(files) == (0, 0)
    write(files, 3, 1)
    write(files, 4, 2)
    assert read(files) == (4, 2)


@pytest.mark.parametrize("corrupt_slot", SLOT_OFFSETS)
def test_corrupt_hard_state_copy_is_repaired(files: FaultyFiles, corrupt_slot: int) -> None:
    write(files, 3, 1)
    files.content(PATH)[corrupt_slot + 30] ^= 1
    assert read(files) == (3, 1)
    slots = [bytes(files.content(PATH)[at : at + 512]) for at in SLOT_OFFSETS]
    assert slots[0] == slots[1]


@pytest.mark.parametrize("torn", [0, 1])
def test_interrupted_write_leaves_old_or_new_vote(files: FaultyFiles, torn: int) -> None:
    write(files, 3, 1)
    write(files, 4, 2, slots=1)
    if torn:
        files.content(PATH)[10] ^= 1
    expected = (3, 1) if torn else (4, 2)
    assert read(files) == expected
    files.content(PATH)[SLOT_OFFSETS[0]] ^= 1
    assert read(files) == expected


def test_corruption_of_both_hard_state_copies_fails_startup(files: FaultyFiles) -> None:
    for offset in SLOT_OFFSETS:
        files.content(PATH)[offset] ^= 1
    with pytest.raises(StorageError, match="both copies"):
        HardStateFile.open(files, PATH)


def test_every_bit_flip_in_a_hard_state_copy_is_detected() -> None:
    slot = encode_slot(SlotState(9, 8, 7))
    assert decode_slot(slot) == SlotState(9, 8, 7)
    for bit in range(len(slot) * 8):
        flipped = bytearray(slot)
        flipped[bit // 8] ^= 1 << (bit % 8)
        assert decode_slot(bytes(flipped)) is None


def test_end_of_log_marker_round_trips(files: FaultyFiles) -> None:
    hard_state = HardStateFile.open(files, PATH)
    assert hard_state.mark == LogMark()
    mark = LogMark(LogEnd(2, 4096), LogPosition(3, 7), LogPosition(3, 9))
    files.write(hard_state.fd, encode_mark(mark), MARK_OFFSET)
    assert HardStateFile.open(files, PATH).mark == mark


def test_corrupt_end_of_log_marker_is_ignored(files: FaultyFiles) -> None:
    write(files, 3, 1)
    files.content(PATH)[MARK_OFFSET + 20] ^= 1
    assert HardStateFile.open(files, PATH).mark == LogMark()
    assert read(files) == (3, 1)


@pytest.mark.parametrize("offset", SLOT_OFFSETS)
def test_repaired_copy_is_durable(files: FaultyFiles, offset: int) -> None:
    HardStateFile.create(files, PATH, term=3)
    intact = files.durable_content(PATH)
    files.rot(PATH, offset + 10, 0)
    HardStateFile.open(files, PATH)
    assert files.durable_content(PATH) == intact

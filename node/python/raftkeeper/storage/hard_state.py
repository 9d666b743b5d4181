"""What a member must not forget: term and vote, and how far the log was durable.

    slot = magic "RKHS", version u32, sequence u64, term u64, vote u64, zeros, crc32c u32    (a sector)
    mark = `crates/engine/src/wal/mark.rs`                                                          (a sector)

Term and vote stand in two equal slots, and count once both are durable. If a crash tears the write of one slot, or a
sector rots, the other slot is whole. With a single slot, or with two that are used in turn, a start could go back to an
older vote.

How a start notices that the log has lost its end
-------------------------------------------------
The problem: the log ends with half a block. There are two possible reasons, and the bytes look the same.

1.  A crash has torn the last write. Nobody was promised these entries.
2.  The block was durable, and the disk has lost it since. Clients were told that these writes are done.

The first simple way is to cut the block off. In the second case that loses committed writes, and nobody hears of it.
The second simple way is not to start. Then a person has to come after every power cut.

So a *mark* outside the log says where the last durable block ends:

    block 1 │ block 2 │ half a block            never promised: it is cut off
                      ▲ mark

    block 1 │ block 2 │ half a block            was durable: the log has lost its end
                                    ▲ mark

The disk's thread writes the mark when a block is durable, before anybody is told. `Writer` syncs it only now and then,
so it costs no fsync for each block. If only the process dies, the mark is exact. A power cut may bring back an older
mark, which promises less. A mark that is missing or cannot be read promises nothing.

A node that is alone does not start on a log that has lost its end. A member of an ensemble gets the lost entries from
the others. `raft/elections.py` explains how it votes until then. Source: ADR 5.
"""

import logging
import struct
from pathlib import Path
from typing import NamedTuple

from raftkeeper import _engine
from raftkeeper._engine import crc32c, encode_mark
from raftkeeper.storage.files import Files, replace_file
from raftkeeper.storage.layout import FORMAT_VERSION, SECTOR_BYTES
from raftkeeper.storage.storage_errors import DAMAGE_WAY_OUT, StorageError

_log = logging.getLogger("raftkeeper.storage")

_CHECKSUM_AT = SECTOR_BYTES - 4
_SLOT = struct.Struct(f"<4sIQQQ{_CHECKSUM_AT - 32}x")
_MAGIC = b"RKHS"
SLOT_OFFSETS = (0, 4096)
"""In different pages and sectors: no single write touches both."""
MARK_OFFSET = 8192
"""In a page of its own: it is written without an fsync, and no vote is at risk."""


class LogEnd(NamedTuple):
    """A place in the log: everything before it was durable once."""

    segment: int
    """Its sequence; 0 where nothing is known."""
    offset: int


UNKNOWN_END = LogEnd(0, 0)


class LogPosition(NamedTuple):
    """The last entry of a log. Of two logs, the one with the greater position holds more (Raft, section 5.4.1)."""

    term: int
    # `index` hides tuple.index(), which nobody asks a position for.
    index: int  # type: ignore[assignment]


NOTHING = LogPosition(0, 0)


class LogMark(NamedTuple):
    """How far the log was durable."""

    end: LogEnd = UNKNOWN_END
    last: LogPosition = NOTHING
    """The last entry before `end`."""
    lost_end: LogPosition = NOTHING
    """The last entry of a log that this member had acknowledged and has lost, until it has as much again."""
    closed: bool = False
    """The writer has ended in order, so nothing was written behind `end`."""


class SlotState(NamedTuple):
    """What one slot says."""

    sequence: int
    term: int
    vote: int


def encode_slot(state: SlotState) -> bytes:
    body = _SLOT.pack(_MAGIC, FORMAT_VERSION, *state)
    return body + crc32c(body).to_bytes(4, "little")


def decode_slot(data: bytes) -> SlotState | None:
    if not _has_checksum(data):
        return None
    magic, version, *state = _SLOT.unpack_from(data)
    return SlotState(*state) if (magic, version) == (_MAGIC, FORMAT_VERSION) else None


def decode_mark(data: bytes) -> LogMark | None:
    mark = _engine.decode_mark(data)
    if mark is None:
        return None
    end, last, lost_end, closed = mark
    return LogMark(LogEnd(*end), LogPosition(*last), LogPosition(*lost_end), closed)


def _has_checksum(data: bytes) -> bool:
    whole = len(data) == SECTOR_BYTES
    return whole and crc32c(data[:-4]) == int.from_bytes(data[-4:], "little")


class HardStateFile:
    """The open file. It says what to write; the disk thread does it, in order."""

    def __init__(self, fd: int, state: SlotState, mark: LogMark) -> None:
        self.fd = fd
        self.state = state
        self.mark = mark
        """As the start has found it. From then on it moves with each block of the log."""

    @classmethod
    def create(cls, files: Files, path: Path, term: int = 0) -> None:
        slot = encode_slot(SlotState(1, term, 0))
        content = bytearray(MARK_OFFSET + SECTOR_BYTES)
        for offset, sector in (
            *((at, slot) for at in SLOT_OFFSETS),
            (MARK_OFFSET, encode_mark(LogMark())),
        ):
            content[offset : offset + SECTOR_BYTES] = sector
        replace_file(files, path, bytes(content))

    @classmethod
    def open(cls, files: Files, path: Path) -> "HardStateFile":
        """Reads both slots and makes them equal again where a crash or rot has parted them."""
        fd = files.open(path)
        slots = [decode_slot(files.read(fd, SECTOR_BYTES, offset)) for offset in SLOT_OFFSETS]
        state = max((slot for slot in slots if slot is not None), default=None)
        if state is None:
            files.close(fd)
            raise StorageError(path, "both copies of term and vote are damaged", DAMAGE_WAY_OUT)
        for offset, slot in zip(SLOT_OFFSETS, slots, strict=True):
            if slot != state:
                _log.warning("%s: repairing the copy of term and vote at byte %d", path, offset)
                files.write(fd, encode_slot(state), offset)
                files.sync(fd)
        mark = decode_mark(files.read(fd, SECTOR_BYTES, MARK_OFFSET))
        if mark is None:
            _log.warning("%s: it does not say how far the log was durable", path)
        return cls(fd, state, mark or LogMark())

    def writes(self, term: int, vote: int) -> list[tuple[int, bytes]]:
        """(offset, bytes) to be written and synced one after the other."""
        self.state = SlotState(self.state.sequence + 1, term, vote)
        data = encode_slot(self.state)
        return [(offset, data) for offset in SLOT_OFFSETS]

"""Incremental parsing of a file, with a buffer that grows only to the size of the longest record.

A parser takes a buffer and a position, and returns a value and the next position. A parser raises IndexError or
struct.error if the buffer is too short, and is then retried with more data. It raises ValueError if the data is
corrupt.
"""

import struct
from collections.abc import Callable, Iterator
from pathlib import Path

CHUNK_BYTES = 1 << 20
"""Size of each read from a file."""

RECORD_BYTES_MAX = 256 << 20
"""Upper bound on a record's size, so that a corrupt length cannot pull the whole file into memory."""

Progress = Callable[[int], None]
"""Progress callback, which receives the number of bytes read since its last call."""


class ConversionError(Exception):
    """A conversion failed. The message is written for the user."""


class CorruptData(ConversionError):
    """The source data is corrupt."""


class CorruptFile(CorruptData):
    """A source file is corrupt at a known offset."""

    def __init__(self, path: object, offset: int, reason: str) -> None:
        super().__init__(f"{path} at byte {offset}: {reason}")


type Parser[T] = Callable[[bytes, int], tuple[T, int]]


class Content:
    """Parses records from a stream of chunks. Offsets refer to the decompressed data."""

    def __init__(self, path: Path, chunks: Iterator[bytes]) -> None:
        self.path = path
        self._chunks = chunks
        self._buffer = b""
        self._pos = 0
        self._discarded = 0
        """Number of bytes dropped from the front of the buffer."""

    @property
    def offset(self) -> int:
        return self._discarded + self._pos

    def take[T](self, parse: Parser[T]) -> T:
        """Parse the next value. Raises CorruptFile if the data is truncated or invalid."""
        while True:
            try:
                value, self._pos = parse(self._buffer, self._pos)
                return value
            except IndexError, struct.error:
                if not self._read_more():
                    raise self.corrupt(
                        "unexpected end of file: it is truncated, or a length field is corrupt"
                    ) from None
            except ValueError as error:
                raise self.corrupt(str(error)) from error

    def peek(self, length: int) -> bytes:
        """Return up to `length` bytes without consuming them."""
        while len(self._buffer) - self._pos < length and self._read_more():
            pass
        return self._buffer[self._pos : self._pos + length]

    def is_at_end(self) -> bool:
        return self._pos == len(self._buffer) and not self._read_more()

    def corrupt(self, reason: str) -> CorruptFile:
        return CorruptFile(self.path, self.offset, reason)

    def _read_more(self) -> bool:
        """Read more data, at least doubling the buffer so that a long record is not copied once per chunk.

        Return False at the end of the file.
        """
        rest = self._buffer[self._pos :]
        if len(rest) > RECORD_BYTES_MAX:
            raise self.corrupt(f"invalid record: longer than {RECORD_BYTES_MAX} bytes")
        wanted, gathered = max(CHUNK_BYTES, len(rest)), [rest]
        while wanted > 0 and (chunk := next(self._chunks, None)) is not None:
            gathered.append(chunk)
            wanted -= len(chunk)
        if len(gathered) == 1:
            return False
        self._discarded += self._pos
        self._buffer, self._pos = b"".join(gathered), 0
        return True


def ignore_progress(_: int) -> None:
    """Discard a progress report."""


def read_chunks(path: Path, progress: Progress = ignore_progress) -> Iterator[bytes]:
    """Yield a file's raw content in chunks."""
    try:
        with path.open("rb") as file:
            while chunk := file.read(CHUNK_BYTES):
                progress(len(chunk))
                yield chunk
    except OSError as error:
        raise ConversionError(f"cannot read {path}: {error.strerror}") from error


def unpacker(layout: str) -> Parser[tuple[int, ...]]:
    """Return a parser for the given `struct` layout."""
    numbers = struct.Struct(layout)

    def parse(data: bytes, pos: int) -> tuple[tuple[int, ...], int]:
        return numbers.unpack_from(data, pos), pos + numbers.size

    return parse


def parse_varint(data: bytes, pos: int) -> tuple[int, int]:
    """Parse an unsigned LEB128 number, as protobuf writes it."""
    value = 0
    for shift in range(0, 64, 7):
        byte = data[pos]
        pos += 1
        value |= (byte & 0x7F) << shift
        if byte < 0x80:
            return value, pos
    raise ValueError("varint is too long")

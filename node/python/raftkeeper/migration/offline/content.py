"""The content of a file as a buffer from which records are parsed. It grows with the longest record only.

A parser takes a buffer and a place in it, and returns a value and the place behind it. It fails with IndexError or
struct.error where the buffer ends too early; then more is read and it is called again. ValueError means damage.
"""

import struct
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import TypeVar

PIECE_BYTES = 1 << 20
"""Of a file, read at once."""

RECORD_BYTES_MAX = 256 << 20
"""No server writes longer records. A damaged length does not make us read the whole file into memory."""

Progress = Callable[[int], None]
"""Is told how many bytes of a file were read since it was called last."""


class ConversionError(Exception):
    """Nothing was converted. The sentence says what to do."""


class Damaged(ConversionError):
    """A file is not what its server wrote."""


class DamagedFile(Damaged):
    """From this byte on."""

    def __init__(self, path: object, offset: int, what: str) -> None:
        super().__init__(f"{path} at byte {offset}: {what}")


T = TypeVar("T")
Parser = Callable[[bytes, int], tuple[T, int]]


class Content:
    """Counts offsets in what the pieces hold, which is the file without its compression."""

    def __init__(self, path: Path, pieces: Iterator[bytes]) -> None:
        self.path = path
        self._pieces = pieces
        self._buffer = b""
        self._at = 0
        self._before = 0
        """Bytes that were dropped from the buffer."""

    @property
    def offset(self) -> int:
        return self._before + self._at

    def take(self, parse: Parser[T]) -> T:
        """The next value. DamagedFile where there is none."""
        while True:
            try:
                value, self._at = parse(self._buffer, self._at)
                return value
            except (IndexError, struct.error):
                if not self._read_more():
                    raise self.damaged("it is cut off here, or a length is damaged") from None
            except ValueError as error:
                raise self.damaged(str(error)) from error

    def peek(self, length: int) -> bytes:
        """The next bytes, which stay. Fewer where the content ends."""
        while len(self._buffer) - self._at < length and self._read_more():
            pass
        return self._buffer[self._at : self._at + length]

    def is_at_end(self) -> bool:
        return self._at == len(self._buffer) and not self._read_more()

    def take_rest(self) -> bytes:
        """Everything that is left, up to the longest record."""
        while len(self._buffer) - self._at < RECORD_BYTES_MAX and self._read_more():
            pass
        rest, self._at = self._buffer[self._at :], len(self._buffer)
        return rest

    def damaged(self, what: str) -> DamagedFile:
        return DamagedFile(self.path, self.offset, what)

    def _read_more(self) -> bool:
        """Doubles what is there, so that a long record is not copied for each of its pieces."""
        rest = self._buffer[self._at :]
        if len(rest) > RECORD_BYTES_MAX:
            raise self.damaged("no record begins here, or it is longer than any server writes")
        wanted, gathered = max(PIECE_BYTES, len(rest)), [rest]
        while wanted > 0 and (piece := next(self._pieces, None)) is not None:
            gathered.append(piece)
            wanted -= len(piece)
        if len(gathered) == 1:
            return False
        self._before += self._at
        self._buffer, self._at = b"".join(gathered), 0
        return True


def ignore_progress(_: int) -> None:
    """For whoever does not wait."""


def read_pieces(
    path: Path, progress: Progress = ignore_progress, piece_bytes: int = PIECE_BYTES
) -> Iterator[bytes]:
    """The bytes of a file as they are."""
    try:
        with path.open("rb") as file:
            while piece := file.read(piece_bytes):
                progress(len(piece))
                yield piece
    except OSError as error:
        raise ConversionError(f"{path} cannot be read: {error.strerror}") from error


def unpacker(layout: str) -> Parser[tuple[int, ...]]:
    """A parser of numbers that stand one behind the other."""
    numbers = struct.Struct(layout)

    def parse(data: bytes, at: int) -> tuple[tuple[int, ...], int]:
        return numbers.unpack_from(data, at), at + numbers.size

    return parse

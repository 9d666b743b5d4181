"""Splits DER data, for the parts of a certificate that the ssl module does not report."""

from collections.abc import Iterator
from typing import Final, NamedTuple

_LONG_FORM: Final = 0x80


class Element(NamedTuple):
    tag: int
    content: bytes
    encoded: bytes
    """The tag, the length and the content."""


def split_der(data: bytes) -> Iterator[Element]:
    """Yield the consecutive elements in `data`. Malformed data gives truncated elements."""
    position = 0
    while position + 1 < len(data):
        length, start = data[position + 1], position + 2
        if length & _LONG_FORM:
            start += length - _LONG_FORM
            length = int.from_bytes(data[position + 2 : start])
        end = start + length
        yield Element(data[position], data[start:end], data[position:end])
        position = end

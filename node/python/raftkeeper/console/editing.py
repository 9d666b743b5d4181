"""Converts znode data to the fields of the value editor and back.

Invariant: saving the fields as they were opened stores the same bytes.
"""

import base64
import gzip
import hashlib
import zlib
from dataclasses import dataclass, field
from typing import Final

from raftkeeper.console.values import GZIP_MAGIC, decode_text

TEXT, GZIP, BASE64, NULL = "text", "gzip", "base64", "null"
LF, CRLF = "lf", "crlf"

VALUE_BYTES_MAX: Final = 1 << 20
"""The largest value to edit, also after decompressing it."""


@dataclass(frozen=True, slots=True)
class Editable:
    """The editor's fields."""

    value: str
    """The text, with line feeds. A browser submits every line ending as CRLF, so `newline` says which is meant."""
    encoding: str = TEXT
    newline: str = LF
    binary: str = field(default="", compare=False)
    """The `fingerprint` of the base64 that the dialog showed, if it did. After a conflict, no znode has that value."""


def fingerprint(encoded: str) -> str:
    """Identify a base64 text, however its lines are wrapped."""
    return hashlib.sha256("".join(encoded.split()).encode(errors="replace")).hexdigest()


def to_editable(data: bytes | None) -> Editable:
    """Return the most readable form of a value from which `from_editable` gets it back."""
    if data is None:
        return Editable("", NULL)
    content = _decompress_whole(data)
    text = decode_text(data if content is None else content, is_truncated=False)
    if text is not None:
        lines = text.replace("\r\n", "\n")
        encoding = TEXT if content is None else GZIP
        if "\r" not in text:
            return Editable(text, encoding)
        if "\r" not in lines and lines.replace("\n", "\r\n") == text:
            return Editable(lines, encoding, CRLF)
    encoded = base64.encodebytes(data).decode()
    return Editable(encoded, BASE64, binary=fingerprint(encoded))


def from_editable(edited: Editable, opened: bytes | None = b"") -> bytes | None:
    """Return the value to store, given the one that the editor was opened with.

    Raises:
        ValueError: The text does not fit its encoding.
    """
    before = to_editable(opened)
    if edited == before:  # Compressing again could differ.
        return opened
    if edited.encoding == NULL:
        if edited.value and edited.value != before.value:
            raise ValueError(
                "A null value has no text. Choose another encoding, or delete the text."
            )
        return None
    # The encoding says how to read the text, so base64 that was not touched is no text.
    is_binary = fingerprint(edited.value) in {edited.binary, before.binary}
    if is_binary and edited.encoding == GZIP:
        raise ValueError(
            "The text is the base64 of a binary value, and only text can be compressed here. "
            "Choose Base64, or replace the text."
        )
    if is_binary or edited.encoding == BASE64:
        try:
            return base64.b64decode("".join(edited.value.split()), validate=True)
        except ValueError as error:
            raise ValueError(f"The value is not valid base64: {error}.") from None
    data = edited.value.replace("\n", "\r\n" if edited.newline == CRLF else "\n").encode()
    return gzip.compress(data, mtime=0) if edited.encoding == GZIP else data


def to_comparable(data: bytes | None) -> str:
    """Return a value as text for a diff. The first line names an encoding that the text does not show."""
    editable = to_editable(data)
    labels = [one for one in (editable.encoding, editable.newline) if one not in {TEXT, LF}]
    return f"({', '.join(labels)})\n{editable.value}" if labels else editable.value


def _decompress_whole(data: bytes) -> bytes | None:
    """Return the content of a value that is exactly one gzip stream within the limit, and otherwise None."""
    if not data.startswith(GZIP_MAGIC):
        return None
    stream = zlib.decompressobj(wbits=31)
    try:
        content = stream.decompress(data, VALUE_BYTES_MAX)
    except zlib.error:
        return None
    return content if stream.eof and not stream.unused_data else None

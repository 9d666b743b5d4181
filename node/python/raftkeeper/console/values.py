"""Conversion of znode data to and from the text that the console shows and edits."""

import base64
import binascii
import json
import re
import zlib
from dataclasses import dataclass
from typing import Final, Literal

from markupsafe import Markup, escape
from pygments import highlight
from pygments.formatters import HtmlFormatter
from pygments.lexers.data import JsonLexer

Encoding = Literal["text", "base64"]

SHOWN_BYTES_MAX: Final = 64 * 1024
"""Maximum number of bytes of a value to display. It also limits the output of gzip decompression."""
HEX_BYTES_MAX: Final = 4096
HIGHLIGHTED_BYTES_MAX: Final = 32 * 1024
JSON_DEPTH_MAX: Final = 32
"""JSON that is nested deeper than this is not pretty-printed. Indentation grows quadratically with depth."""

_GZIP_MAGIC: Final = b"\x1f\x8b"
_BINARY: Final = re.compile(r"[\x00-\x08\x0b\x0c\x0e-\x1f\x7f]")
_JSON_TOKEN: Final = re.compile(r'"(?:[^"\\]|\\.)*"|\{\s*\}|\[\s*\]|[{}\[\],:]|[^\s"{}\[\],:]+')
_INVISIBLE: Final = re.compile(
    r"[\x00-\x08\x0b-\x1f\x7f-\x9f\u061c\u200b\u200e\u200f\u202a-\u202e\u2066-\u2069\ud800-\udfff\ufeff]"
)


@dataclass(frozen=True, slots=True)
class ShownValue:
    """A znode's data, prepared for display."""

    kind: Literal["empty", "JSON", "text", "binary"]
    html: Markup
    is_gzip: bool = False
    is_truncated: bool = False


def show_value(data: bytes) -> ShownValue:
    """Detect the format of `data` and render a bounded part of it as escaped HTML."""
    if not data:
        return ShownValue("empty", Markup())
    content = _decompress(data)
    is_gzip = content is not None
    content = data if content is None else content
    is_truncated = len(content) > SHOWN_BYTES_MAX
    text = _decode(content[:SHOWN_BYTES_MAX], is_truncated=is_truncated)
    if text is None:
        dump = _format_hex(content[:HEX_BYTES_MAX])
        return ShownValue("binary", escape(dump), is_gzip, len(content) > HEX_BYTES_MAX)
    indented = None if is_truncated else _indent_json(text)
    if indented is None:
        return ShownValue("text", escape(reveal(text.replace("\r\n", "\n"))), is_gzip, is_truncated)
    indented = reveal(indented)
    if len(indented) > HIGHLIGHTED_BYTES_MAX:
        return ShownValue("JSON", escape(indented), is_gzip)
    html = highlight(indented, JsonLexer(), HtmlFormatter(nowrap=True))
    return ShownValue("JSON", Markup(html), is_gzip)  # noqa: S704  Pygments escapes its input


def reveal(text: str) -> str:
    """Escape control and bidirectional text characters, which could be used to disguise a name."""
    return _INVISIBLE.sub(lambda match: f"\\u{ord(match[0]):04x}", text)


def to_editable(data: bytes) -> tuple[Encoding, str]:
    """Return `data` as (encoding, text) for the editor. `from_editable` reverses this conversion exactly."""
    text = _decode(data, is_truncated=False)
    # Use base64 if the data contains a carriage return, because browsers normalize line endings in
    # a textarea.
    if text is None or "\r" in text:
        return "base64", base64.encodebytes(data).decode()
    return "text", text


def from_editable(encoding: str, text: str) -> bytes:
    """Convert the editor's text to znode data. Raise ValueError if the encoding is base64 and the text is invalid."""
    if encoding != "base64":
        return text.replace("\r\n", "\n").encode()
    try:
        return base64.b64decode("".join(text.split()), validate=True)
    except (binascii.Error, ValueError) as error:
        raise ValueError(f"The value is not valid base64: {error}.") from None


def _decompress(data: bytes) -> bytes | None:
    if not data.startswith(_GZIP_MAGIC):
        return None
    try:
        return zlib.decompressobj(wbits=31).decompress(data, SHOWN_BYTES_MAX + 1) or None
    except zlib.error:
        return None


def _decode(data: bytes, *, is_truncated: bool) -> str | None:
    try:
        text = data.decode()
    except UnicodeDecodeError as error:
        if not is_truncated or error.end < len(data):
            return None
        text = data[: error.start].decode()
    return None if _BINARY.search(text) else text


def _indent_json(text: str) -> str | None:
    """Indent a JSON object or array, or return None if `text` is neither.

    Tokens are copied verbatim, because re-serializing would round numbers and drop duplicate keys.
    """
    try:
        if not isinstance(json.loads(text), dict | list):
            return None
    except (ValueError, RecursionError):
        return None
    parts, depth = [], 0
    for token in _JSON_TOKEN.findall(text):
        depth += (token in {"{", "["}) - (token in {"}", "]"})
        if depth > JSON_DEPTH_MAX:
            return None
        new_line = "\n" + "  " * depth
        if token in {"{", "[", ","}:
            parts.append(token + new_line)
        elif token in {"}", "]"}:
            parts.append(new_line + token)
        else:
            parts.append(": " if token == ":" else token)  # noqa: S105  a JSON token
    return "".join(parts)


def _format_hex(data: bytes) -> str:
    lines = []
    for offset in range(0, len(data), 16):
        row = data[offset : offset + 16]
        text = "".join(chr(byte) if 32 <= byte < 127 else "." for byte in row)
        lines.append(f"{offset:08x}  {row.hex(' '):47}  {text}")
    return "\n".join(lines)

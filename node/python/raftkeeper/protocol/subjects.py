"""Converts a certificate subject to the form of an `x509` identity, as Java's `X500Principal` does.

The client port formats the subjects of certificates in the same way (`client-io/src/tls/subject.rs`).
"""

import re
from typing import Final

_KEYWORDS: Final = {
    "2.5.4.3": "CN",
    "2.5.4.6": "C",
    "2.5.4.7": "L",
    "2.5.4.8": "ST",
    "2.5.4.9": "STREET",
    "2.5.4.10": "O",
    "2.5.4.11": "OU",
    "0.9.2342.19200300.100.1.25": "DC",
    "0.9.2342.19200300.100.1.1": "UID",
}
"""The attributes that an identity has as text. It has any other as an OID and its encoded value."""
_EMAIL: Final = "1.2.840.113549.1.9.1"
_OIDS: Final = {keyword: oid for oid, keyword in _KEYWORDS.items()} | {
    "S": "2.5.4.8",
    "EMAIL": _EMAIL,
    "EMAILADDRESS": _EMAIL,
    "SURNAME": "2.5.4.4",
    "SERIALNUMBER": "2.5.4.5",
    "T": "2.5.4.12",
    "GIVENNAME": "2.5.4.42",
    "INITIALS": "2.5.4.43",
    "GENERATION": "2.5.4.44",
    "DNQ": "2.5.4.46",
    "DNQUALIFIER": "2.5.4.46",
}
_UTF8_STRING, _PRINTABLE_STRING, _IA5_STRING = 0x0C, 0x13, 0x16

_ATTRIBUTE: Final = re.compile(
    r"""
    \ *+ (?P<type>[A-Za-z0-9.]++) \ *+ = \ *+
    (?: "(?P<quoted>(?:\\.|[^"\\])*+)"
      | \#(?P<encoded>[0-9A-Fa-f]++)
      | (?P<plain>(?:\ *+(?:\\.|[^ ,;+"\\]))*+)
    )
    \ *+ (?: (?P<separator>[,;+])(?!\Z) | \Z )
    """,
    re.VERBOSE,
)


def normalize_subject(text: str) -> str:
    """Return the identity for a subject such as `CN=orders, O="Example, Inc."`. The attributes keep their order.

    Text that is not a subject is returned as it is, and matches no certificate.
    """
    parts: list[str] = []
    position = 0
    while position < len(text):
        match = _ATTRIBUTE.match(text, position)
        if match is None:
            return text
        try:
            parts.append(_format_attribute(match))
        except ValueError:
            return text
        parts.append((match["separator"] or "").replace(";", ","))
        position = match.end()
    return "".join(parts)


def _format_attribute(match: re.Match[str]) -> str:
    name = match["type"].upper().removeprefix("OID.")
    oid = _OIDS.get(name, name)
    if not oid[:1].isdigit():
        raise ValueError(f"{name} is not a known attribute")
    if match["encoded"]:
        return f"{_KEYWORDS.get(oid, oid)}=#{match['encoded'].lower()}"
    value = _unescape(match["quoted"] or match["plain"] or "")
    if oid in _KEYWORDS:
        return f"{_KEYWORDS[oid]}={_escape(value)}"
    return f"{oid}=#{_encode(oid, value).hex()}"


def _unescape(text: str) -> str:
    def replace(match: re.Match[bytes]) -> bytes:
        return match[2] or bytes.fromhex(match[1].decode())

    return re.sub(rb"\\(?:([0-9A-Fa-f]{2})|(.))", replace, text.encode()).decode()


def _escape(value: str) -> str:
    escaped = re.sub(r'[,=+<>#;"\\]', r"\\\g<0>", value).replace("\0", r"\00")
    return re.sub(r"\A +| +\Z", lambda spaces: r"\ " * len(spaces[0]), escaped)


def _encode(oid: str, value: str) -> bytes:
    """Return a value in DER, with the string type that Java assumes, because the text does not name one."""
    content = value.encode()
    if oid == _EMAIL:
        tag = _IA5_STRING
    elif re.fullmatch(r"[A-Za-z0-9 '()+,./:=?-]*", value):
        tag = _PRINTABLE_STRING
    else:
        tag = _UTF8_STRING
    if len(content) < 0x80:
        return bytes([tag, len(content)]) + content
    length = len(content).to_bytes((len(content).bit_length() + 7) // 8)
    return bytes([tag, 0x80 | len(length)]) + length + content

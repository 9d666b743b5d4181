"""Parses Java property files.

Only the rules of java.util.Properties: nothing here knows ZooKeeper.
"""

import re

_ESCAPE = re.compile(r"\\(u[0-9a-fA-F]{4}|.)", re.DOTALL)
_CONTROLS = {"t": "\t", "n": "\n", "r": "\r", "f": "\f"}
_KEY = re.compile(r"((?:\\.|[^\\=:\s])*)[ \t\f]*[=:]?[ \t\f]*(.*)", re.DOTALL)


def parse_properties(text: str) -> dict[str, str]:
    """By name. A later line wins, and a backslash at its end continues a line."""
    found: dict[str, str] = {}
    lines = iter(text.splitlines())
    for line in lines:
        whole = line.lstrip()
        if not whole or whole[0] in "#!":
            continue
        while _is_continued(whole):
            whole = whole[:-1] + next(lines, "").lstrip()
        match = _KEY.match(whole)
        if match:
            found[_unescape(match[1])] = _unescape(match[2]).strip()
    return found


def _is_continued(line: str) -> bool:
    """An even number of backslashes at the end stands for backslashes."""
    return (len(line) - len(line.rstrip("\\"))) % 2 == 1


def _unescape(text: str) -> str:
    return _ESCAPE.sub(lambda match: _unescaped(match[1]), text)


def _unescaped(escape: str) -> str:
    if len(escape) == 5:
        code = int(escape[1:], 16)
        return "\N{REPLACEMENT CHARACTER}" if 0xD800 <= code < 0xE000 else chr(code)
    return _CONTROLS.get(escape, escape)

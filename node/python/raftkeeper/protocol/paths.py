"""Operations on absolute znode paths."""

import re
from collections.abc import Iterator
from typing import Final

_FORBIDDEN: Final = re.compile(r"[\x00-\x1f\x7f-\x9f\ud800-\uf8ff\ufff0-\U0010ffff]")
"""The characters that ZooKeeper rejects in a path. `crates/engine/src/machine/path.rs` has the same rules."""
_EMPTY_OR_RELATIVE: Final = re.compile(r"/\.{0,2}(?:/|\Z)")
_ESCAPED_BYTES: Final = range(0xDC80, 0xDD00)
"""The code points by which the error handler `surrogateescape` represents bytes that are not UTF-8."""


def child_path(parent: str, name: str) -> str:
    return f"{parent.rstrip('/')}/{name}"


def parent_of(path: str) -> str:
    """Return the parent's path. The root is its own parent."""
    return path.rpartition("/")[0] or "/"


def ancestors_of(path: str) -> Iterator[str]:
    """Yield the paths of a znode's ancestors, from its parent up to the root."""
    while path != "/":
        path = parent_of(path)
        yield path


def describe_missing_parent(path: str) -> str:
    """Explain why creating `path` failed with NONODE. That code refers to the parent, although it names `path`."""
    return f"its parent {parent_of(path)} does not exist"


def why_invalid(path: str) -> str:
    """Return why the server would reject this path, or '' if it is valid."""
    if not path.startswith("/"):
        return "it does not start with a slash"
    if path != "/" and _EMPTY_OR_RELATIVE.search(path):
        return "it has a name that is empty, `.` or `..`"
    # A copy checks every znode, and almost all paths are printable ASCII.
    if (path.isascii() and path.isprintable()) or not (found := _FORBIDDEN.search(path)):
        return ""
    code = ord(found[0])
    return "it is not UTF-8" if code in _ESCAPED_BYTES else f"it has the character U+{code:04X}"


def is_within(path: str, root: str) -> bool:
    """Return whether `path` is `root` or one of its descendants."""
    return f"{path}/".startswith(f"{root.rstrip('/')}/")


def has_sequence_number(path: str) -> bool:
    """Return whether a path ends like that of a sequential znode."""
    return len(path) > 10 and path[-10:].isdecimal()

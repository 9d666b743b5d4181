"""Compares two values of a znode line by line."""

from difflib import unified_diff
from typing import Final

DIFF_LINES_MAX: Final = 500
"""Maximum number of lines compared in a diff, because difflib takes quadratic time."""


def diff_lines(old: str, new: str) -> list[str]:
    """Return the lines of a unified diff without its headers, in which `…` stands for omitted lines."""
    a, b = (text.split("\n") if text else [] for text in (old, new))
    same = next(
        (n for n, (x, y) in enumerate(zip(a, b, strict=False)) if x != y), min(len(a), len(b))
    )
    start = max(0, same - 3)
    end = start + DIFF_LINES_MAX
    lines = list(unified_diff(a[start:end], b[start:end], lineterm=""))[3:]
    if a[end:] != b[end:]:
        lines.append(f"… only {DIFF_LINES_MAX} lines were compared")
    return ["…" if line.startswith("@@") else line for line in lines]

"""Formats counts, sizes and durations consistently for the command line, the console and reports."""

import re
from difflib import unified_diff
from typing import Final

_UNIT_MS: Final = {"ms": 1, "s": 1_000, "m": 60_000, "h": 3_600_000, "d": 86_400_000}
_PART: Final = r"([0-9]{1,9}(?:\.[0-9]*)?|\.[0-9]+)(ms|[smhd])"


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


def count(number: int, noun: str, plural: str = "") -> str:
    """Format a number with a noun, such as "1 voter" or "3 voters". Pass `plural` if it is irregular."""
    return f"{number:,} {noun if number == 1 else plural or noun + 's'}"


def format_size(size_bytes: float) -> str:
    """Format a size in binary units, such as "512 B" or "1.5 MiB". Values of 1,000 or more use the next unit."""
    for unit, factor in (("GiB", 1 << 30), ("MiB", 1 << 20), ("KiB", 1 << 10)):
        if size_bytes * 1024 >= factor * 1000:
            return f"{size_bytes / factor:,.1f} {unit}"
    return f"{size_bytes:.0f} B"


def duration(duration_ms: float) -> str:
    """Format a duration in the largest unit that keeps it readable, such as "0.5 ms" or "12 min"."""
    for unit, unit_ms in (("d", _UNIT_MS["d"]), ("h", _UNIT_MS["h"]), ("min", _UNIT_MS["m"])):
        if duration_ms >= 2 * unit_ms:
            return f"{duration_ms / unit_ms:.0f} {unit}"
    value, unit = (duration_ms / 1000, "s") if duration_ms >= 1000 else (max(duration_ms, 0), "ms")
    return f"{round(value, 1 if value < 10 else 0):g} {unit}"


def parse_duration(text: str) -> int | None:
    """Convert a duration such as 250ms, 1.5s, 1h30m or 1d to milliseconds. Return None if it is invalid.

    A number without a unit is in seconds.
    """
    if not re.search("[a-z]", text):
        text += "s"
    if not re.fullmatch(f"(?:{_PART}){{1,{len(_UNIT_MS)}}}", text):
        return None
    return round(sum(float(number) * _UNIT_MS[unit] for number, unit in re.findall(_PART, text)))

"""Formats counts, sizes and durations consistently, and parses the sizes and durations of settings and options.

The operator has the same grammar. Both parsers are tested against `tests/harness/units.py`.
"""

import math
import re
from decimal import Decimal
from difflib import unified_diff
from typing import Final

DURATION_FORMAT: Final = "a duration such as 250ms, 90s, 1h30m or 1d"
SIZE_FORMAT: Final = "a size such as 64Ki, 500M or 2Gi"

_UNIT_MS: Final = {"ms": 1, "s": 1_000, "m": 60_000, "h": 3_600_000, "d": 86_400_000}
_NUMBER: Final = r"([0-9]{1,9}|[0-9]{0,9}\.[0-9]{1,3})"
_DURATION: Final = f"({_NUMBER}[dhms]|[0-9]{{1,15}}ms)({_NUMBER}[hms]|[0-9]{{1,15}}ms)*"
_CHARACTERS_MAX: Final = 24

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


def parse_duration(text: str, default_unit: str = "") -> int | None:
    """Convert a duration such as 250ms, 1.5s, 1h30m or 1d to milliseconds. Return None if it is invalid.

    A number without a unit is valid only if there is a `default_unit`.
    """
    if default_unit and re.fullmatch(r"[0-9]{1,15}|[0-9]{0,15}\.[0-9]+", text):
        return round(Decimal(text) * _UNIT_MS[default_unit])
    if len(text) > _CHARACTERS_MAX or not re.fullmatch(_DURATION, text):
        return None
    parts = re.findall("([0-9.]+)([a-z]+)", text)
    return sum(int(Decimal(number) * _UNIT_MS[unit]) for number, unit in parts)


def parse_size(text: str) -> int | None:
    """Convert a size such as 512, 500M or 1.5Gi to bytes, rounding up like Kubernetes. Return None if it is invalid."""
    match = re.fullmatch(r"[0-9]+|([0-9]+(?:\.[0-9]+)?)([KMGTP]i|[kMGTP])", text)
    if match is None or len(text) > _CHARACTERS_MAX:
        return None
    number, unit = match.groups()
    if not unit:
        return int(text)
    base = Decimal(1024 if unit.endswith("i") else 1000)
    return math.ceil(Decimal(number) * base ** ("KMGTP".index(unit[0].upper()) + 1))

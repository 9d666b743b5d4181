"""Markdown helpers for the generated benchmark pages."""

from __future__ import annotations

import re
from collections.abc import Iterable, Sequence
from pathlib import Path

MEASUREMENTS = "measurements.md"


def write_section(page: Path, section: str) -> None:
    """Replace the part of a page that has the same `##` heading as `section`, or append it."""
    old = re.split(r"(?m)^(?=## )", page.read_text()) if page.exists() else []
    by_heading = {part.partition("\n")[0]: part.rstrip() for part in (*old, section) if part}
    page.write_text("\n\n".join(by_heading.values()) + "\n")


def table(header: Sequence[str], rows: Iterable[Sequence[str]]) -> str:
    """Return a Markdown table that ends with a newline."""
    lines = ["| " + " | ".join(header) + " |", "|" + " --- |" * len(header)]
    lines += ["| " + " | ".join(row) + " |" for row in rows]
    return "\n".join(lines) + "\n"

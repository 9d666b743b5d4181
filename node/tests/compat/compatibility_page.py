"""docs/reference/compatibility.md, made of software.toml and of how its tests ended."""

from __future__ import annotations

import re
import tomllib
from collections.abc import Mapping
from datetime import UTC, datetime
from pathlib import Path

HERE = Path(__file__).resolve().parent
PAGE = HERE.parents[2] / "docs" / "reference" / "compatibility.md"

HEAD = """# What works with RaftKeeper

`make compat` has written this page. Each row is software of others that ran against nodes of this checkout: alone, as
an ensemble of three, and mostly beside a real ZooKeeper. What differs from ZooKeeper on purpose is in
[divergence.md](divergence.md).
"""
TITLES = {
    "clients": "Clients",
    "applications": "Applications",
    "servers": "Servers and their data",
    "tools": "Tools",
}
COLUMNS = "| software | version | what ran | tests | seen |\n| --- | --- | --- | --- | --- |\n"


def read_version(pinned: str | list[str]) -> str:
    """The version itself, or what follows a mark in the file that pins it."""
    if isinstance(pinned, str):
        return pinned
    file, mark = pinned
    found = re.search(re.escape(mark) + r"\D*(\d[\w.]*)", (HERE / file).read_text())
    assert found is not None, f"{file} has no {mark!r}"
    return found[1]


def list_rows() -> list[tuple[str, str, str]]:
    """For each piece of software its group, the file of its tests, and its row without the last column."""
    groups = tomllib.loads((HERE / "software.toml").read_text())
    rows = []
    for group, entries in groups.items():
        for entry in entries:
            tests = entry["tests"]
            link = f"[{tests}](../node/tests/compat/{tests})"
            version = read_version(entry["version"])
            rows.append((group, tests, f"| {entry['name']} | {version} | {entry['what']} | {link}"))
    return rows


def make_page(seen: Mapping[str, str]) -> str:
    """`seen`: for each row its last column, how its tests have ended."""
    page, shown = HEAD, ""
    for group, _, row in list_rows():
        page += f"\n## {TITLES[group]}\n\n{COLUMNS}" if group != shown else ""
        page += f"{row} | {seen.get(row, 'not yet')} |\n"
        shown = group
    return page


def read_seen() -> dict[str, str]:
    """What the page says now. Where another version is tested by now, it says nothing."""
    lines = PAGE.read_text().splitlines() if PAGE.exists() else []
    parts = [line.removesuffix(" |").rpartition(" | ") for line in lines if line.startswith("| ")]
    return {row: last for row, _, last in parts}


def write_page(by_file: Mapping[str, Mapping[str, int]]) -> None:
    """`by_file`: for each file of tests that ran, how many have ended in which way."""
    seen = read_seen()
    for _, tests, row in list_rows():
        ended = by_file.get(tests, {})
        outcome = "failed" if ended.get("failed") else "passed"
        if ended.get(outcome):
            seen[row] = f"{ended[outcome]} {outcome}, {datetime.now(UTC):%Y-%m-%d}"
    PAGE.write_text(make_page(seen))

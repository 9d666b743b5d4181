"""Checks that each promise in docs/reference/guarantees.md names a checker, and an injected bug that it catches."""

import re
import tomllib
from pathlib import Path

import pytest
from tree import ROOT

PAGE = ROOT / "docs/reference/guarantees.md"
HEADER = "| Promise | Checker | Injected bug |"
SIMULATOR_BUGS = ROOT / "tests/harness/sim/mutations"
CAUGHT = tomllib.loads((ROOT / "node/tests/sim/mutations.toml").read_text("utf-8"))
"""The checker that catches each of the simulator's bugs. node/tests/sim/test_mutations.py verifies it."""


def list_promises() -> list[list[str]]:
    """Return the cells of each row in the tables of promises."""
    tables = [part for part in PAGE.read_text("utf-8").split("\n\n") if part.startswith(HEADER)]
    return [row.strip("| ").split(" | ") for table in tables for row in table.splitlines()[2:]]


def find_definition(cell: str) -> tuple[str, Path]:
    """Return the name and the file in a link, after checking that the file defines the name."""
    link = re.fullmatch(r"\[`(\w+)`\]\((\S+)\)", cell)
    assert link, f"expected one link to a name, found {cell!r}"
    name, path = link[1], (PAGE.parent / link[2]).resolve()
    assert re.search(rf"^(def|class) _?{name}\b", path.read_text("utf-8"), re.MULTILINE), cell
    return name, path


def test_page_has_promises() -> None:
    assert len(list_promises()) >= 15


@pytest.mark.parametrize("row", list_promises(), ids=lambda row: row[0][:40])
def test_promise_names_a_checker_and_a_bug_that_it_catches(row: list[str]) -> None:
    _, checker_cell, bug_cell = row
    checker, _ = find_definition(checker_cell)
    bug, path = find_definition(bug_cell)
    if path.parent == SIMULATOR_BUGS:
        assert CAUGHT[bug]["checker"] == checker

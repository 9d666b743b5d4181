"""Fills in the page's template, and the README's table."""

from __future__ import annotations

import re
from pathlib import Path
from string import Template
from typing import Any

import results
from latency.parts import PUBLISHED_PARTS
from servers import REPOSITORY

from . import tables

TEMPLATE = Path(__file__).with_name("performance.md.in")
PAGE = REPOSITORY / "docs/internals/performance.md"
README = REPOSITORY / "README.md"
README_TABLE = re.compile(r"(?<=^## Compared with ZooKeeper\n\n)(\|.*\n)+", re.MULTILINE)

NAMES = (*(part.name for part in PUBLISHED_PARTS), "failover", "availability", "trees", "clients")
"""The benchmarks that the page shows."""

Runs = dict[str, dict[str, Any]]


def load_runs(directory: Path = results.RUNS) -> Runs:
    """Return the newest run of each benchmark that the page shows, by name.

    Raises:
        FileNotFoundError: A benchmark has no run.
        ValueError: The runs are not all of one commit, or that commit had uncommitted changes.
    """
    runs = {name: results.latest(name, directory) for name in NAMES}
    commits = {run["commit"] for run in runs.values()}
    if len(commits) > 1 or commits.pop().endswith("-dirty"):
        found = ", ".join(f"{name} at {run['commit']}" for name, run in runs.items())
        raise ValueError(f"the newest runs are {found}; expected one commit. Repeat the others")
    return runs


def render(runs: Runs) -> dict[Path, str]:
    """Return the new contents of the page and of the README."""
    data = {name: run["data"] for name, run in runs.items()}
    local = data["local"]
    clients = data["clients"]["summary"]
    page = Template(TEMPLATE.read_text("utf-8")).substitute(
        commit=runs["zones"]["commit"],
        date=runs["zones"]["date"].partition("T")[0],
        processor=runs["zones"]["machine"]["processor"],
        zones=tables.deployment(data["zones"]),
        local=tables.deployment(
            local,
            tables.throughput_row("Writes per second, on 2 ms volumes", data["volume"]),
            tables.throughput_row("Mixed requests per second, 90% reads", local, tables.MIXED),
        ),
        regions=tables.regions(data["regions"]),
        failover=tables.failover(data["failover"]),
        availability=tables.availability(data["availability"]),
        trees=tables.trees(data["trees"]),
        sessions=f"{clients['sessions']:,}",
        sessions_lost=f"{clients['sessions_lost']:,}",
        disconnects=f"{clients['disconnects']:,}",
        settled_s=f"{clients['settled_s']:.0f}",
        slowest_write_ms=f"{clients['write_ms']['p100']:,.0f}",
        member_mib=f"{max(clients['resident_bytes']) / tables.MIB:,.0f}",
    )
    table = tables.readme(data["zones"], local, data["failover"], data["trees"])
    return {PAGE: page, README: README_TABLE.sub(f"{table}\n", README.read_text("utf-8"))}

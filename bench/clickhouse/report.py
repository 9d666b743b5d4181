"""Turns the samples of the ClickHouse benchmark into the rows of a table."""

from typing import Any

from latency.summaries import RAFTKEEPER, ZOOKEEPER

from raftkeeper.cli.output import format_table

from .measure import CLIENTS, WIDE_PARTITIONS

SYSTEMS = (RAFTKEEPER, ZOOKEEPER)
MIB = 1 << 20

Data = dict[str, Any]
"""The result of `measure.measure`."""


def seconds_each(data: Data, phase: str, system: str) -> float:
    """Return the time per operation over all turns, so that a slow turn counts in full."""
    samples = data["samples"][phase][system]
    return float(sum(one["seconds"] for one in samples) / sum(one["operations"] for one in samples))


def rates(data: Data, phase: str) -> list[str]:
    """Return each system's operations per second in a phase."""
    return [f"{1 / seconds_each(data, phase, system):,.0f}" for system in SYSTEMS]


def rows(data: Data) -> list[list[str]]:
    """Return a label and a figure for each of `SYSTEMS`, for everything that the benchmark measures."""
    tables = data["size"]["tables"]

    def times(phase: str, factor: int, form: str) -> list[str]:
        return [form.format(factor * seconds_each(data, phase, system)) for system in SYSTEMS]

    return [
        [f"Create {tables} tables", *times("create", tables, "{:.1f} s")],
        ["Inserts per second, one client", *rates(data, "insert")],
        [f"Inserts per second, {CLIENTS} clients", *rates(data, "insert_concurrently")],
        [f"An insert into {WIDE_PARTITIONS} partitions", *times("insert_wide", 1000, "{:,.0f} ms")],
        ["Start, until all tables are writable", *times("start", 1, "{:.1f} s")],
        [f"Drop {tables} tables", *times("drop", tables, "{:.1f} s")],
        ["One `sync` at a follower", *times("sync", 1000, "{:.1f} ms")],
        ["Resident memory of a member", *(_memory(data["memory"][system]) for system in SYSTEMS)],
    ]


def summary_row(data: Data) -> list[str]:
    """Return the one row that the README shows."""
    both = zip(rates(data, "insert"), rates(data, "insert_concurrently"), strict=True)
    return [
        f"Embedded ClickHouse, parts in memory: inserts per second, 1 / {CLIENTS} clients",
        *map(" / ".join, both),
    ]


def render(data: Data) -> str:
    """Return the table for a terminal."""
    return format_table([["ClickHouse on", *SYSTEMS], *rows(data)])


def _memory(memory: dict[str, int]) -> str:
    text = f"{memory['resident_bytes'] / MIB:,.0f} MiB"
    if live_bytes := memory.get("live_heap_bytes"):
        text += f" (live heap: {live_bytes / MIB:,.0f} MiB)"
    return text

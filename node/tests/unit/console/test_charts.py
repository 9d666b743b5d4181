"""Tests that the overview's charts have gaps where there is no data."""

from dataclasses import fields

from raftkeeper.console.pages.overview import CHARTS, tabulate
from raftkeeper.diagnostics.reports import MemberSeries
from raftkeeper.protocol.admin_models.member import Sample


def test_intervals_without_writes_or_samples_are_gaps() -> None:
    empty = dict.fromkeys((field.name for field in fields(Sample)), 0)
    samples = tuple(
        Sample(**empty | {"time_ms": time_ms, "write_latency_ms": latency_ms})  # type: ignore[arg-type]
        for time_ms, latency_ms in (
            (0, 2.0),
            (2_000, None),
            (4_000, None),
            (8_000, 3.0),
            (40_000, 4.0),
        )
    )
    chart = tabulate(
        CHARTS["write-latency"], [MemberSeries(member_id=1, interval_ms=2_000, samples=samples)]
    )
    assert chart["columns"] == [[0, 4, 8, 12, 40], [2.0, None, 3.0, None, 4.0]]

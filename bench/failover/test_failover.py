"""Tests of the failover benchmark's calculations and report."""

from __future__ import annotations

from pathlib import Path

import pytest

from raftkeeper.raft import longest_timeout_ticks
from raftkeeper.server.settings.config import Config

from .clients import Write, Writes
from .measure import Gaps, Transfers
from .partition import measure_partitions
from .report import render

ROW = "| partitioned (all packets dropped) |"


def test_report_counts_write_gaps_longer_than_two_election_timeouts() -> None:
    ensemble = Config().ensemble
    two_ms = 2 * ensemble.election_ticks * ensemble.tick_ms
    longer = Gaps([two_ms + 1.0], [9.0])
    page = render(
        {"raftkeeper": longer},
        {"raftkeeper": Gaps([two_ms + 1.0, 2.0], [3.0, 4.0]), "zookeeper": longer},
        Gaps([5.0, two_ms + 7.0, 6.0], [7.0, 9.0, 8.0]),
        Transfers(),
        "command",
    )
    assert f"{ROW} raftkeeper | 3 | 6 / {two_ms + 7:,} ms | 8 / 9 ms |" in page
    longest_ms = longest_timeout_ticks(ensemble.election_ticks) * ensemble.tick_ms
    assert f"between that and {longest_ms:,} ms" in page
    assert f"two election timeouts: {two_ms:,} ms" in page
    assert "Of the 5 such *raw* gaps above, 2 took longer." in page


def test_report_omits_the_partition_row_when_not_measured() -> None:
    page = render({"raftkeeper": Gaps([1.0], [2.0])}, {}, Gaps(), Transfers(), "command")
    assert ROW not in page
    assert "Partitions were not measured in this run." in page
    assert "took longer" not in page


def test_longest_write_gap_includes_the_gap_that_spans_the_fault() -> None:
    """The search for the longest gap starts at the last write acknowledged before the fault.

    The exact time of a partition is unknown, and the old leader may acknowledge writes until it takes effect.
    """
    writes = Writes(
        [Write(0, 100), Write(100, 110), Write(110, 140), Write(140, 900), Write(900, 910)]
    )
    assert writes.longest_gap_us(105) == 760
    assert writes.longest_gap_us(905) == 10


def test_partition_benchmark_is_skipped_when_tools_are_missing(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path, capfd: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.setenv("PATH", str(tmp_path))
    assert measure_partitions(1) == Gaps()
    stderr = capfd.readouterr().err
    assert stderr.startswith("skipping partitions, which this machine does not support:")
    assert stderr.count("\n") == 1

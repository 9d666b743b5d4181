"""Tests that cumulative counters are converted into per-interval samples."""

from typing import Any

import pytest
from tests.unit.admin.fake_node import build_view

from raftkeeper.admin.time_series import SAMPLES_KEPT, TimeSeries


class Sampled:
    """A time series of a fake node. The test controls the node's clock and read latency metrics."""

    def __init__(self, monkeypatch: pytest.MonkeyPatch) -> None:
        view = build_view()
        assert view.parts is not None
        self._parts, self._now_ms = view.parts, 0
        self._metrics: dict[str, Any] = {
            **view.parts.engine.metrics(),
            "global_sessions": 1,
            "state_bytes": 9,
        }
        monkeypatch.setattr(view.parts.engine, "metrics", lambda: self._metrics)
        monkeypatch.setattr(view.clock, "now_us", lambda: self._now_ms * 1000)
        monkeypatch.setattr(view.clock, "wall_ms", lambda: self._now_ms)
        self.series = TimeSeries(view)

    def take(self, read_counts: list[int], read_sum_us: int) -> None:
        """Advance the clock by two seconds, set the read latency metrics and take a sample.

        `read_counts` holds the histogram buckets: up to 0.1 ms, up to 1 ms, and slower.
        """
        self._now_ms += 2_000
        self._metrics |= {"latency_read_us": read_counts, "latency_read_sum_us": read_sum_us}
        self.series.sample(self._parts)


def test_sample_covers_only_its_own_interval(monkeypatch: pytest.MonkeyPatch) -> None:
    node = Sampled(monkeypatch)
    node.take([1_000, 0, 500], 9_000_000)
    node.take([1_090, 10, 500], 9_010_000)
    (sample,) = node.series.read(0).samples
    assert (sample.reads_per_second, sample.read_latency_ms, sample.read_p99_ms) == (50, 0.1, 1)
    assert (sample.writes_per_second, sample.write_p99_ms) == (0, None)
    assert (sample.write_latency_ms, sample.fsync_ms) == (None, None)


def test_resetting_the_counters_does_not_cause_a_negative_rate(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    node = Sampled(monkeypatch)
    node.take([1_000, 0, 0], 50_000)
    node.take([4, 0, 0], 200)
    assert node.series.read(0).samples[0].reads_per_second == 2


def test_only_the_last_ten_minutes_are_kept(monkeypatch: pytest.MonkeyPatch) -> None:
    node = Sampled(monkeypatch)
    for _ in range(SAMPLES_KEPT + 50):
        node.take([0, 0, 0], 0)
    samples = node.series.read(0).samples
    assert samples[-1].time_ms - samples[0].time_ms == 598_000
    assert node.series.read(samples[-2].time_ms).samples == samples[-1:]

"""Tests of the engine's `Histogram` class."""

from raftkeeper._engine import Histogram


def test_bucket_bounds_are_inclusive() -> None:
    histogram = Histogram((10, 20))
    for value in (10, 11, 20, 21):
        histogram.add(value)
    assert histogram.counts == [1, 2, 1]


def test_histogram_minimum_maximum_and_average_are_exact() -> None:
    histogram = Histogram((10, 20))
    assert (histogram.average, histogram.quantile(0.5)) == (0.0, 0)
    for value in (7, 5, 12):
        histogram.add(value)
    assert (histogram.minimum, histogram.maximum, histogram.average) == (5, 12, 8.0)
    assert histogram.last == 12


def test_quantile_returns_the_bucket_upper_bound() -> None:
    histogram = Histogram((10, 20, 100))
    for value in [5] * 90 + [15] * 9 + [30]:
        histogram.add(value)
    assert [histogram.quantile(share) for share in (0.5, 0.95, 0.999)] == [10, 20, 30]


def test_durations_are_recorded_however_many_operations_overlap() -> None:
    histogram, overlap = Histogram(()), 5_000
    for number in range(overlap, 3 * overlap):
        histogram.begin(number, number)
        histogram.end(number - overlap, number)
    assert (histogram.minimum, histogram.maximum) == (overlap, overlap)

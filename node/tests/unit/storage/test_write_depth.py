"""Tests of the rule that sets the number of log blocks in flight."""

from collections.abc import Callable

import pytest

from raftkeeper.storage.write_depth import WriteDepth

Model = Callable[[int], int]
"""A disk: the duration of an fsync in microseconds, given the number in flight."""


def run(rule: WriteDepth, disk: Model, ticks: int) -> list[int]:
    """Return the depth after each tick of a saturated disk. Only one fsync per tick is sure to be alone."""
    depths = [rule.update([])]
    for _ in range(ticks):
        depth = depths[-1]
        depths.append(rule.update([(disk(1), False), *[(disk(depth), depth > 1)] * 100]))
    return depths[1:]


@pytest.mark.parametrize(
    ("disk", "expected"),
    [
        pytest.param(lambda _: 200, 1, id="fast"),
        pytest.param(lambda _: 2000, 4, id="concurrent"),
        pytest.param(lambda depth: 2000 * depth, 1, id="serial"),
        pytest.param(lambda depth: max(2000, 1000 * depth), 1, id="rate limited"),
        pytest.param(lambda depth: max(1000, 333 * depth), 4, id="barely rate limited"),
    ],
)
@pytest.mark.parametrize("before_us", [200, 2000])
def test_depth_settles_at_what_the_disk_serves_without_queueing(
    disk: Model, expected: int, before_us: int
) -> None:
    rule = WriteDepth(4)
    run(rule, lambda _: before_us, 10)
    depths = run(rule, disk, 1000)[200:]
    assert depths.count(expected) >= 0.98 * len(depths)


def test_fast_disk_never_overlaps_despite_outliers() -> None:
    rule = WriteDepth(4)
    assert {rule.update([(200, False)] * 20 + [(50_000, False)] * 5) for _ in range(20)} == {1}


def test_fast_disk_never_overlaps_while_most_fsyncs_wait_for_a_cpu() -> None:
    rule = WriteDepth(4)
    assert {rule.update([(300, False), *[(1500, False)] * 3]) for _ in range(100)} == {1}


def test_depth_recovers_soon_after_a_single_disturbance() -> None:
    rule = WriteDepth(4)
    run(rule, lambda _: 2000, 10)
    assert run(rule, lambda _: 9000, 1) == [1]
    assert run(rule, lambda _: 2000, 6)[-1] == 4


def test_depth_stays_within_a_maximum_of_one() -> None:
    assert set(run(WriteDepth(1), lambda _: 2000, 10)) == {1}


def test_concurrent_disk_keeps_overlapping_while_most_fsyncs_wait_for_a_cpu() -> None:
    rule = WriteDepth(4)
    run(rule, lambda _: 1000, 2)
    assert {rule.update([(1100, True), *[(3000, True)] * 3]) for _ in range(100)} == {4}

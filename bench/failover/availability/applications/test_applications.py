"""Tests of the application benchmark's bookkeeping and budget."""

from __future__ import annotations

import asyncio
from types import SimpleNamespace
from typing import Any

import pytest

from .probes import Effect, Probe, measure_stalls, wait_until_served
from .report import render


def test_total_has_the_longest_stall_and_all_others_of_at_least_a_second() -> None:
    assert measure_stalls([0.0, 0.3, 3.5, 3.8, 6.0]) == pytest.approx((3, 5))
    assert measure_stalls([0.0, 0.3, 1.0]) == pytest.approx((0.5, 0.5))


def test_probe_counts_only_what_happened_since_its_reset() -> None:
    failures, sessions = [5], iter([3, 4])
    workload: Any = SimpleNamespace(
        name="HBase",
        operate=lambda: failures.pop() if failures else 0,
        count_sessions=lambda: next(sessions),
    )

    async def fail_twice() -> Effect:
        probe = Probe(workload)
        task = asyncio.create_task(probe.run())
        await wait_until_served([probe])
        await probe.reset()
        failures.extend([1, 2])
        await wait_until_served([probe])
        task.cancel()
        return await probe.effect()

    effect = asyncio.run(fail_twice())
    assert (effect.failed, effect.sessions_lost) == (3, 1)
    assert effect.longest_s > 0.3, "a failed round does not end a stall"


def test_budget_charges_the_worst_run_and_says_if_it_does_not_fit() -> None:
    others = [Effect("HBase", 1, 2, 0, 0), Effect("Curator", 1, 1, 0, 0)]
    ours = [Effect("ClickHouse", 9, 10, 1, 2), Effect("ClickHouse", 8, 24, 3, 3), *others]
    theirs = [Effect("ClickHouse", 30, 30, 0, 1), *others]
    page = render({"RaftKeeper": {"restart": ours}, "ZooKeeper": {"restart": theirs}}, 2, "")
    assert "| Rolling restart | RaftKeeper | 9.0 s, 4 failed, 5 lost | 1.0 s, 0 failed" in page
    assert "| Rolling restart | 12 | 288 s | 24 s | 12 s |" in page
    assert "| **Total** |  | **348 s** | **144 s** | **92 s** |" in page
    assert "| Within five nines |  | **no** | yes | yes |" in page
    assert "| Total on ZooKeeper |  | 420 s | 144 s | 92 s |" in page

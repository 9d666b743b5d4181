"""Tests for the watches that wake a cluster's reconcile loop."""

import asyncio

import pytest
from tests.fake_api.objects import ApiError
from tests.fake_api.server import FakeApi

from harness.polling import async_wait_until
from raftkeeper_operator.app import wakeups as wakeups_module
from raftkeeper_operator.app.wakeups import Wakeups, Watches
from raftkeeper_operator.report.metrics import Metrics

KEY = ("ns", "c")


def pod(name: str, cluster: str | None) -> dict[str, object]:
    labels = {"raftkeeper.io/cluster": cluster} if cluster else {}
    return {"kind": "Pod", "metadata": {"namespace": "ns", "name": name, "labels": labels}}


async def test_owned_object_change_triggers_a_reconcile(
    api: FakeApi, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(wakeups_module, "PAUSE_S", 0.01)
    metrics = Metrics("1")
    wakeups = Wakeups(metrics)
    event = wakeups.event(KEY)
    watches = Watches(api.access(), wakeups, metrics, ["ns"])
    watches.start()
    try:
        api.put(pod("foreign", None))
        api.put(pod("mine", "c"))
        await asyncio.wait_for(event.wait(), 20)
        event.clear()
        expired = ApiError(410, "Expired", "too old")
        api.faults.append(lambda method, path: expired)
        api.drop_watches()
        await async_wait_until(
            lambda: b"watch_restarts_total{" in metrics.page(), "a watch restarts"
        )
        api.faults.clear()
        api.put(pod("late", "c"))
        await asyncio.wait_for(event.wait(), 20)
    finally:
        watches.stop()


async def test_cluster_event_triggers_a_reconcile_only_if_the_cluster_changed() -> None:
    wakeups = Wakeups(Metrics("1"))
    event = wakeups.event(KEY)
    wakeups.wake_if_new(KEY, "clusters", (1, "a"))
    assert event.is_set()
    event.clear()
    wakeups.wake_if_new(KEY, "clusters", (1, "a"))
    assert not event.is_set()
    wakeups.wake_if_new(KEY, "clusters", (2, "a"))
    assert event.is_set()


async def test_events_for_unknown_clusters_are_ignored() -> None:
    wakeups = Wakeups(Metrics("1"))
    wakeups.wake(KEY, "pods")
    wakeups.event(KEY)
    wakeups.forget(KEY)
    wakeups.wake(KEY, "pods")
    assert not wakeups.event(KEY).is_set()

"""Tests for leader election with a Kubernetes Lease."""

import threading
from collections.abc import Callable
from typing import Any

import pytest
from tests.fake_api.objects import ApiError
from tests.fake_api.server import FakeApi

from harness.polling import wait_until
from raftkeeper_operator.app import lease as lease_module
from raftkeeper_operator.app.lease import Lease, LeaseName
from raftkeeper_operator.clients.kube_access import Call
from raftkeeper_operator.clients.resources import LEASES

KEY = ("leases", "ns", "operator")
DEADLINE_S = 60.0


@pytest.fixture(autouse=True)
def quick(monkeypatch: pytest.MonkeyPatch) -> None:
    """Shorten the interval between renewals."""
    monkeypatch.setattr(lease_module, "RETRY_S", 0.02)


def make(
    api: FakeApi,
    identity: str,
    lost: Callable[[], None] = lambda: None,
    clock: Callable[[], float] = lambda: 0.0,
) -> Lease:
    """Return a Lease. By default its clock is frozen, so that the lease cannot expire on a slow machine."""
    return Lease(api.access(), LeaseName("ns", "operator", identity), lost=lost, clock=clock)


def holder(api: FakeApi) -> str:
    return str(api.objects.get(KEY)["spec"]["holderIdentity"])


def acquire_within(lease: Lease, seconds: float) -> bool:
    canceled = threading.Event()
    timer = threading.Timer(seconds, canceled.set)
    timer.start()
    try:
        return lease.acquire(canceled)
    finally:
        timer.cancel()


def test_first_replica_acquires_and_renews_the_lease(api: FakeApi) -> None:
    lease = make(api, "one")
    assert acquire_within(lease, DEADLINE_S)
    assert holder(api) == "one"
    first = api.objects.get(KEY)["spec"]["renewTime"]
    wait_until(lambda: api.objects.get(KEY)["spec"]["renewTime"] != first)
    lease.release()
    assert holder(api) == ""


def test_standby_acquires_a_released_lease_immediately(api: FakeApi) -> None:
    one, two = make(api, "one"), make(api, "two")
    assert acquire_within(one, DEADLINE_S)
    assert not acquire_within(two, 0.3)
    one.release()
    assert acquire_within(two, DEADLINE_S)
    assert api.objects.get(KEY)["spec"]["leaseTransitions"] == 1
    two.release()


def test_expired_lease_is_taken_over(api: FakeApi, monkeypatch: pytest.MonkeyPatch) -> None:
    api.put(
        {
            "kind": "Lease",
            "metadata": {"namespace": "ns", "name": "operator"},
            # A Lease expires only after this replica has seen it unchanged for its full duration. The very old
            # renewTime must not make it expire sooner.
            "spec": {"holderIdentity": "dead", "leaseDurationSeconds": 1, "renewTime": "1999"},
        }
    )
    now = [100.0]
    lease = Lease(api.access(), LeaseName("ns", "operator", "two"), clock=lambda: now[0])
    assert not acquire_within(lease, 0.2)
    now[0] += 1.1
    assert acquire_within(lease, DEADLINE_S)
    assert holder(api) == "two"
    lease.release()


def test_restarted_holder_reacquires_its_lease_immediately(api: FakeApi) -> None:
    spec = {"holderIdentity": "one", "leaseDurationSeconds": 3600}
    meta = {"namespace": "ns", "name": "operator"}
    api.put({"apiVersion": LEASES.api_version, "kind": "Lease", "metadata": meta, "spec": spec})
    lease = make(api, "one")
    assert acquire_within(lease, DEADLINE_S)
    lease.release()


def test_lease_is_lost_after_the_renew_deadline(api: FakeApi) -> None:
    lost = threading.Event()
    now = [0.0]
    lease = make(api, "one", lost.set, lambda: now[0])
    assert acquire_within(lease, DEADLINE_S)
    api.faults.append(lambda _method, _path: ApiError(503, "ServiceUnavailable", "down"))
    now[0] = lease_module.RENEW_DEADLINE_S - 0.1
    request_count = len(api.requests)
    wait_until(lambda: len(api.requests) > request_count + 2)
    assert not lost.is_set()
    now[0] = lease_module.RENEW_DEADLINE_S + 0.1
    assert lost.wait(DEADLINE_S)


def test_lease_survives_a_short_api_outage(api: FakeApi) -> None:
    lost = threading.Event()
    lease = make(api, "one", lost.set)
    assert acquire_within(lease, DEADLINE_S)
    api.faults.append(lambda _method, _path: ApiError(503, "ServiceUnavailable", "down"))
    request_count = len(api.requests)
    wait_until(lambda: len(api.requests) > request_count + 2)
    api.faults.clear()
    first = api.objects.get(KEY)["spec"]["renewTime"]
    wait_until(lambda: api.objects.get(KEY)["spec"]["renewTime"] != first)
    assert not lost.is_set()
    lease.release()


def test_lease_is_lost_when_another_replica_holds_it(api: FakeApi) -> None:
    lost = threading.Event()
    lease = make(api, "one", lost.set)
    assert acquire_within(lease, DEADLINE_S)
    stolen = api.objects.get(KEY)
    stolen["spec"] = {**stolen["spec"], "holderIdentity": "two"}
    api.objects.touch(KEY)
    assert lost.wait(DEADLINE_S)


def test_only_one_concurrent_candidate_acquires_the_lease(api: FakeApi) -> None:
    spec = {"holderIdentity": "", "leaseDurationSeconds": 15}
    meta = {"namespace": "ns", "name": "operator"}
    api.put({"apiVersion": LEASES.api_version, "kind": "Lease", "metadata": meta, "spec": spec})
    leases = [make(api, f"replica-{n}") for n in range(4)]
    canceled, got = threading.Event(), []
    threads = [
        threading.Thread(target=lambda one=one: got.append(one) if one.acquire(canceled) else None)
        for one in leases
    ]
    for thread in threads:
        thread.start()
    wait_until(lambda: len(got) == 1)
    assert not [thread for thread in threads if thread.join(0.1) or not thread.is_alive()][1:]
    canceled.set()
    for thread in threads:
        thread.join(DEADLINE_S)
    assert len(got) == 1
    got[0].release()


class BadCredentials:
    """An API client that starts raising an unexpected exception once `broken` is set."""

    def __init__(self, api: FakeApi) -> None:
        self.access = api.access()
        self.broken = threading.Event()

    def request(self, call: Call, deadline_s: float) -> object:
        if self.broken.is_set():
            raise RuntimeError("the token cannot be read")
        return self.access.request(call, deadline_s)


def test_lease_is_lost_when_the_renewal_thread_fails(api: FakeApi) -> None:
    lost = threading.Event()
    access: Any = BadCredentials(api)
    lease = Lease(access, LeaseName("ns", "operator", "one"), lost=lost.set)
    assert acquire_within(lease, DEADLINE_S)
    assert not lost.is_set()
    access.broken.set()
    assert lost.wait(DEADLINE_S)

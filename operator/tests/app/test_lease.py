"""The Lease: it has one holder, another replica takes over when it has expired, and a holder gives up in time."""

import threading
from collections.abc import Callable
from typing import Any

import pytest
from tests.fake_api.objects import Refusal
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
    """Return a Lease whose clock is stopped by default, so that a slow machine cannot expire it."""
    return Lease(api.access(), LeaseName("ns", "operator", identity), lost=lost, clock=clock)


def holder(api: FakeApi) -> str:
    return str(api.objects.get(KEY)["spec"]["holderIdentity"])


def acquire_within(lease: Lease, seconds: float) -> bool:
    given_up = threading.Event()
    timer = threading.Timer(seconds, given_up.set)
    timer.start()
    try:
        return lease.acquire(given_up)
    finally:
        timer.cancel()


def test_the_first_gets_it_and_renews_it(api: FakeApi) -> None:
    """The Lease is created, and its renewal time changes."""
    lease = make(api, "one")
    assert acquire_within(lease, DEADLINE_S)
    assert holder(api) == "one"
    first = api.objects.get(KEY)["spec"]["renewTime"]
    wait_until(lambda: api.objects.get(KEY)["spec"]["renewTime"] != first)
    lease.release()
    assert holder(api) == ""


def test_a_second_waits_and_takes_over_at_once_after_a_release(api: FakeApi) -> None:
    """After a release the second replica does not wait until the Lease has expired."""
    one, two = make(api, "one"), make(api, "two")
    assert acquire_within(one, DEADLINE_S)
    assert not acquire_within(two, 0.3)
    one.release()
    assert acquire_within(two, DEADLINE_S)
    assert api.objects.get(KEY)["spec"]["leaseTransitions"] == 1
    two.release()


def test_one_that_is_not_renewed_runs_out(api: FakeApi, monkeypatch: pytest.MonkeyPatch) -> None:
    """The Lease of a dead holder is taken after its duration, measured by the clock of the waiting replica."""
    api.put(
        {
            "kind": "Lease",
            "metadata": {"namespace": "ns", "name": "operator"},
            # A time long ago. It does not count, because clocks of other machines are not compared.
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


def test_own_one_is_taken_again_at_once(api: FakeApi) -> None:
    """A restarted container with the same identity does not wait until its own Lease has expired."""
    spec = {"holderIdentity": "one", "leaseDurationSeconds": 3600}
    meta = {"namespace": "ns", "name": "operator"}
    api.put({"apiVersion": LEASES.api_version, "kind": "Lease", "metadata": meta, "spec": spec})
    lease = make(api, "one")
    assert acquire_within(lease, DEADLINE_S)
    lease.release()


def test_it_is_lost_when_nobody_answers_for_too_long(api: FakeApi) -> None:
    """A process that cannot renew the Lease gives up before another one may take over."""
    lost = threading.Event()
    now = [0.0]
    lease = make(api, "one", lost.set, lambda: now[0])
    assert acquire_within(lease, DEADLINE_S)
    api.faults.append(lambda _method, _path: Refusal(503, "ServiceUnavailable", "down"))
    now[0] = lease_module.RENEW_DEADLINE_S - 0.1
    asked = len(api.requests)
    wait_until(lambda: len(api.requests) > asked + 2)
    assert not lost.is_set()
    now[0] = lease_module.RENEW_DEADLINE_S + 0.1
    assert lost.wait(DEADLINE_S)


def test_a_short_silence_is_survived(api: FakeApi) -> None:
    """The API server may be away for a moment."""
    lost = threading.Event()
    lease = make(api, "one", lost.set)
    assert acquire_within(lease, DEADLINE_S)
    api.faults.append(lambda _method, _path: Refusal(503, "ServiceUnavailable", "down"))
    asked = len(api.requests)
    wait_until(lambda: len(api.requests) > asked + 2)
    api.faults.clear()
    first = api.objects.get(KEY)["spec"]["renewTime"]
    wait_until(lambda: api.objects.get(KEY)["spec"]["renewTime"] != first)
    assert not lost.is_set()
    lease.release()


def test_it_is_lost_at_once_when_another_has_it(api: FakeApi) -> None:
    """Two holders would both act, so the old one gives up at once."""
    lost = threading.Event()
    lease = make(api, "one", lost.set)
    assert acquire_within(lease, DEADLINE_S)
    stolen = api.objects.get(KEY)
    stolen["spec"] = {**stolen["spec"], "holderIdentity": "two"}
    api.objects.touch(KEY)
    assert lost.wait(DEADLINE_S)


def test_of_two_that_see_it_run_out_one_gets_it(api: FakeApi) -> None:
    """The resource version lets only one of them succeed."""
    spec = {"holderIdentity": "", "leaseDurationSeconds": 15}
    meta = {"namespace": "ns", "name": "operator"}
    api.put({"apiVersion": LEASES.api_version, "kind": "Lease", "metadata": meta, "spec": spec})
    leases = [make(api, f"replica-{n}") for n in range(4)]
    given_up, got = threading.Event(), []
    threads = [
        threading.Thread(target=lambda one=one: got.append(one) if one.acquire(given_up) else None)
        for one in leases
    ]
    for thread in threads:
        thread.start()
    wait_until(lambda: len(got) == 1)
    assert not [thread for thread in threads if thread.join(0.1) or not thread.is_alive()][1:]
    given_up.set()
    for thread in threads:
        thread.join(DEADLINE_S)
    assert len(got) == 1
    got[0].release()


class BadCredentials:
    """An API server that works at first, and then causes an unexpected exception."""

    def __init__(self, api: FakeApi) -> None:
        self.access = api.access()
        self.broken = threading.Event()

    def request(self, call: Call, deadline_s: float) -> object:
        if self.broken.is_set():
            raise RuntimeError("the token cannot be read")
        return self.access.request(call, deadline_s)


def test_it_is_lost_when_its_thread_fails(api: FakeApi) -> None:
    """If the thread ends for any reason, the Lease is not renewed. So the process must not go on."""
    lost = threading.Event()
    access: Any = BadCredentials(api)
    lease = Lease(access, LeaseName("ns", "operator", "one"), lost=lost.set)
    assert acquire_within(lease, DEADLINE_S)
    assert lease.held
    access.broken.set()
    assert lost.wait(DEADLINE_S)
    wait_until(lambda: not lease.held)

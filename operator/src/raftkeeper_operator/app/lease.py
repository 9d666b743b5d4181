"""Leader election among the replicas of the operator. They share one Lease, which a thread renews.

A process that loses the Lease ends at once, so that its step does not continue beside another operator. (If it
did, compare-and-swap on the membership and preconditions on objects would still protect the cluster.) The
thread does not use the event loop, so a blocked loop does not lose the Lease.

Clocks of different machines are not compared. A Lease has expired when *this* process has seen no change of it
for the length of the Lease.
"""

import os
import threading
import time
from collections.abc import Callable
from dataclasses import dataclass
from datetime import UTC, datetime
from enum import Enum, auto
from typing import Any

import structlog

from raftkeeper_operator.clients.errors import Conflict, KubeError, NotFound
from raftkeeper_operator.clients.kube_access import Call, KubeAccess
from raftkeeper_operator.clients.resources import LEASES

log = structlog.get_logger(__name__)

DURATION_S = 15.0
"""After this long without a renewal another replica takes over."""
GIVE_UP_S = 8.0
"""The process ends when it could not renew the Lease for this long. Even with the longest possible attempt on
top (a wait and two calls that time out), this is before another replica may take over."""
RETRY_S = 2.0
"""Between two renewals, and between two checks of a Lease that another replica holds."""
CALL_DEADLINE_S = 2.0
EXIT_LOST = 75
"""Exit code of a process that lost the Lease: try again (EX_TEMPFAIL)."""


@dataclass(frozen=True, slots=True)
class LeaseName:
    """Which Lease, and who wants to hold it."""

    namespace: str
    name: str
    identity: str


class _Outcome(Enum):
    HELD = auto()
    TAKEN = auto()
    """Another holds it."""
    UNKNOWN = auto()
    """There was no answer, or another replica was faster."""


class Lease:
    """`acquire` waits until this process holds the Lease. From then on a thread renews it, until `release`."""

    def __init__(
        self,
        access: KubeAccess,
        wanted: LeaseName,
        *,
        lost: Callable[[], None] | None = None,
        clock: Callable[[], float] = time.monotonic,
    ) -> None:
        self._access = access
        self._wanted = wanted
        self._lost = lost if lost is not None else _exit
        self._clock = clock
        self._stop = threading.Event()
        self._thread: threading.Thread | None = None
        self._seen: tuple[str, float] = ("", clock())
        self._renewed_at = 0.0

    @property
    def held(self) -> bool:
        renewing = self._thread is not None and self._thread.is_alive()
        return renewing and not self._stop.is_set()

    def acquire(self, given_up: threading.Event) -> bool:
        """Blocks until this process holds the Lease (True), or until `given_up` is set (False)."""
        log.info("lease.waiting", lease=self._wanted.name, identity=self._wanted.identity)
        while not given_up.is_set():
            if self._try() is _Outcome.HELD:
                log.info("lease.acquired", lease=self._wanted.name)
                self._thread = threading.Thread(target=self._renew, name="lease", daemon=True)
                self._thread.start()
                return True
            given_up.wait(RETRY_S)
        return False

    def release(self) -> None:
        """Gives the Lease back, so that another replica does not have to wait until it expires."""
        if self._thread is None:
            return
        self._stop.set()
        self._thread.join(CALL_DEADLINE_S + RETRY_S)
        try:
            lease = self._access.request(Call("GET", self._path()), CALL_DEADLINE_S)
            if lease["spec"].get("holderIdentity") == self._wanted.identity:
                lease["spec"]["holderIdentity"] = ""
                self._access.request(Call("PUT", self._path(), (), lease), CALL_DEADLINE_S)
            log.info("lease.released", lease=self._wanted.name)
        except KubeError as error:
            # No harm is done: the Lease expires by itself.
            log.info("lease.release_failed", lease=self._wanted.name, error=str(error))

    def _renew(self) -> None:
        """The renewing thread. If it ends for any reason but `release`, the Lease counts as lost."""
        try:
            self._renew_until_lost()
        except Exception:
            log.exception("lease.thread_failed", lease=self._wanted.name)
        if not self._stop.is_set():
            self._lost()

    def _renew_until_lost(self) -> None:
        while not self._stop.wait(RETRY_S):
            outcome = self._try()
            late = self._clock() - self._renewed_at > GIVE_UP_S
            if outcome is _Outcome.TAKEN or (outcome is _Outcome.UNKNOWN and late):
                return

    def _try(self) -> _Outcome:
        """Takes or renews the Lease if that is allowed now."""
        started = self._clock()
        try:
            outcome = _Outcome.HELD if self._take() else _Outcome.TAKEN
        except Conflict:
            return _Outcome.UNKNOWN
        except KubeError as error:
            log.warning("lease.unreachable", lease=self._wanted.name, error=str(error))
            return _Outcome.UNKNOWN
        if outcome is _Outcome.HELD:
            # Counted from before the request, so that this process never believes to hold the Lease longer than
            # others do.
            self._renewed_at = started
        return outcome

    def _take(self) -> bool:
        try:
            lease = self._access.request(Call("GET", self._path()), CALL_DEADLINE_S)
        except NotFound:
            self._access.request(
                Call("POST", LEASES.path(self._wanted.namespace), (), self._fresh()),
                CALL_DEADLINE_S,
            )
            return True
        spec = lease.setdefault("spec", {})
        holder = spec.get("holderIdentity") or ""
        if holder != self._wanted.identity:
            if holder and not self._ran_out(lease):
                return False
            spec["leaseTransitions"] = int(spec.get("leaseTransitions") or 0) + 1
            spec["acquireTime"] = _now()
        spec["holderIdentity"] = self._wanted.identity
        spec["leaseDurationSeconds"] = round(DURATION_S)
        spec["renewTime"] = _now()
        # With its resourceVersion: if two replicas see that the Lease has expired, only one succeeds.
        self._access.request(Call("PUT", self._path(), (), lease), CALL_DEADLINE_S)
        return True

    def _ran_out(self, lease: dict[str, Any]) -> bool:
        """Whether the Lease has expired, by this process's own clock."""
        version, now = str(lease["metadata"].get("resourceVersion", "")), self._clock()
        if version != self._seen[0]:
            self._seen = (version, now)
        duration = float(lease["spec"].get("leaseDurationSeconds") or DURATION_S)
        return now - self._seen[1] > duration

    def _fresh(self) -> dict[str, Any]:
        now = _now()
        return {
            "apiVersion": LEASES.api_version,
            "kind": LEASES.kind,
            "metadata": {"name": self._wanted.name, "namespace": self._wanted.namespace},
            "spec": {
                "holderIdentity": self._wanted.identity,
                "leaseDurationSeconds": round(DURATION_S),
                "acquireTime": now,
                "renewTime": now,
                "leaseTransitions": 0,
            },
        }

    def _path(self) -> str:
        return LEASES.path(self._wanted.namespace, self._wanted.name)


def _now() -> str:
    """As the API writes a MicroTime."""
    return datetime.now(UTC).strftime("%Y-%m-%dT%H:%M:%S.%fZ")


def _exit() -> None:
    log.critical("lease.lost", next="the process ends; another replica takes over")
    os._exit(EXIT_LOST)

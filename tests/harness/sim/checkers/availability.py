"""The liveness checker: a healthy quorum under continuous load commits promptly and keeps its clients."""

from collections import deque
from typing import TYPE_CHECKING, NoReturn

from harness.sim.checkers.base import Checker
from harness.sim.failure import Kind
from harness.sim.options import ELECTION_US
from harness.sim.sockets import DELAY_US

if TYPE_CHECKING:
    from harness.sim.load import LoadClient
    from harness.sim.machine import Machine

COMMIT_TIMEOUTS = 8
"""The number of election timeouts within which a healthy quorum must acknowledge a write.

A leader that cannot hear its followers takes two to step down, and a follower takes up to 1.8 to campaign. That leaves
room for two split votes.
"""
RECOVERY_TIMEOUTS = 4
"""The number of election timeouts that a recovery may take from the time for which a member keeps its clients."""
UNRENEWED_US_MAX = 2_000_000
"""How long a member with any tolerance keeps its clients beyond the grace period. See `front/limits.rs`."""


class Availability(Checker):
    """Checks two promises about the members of a healthy, connected quorum.

    1. One of them acknowledges a write within `COMMIT_TIMEOUTS` election timeouts of the previous write, or of the last
       change in any member's health.
    2. Each keeps a client connected, unless faults have cut that member off from a quorum for about a third of the
       client's session timeout, or for `UNRENEWED_US_MAX` (docs/design/sessions.md#a-member-without-grants).
    """

    def __init__(self) -> None:
        self._available: list[Machine] = []
        self._progress_us = 0
        self._sampled_us = 0
        self._closed_us: dict[Machine, int] = {}
        """When each machine last had a reason of its own to close all connections."""
        self._outages: dict[Machine, deque[tuple[int, int]]] = {}
        """For each machine, the (end, duration) of the intervals in which it was not part of a healthy quorum."""

    def health(self, available: list[Machine]) -> None:
        world, now_us = self.world, self.world.loop.now_us
        if available != self._available:
            world.log("available", " ".join(machine.name for machine in available) or "nobody")
            self._available, self._progress_us = available, now_us
        for machine in world.machines:
            if machine not in available:
                outage = (now_us, now_us - self._sampled_us)
                self._outages.setdefault(machine, deque()).append(outage)
        self._sampled_us = now_us
        if available and now_us - self._progress_us > COMMIT_TIMEOUTS * ELECTION_US:
            self.fail(
                f"{', '.join(machine.name for machine in available)} are healthy and connected, but have "
                f"acknowledged no write for {(now_us - self._progress_us) // 1000} ms"
            )

    def stopped(self, machine: Machine) -> None:
        self._closed_us[machine] = self.world.loop.now_us

    def replaced(self, machine: Machine) -> None:
        self._closed_us[machine] = self.world.loop.now_us

    def load_served(self, client: LoadClient) -> None:
        self._progress_us = self.world.loop.now_us

    def load_dropped(self, client: LoadClient, reason: str) -> None:
        machine, timeout_us = client.machine, client.timeout_ms * 1000
        installer = getattr(getattr(machine.node, "driver", None), "installer", None)
        # Installing a snapshot disconnects all clients. It happens often here, because simulated logs are short.
        was_closed = self.world.loop.now_us - self._closed_us.get(machine, 0) <= DELAY_US
        if not self._sampled_us or installer is None or installer.is_replacing or was_closed:
            return
        since_us = self.world.loop.now_us - timeout_us
        outage_us = sum(us for end_us, us in self._outages.get(machine, ()) if end_us > since_us)
        patience_us = min(timeout_us // 3, UNRENEWED_US_MAX, self.world.options.log_stall_ms * 1000)
        if outage_us + RECOVERY_TIMEOUTS * ELECTION_US < patience_us:
            self.fail(
                f"{machine.name} disconnected a client with a {client.timeout_ms} ms session, although it "
                f"lacked a healthy quorum for only {outage_us // 1000} ms: {reason}"
            )

    def fail(self, message: str) -> NoReturn:
        self.world.fail(Kind.LIVENESS, type(self).__name__, message)

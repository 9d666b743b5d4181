"""Checks that the session of a hung client expires exactly when documented, despite login backlogs.

Stalls and lost reports move the expiry too, so this checker is not in `CHECKERS`. It judges runs without such faults.

See docs/reference/guarantees.md#late-expiries.
"""

from dataclasses import dataclass

from harness.sim.checkers.base import Checker
from harness.sim.full_node import FullNode

POSTPONE_US = 5_000_000
POSTPONED_US_MAX = 30_000_000
"""The documented numbers are repeated here on purpose."""
EARLY_US = 100_000
"""The error of the checker's own times, which it learns from the client and by polling."""
LATE_US = 450_000
"""The time to carry out an expiry: a bucket of the timer wheel, a slow tick and a commit."""


@dataclass(slots=True)
class _Session:
    timeout_us: int
    silent_us: int
    due_us: int | None = None
    """When nothing kept the session any longer. A later backlog may still save it until its expiry is decided."""


class ExpiryTimes(Checker):
    """Checks that a silent session ends neither before nor after its timeout and its postponement have passed."""

    def __init__(self) -> None:
        self.sessions: dict[int, _Session] = {}
        """The silent sessions that still exist."""
        self._postponed_until_us = 0
        self._term: int | None = None

    def fell_silent(self, session: int, timeout_ms: int) -> None:
        """Record that a session has just had its last activity."""
        self.check()
        self.sessions[session] = _Session(timeout_ms * 1000, self.world.loop.now_us)

    def backlog_reported(self) -> None:
        """Record that a member has a login backlog now."""
        self._postponed_until_us = self.world.loop.now_us + POSTPONE_US

    def check(self) -> None:
        """Compare the leader's sessions with the rule. Call it at least every 50 ms."""
        leader, now_us = self.world.leader(), self.world.loop.now_us
        if leader is None or not isinstance(leader.node, FullNode):
            return
        if leader.node.core.term != self._term:
            self._term = leader.node.core.term
            for session in self.sessions.values():
                session.silent_us = now_us  # a new leader restarts every timeout
        live = {number for number, _, _ in leader.node.engine.sessions()}
        for number, session in tuple(self.sessions.items()):
            deadline_us = session.silent_us + session.timeout_us
            expiry_us = min(
                max(deadline_us, self._postponed_until_us), deadline_us + POSTPONED_US_MAX
            )
            if number not in live:
                if session.due_us is None and now_us < expiry_us - EARLY_US:
                    self.fail(f"session {number:x} expired {expiry_us - now_us} us too early")
                del self.sessions[number]
            elif now_us > expiry_us + LATE_US:
                self.fail(f"session {number:x} should have expired {now_us - expiry_us} us ago")
            elif now_us >= expiry_us - EARLY_US:
                session.due_us = expiry_us
            elif session.due_us is not None and now_us > session.due_us + LATE_US:
                session.due_us = None  # a backlog has saved it

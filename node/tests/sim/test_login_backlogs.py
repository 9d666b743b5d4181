"""Simulator tests of the expiries that a login backlog postpones. `ExpiryTimes` judges them.

See docs/design/sessions.md#login-backlogs.
"""

from collections.abc import Callable

import pytest
from tests.sim.scripted import SECOND_US, ScriptedWorld

from harness.faulty_files import Survival
from harness.sim.checkers.expiry_times import POSTPONE_US, POSTPONED_US_MAX, ExpiryTimes
from harness.sim.failure import SimFailure
from harness.sim.full_node import FullNode
from harness.sim.lock_clients import LockClient
from harness.sim.machine import Machine
from raftkeeper._engine import Engine

REPORT_EVERY_S = 0.5
"""How often an I/O thread reports a backlog."""

Report = Callable[[Engine, int], None]


class Storm:
    """An ensemble whose members report login backlogs, and whose clients hang."""

    def __init__(self, report: Report | None = None, *, voters: int = 3) -> None:
        self.world = ScriptedWorld(voters=voters)
        self.checker = ExpiryTimes()
        self.checker.world = self.world
        self._report = report or (lambda engine, now_us: engine.note_login_backlog(now_us))
        self._clients = 0

    def hang_client(self, machine: Machine, timeout_ms: int) -> None:
        """Open a session on a member, and never use it again."""
        self._clients += 1
        client = LockClient(self.world, f"hung {self._clients}", competes=False)
        client.machines, client.timeout_ms = [machine], timeout_ms
        client.start()
        client.hang()
        while not client.session:
            assert not client.disconnects
            self.world.wait(0.005)
        self.checker.fell_silent(client.session, timeout_ms)

    def run(self, seconds: float, backlog: Machine | None = None) -> None:
        """Let time pass, with a backlog at one member or none."""
        for _ in range(round(seconds / REPORT_EVERY_S)):
            if backlog is not None:
                assert isinstance(backlog.node, FullNode)
                self._report(backlog.node.engine, backlog.clock.now_us())
                self.checker.backlog_reported()
            for _ in range(10):
                self.world.wait(REPORT_EVERY_S / 10)
                self.checker.check()


def flood(storm: Storm, *, pause_s: float = 0) -> None:
    """Keep up a backlog for longer than it can keep a session."""
    world = storm.world
    storm.hang_client(world.running()[-1], 2_000)
    ends_us = world.loop.now_us + POSTPONED_US_MAX + 3 * SECOND_US
    while world.loop.now_us < ends_us:
        for machine in world.running():
            storm.run(1, machine)
            storm.run(pause_s)
    assert not storm.checker.sessions


@pytest.mark.parametrize("role", ["leader", "follower", "only member"])
def test_session_expires_when_the_backlog_has_ended(role: str) -> None:
    storm = Storm(voters=1 if role == "only member" else 3)
    world = storm.world
    storm.hang_client(world.running()[0], 1_000)
    storm.run(1.5, world.followers()[0] if role == "follower" else world.current_leader)
    assert storm.checker.sessions
    storm.run(POSTPONE_US / SECOND_US + 0.5)
    assert not storm.checker.sessions


@pytest.mark.slow
@pytest.mark.parametrize("pause_s", [0, 4])
def test_repeated_floods_keep_a_session_no_longer_than_the_bound(pause_s: float) -> None:
    flood(Storm(), pause_s=pause_s)


@pytest.mark.slow
def test_new_leader_learns_of_the_backlog() -> None:
    storm = Storm()
    world = storm.world
    survivors = world.followers()
    storm.hang_client(survivors[0], 2_000)
    world.current_leader.crash(Survival.LOST, "its clients start the storm")
    storm.run(4, survivors[0])
    storm.run(4, survivors[1])
    assert storm.checker.sessions
    storm.run(POSTPONE_US / SECOND_US + 0.5)
    assert not storm.checker.sessions


@pytest.mark.slow
def test_sessions_expire_on_time_under_random_backlogs() -> None:
    storm = Storm()
    world = storm.world
    rng = world.rng.stream("backlogs 2")
    for _ in range(8):
        storm.hang_client(rng.pick(world.running()), rng.between(1_000, 10_000))
        storm.run(rng.between(1, 4), rng.pick(world.running()))
        storm.run(rng.between(0, 7))


@pytest.mark.slow
@pytest.mark.parametrize(
    ("bug", "message"),
    [
        (lambda _engine, _now_us: None, "too early"),
        (lambda engine, now_us: engine.extend_sessions(now_us), "should have expired"),
    ],
    ids=["the backlog is ignored", "the backlog restarts every timeout"],
)
def test_injected_bug_is_detected(bug: Report, message: str) -> None:
    with pytest.raises(SimFailure, match=message):
        flood(Storm(bug, voters=1))

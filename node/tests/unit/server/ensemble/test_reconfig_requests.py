"""Tests that a reconfig request sent to any member is executed by the leader and gets exactly one response."""

from collections.abc import Callable

import pytest
from tests.unit.server.ensemble.fakes import FakeCore, RecordingLinks

from harness.memory_nodes import FakeClock
from raftkeeper.server.basics import limits
from raftkeeper.server.ensemble.reconfig_requests import ReconfigRequests
from raftkeeper.server.write_path.condition_waiters import ConditionWaiters


class ReconfigEngine:
    """A fake engine that supplies reconfig requests and records the responses."""

    def __init__(self) -> None:
        self.requests: list[tuple[int, bytes]] = []
        self.responses: list[tuple[int, int]] = []
        self.configs: list[bytes] = []

    def take_reconfigs(self) -> list[tuple[int, bytes]]:
        taken, self.requests = self.requests, []
        return taken

    def complete_reconfig(self, conn: int, code: int, now_us: int) -> None:
        self.responses.append((conn, code))

    def set_config(self, data: bytes) -> None:
        self.configs.append(data)


class Fixture:
    """The reconfig handler of member 1, a follower in a three-member ensemble that member 2 leads."""

    def __init__(self) -> None:
        self.engine = ReconfigEngine()
        self.core = FakeCore()
        self.core.follow(2, term=5)
        self.core.config_index = 3
        self.links = RecordingLinks()
        self.clock = FakeClock()
        self.waiters = ConditionWaiters()
        self.executed: list[tuple[bytes, Callable[[int], None]]] = []
        self.reconfigs = ReconfigRequests(
            engine=self.engine,  # type: ignore[arg-type]
            core=self.core,  # type: ignore[arg-type]
            clock=self.clock,
            links=self.links,
            waiters=self.waiters,
            schedule=lambda: None,
        )
        self.reconfigs.on_request = lambda body, reply: self.executed.append((body, reply))

    def request(self, *bodies: bytes) -> None:
        self.engine.requests = [(100 + position, body) for position, body in enumerate(bodies)]
        self.reconfigs.take_requests()


@pytest.fixture
def fixture() -> Fixture:
    return Fixture()


def test_forwarded_reconfig_responds_after_the_membership_is_published(
    fixture: Fixture,
) -> None:
    fixture.request(b"join")
    assert fixture.links.asks == [(2, 1, b"join")]
    fixture.reconfigs.on_reconfig_result(2, 1, 0, 7)
    fixture.waiters.check()
    assert fixture.engine.responses == []
    fixture.core.config_index = 7
    fixture.reconfigs.publish()
    fixture.waiters.check()
    assert fixture.engine.responses == [(100, 0)]
    assert fixture.executed == []


def test_rejected_reconfig_gets_exactly_one_response(fixture: Fixture) -> None:
    fixture.request(b"join")
    fixture.reconfigs.on_reconfig_result(3, 1, 8, 0)
    assert fixture.engine.responses == []
    fixture.reconfigs.on_reconfig_result(2, 1, 13, 0)
    fixture.reconfigs.on_reconfig_result(2, 1, 13, 0)
    assert fixture.engine.responses == [(100, -13)]


def test_forwarded_reconfig_fails_on_link_loss_or_timeout(fixture: Fixture) -> None:
    fixture.request(b"a")
    fixture.reconfigs.link_lost(3)
    assert fixture.engine.responses == []
    fixture.reconfigs.link_lost(2)
    assert fixture.engine.responses == [(100, -14)]
    fixture.request(b"b")
    fixture.reconfigs.tick()
    assert len(fixture.engine.responses) == 1
    fixture.clock.us += int(limits.RECONFIG_TIMEOUT_S * 1_000_000)
    fixture.reconfigs.tick()
    assert fixture.engine.responses[1:] == [(100, -14)]


def test_number_of_pending_forwarded_reconfig_requests_is_bounded(fixture: Fixture) -> None:
    fixture.request(*[b"x"] * (limits.RECONFIGS_FORWARDED_MAX + 1))
    assert len(fixture.links.asks) == limits.RECONFIGS_FORWARDED_MAX
    assert [code for _, code in fixture.engine.responses] == [-14]


def test_leader_executes_forwarded_and_local_requests(fixture: Fixture) -> None:
    fixture.core.lead(term=6)
    fixture.reconfigs.on_reconfig_request(3, 9, b"join")
    (body, reply) = fixture.executed[0]
    fixture.core.config_index = 8
    reply(0)
    assert (body, fixture.links.responses) == (b"join", [(3, 9, 0, 8)])
    fixture.request(b"own")
    fixture.executed[1][1](-8)
    assert fixture.engine.responses == [(100, -8)]


def test_follower_does_not_forward_a_forwarded_request(fixture: Fixture) -> None:
    fixture.reconfigs.on_reconfig_request(3, 9, b"join")
    assert fixture.links.responses == [(3, 9, 14, 3)]
    assert fixture.executed == []

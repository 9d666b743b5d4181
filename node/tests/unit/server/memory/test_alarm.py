"""Tests for the memory alarm, using three members with different capacities in simulated time."""

from collections.abc import Iterator
from unittest.mock import Mock

import pytest

from harness.frames import parse_responses
from harness.memory_nodes import TICK_US, Nodes, running_nodes
from raftkeeper.protocol import wire
from raftkeeper.raft import ChangeRejected, Promote, Remove, SetMembers
from raftkeeper.server.memory.alarm import read_alarm

REJECTED = -1


@pytest.fixture
def nodes() -> Iterator[Nodes]:
    """Run three members. Member 1 is the leader, and member 3 has the least capacity."""
    with running_nodes(3) as running:
        for node, capacity in zip(running.all, (900_000, 500_000, 100_000), strict=True):
            node.driver.memory_alarm.capacity_bytes = capacity
        run(running)
        yield running


def run(nodes: Nodes, ticks: int = 10) -> None:
    for _ in range(ticks):
        for node in nodes.all:
            node.clock.us += TICK_US
            node.loop.pass_time()
        nodes.settle()


def write(nodes: Nodes, op: int, bodies: list[bytes]) -> list[int]:
    """Pipeline requests in a new session on member 1, and return the error codes received so far."""
    node = nodes.leader
    conn = node.connect()
    run(nodes, 3)
    node.responses.clear()
    node.feed(
        conn, b"".join(wire.request_frame(xid, op, body) for xid, body in enumerate(bodies, 1))
    )
    run(nodes)
    return [reply.error for reply in parse_responses(b"".join(node.responses))]


def create(nodes: Nodes, numbers: range) -> list[int]:
    return write(nodes, wire.CREATE, [wire.create_body(f"/{n}", bytes(10_000)) for n in numbers])


def levels(nodes: Nodes) -> set[str]:
    return {read_alarm(node.engine).level for node in nodes.all if not node.driver.runner.stopped}


def test_member_with_the_least_capacity_determines_the_memory_limit(
    nodes: Nodes,
) -> None:
    assert create(nodes, range(8)) == [0] * 8
    assert levels(nodes) == {"warning"}
    assert create(nodes, range(8, 20)) == [0] * 2 + [REJECTED] * 10
    assert levels(nodes) == {"alarm"}
    assert write(nodes, wire.DELETE, [wire.delete_body("/0")]) == [0]
    assert create(nodes, range(1)) == [0]
    assert len({node.engine.digest() for node in nodes.all}) == 1


def test_stopped_member_limits_ensemble_capacity_until_it_is_removed(nodes: Nodes) -> None:
    """A new leader must keep the memory limit, even though the stopped member never reported to it."""
    create(nodes, range(11))
    nodes.all[2].driver.runner.stop()
    nodes.leader.core.transfer(2)
    run(nodes, 60)
    core = nodes.all[1].core
    assert (core.leader_id, levels(nodes)) == (2, {"alarm"})
    core.change(Remove(3), core.config_index)
    run(nodes)
    assert levels(nodes) == {"ok"}


def test_memory_pressure_on_one_member_raises_the_alarm(
    nodes: Nodes,
) -> None:
    nodes.all[1].driver.memory_alarm.under_pressure = True
    run(nodes)
    assert create(nodes, range(1)) == [REJECTED]
    index = nodes.leader.core.last_index
    run(nodes, 60)
    assert nodes.leader.core.last_index == index
    nodes.all[1].driver.runner.stop()
    run(nodes, 60)
    assert create(nodes, range(1)) == [0]


def demote(nodes: Nodes, member: int) -> None:
    core = nodes.leader.core
    core.change(
        SetMembers(core.membership.voters - {member}, frozenset({member})), core.config_index
    )
    run(nodes)


def test_small_learner_stops_alone_and_resumes_with_more_memory(nodes: Nodes) -> None:
    leader, _, learner = nodes.all
    demote(nodes, 3)
    assert create(nodes, range(9)) == [0] * 9
    assert learner.driver.serving.is_set()
    assert create(nodes, range(9, 11)) == [0] * 2
    held = learner.core.last_index
    assert create(nodes, range(11, 30)) == [0] * 19
    assert (learner.core.last_index, learner.driver.serving.is_set()) == (held, False)
    assert "can hold a state of 97.7 KiB" in learner.driver.serving_gate.out_of_memory
    assert "member 3 can hold" in leader.driver.memory_alarm.why_not_promote(3)

    learner.driver.memory_alarm.capacity_bytes = 400_000
    run(nodes, 60)
    assert learner.driver.serving.is_set()
    assert learner.engine.digest() == leader.engine.digest()
    assert not leader.driver.memory_alarm.why_not_promote(3)
    leader.core.change(Promote(3), leader.core.config_index)
    run(nodes)
    assert read_alarm(leader.engine).state_limit_bytes == 400_000


def test_learner_is_not_promoted_before_it_has_skipped_a_state_that_does_not_fit(
    nodes: Nodes, monkeypatch: pytest.MonkeyPatch
) -> None:
    """As a voter it would apply those entries, and could run out of memory while the quorum depends on it."""
    leader, _, learner = nodes.all
    fetch = Mock()
    monkeypatch.setattr(learner.driver.links, "fetch_snapshot", fetch, raising=False)
    demote(nodes, 3)
    create(nodes, range(11))
    create(nodes, range(11, 30))
    write(nodes, wire.DELETE, [wire.delete_body(f"/{n}") for n in range(30)])
    run(nodes, 60)
    fetch.assert_called_once()
    with pytest.raises(ChangeRejected, match="not caught up"):
        leader.core.change(Promote(3), leader.core.config_index)


def test_learner_as_large_as_the_voters_serves_during_the_alarm(nodes: Nodes) -> None:
    demote(nodes, 2)
    nodes.all[1].driver.memory_alarm.capacity_bytes = 100_000
    assert REJECTED in create(nodes, range(20))
    assert nodes.all[1].driver.serving.is_set()
    assert not nodes.leader.driver.memory_alarm.why_not_promote(2)


def test_learner_under_memory_pressure_stops_alone(nodes: Nodes) -> None:
    demote(nodes, 2)
    learner = nodes.all[1].driver
    for under_pressure in (True, False):
        learner.memory_alarm.under_pressure = under_pressure
        run(nodes)
        assert levels(nodes) == {"ok"}
        assert learner.serving.is_set() != under_pressure
        assert bool(nodes.leader.driver.memory_alarm.why_not_promote(2)) == under_pressure


def test_writes_pause_while_the_snapshot_backlog_is_too_large(nodes: Nodes) -> None:
    """A write during a snapshot keeps a copy of the old znode, so unlimited writes could double memory use."""
    create(nodes, range(9))
    engine = nodes.leader.engine
    engine.limit_snapshot_backlog(25_000)
    engine.snapshot_begin()
    sets = [wire.set_body(f"/{n}", b"x") for n in range(9)]
    assert write(nodes, wire.SET_DATA, sets) == [0] * 3
    while engine.snapshot_next(100_000):
        pass
    run(nodes)
    assert len(parse_responses(b"".join(nodes.leader.responses))) == 9

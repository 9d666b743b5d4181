"""Tests of how soon a new ensemble has a leader, and of how little an idle one does."""

from collections import Counter
from typing import Any

import pytest
from tests.sim.scripted import SECOND_US, ScriptedWorld

from harness.faulty_files import Survival
from harness.sim import full_node
from harness.sim.observers import ObservedTransport
from raftkeeper.server.settings.config import Config


@pytest.fixture
def world(monkeypatch: pytest.MonkeyPatch) -> ScriptedWorld:
    """Return an ensemble with the default timing, one election timeout after its start."""
    monkeypatch.setattr(full_node, "TICK_US", Config().ensemble.tick_ms * SECOND_US // 1000)
    return ScriptedWorld()


def test_start_and_exit_of_the_leader_do_not_wait_for_the_election_timeout(
    world: ScriptedWorld,
) -> None:
    world.current_leader.crash(Survival.KILLED, "test")
    world.wait(0.3)
    assert world.leader()


def test_early_campaign_of_a_restarted_member_does_not_disturb_the_leader(
    world: ScriptedWorld,
) -> None:
    node: Any = world.current_leader.node
    term = node.core.term
    for follower in world.followers():
        follower.crash(Survival.KILLED, "test")
        follower.start()
        world.current_leader.stall(700_000)
        world.wait(2)
    assert node.core.term == term


def test_idle_ensemble_renews_its_leases_without_extra_heartbeats(
    world: ScriptedWorld, monkeypatch: pytest.MonkeyPatch
) -> None:
    world.wait(1)
    sent: Counter[str] = Counter()
    send = ObservedTransport.send

    def count(transport: ObservedTransport, message: Any) -> None:
        sent[type(message).__name__] += 1
        send(transport, message)

    monkeypatch.setattr(ObservedTransport, "send", count)
    world.wait(10)
    assert sent == pytest.approx({"Heartbeat": 200, "HeartbeatReply": 200}, abs=4)
    nodes: list[Any] = [machine.node for machine in world.machines]
    assert not any(node.engine.read_only for node in nodes)

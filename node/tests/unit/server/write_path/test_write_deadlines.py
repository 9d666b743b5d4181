"""Tests of when members and leaders discard writes that have waited. No tick runs, as after a pause."""

from types import SimpleNamespace
from typing import Any

import pytest
from tests.unit.server.ensemble.test_peering import Fixture

from raftkeeper.server.driver.peer_message_handler import PeerMessageHandler
from raftkeeper.server.interfaces import ForwardedBatch, ReconfigRequest

PATIENCE_US = 3_500_000


@pytest.fixture
def leader() -> Fixture:
    fixture = Fixture()
    fixture.core.lead(term=5)
    fixture.peering.sync_role()
    return fixture


@pytest.fixture
def follower() -> Fixture:
    """Return a follower that has forwarded one batch."""
    fixture = Fixture()
    fixture.core.follow(2, term=5)
    fixture.peering.sync_role()
    assert fixture.propose(b"old")
    fixture.links.batches.clear()
    return fixture


def test_leader_accepts_batches_only_shortly_after_a_contact(leader: Fixture) -> None:
    leader.clock.us += PATIENCE_US - 1
    assert leader.peering.on_batch(2, ForwardedBatch(5, 1, b"a"))
    leader.clock.us += 1
    assert not leader.peering.on_batch(2, ForwardedBatch(5, 2, b"b"))
    assert leader.links.dropped == [2]
    leader.peering.link_up(2)
    assert leader.peering.on_batch(2, ForwardedBatch(5, 1, b"a"))


@pytest.mark.parametrize("is_in_batch", [False, True])
@pytest.mark.parametrize(("age_us", "is_accepted"), [(0, True), (PATIENCE_US, False), (-1, False)])
def test_only_the_echo_of_a_recent_grant_is_a_contact(
    leader: Fixture, age_us: int, is_accepted: bool, is_in_batch: bool
) -> None:
    leader.clock.us += 10 * PATIENCE_US
    granted_us = leader.clock.us - age_us
    leader.peering.on_echo(2, 4, leader.clock.us)  # for another term
    leader.peering.on_echo(2, 5, 0 if is_in_batch else granted_us)
    batch = ForwardedBatch(5, 1, b"a", granted_us if is_in_batch else 0)
    assert leader.peering.on_batch(2, batch) == is_accepted


def test_leader_does_not_propose_batches_that_expired_in_its_queue(leader: Fixture) -> None:
    assert leader.peering.on_batch(2, ForwardedBatch(5, 1, b"a"))
    leader.clock.us += PATIENCE_US
    assert not leader.propose()
    assert leader.links.dropped == [2]


def test_leader_does_not_propose_its_own_writes_after_its_lease(leader: Fixture) -> None:
    leader.engine.queued.append((1, b"batched"))
    leader.engine.leases_end_us = leader.clock.us
    assert not leader.propose(b"not batched yet")


def test_leader_ignores_a_late_reconfig_request(leader: Fixture) -> None:
    executed: list[int] = []
    driver: Any = SimpleNamespace(
        runner=SimpleNamespace(guarded=lambda step, *arguments: step(*arguments)),
        core=leader.core,
        clock=leader.clock,
        peering=leader.peering,
        reconfigs=SimpleNamespace(
            on_reconfig_request=lambda _, number, __: executed.append(number)
        ),
    )
    for number in (1, 2):
        PeerMessageHandler(driver).on_control(2, ReconfigRequest(number, b""))
        leader.clock.us += PATIENCE_US
    assert executed == [1]


def test_follower_resends_nothing_after_its_lease(follower: Fixture) -> None:
    follower.engine.leases_end_us = follower.clock.us
    follower.core.follow(3, term=6)
    follower.peering.sync_role()
    assert follower.links.batches == []
    assert follower.links.dropped == [2], "the link to the former leader may still hold the batch"


def test_writes_do_not_wait_for_a_snapshot_to_be_installed(follower: Fixture) -> None:
    follower.peering.allow_own_batches(allowed=False)
    assert not follower.propose(b"from a closing socket")
    follower.peering.allow_own_batches(allowed=True)
    assert not follower.propose()


def test_follower_echoes_a_grant_only_in_its_term(follower: Fixture) -> None:
    follower.peering.deadlines.granted_us = 77
    follower.propose(b"new")
    follower.core.follow(3, term=6)
    follower.peering.sync_role()
    assert [batch.granted_us for _, batch in follower.links.batches] == [77, 0, 0]


def test_old_echo_does_not_undo_a_later_contact(leader: Fixture) -> None:
    leader.clock.us += 10 * PATIENCE_US
    leader.peering.link_up(2)
    leader.peering.on_echo(2, 5, 1)
    assert leader.peering.on_batch(2, ForwardedBatch(5, 1, b"a", 1))


def test_silent_member_without_batches_keeps_its_link(leader: Fixture) -> None:
    leader.clock.us += PATIENCE_US
    leader.peering.deadlines.check(leader.clock.us)
    assert leader.links.dropped == []

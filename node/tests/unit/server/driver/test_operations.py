"""Tests that administrative operations complete when they take effect, or else time out."""

import asyncio
from collections.abc import Callable
from types import SimpleNamespace
from typing import Any

import pytest
from tests.unit.server.ensemble.fakes import FakeCore

from harness.polling import TIMEOUT_S
from raftkeeper.raft import Membership, NotLeader
from raftkeeper.server.driver.operations import Operations
from raftkeeper.server.write_path.condition_waiters import ConditionWaiters


class FakeDriver:
    def __init__(self) -> None:
        self.core: Any = FakeCore()
        self.waiters = ConditionWaiters()
        self.barriers = self
        self.engine = self
        self.leader_placement = SimpleNamespace(drained=False)
        self.draining = False
        self.clients_left = 0
        self.scheduled = 0
        self.runner = self
        self.asked: list[Callable[[bool], None]] = []
        self.undrained = False
        self.core.change = self.change
        self.core.config_index = 5

    def schedule(self) -> None:
        self.scheduled += 1

    def start(self, on_passed: Callable[[bool], None]) -> None:
        self.asked.append(on_passed)

    def drain(self, count: int) -> int:
        return 2

    def undrain(self) -> None:
        self.undrained = True

    def change(self, change: object, config_index: int) -> int:
        self.core.config_index = 11
        self.core.membership = Membership.of(voters=[1, 2], outgoing=[1, 2, 3])
        return 11


@pytest.fixture
def driver() -> FakeDriver:
    return FakeDriver()


def operations(driver: FakeDriver) -> Operations:
    return Operations(driver)  # type: ignore[arg-type]


async def test_membership_change_completes_only_after_the_final_config_commits(
    driver: FakeDriver,
) -> None:
    change: Any = object()
    task = asyncio.ensure_future(operations(driver).change(change, 5, timeout_s=TIMEOUT_S))
    await asyncio.sleep(0)
    driver.core.commit_index = 11
    driver.waiters.check()
    await asyncio.sleep(0)
    assert not task.done()
    driver.core.membership = Membership.of(voters=[1, 2])
    driver.core.config_index = 12
    driver.waiters.check()
    await asyncio.sleep(0)
    assert not task.done()
    driver.core.commit_index = 12
    driver.waiters.check()
    assert await task == 12


async def test_overwritten_membership_change_raises_not_leader(
    driver: FakeDriver,
) -> None:
    change: Any = object()
    task = asyncio.ensure_future(operations(driver).change(change, 5, timeout_s=TIMEOUT_S))
    await asyncio.sleep(0)
    driver.core.membership = Membership.of(voters=[1, 2, 3])
    driver.core.config_index = 5
    driver.core.follow(2, term=9)
    driver.core.terms[11] = 9
    driver.core.commit_index = 12
    driver.waiters.check()
    with pytest.raises(NotLeader):
        await task


async def test_timed_out_membership_change_leaves_no_pending_waiter(driver: FakeDriver) -> None:
    change: Any = object()
    with pytest.raises(TimeoutError):
        await operations(driver).change(change, 5, timeout_s=0.01)
    driver.waiters.check()
    assert driver.waiters.waiting == []


async def test_leadership_transfer_waits_for_the_new_leader(
    driver: FakeDriver,
) -> None:
    driver.core.lead(3)
    task = asyncio.ensure_future(operations(driver).transfer(2, timeout_s=TIMEOUT_S))
    await asyncio.sleep(0)
    assert driver.core.transfers == [2]
    for leader, done in ((0, False), (2, True)):
        driver.core.follow(leader, 4)
        driver.waiters.check()
        await asyncio.sleep(0)
        await asyncio.sleep(0)
        assert task.done() is done
    assert await task == 2


async def test_failed_read_barrier_raises_not_leader(driver: FakeDriver) -> None:
    passing = asyncio.ensure_future(operations(driver).barrier(timeout_s=TIMEOUT_S))
    failing = asyncio.ensure_future(operations(driver).barrier(timeout_s=TIMEOUT_S))
    await asyncio.sleep(0)
    driver.asked[0](True)
    driver.asked[1](False)
    await passing
    with pytest.raises(NotLeader):
        await failing


async def test_drain_marks_the_member_as_draining_and_undrain_reverts_it(
    driver: FakeDriver,
) -> None:
    assert await operations(driver).drain(leadership=True, timeout_s=0.01) == 2
    assert (driver.draining, driver.leader_placement.drained) == (True, True)
    driver.clients_left = 0
    operations(driver).undrain()
    assert (driver.draining, driver.undrained, driver.leader_placement.drained) == (
        False,
        True,
        False,
    )


async def test_leader_keeps_leadership_when_only_its_clients_are_drained(
    driver: FakeDriver,
) -> None:
    assert await operations(driver).drain(leadership=False, timeout_s=0.01) == 2
    assert (driver.draining, driver.leader_placement.drained) == (True, False)

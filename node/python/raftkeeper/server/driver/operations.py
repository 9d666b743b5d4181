"""Awaitable administrative operations: membership changes, leadership transfer, barriers and draining.

A TimeoutError means that the outcome is unknown; the operation may still complete.
"""

import asyncio
from collections import deque
from collections.abc import Callable
from dataclasses import dataclass, replace

from raftkeeper.raft import NO_MEMBER, Change, MemberId, NotLeader
from raftkeeper.server.basics import limits
from raftkeeper.server.driver.driver import Driver


@dataclass(frozen=True, slots=True)
class ShedRound:
    """The record of one request to disconnect clients for load balancing."""

    number: int
    """The sequence number of this request within the process, starting at 1."""
    age_ms: int
    shed: int
    imbalance: int
    """The caller's measure of the connection imbalance before shedding. The node only stores and reports it."""


class Operations:
    """Runs administrative operations on behalf of the admin API. It must be used on the event loop's thread."""

    def __init__(self, driver: Driver) -> None:
        self._driver = driver
        self._shed_rounds: deque[tuple[int, ShedRound]] = deque(maxlen=limits.SHED_ROUNDS_KEPT)
        """The recent requests to disconnect clients for load balancing, each with the time at which it ran."""

    async def change(self, change: Change, config_index: int, *, timeout_s: float) -> int:
        """Change the membership, and wait until the change is committed and any joint consensus has ended.

        Args:
            change: The change to make.
            config_index: Index of the membership that the caller expects to be current.
            timeout_s: How long to wait for the commit.

        Returns:
            The index of the resulting membership.

        Raises:
            NotLeader: This member is not the leader, or a new leader overwrote the entry. Nothing
                changed.
            ChangeRejected: The change is invalid or cannot be made now. Nothing changed.
            TimeoutError: The outcome is unknown.
        """
        core = self._driver.core
        index = core.change(change, config_index)
        term = core.term
        self._driver.runner.schedule()

        def is_lost() -> bool:
            return core.commit_index >= index and core.term_at(index) not in {term, None}

        def done() -> bool:
            is_final = not core.membership.is_joint
            return is_lost() or (is_final and core.commit_index >= max(index, core.config_index))

        await self.wait(done, timeout_s)
        if is_lost():
            raise NotLeader(core.leader_id)
        return core.config_index

    async def transfer(self, to: MemberId, *, timeout_s: float) -> MemberId:
        """Transfer leadership and wait for a new leader.

        Args:
            to: The target member, or 0 to choose the best one.
            timeout_s: How long to wait for the new leader.

        Returns:
            The ID of the new leader.

        Raises:
            NotLeader: This member is not the leader.
            TransferRejected: The target cannot take over.
            TimeoutError: No other member became the leader in time.
        """
        core = self._driver.core
        core.transfer(to)
        self._driver.runner.schedule()
        me = core.config.member_id
        await self.wait(lambda: core.leader_id not in {me, NO_MEMBER}, timeout_s)
        return core.leader_id

    async def barrier(self, *, timeout_s: float) -> None:
        """Wait until this member has applied everything that was committed before the call.

        Raises:
            NotLeader: No leader confirmed the barrier.
            TimeoutError: The barrier did not complete in time.
        """
        result: asyncio.Future[bool] = asyncio.get_running_loop().create_future()

        def on_passed(passed: bool) -> None:  # noqa: FBT001  called positionally
            if not result.done():
                result.set_result(passed)

        self._driver.barriers.start(on_passed)
        self._driver.runner.schedule()
        async with asyncio.timeout(timeout_s):
            if not await result:
                raise NotLeader(self._driver.core.leader_id)

    async def drain(self, *, leadership: bool, timeout_s: float) -> int:
        """Reject new clients and gradually disconnect existing ones, until `undrain` is called.

        Args:
            leadership: Also transfer leadership away if another member can take it.
            timeout_s: How long to wait for the clients to leave. Draining continues afterwards.

        Returns:
            The number of clients still connected.
        """
        driver = self._driver
        driver.draining = True
        driver.leader_placement.drained = leadership
        driver.clients_left = driver.engine.drain(0)
        driver.runner.schedule()
        try:
            await self.wait(lambda: driver.clients_left == 0, timeout_s)
        except TimeoutError:
            pass  # draining continues in the background
        return driver.clients_left

    def undrain(self) -> None:
        """Accept clients again, and make this member eligible for leadership again."""
        self._driver.draining = self._driver.leader_placement.drained = False
        self._driver.engine.undrain()

    def shed(self, count: int, imbalance: int, expected_round: int | None) -> int:
        """Disconnect up to `count` clients so that they move to other members, and return how many.

        Each call that takes effect is a load-balancing round, numbered from 1. If `expected_round` is
        given and differs from the number that this call would get, disconnect no clients and return 0.
        """
        driver, rounds = self._driver, self._shed_rounds
        number = rounds[-1][1].number + 1 if rounds else 1
        if expected_round not in {None, number}:
            return 0
        shed = driver.engine.shed(count)
        rounds.append((driver.clock.now_us(), ShedRound(number, 0, shed, imbalance)))
        driver.runner.schedule()
        return shed

    def shed_rounds(self) -> list[ShedRound]:
        """Return the recent requests to disconnect clients for load balancing, oldest first."""
        now_us = self._driver.clock.now_us()
        return [replace(done, age_ms=(now_us - at_us) // 1000) for at_us, done in self._shed_rounds]

    async def wait(self, done: Callable[[], bool], timeout_s: float) -> None:
        """Wait until `done` returns True, checking whenever Raft makes progress. Raise TimeoutError on timeout."""
        future: asyncio.Future[None] = asyncio.get_running_loop().create_future()

        def finish() -> None:
            if not future.done():
                future.set_result(None)

        self._driver.waiters.add(lambda: future.done() or done(), finish)
        self._driver.runner.schedule()
        async with asyncio.timeout(timeout_s):
            await future

"""Injects faults at every step of a simulated cutover. `cutover.py` states the assumptions.

See docs/design/migration.md#the-fence.
"""

import asyncio
import socket
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import replace
from functools import partial
from itertools import product

import pytest
from tests.model.cutover import (
    LOST_WRITE,
    STOPPED_LATER,
    SUPERSEDED,
    TWO_HOLDERS,
    Cutover,
    Fault,
    Scenario,
    Stop,
)
from tests.model.zab import Violation

from harness.sim.rng import RandomStream
from raftkeeper.client.errors import ClientError
from raftkeeper.migration.takeover.fence import Fence

HONEST = (Stop.HONEST,) * 3
NEVER_COMPLETES = "the migration never completes"
LIES = (Stop.EARLY, Stop.MISSES_ONE, Stop.LIES, Stop.QUEUED, Stop.SUPERVISED)
NETWORK: list[Fault] = [Cutover.slow_links, Cutover.freeze_links, Cutover.reset_links]
ELECTIONS: list[Fault] = [Cutover.isolate_leader, Cutover.elect_again]
VOTERS = [3, *(pytest.param(size, marks=pytest.mark.slow) for size in (4, 5))]


def crashes(voters: int) -> list[Fault]:
    servers = [partial(Cutover.crash_server, number=n) for n in range(1, voters + 1)]
    return [Cutover.crash_tool, Cutover.interrupt_tool, Cutover.lose_target, *servers]


def stop_at(position: int, behavior: Stop) -> tuple[Stop, Stop, Stop]:
    first, second, third = (behavior if at == position else Stop.HONEST for at in range(3))
    return first, second, third


def at_every_step(base: Scenario, faults: Iterable[Fault]) -> Iterator[Scenario]:
    steps = Cutover(Scenario(base.voters)).run().steps
    for fault, step in product(faults, range(1, steps + 1)):
        yield replace(base, faults=((step, fault),))


def violations(scenarios: Iterable[Scenario]) -> Iterator[str]:
    for scenario in scenarios:
        try:
            Cutover(scenario).run()
        except Violation as violation:
            yield f"{violation}: {scenario}"


@pytest.mark.parametrize("voters", [3, 4, 5, 7])
@pytest.mark.parametrize("stops", [HONEST, (Stop.SLOW,) * 3], ids=["quick", "slow"])
def test_first_attempt_succeeds_without_faults(voters: int, stops: tuple[Stop, Stop, Stop]) -> None:
    run = Cutover(Scenario(voters, stops=stops)).run()
    assert (run.outcomes, run.zab.snapshots) == ([""], 1)
    assert len(run.zab.acknowledged) > 10


@pytest.mark.parametrize("voters", VOTERS)
def test_any_fault_at_any_step_is_safe(voters: int) -> None:
    faults = [*crashes(voters), *NETWORK, *ELECTIONS]
    assert next(violations(at_every_step(Scenario(voters), faults)), None) is None


@pytest.mark.parametrize("behavior", [Stop.HANGS, Stop.FAILS, Stop.LIES])
@pytest.mark.parametrize("position", range(3))
def test_bad_stop_command_aborts_and_restores_the_source(behavior: Stop, position: int) -> None:
    run = Cutover(Scenario(3, stops=stop_at(position, behavior))).run()
    reason = {
        Stop.HANGS: f"stopping server.{position + 1} took more than",
        Stop.FAILS: "the stop command failed",
        Stop.LIES: ("still running", "still commits writes", "connection to close")[position],
    }[behavior]
    assert reason in run.outcomes[0]
    assert "The source serves again" in run.outcomes[0]


def test_slow_link_does_not_hide_a_follower_that_was_not_stopped() -> None:
    scenarios = at_every_step(Scenario(3, stops=stop_at(1, Stop.LIES)), [Cutover.slow_links])
    assert next(violations(scenarios), None) is None


def test_slow_disk_does_not_hide_a_follower_that_was_not_stopped() -> None:
    run = Cutover(Scenario(3, ((1, Cutover.slow_disks),), stop_at(1, Stop.LIES))).run()
    assert "still commits writes" in run.outcomes[0]


def test_commit_of_the_marker_alone_aborts_the_cutover() -> None:
    class SeesTheMarkerCommit(Fence):
        async def _check_no_quorum(self, marker: int, until: float) -> None:
            self._witnesses[0].role.committed = marker
            await super()._check_no_quorum(marker, until)

    with pytest.raises(Violation, match=f"{NEVER_COMPLETES}.*still commits writes"):
        Cutover(Scenario(3, fence=SeesTheMarkerCommit)).run()


def test_cutover_waits_for_an_observer_that_lags_behind_the_witness() -> None:
    for scenario in at_every_step(Scenario(3), [Cutover.slow_observer]):
        assert Cutover(scenario).run().outcomes == [""], scenario


def test_superseded_tool_reports_neither_a_release_nor_a_restored_source() -> None:
    scenarios = at_every_step(Scenario(3), [Cutover.supersede_tool])
    assert {Cutover(scenario).run().outcomes[0] for scenario in scenarios} == {"", SUPERSEDED}


@pytest.mark.parametrize("link", [-2, -1], ids=["observer", "witness"])
def test_link_that_broke_earlier_is_not_proof_that_the_leader_stopped(link: int) -> None:
    class LosesLink(Fence):
        async def _stop_leader(self) -> None:
            if not run.outcomes:
                run.tool.handlers[link].reset()
                await asyncio.sleep(0.01)
            await super()._stop_leader()

    run = Cutover(Scenario(3, stops=stop_at(2, Stop.LIES), fence=LosesLink))
    assert "stopping server.3 failed: the leader closed the connection" in run.run().outcomes[0]


def test_cutover_does_not_start_while_a_voter_is_down() -> None:
    scenarios = at_every_step(Scenario(3), [partial(Cutover.crash_server, number=1)])
    outcomes = (Cutover(scenario).run().outcomes[0] for scenario in scenarios)
    assert any(
        "the preflight failed" in one and "zk-1:2181 (not serving)" in one for one in outcomes
    )


@pytest.mark.slow
@pytest.mark.parametrize(
    ("voters", "behavior"),
    [*((3, one) for one in (Stop.SLOW, Stop.EARLY, Stop.LIES)), (5, Stop.MISSES_ONE)],
)
def test_bad_stop_command_with_a_crash_at_any_step_is_safe(voters: int, behavior: Stop) -> None:
    faults = [*crashes(voters), Cutover.slow_links]
    for stops in (stop_at(position, behavior) for position in range(3)):
        assert next(violations(at_every_step(Scenario(voters, stops=stops), faults)), None) is None


@pytest.mark.slow
def test_random_pairs_of_faults_are_safe() -> None:
    rng = RandomStream(31)

    def draw() -> Scenario:
        voters = rng.between(3, 5)
        faults = [*crashes(voters), *NETWORK, *ELECTIONS]
        pair = tuple((rng.between(1, 60), rng.pick(faults)) for _ in range(2))
        truthful = [one for one in Stop if one not in LIES]
        return Scenario(voters, pair, stop_at(rng.below(3), rng.pick(truthful)))

    assert next(violations(draw() for _ in range(500)), None) is None


@pytest.mark.parametrize("voters", [3, 5])
@pytest.mark.parametrize(
    ("behavior", "reason"),
    [
        (Stop.SUPERVISED, "runs again"),
        (Stop.QUEUED, "still running"),
        (Stop.MISSES_ONE, "still running"),
        (Stop.SLOW, "syncLimit allows 8 s"),
    ],
)
def test_rehearsal_refuses_while_the_source_has_its_quorum(
    voters: int, behavior: Stop, reason: str
) -> None:
    run = Cutover(Scenario(voters, stops=(behavior,) * 3, sync_limit_ms=8000)).run()
    assert reason in run.outcomes[0]
    assert "The source serves again" in run.outcomes[0]
    assert {peer.epoch for peer in run.zab.peers.values()} == {1}


@pytest.mark.parametrize(
    ("scenario", "reason"),
    [
        (
            Scenario(3, missed=(2,)),
            "lead to the target: zk-2:2181: ZooKeeper still answers. Correct",
        ),
        (Scenario(3, missed=(1, 2, 3)), "pass those to --route"),
        (Scenario(3, missed=(2,), session_limit_s=3), "do not lead to the target"),
        (Scenario(3, switch_s=14, session_limit_s=9), "the switch took 14.0 s"),
        (Scenario(3, switch_s=14, session_limit_s=9, missed=(2,)), "the switch took 14.0 s"),
        (
            Scenario(3, stops=(Stop.SLOW,) * 3, switch_s=6, session_limit_s=15),
            "without a server for 16.0 s",
        ),
    ],
)
def test_bad_switch_is_undone_while_the_source_has_its_quorum(
    scenario: Scenario, reason: str
) -> None:
    run = Cutover(scenario).run()
    assert reason in run.outcomes[0]
    assert "The source serves again" in run.outcomes[0]
    assert {peer.epoch for peer in run.zab.peers.values()} == {1}


def test_slow_probe_counts_against_the_sessions() -> None:
    class ProbesSlowly(Fence):
        async def _switch(self) -> None:
            self._clients.check_routes = lambda _: asyncio.sleep(10)
            await super()._switch()

    with pytest.raises(Violation, match=f"{NEVER_COMPLETES}.*the switch took 10.0 s"):
        Cutover(Scenario(3, fence=ProbesSlowly, session_limit_s=9)).run()


def test_switch_may_take_effect_late_and_does_not_count_against_the_sync_limit() -> None:
    scenario = Scenario(3, switch_s=5, propagation_s=5, sync_limit_ms=4000, session_limit_s=29)
    assert Cutover(scenario).run().outcomes == [""]


def test_queued_stop_that_follows_an_abort_is_undone() -> None:
    scenario = Scenario(3, stops=stop_at(1, Stop.QUEUED))
    assert "The source serves again" in Cutover(scenario).run().outcomes[0]
    with pytest.raises(Violation, match=STOPPED_LATER):
        Cutover(replace(scenario, stops=stop_at(0, Stop.QUEUED), watch_s=0)).run()


def test_supervisor_that_is_slower_than_the_watch_loses_writes() -> None:
    """The fence assumes that this does not happen."""
    with pytest.raises(Violation, match=LOST_WRITE):
        Cutover(Scenario(3, stops=(Stop.SUPERVISED,) * 3, watch_s=0.5)).run()


def test_stalled_disks_lose_writes_only_if_a_later_stop_lies() -> None:
    """The fence assumes that a follower which was not stopped acknowledges within the wait."""

    def stall_disks(run: Cutover) -> None:
        # The marker commits after the check, and the leader dies before that news reaches the tool.
        run.zab.fsync_us = 135_000
        run.zab.link_delay_us = 20_000

    assert next(violations(at_every_step(Scenario(3), [stall_disks])), None) is None
    scenarios = at_every_step(Scenario(3, stops=stop_at(1, Stop.LIES)), [stall_disks])
    assert any(LOST_WRITE in found for found in violations(scenarios))


@pytest.mark.slow
@pytest.mark.parametrize("behavior", [Stop.LIES, Stop.QUEUED, Stop.SUPERVISED])
def test_bad_first_stop_with_an_election_at_any_step_is_safe(behavior: Stop) -> None:
    scenarios = at_every_step(Scenario(3, stops=stop_at(0, behavior)), ELECTIONS)
    assert next(violations(scenarios), None) is None


class StopsAllFollowersAtOnce(Fence):
    async def _stop_spare_followers(self) -> None:
        pass

    async def _stop_needed_followers(self) -> None:
        await self._source.control.stop([*self._spare, *self._needed])


class NoFirstMarker(Fence):
    async def _confirm_leader(self) -> float:
        return 0


class DialsAfterTheMarker(Fence):
    async def _attach_witnesses(self, sockets: Sequence[socket.socket]) -> None:
        await super()._attach_witnesses([await self._dial() for _ in sockets])


class KeepsTheQuorum(Fence):
    async def _stop_needed_followers(self) -> None:
        pass


class NoSecondMarker(Fence):
    """Takes whatever has arrived for the end of the stream. The check also needs the marker."""

    async def _find_end(self) -> int:
        witness = self._witnesses[0].role
        return max([witness.committed, *witness.proposals])

    async def _check_no_quorum(self, marker: int, until: float) -> None:
        pass


class NoProposals(Fence):
    async def _import_proposals(self, marker: int) -> None:
        pass


class NoCheck(Fence):
    async def _check_no_quorum(self, marker: int, until: float) -> None:
        pass


class KeepsTheLeader(Fence):
    async def _stop_leader(self) -> None:
        pass


class RestoresWithoutAskingTheTarget(Fence):
    async def _abort(self, reason: str) -> ClientError:
        await self._source.restore()
        return ClientError(reason)


@pytest.mark.parametrize(
    ("fence", "stops", "fault", "expected"),
    [
        (StopsAllFollowersAtOnce, HONEST, Cutover.isolate_leader, LOST_WRITE),
        (NoFirstMarker, HONEST, Cutover.isolate_leader, LOST_WRITE),
        (DialsAfterTheMarker, HONEST, Cutover.elect_again, "offered a voter's ID"),
        (KeepsTheQuorum, HONEST, Cutover.slow_links, NEVER_COMPLETES),
        (NoSecondMarker, HONEST, Cutover.slow_links, LOST_WRITE),
        (NoProposals, HONEST, Cutover.slow_links, NEVER_COMPLETES),
        (NoCheck, stop_at(1, Stop.LIES), Cutover.slow_links, LOST_WRITE),
        (KeepsTheLeader, HONEST, Cutover.freeze_links, TWO_HOLDERS),
        (RestoresWithoutAskingTheTarget, HONEST, Cutover.interrupt_tool, LOST_WRITE),
    ],
)
def test_fence_fails_without_any_of_its_steps(
    fence: type[Fence], stops: tuple[Stop, Stop, Stop], fault: Fault, expected: str
) -> None:
    scenarios = at_every_step(Scenario(3, stops=stops, fence=fence), [fault])
    assert any(expected in found for found in violations(scenarios))

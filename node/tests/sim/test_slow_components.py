"""Tests that run full nodes with slow disks, links and CPUs in simulated time, without random faults."""

from collections.abc import Callable

import pytest
from tests.sim.scripted import ScriptedWorld

from harness.faulty_files import Survival
from harness.polling import describe
from harness.sim.machine import Machine
from harness.sim.network import NetworkOptions
from raftkeeper.raft import RaftCore, Update

STEP_US = 10_000


def core_of(machine: Machine) -> RaftCore:
    assert machine.node is not None
    return machine.node.core


class Cluster(ScriptedWorld):
    """A simulated ensemble that has an elected leader and one busy client."""

    def __init__(self, voters: int = 3) -> None:
        super().__init__(voters=voters, clients=1, snapshot_every=10_000)
        self.clients.start()
        self.wait(0.5)

    @property
    def term(self) -> int:
        return max(core_of(machine).term for machine in self.running())

    def until(self, condition: Callable[[], object], seconds: float) -> None:
        deadline_us = self.loop.now_us + seconds * 1e6
        while not condition():
            assert self.loop.now_us < deadline_us, (
                f"not within {seconds} s: {describe(condition)}; term {self.term}"
            )
            self.loop.run_until(self.loop.now_us + STEP_US)

    def commits_within(self, seconds: float) -> None:
        cores = [core_of(machine) for machine in self.running()]
        last = max(core.last_index for core in cores)
        self.until(lambda: any(core.commit_index > last for core in cores), seconds)

    def set_round_trip(self, milliseconds: int) -> None:
        self.network.options = NetworkOptions(delay_min_us=milliseconds * 500)


@pytest.mark.parametrize("fsync_ms", [500, 3_000])
@pytest.mark.parametrize("slow", [slice(None), slice(1), slice(1, None)], ids=str)
def test_members_with_slow_disks_elect_a_leader_in_one_term(fsync_ms: int, slow: slice) -> None:
    cluster = Cluster()
    cluster.slow.slow_disks(cluster.followers()[slow], fsync_ms * 1000)
    term = cluster.term
    cluster.wait(1)
    cluster.current_leader.crash(Survival.KILLED, "test")
    cluster.commits_within(12 * fsync_ms / 1000)
    assert cluster.term == term + 1


@pytest.mark.parametrize(
    ("voters", "round_trip_ms", "fsync_ms"), [(3, 600, 0), (3, 1_000, 500), (5, 1_000, 0)]
)
def test_leader_is_stable_under_high_network_latency(
    voters: int, round_trip_ms: int, fsync_ms: int
) -> None:
    """The leader must not change even if a round trip takes several times the election timeout."""
    cluster = Cluster(voters=voters)
    # With round trips of four election timeouts, some random timeouts split the vote for longer than is allowed here.
    cluster.wait(0.03)
    cluster.slow.slow_disks(cluster.machines, fsync_ms * 1000)
    cluster.set_round_trip(round_trip_ms)
    cluster.current_leader.crash(Survival.KILLED, "test")
    cluster.commits_within(15 * (round_trip_ms + fsync_ms) / 1000)
    term = cluster.term
    cluster.wait(3)
    assert cluster.term == term


def test_high_latency_follower_serves_clients_after_restart() -> None:
    """A restarted follower must serve clients even if its first read barrier takes over two election timeouts."""
    cluster = Cluster()
    cluster.set_round_trip(300)
    follower = cluster.followers()[0]
    follower.crash(Survival.KILLED, "test")
    follower.start()
    cluster.until(follower.node.driver.serving.is_set, 5)  # type: ignore[union-attr]


def test_back_to_back_failovers_stay_fast() -> None:
    cluster = Cluster()
    for _ in range(12):
        cluster.current_leader.stall(600_000)
        cluster.commits_within(0.6)
        cluster.wait(0.5)


@pytest.mark.parametrize("all_members", [False, True])
def test_cpu_throttling_does_not_trigger_an_election(all_members: bool) -> None:
    cluster = Cluster()
    term = cluster.term
    cluster.slow.throttle(cluster.machines if all_members else [cluster.current_leader], 100_000)
    for _ in range(20):
        cluster.commits_within(1)
    assert cluster.term == term


@pytest.mark.slow
def test_preferred_leader_with_a_slow_disk_transfers_leadership() -> None:
    cluster = Cluster()
    preferred, term = cluster.current_leader, cluster.term
    core = core_of(preferred)
    core.change(Update(preferred.member, preferred.address, zone="", priority=9), core.config_index)
    cluster.slow.slow_disks([preferred], 40_000)
    cluster.until(lambda: cluster.term > term, 12)
    cluster.wait(15)
    cluster.slow.lift()
    cluster.wait(20)
    assert cluster.term == term + 1
    cluster.until(lambda: cluster.leader() is preferred, 20)


@pytest.mark.parametrize(
    ("slow_followers", "fsync_ms"), [(1, 100), (2, 100), (2, 1_500), (2, 3_000)]
)
def test_slow_leader_keeps_leadership_if_no_faster_quorum_exists(
    slow_followers: int, fsync_ms: int
) -> None:
    cluster = Cluster()
    term = cluster.term
    cluster.slow.slow_disks(
        [cluster.current_leader, *cluster.followers()[:slow_followers]], fsync_ms * 1000
    )
    cluster.wait(20)
    assert cluster.term == term


def test_leader_keeps_leadership_during_short_slowdowns() -> None:
    cluster = Cluster()
    term = cluster.term
    for _ in range(3):
        cluster.slow.slow_disks([cluster.current_leader], 100_000)
        cluster.wait(2.5)
        cluster.slow.lift()
        cluster.wait(2.5)
    assert cluster.term == term


def test_leadership_transfer_completes_despite_slow_disks() -> None:
    """The transfer must succeed even if the target's fsync takes longer than the election timeout."""
    cluster = Cluster()
    cluster.slow.slow_disks(cluster.machines, 500_000)
    cluster.wait(4)
    core, target = core_of(cluster.current_leader), cluster.followers()[0]
    last = core.last_index
    cluster.until(lambda: core.last_index > last, 5)
    core.transfer(target.member)
    cluster.until(lambda: cluster.leader() is target, 6)

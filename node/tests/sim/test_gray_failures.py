"""Simulator tests that inject one gray (partial) failure at a time into full nodes.

All invariant checkers are enabled.
"""

from typing import cast

import pytest
from tests.sim.scripted import SECOND_US, ScriptedWorld, driver_of

from harness.faulty_files import Survival
from harness.sim.disk import DiskOptions
from harness.sim.failure import SimFailure
from harness.sim.faults.gray import GrayFaults
from harness.sim.lock_clients import LockClient
from harness.sim.machine import Machine
from harness.sim.mutations import node  # noqa: F401 - registers the mutations
from harness.sim.mutations.core import MUTATIONS, injected
from harness.sim.network import NetworkOptions
from harness.sim.observers import ObservedEngine
from harness.sim.options import SHORT_LOG_STALL_MS
from raftkeeper.protocol import wire
from raftkeeper.server.basics import limits
from raftkeeper.server.peers import link_limits

ROLES = ("leader", "follower")


class LockContest:
    """A simulated three-member ensemble with two clients that compete for a lock.

    The lock holder is connected to the faulty member, and the other client to a follower.
    """

    def __init__(self, role: str, timeout_ms: int = 4_000, **options: object) -> None:
        # Use a small replication window, so that a follower whose replies are lost soon stops
        # receiving entries, as it would under load.
        defaults = {"window_count": 2, "log_stall_ms": SHORT_LOG_STALL_MS}
        self.world = world = ScriptedWorld(**defaults | options)
        self.faults = GrayFaults(world)
        leader = world.current_leader
        follower, other = (machine for machine in world.machines if machine is not leader)
        self.leader, self.faulty = leader, leader if role == "leader" else follower
        self.holder = self.client(self.faulty, timeout_ms)
        self.run(timeout_ms / 2_000)
        assert self.holder.acquired_zxid
        self.rival = self.client(other, timeout_ms)

    def client(self, machine: Machine, timeout_ms: int) -> LockClient:
        client = LockClient(self.world, f"client of {machine.name}")
        client.machines, client.timeout_ms = [machine], timeout_ms
        client.start()
        return client

    def run(self, seconds: float) -> None:
        self.world.loop.run_until(self.world.loop.now_us + int(seconds * SECOND_US))


@pytest.mark.parametrize("timeout_ms", [400, 4_000])
@pytest.mark.parametrize(
    ("role", "outbound", "limit"),
    [
        pytest.param("follower", True, 0, id="follower-mute-stall"),
        pytest.param("follower", False, 0, id="follower-deaf-stall"),
        pytest.param("leader", True, 0, id="leader-mute-stall"),
        pytest.param("leader", False, 0, id="leader-deaf-stall"),
        pytest.param("follower", True, 8, id="follower-mute-mtu"),
        pytest.param("follower", False, 8, id="follower-deaf-mtu"),
        pytest.param("leader", True, 8, id="leader-mute-mtu"),
        # The case of a leader that cannot receive large messages is missing here, because that leader keeps its
        # quorum. The next test covers it.
    ],
)
def test_lock_holder_disconnects_before_losing_its_lock(
    role: str, outbound: bool, limit: int, timeout_ms: int
) -> None:
    contest = LockContest(role, timeout_ms)
    contest.faults.restrict(contest.faulty, limit, 30 * SECOND_US, outbound=outbound)
    engine, lost_lease = driver_of(contest.faulty).engine, False
    while not contest.rival.acquired_zxid:
        assert contest.world.network.size_limits, "the lock never became free"
        lost_lease |= engine.read_only
        contest.run(0.001)
    assert not contest.holder.acquired_zxid
    contest.run(1)
    # Without clients, the member's reports are small enough to get through on a new connection.
    assert lost_lease or engine.read_only
    contest.world.network.calm()
    contest.run(3)
    assert contest.holder.session


@pytest.mark.parametrize("role", ROLES)
def test_lock_holder_is_not_reconnected_by_a_read_only_member(role: str) -> None:
    contest = LockContest(role, 2_000, read_only_mode=True)
    contest.faults.restrict(contest.faulty, 0, 30 * SECOND_US, outbound=True)
    contest.run(7)
    assert contest.rival.acquired_zxid
    assert contest.holder.disconnects > 2, "the holder did not keep trying to resume its session"


@pytest.mark.parametrize("role", ROLES)
def test_throttled_holder_keeps_its_lock_until_it_hangs(role: str) -> None:
    contest = LockContest(role, 2_000)
    inspector = cast("ObservedEngine", driver_of(contest.faulty).engine).inspector()
    inspector.throttle(contest.holder.session, requests_per_second=10, duration_ms=60_000)
    contest.holder.flood(1_000)
    contest.run(5)
    assert (contest.holder.disconnects, contest.rival.acquired_zxid) == (0, 0)
    contest.holder.hang()
    # The session timeout, a tick, and the interval between the rival's attempts.
    contest.run(2 + 0.35 + 0.7)
    assert contest.rival.acquired_zxid


def test_undeliverable_write_does_not_block_its_member_permanently() -> None:
    """A follower cannot forward a large write, because the leader receives only small messages.

    The leader must not change. The follower must disconnect the client, which then reconnects.
    """
    contest = LockContest("follower")
    contest.faults.restrict(contest.leader, 1_000, 30 * SECOND_US, outbound=False)
    driver = driver_of(contest.faulty)
    (holder,) = driver.engine.connections()
    large = wire.request_frame(1, wire.SET_DATA, wire.set_body("/", bytes(2_000), -1))
    driver.engine.feed(holder["conn"], large, contest.world.loop.now_us)
    contest.run((limits.BATCH_LINK_LOSSES_MAX + 1) * link_limits.STALL_TIMEOUT_MS / 1000)
    disconnects = contest.holder.disconnects
    contest.run(5)
    assert contest.world.leader() is contest.leader
    assert contest.holder.disconnects == disconnects > 0
    assert contest.holder.session


def test_checker_detects_a_member_that_renews_its_own_lease() -> None:
    with injected(MUTATIONS["lease_renewed_without_a_grant"]):
        contest = LockContest("follower", 400)
        contest.faults.restrict(contest.faulty, 0, 3 * SECOND_US, outbound=True)
        with pytest.raises(SimFailure, match="got a response to a request sent"):
            contest.run(3)


@pytest.mark.parametrize("role", ROLES)
def test_paused_process_sends_no_stale_responses_when_it_resumes(role: str) -> None:
    """A process resumes with the lock holder's pings still in its socket. It must not answer them."""
    contest = LockContest(role, 800)
    contest.faulty.stall(4 * SECOND_US)
    contest.run(3.5)
    assert contest.rival.acquired_zxid
    contest.run(1)
    assert contest.holder.disconnects


@pytest.mark.parametrize("role", ROLES)
def test_hung_disk_disconnects_clients_and_fails_health_checks(role: str) -> None:
    contest = LockContest(role)
    health = driver_of(contest.faulty).storage_health
    contest.faults.hang_disk(contest.faulty, 18 * SECOND_US)
    contest.run(4)
    assert not contest.holder.disconnects
    assert contest.world.leader() is not contest.faulty
    contest.run(4)
    assert contest.holder.disconnects
    contest.run(9.5)
    assert all((health.stalled, health.why_restart, contest.rival.acquired_zxid))
    contest.run(4)
    assert health.stalled == ""
    assert health.why_restart == ""
    assert contest.holder.session


def test_leader_with_a_hung_disk_is_replaced_even_if_follower_disks_are_slow() -> None:
    """The followers must elect a new leader even though each fsync takes longer than the election timeout."""
    contest = LockContest("leader")
    contest.world.disk_options = DiskOptions(sync_min_us=SECOND_US // 2)
    contest.faults.hang_disk(contest.faulty, 30 * SECOND_US)
    contest.run(10)
    assert contest.world.leader() not in (None, contest.faulty)


def test_stall_of_all_disks_causes_no_restarts_or_session_expiries() -> None:
    """Clients cannot reconnect while all disks are stalled, so sessions must not expire during the stall.

    Each session timeout restarts when the stall ends.
    """
    contest = LockContest("follower")
    for machine in contest.world.machines:
        contest.faults.hang_disk(machine, 10 * SECOND_US)
    session = contest.holder.session
    driver_of(contest.faulty).clients.disconnect_all()
    contest.run(9.5)
    for machine in contest.world.machines:
        health = driver_of(machine).storage_health
        assert health.stalled
        assert health.why_restart == ""
    for seconds, is_alive in ((4, True), (2, False)):
        contest.run(seconds)
        assert (
            session in {row[0] for row in driver_of(contest.leader).engine.sessions()}
        ) is is_alive


@pytest.mark.parametrize(("hung", "expected"), [(1, [0, 0, 0]), (2, [1, 1, 1])])
def test_members_count_a_write_stall_only_if_a_majority_of_the_disks_hangs(
    hung: int, expected: list[int]
) -> None:
    contest = LockContest("follower", log_stall_ms=int(limits.LOG_STALL_S * 1000))
    machines = contest.world.machines
    for machine in machines[:hung]:
        contest.faults.hang_disk(machine, 8 * SECOND_US)
    contest.run(12)
    assert [driver_of(machine).write_stalls.count for machine in machines] == expected


def test_followers_count_as_in_sync_soon_after_a_transfer_unless_they_store_nothing() -> None:
    contest = LockContest("follower")
    (stalled,) = (
        one for one in contest.world.machines if one not in {contest.leader, contest.faulty}
    )
    successor = driver_of(contest.faulty)
    contest.faults.hang_disk(stalled, 10 * SECOND_US)
    driver_of(contest.leader).core.transfer(contest.faulty.member)
    while not any(
        one.match_index for one in successor.members() if one.id == contest.leader.member
    ):
        contest.run(0.001)
    members = {one.id: (one.caught_up, one.in_sync) for one in successor.members()}
    assert members[contest.leader.member] == (False, True)
    # It receives entries, but acknowledges none.
    while not any(
        one.state == "replicate" for one in successor.members() if one.id == stalled.member
    ):
        contest.run(0.001)
    assert successor.status().is_leader_new
    assert not next(one for one in successor.members() if one.id == stalled.member).in_sync


def test_dead_session_expires_even_when_commits_are_slow() -> None:
    """Very slow commits look like a storage stall, but sessions must still expire while the log advances."""
    contest = LockContest("follower", log_stall_ms=int(limits.LOG_STALL_S * 1000))
    leader, session = driver_of(contest.leader), contest.holder.session
    for machine in contest.world.machines:
        machine.sync_delay_us = 3 * SECOND_US
    contest.run(8)
    driver_of(contest.faulty).clients.disconnect_all()
    contest.run(20)
    assert leader.storage_health.stalled
    assert session not in {row[0] for row in leader.engine.sessions()}


@pytest.mark.parametrize("fault", ["crash", "freeze", "slow disks", "long distance"])
def test_followers_keep_their_clients_during_leader_failure_or_high_latency(fault: str) -> None:
    contest = LockContest("follower", log_stall_ms=int(limits.LOG_STALL_S * 1000))
    contest.run(0.1)
    if fault == "crash":
        contest.leader.crash(Survival.KILLED, "killed")
    elif fault == "freeze":
        contest.leader.stall(10 * SECOND_US)
    elif fault == "slow disks":
        contest.world.disk_options = DiskOptions(sync_min_us=SECOND_US)
    else:
        contest.world.network.options = NetworkOptions(delay_min_us=100_000)
    contest.run(9)
    assert (contest.holder.disconnects, contest.rival.disconnects) == (0, 0)

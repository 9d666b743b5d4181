"""Tests of which members a real Raft core's writes wait for."""

from typing import Any

import pytest
from structlog.testing import capture_logs
from tests.unit.raft.ensemble import core_of, ensemble
from tests.unit.server.ensemble.fakes import RecordingLinks

from raftkeeper.protocol.member_reports import CATCHING_UP, STALLED_DISK
from raftkeeper.raft import FollowerState
from raftkeeper.server.ensemble.awaited_members import AwaitedMembers
from raftkeeper.server.settings.ensemble_settings import EnsembleSettings
from raftkeeper.server.write_path.storage_health import StorageHealth

MISSED_ENTRIES = 10
WAIT = "writes wait for member 2 to catch up"


class Leader:
    """Member 1, after the `absent` members have returned. It reads old entries only when the test says so."""

    def __init__(self, nodes: str = "nodes 3", absent: tuple[int, ...] = (2,)) -> None:
        self.scenario = ensemble(nodes, cache_bytes_max=0, disk_read_entries_max=1, window_count=1)
        self.links: Any = RecordingLinks()
        self.links.up = set(self.scenario.nodes)
        self.health = StorageHealth(EnsembleSettings())
        self.members = AwaitedMembers(core_of(self.scenario, 1), self.links, self.health)
        self.run(*(f"cut {member}" for member in absent))
        for _ in range(MISSED_ENTRIES):
            self.run("propose 1 a", "settle")
        self.run("heal")
        self.pass_ticks(5)

    def run(self, *commands: str) -> None:
        for command in commands:
            self.scenario.run(command)

    def pass_ticks(self, count: int) -> None:
        for _ in range(count):
            self.run("tick 1", "deliver", "persist 2", "deliver")
            self.members.tick()

    def send_old_entries(self, count: int) -> None:
        for _ in range(count):
            self.run("read_disk 1", "deliver", "persist 2", "deliver")

    def store_new_entry_on(self, *members: int) -> None:
        self.run("propose 1 b", "deliver", *(f"persist {member}" for member in members), "deliver")

    def stop(self, *members: int) -> None:
        self.run(*(f"cut {member}" for member in members))
        self.links.up -= set(members)

    @property
    def awaited(self) -> list[int]:
        return list(filter(self.members.includes, self.scenario.nodes))


@pytest.mark.parametrize(
    ("nodes", "absent", "stopped", "awaited"),
    [
        ("nodes 3", (2,), (), []),
        ("nodes 3", (2,), (3,), [2]),
        ("nodes 3", (), (3,), []),
        ("nodes 3 learners=4", (2,), (3,), [2]),
        ("nodes 3 learners=4", (2, 4), (3,), [2]),
        ("nodes 5", (2,), (3,), []),
        ("nodes 5", (2,), (3, 4), [2]),
        ("nodes 5", (2, 3), (4,), [2, 3]),
        ("nodes 5", (2,), (3, 4, 5), []),
    ],
    ids=str,
)
def test_voter_is_awaited_only_if_its_catch_up_restores_the_quorum(
    nodes: str, absent: tuple[int, ...], stopped: tuple[int, ...], awaited: list[int]
) -> None:
    leader = Leader(nodes, absent)
    leader.stop(*stopped)
    assert leader.awaited == awaited


def test_voter_is_awaited_if_only_one_half_of_a_joint_membership_needs_it() -> None:
    leader = Leader("nodes 3 learners=4")
    leader.run("change 1 replace 3 4")
    assert leader.awaited == []
    leader.stop(3)
    assert leader.awaited == [2]


@pytest.mark.parametrize("fault", ["cut 3", "propose 1 b"], ids=["silent", "stores nothing"])
def test_voter_that_fails_with_its_link_up_is_no_part_of_the_quorum(fault: str) -> None:
    leader = Leader()
    leader.run(fault)
    assert leader.awaited == []
    leader.pass_ticks(12)
    assert leader.awaited == [2]


def test_leader_with_a_hung_disk_is_no_part_of_the_quorum() -> None:
    leader = Leader()
    for _ in range(10):
        leader.health.sample(core_of(leader.scenario, 1), write=1)
    assert leader.awaited == [2]


@pytest.mark.parametrize(
    ("nodes", "absent", "storing", "stopped", "expected"),
    [
        ("nodes 3", (2,), (3,), (), True),
        ("nodes 3", (2,), (), (), False),
        ("nodes 3", (2,), (3,), (2,), False),
        ("nodes 3", (2,), (3,), (3,), False),
        ("nodes 3", (), (3,), (), False),
        ("nodes 3 learners=4", (2,), (4,), (3,), False),
        ("nodes 3 learners=4", (4,), (3,), (2,), False),
        ("nodes 5", (2,), (3, 4), (5,), True),
        ("nodes 5", (2, 3), (4,), (5,), True),
        ("nodes 5", (2,), (3,), (5,), False),
    ],
    ids=str,
)
def test_others_could_commit_only_if_they_are_a_working_quorum(
    nodes: str,
    absent: tuple[int, ...],
    storing: tuple[int, ...],
    stopped: tuple[int, ...],
    expected: bool,
) -> None:
    leader = Leader(nodes, absent)
    leader.store_new_entry_on(*storing)
    leader.stop(*stopped)
    assert leader.members.could_others_commit() is expected


def test_others_could_commit_if_one_of_them_waits_for_a_snapshot() -> None:
    leader = Leader()
    leader.run("read_disk 1", "snapshot 1")
    leader.store_new_entry_on(3)
    assert core_of(leader.scenario, 1).followers()[0].state is FollowerState.SNAPSHOT
    assert leader.members.could_others_commit()


@pytest.mark.parametrize(
    "fault",
    ["read_disk 1", f"ineligible 1 2 {STALLED_DISK}"],
    ids=["acknowledges nothing", "reports a stall"],
)
def test_others_could_not_commit_if_the_disk_of_the_member_behind_hangs(fault: str) -> None:
    leader = Leader()
    leader.store_new_entry_on(3)
    leader.run(fault, "deliver")
    assert not leader.members.could_others_commit()


def test_others_could_commit_only_with_both_halves_of_a_joint_membership() -> None:
    leader = Leader("nodes 3 learners=4")
    leader.run("change 1 replace 3 4")
    leader.store_new_entry_on(3)
    assert not leader.members.could_others_commit()
    leader.store_new_entry_on(4)
    assert leader.members.could_others_commit()


def test_member_with_a_stalled_disk_is_not_awaited() -> None:
    leader = Leader()
    leader.stop(3)
    leader.run(f"ineligible 1 2 {STALLED_DISK}")
    assert leader.awaited == []


def test_restarted_leader_awaits_a_member_without_knowing_the_commit_index() -> None:
    leader = Leader()
    leader.stop(3)
    leader.run("crash 1", "restart 1", "force 1", "persist 1")
    core = core_of(leader.scenario, 1)
    leader.members = AwaitedMembers(core, leader.links, leader.health)
    leader.pass_ticks(4)
    assert (core.commit_index, leader.awaited) == (0, [2])


def test_new_leader_awaits_nobody_beside_a_voter_that_has_its_whole_log() -> None:
    leader = Leader()
    leader.run("crash 1", "restart 1", "force 1", "persist 1")
    leader.members = AwaitedMembers(core_of(leader.scenario, 1), leader.links, leader.health)
    for _ in range(3):
        leader.run("deliver", "persist 2", "persist 3", "deliver")
    assert leader.awaited == []


def test_new_leader_does_not_await_a_starting_member_before_it_knows_its_log() -> None:
    leader = Leader(absent=())
    leader.run("crash 1", "restart 1", "force 1", "persist 1")
    core = core_of(leader.scenario, 1)
    leader.members = AwaitedMembers(core, leader.links, leader.health)
    leader.run("deliver", "persist 2", "deliver", f"ineligible 1 2 {CATCHING_UP}")
    assert [follower.match_index for follower in core.followers()] == [0, 0]
    assert leader.awaited == []


def test_member_that_has_been_sent_every_entry_is_awaited_only_if_it_is_catching_up() -> None:
    leader = Leader()
    leader.send_old_entries(MISSED_ENTRIES - 1)
    leader.run("read_disk 1")
    leader.stop(3)
    assert leader.awaited == []
    leader.run(f"ineligible 1 2 {CATCHING_UP}")
    assert leader.awaited == [2]


def test_wait_is_logged_once_and_reported_with_its_progress_until_the_last_entry_arrives() -> None:
    leader = Leader()
    leader.stop(3)
    with capture_logs() as lines:
        leader.members.tick()
        assert leader.members.reported == {2: f"{WAIT}: receiving the log (0%)"}
        leader.send_old_entries(MISSED_ENTRIES - 1)
        leader.run("read_disk 1")
        leader.members.tick()
        assert leader.members.reported == {2: f"{WAIT}: receiving the log (90%)"}
        leader.pass_ticks(1)
    assert leader.members.reported == {}
    assert [(line["event"], line["member"]) for line in lines] == [("ensemble.awaiting_member", 2)]


def test_wait_for_a_snapshot_is_reported_with_the_members_own_progress() -> None:
    leader = Leader()
    leader.stop(3)
    leader.run("snapshot 1", f"ineligible 1 2 {CATCHING_UP}: receiving a snapshot (7%)")
    leader.pass_ticks(1)
    assert leader.members.reported == {2: f"{WAIT}: receiving a snapshot (7%)"}


def test_no_wait_is_reported_while_entries_commit() -> None:
    leader = Leader()
    leader.run("propose 1 b", "persist 1", "deliver", "persist 3", "deliver")
    leader.stop(3)
    leader.members.tick()
    assert (leader.awaited, leader.members.reported) == ([2], {})

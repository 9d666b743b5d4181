"""Tests that the leader keeps the client addresses in the membership up to date."""

from collections.abc import Sequence
from typing import Any

from tests.unit.server.ensemble.fakes import FakeCore, FakeLogWriter, RecordingLinks

from raftkeeper.raft import Change, ChangeRejected, ChangeRejection, RecordAddresses, Update
from raftkeeper.raft.membership_change import decide_change
from raftkeeper.server.ensemble.member_addresses import MemberAddresses


class ChangingCore(FakeCore):
    """A fake core that applies membership changes immediately."""

    def __init__(self, voters: Sequence[int]) -> None:
        super().__init__(voters=voters)
        self.config = type("Config", (), {"member_id": 1, "level_max": 2})()
        self.changes: list[tuple[Change, int]] = []
        self.busy = False

    def change(self, change: Change, config_index: int) -> int:
        if self.busy:
            raise ChangeRejected(ChangeRejection.BUSY)
        self.changes.append((change, config_index))
        self.membership = decide_change(self.membership, change)
        self.config_index += 1
        return self.config_index


class Fixture:
    """The leader of a three-member ensemble."""

    def __init__(self) -> None:
        self.core = ChangingCore((1, 2, 3))
        self.core.lead(term=2)
        self.links = RecordingLinks()
        self.links.client_addresses = {2: "b:2181"}
        self.writer = FakeLogWriter()
        parts: dict[str, Any] = {"core": self.core, "writer": self.writer}
        self.addresses = MemberAddresses(**parts, links=self.links, own="a:2181")

    @property
    def recorded(self) -> list[str]:
        return [member.client_address for member in self.core.membership.members]


def test_client_address_updates_are_batched_into_one_membership_change() -> None:
    fixture = Fixture()
    assert fixture.addresses.tick()
    assert not fixture.addresses.tick()
    assert fixture.core.changes == [(RecordAddresses(((1, "a:2181"), (2, "b:2181"))), 1)]
    fixture.links.client_addresses[3] = "c:2181"
    assert fixture.addresses.tick()
    assert fixture.recorded == ["a:2181", "b:2181", "c:2181"]
    fixture.links.client_addresses[2] = "b:2182"
    assert fixture.addresses.tick()
    assert fixture.recorded == ["a:2181", "b:2182", "c:2181"]


def test_address_update_needs_leadership_disk_space_and_no_pending_change() -> None:
    fixture = Fixture()
    fixture.core.follow(2, term=2)
    assert not fixture.addresses.tick()
    fixture.core.lead(term=3)
    fixture.writer.full = "no space"
    assert not fixture.addresses.tick()
    fixture.writer.full, fixture.core.busy = "", True
    assert not fixture.addresses.tick()
    fixture.core.busy = False
    assert fixture.addresses.tick()


def test_address_that_is_no_longer_configured_is_withdrawn_unless_it_was_assigned() -> None:
    fixture = Fixture()
    fixture.core.change(Update(3, "", "", 1, "balancer:2181"), 1)
    fixture.addresses.tick()
    fixture.links.client_addresses.clear()
    fixture.addresses.tick()
    assert fixture.recorded == ["a:2181", "", "balancer:2181"]


def test_client_address_of_a_member_that_is_down_is_kept() -> None:
    fixture = Fixture()
    fixture.addresses.tick()
    fixture.links.up = {3}
    fixture.links.client_addresses.clear()
    assert not fixture.addresses.tick()


def test_move_is_recorded_once() -> None:
    fixture = Fixture()
    fixture.links.moved = {3: "new:1"}
    assert fixture.addresses.tick()
    assert not fixture.addresses.tick()
    moved = fixture.core.membership.members[2]
    assert (moved.address, moved.moves) == ("new:1", 1)


def test_transport_learns_when_the_addresses_are_committed() -> None:
    fixture = Fixture()
    fixture.core.follow(2, term=2)
    fixture.core.config_index = fixture.core.commit_index + 1
    fixture.addresses.tick()
    assert not fixture.links.is_membership_committed
    fixture.core.commit_index += 1
    fixture.addresses.tick()
    assert fixture.links.is_membership_committed

"""Tests that the leader keeps the client addresses in the membership up to date."""

from typing import Any

from tests.unit.server.ensemble.fakes import FakeLogWriter, RecordingLinks
from tests.unit.server.ensemble.test_level_in_use import ChangingCore

from raftkeeper.raft import UpdateClientAddresses
from raftkeeper.server.ensemble.client_addresses import ClientAddresses


class Fixture:
    """The leader of a three-member ensemble."""

    def __init__(self) -> None:
        self.core = ChangingCore((1, 2, 3))
        self.core.lead(term=2)
        self.links = RecordingLinks()
        self.links.client_addresses = {2: "b:2181"}
        self.writer = FakeLogWriter()
        parts: dict[str, Any] = {"core": self.core, "writer": self.writer}
        self.addresses = ClientAddresses(**parts, links=self.links, own="a:2181")

    @property
    def recorded(self) -> list[str]:
        return [member.client_address for member in self.core.membership.members]


def test_client_address_updates_are_batched_into_one_membership_change() -> None:
    fixture = Fixture()
    assert fixture.addresses.tick()
    assert not fixture.addresses.tick()
    assert fixture.core.changes == [(UpdateClientAddresses(((1, "a:2181"), (2, "b:2181"))), 1)]
    fixture.links.client_addresses = {3: "c:2181"}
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

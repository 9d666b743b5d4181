"""The membership says where clients reach each member, and follows when that changes."""

from typing import Any

from tests.unit.server.ensemble.stand_ins import RecordingLinks, StandInWriter
from tests.unit.server.ensemble.test_level_in_use import ChangingCore

from raftkeeper.raft import UpdateClientAddresses
from raftkeeper.server.ensemble.client_addresses import ClientAddresses


class Bench:
    """Member 1 of three, which leads."""

    def __init__(self) -> None:
        self.core = ChangingCore((1, 2, 3))
        self.core.lead(term=2)
        self.links = RecordingLinks()
        self.links.client_addresses = {2: "b:2181"}
        self.writer = StandInWriter()
        parts: dict[str, Any] = {"core": self.core, "writer": self.writer}
        self.addresses = ClientAddresses(**parts, links=self.links, own="a:2181")

    @property
    def told(self) -> list[str]:
        return [member.client_address for member in self.core.membership.members]


def test_all_that_changed_is_one_entry() -> None:
    """Once; a member that is away keeps what is known of it."""
    bench = Bench()
    assert bench.addresses.tick()
    assert not bench.addresses.tick()
    assert bench.core.changes == [(UpdateClientAddresses(((1, "a:2181"), (2, "b:2181"))), 1)]
    bench.links.client_addresses = {3: "c:2181"}
    assert bench.addresses.tick()
    assert bench.told == ["a:2181", "b:2181", "c:2181"]
    bench.links.client_addresses[2] = "b:2182"
    assert bench.addresses.tick()
    assert bench.told == ["a:2181", "b:2182", "c:2181"]


def test_only_a_leader_that_can_write_does_it() -> None:
    """A change under way comes first; then it is tried again."""
    bench = Bench()
    bench.core.follow(2, term=2)
    assert not bench.addresses.tick()
    bench.core.lead(term=3)
    bench.writer.full = "no space"
    assert not bench.addresses.tick()
    bench.writer.full, bench.core.busy = "", True
    assert not bench.addresses.tick()
    bench.core.busy = False
    assert bench.addresses.tick()

"""Tests that members compare state digests at checkpoint indexes, after catching up, and when idle."""

from tests.unit.server.ensemble.fakes import BatchEngine, FakeCore, RecordingLinks

from harness.memory_nodes import FakeClock
from raftkeeper.server.settings.ensemble_settings import EnsembleSettings
from raftkeeper.server.state.consistency_check import ConsistencyCheck

GOOD, BAD = 0x600D, 0xBAD
EVERY, EVERY_S = 1000, 60.0


class Fixture:
    """The consistency check of one member. The test sets the member's applied index and state digest."""

    def __init__(self, me: int = 1) -> None:
        self.engine = BatchEngine()
        self.core = FakeCore(me)
        self.clock = FakeClock()
        self.links = RecordingLinks()
        self.mismatches: list[frozenset[int]] = []
        self.consistency = ConsistencyCheck(
            engine=self.engine,  # type: ignore[arg-type]
            core=self.core,  # type: ignore[arg-type]
            clock=self.clock,
            links=self.links,
            settings=EnsembleSettings(compare_every_entries=EVERY, compare_every_s=EVERY_S),
        )
        self.consistency.on_mismatch = self.mismatches.append

    def set_state(self, index: int, digest: int = GOOD) -> None:
        self.engine.applied_index = index
        self.engine.state = (index, 7, digest)

    def take_sent(self) -> list[tuple[int, int, int, int]]:
        """Return and clear the digests that were sent."""
        sent, self.links.digests = sorted(self.links.digests), []
        return sent


def started_at(index: int, digest: int = GOOD) -> Fixture:
    """Return a serving member that has already sent its initial digest."""
    fixture = Fixture()
    fixture.set_state(index, digest)
    fixture.consistency.start()
    fixture.take_sent()
    return fixture


def test_digest_mismatch_with_the_majority_is_reported() -> None:
    fixture = started_at(990)
    assert fixture.consistency.at == EVERY
    fixture.set_state(1000, BAD)
    fixture.consistency.pass_index()
    assert fixture.consistency.at == 2 * EVERY
    assert fixture.take_sent() == [(2, 1000, 7, BAD), (3, 1000, 7, BAD)]
    fixture.consistency.on_digest(2, 1000, 7, GOOD)
    fixture.consistency.on_digest(9, 1000, 7, GOOD)
    assert fixture.mismatches == []
    fixture.consistency.on_digest(3, 1000, 7, GOOD)
    assert fixture.mismatches == [frozenset({2, 3})]


def test_member_compares_digests_immediately_after_catching_up() -> None:
    fixture = Fixture()
    fixture.set_state(990, BAD)
    for member in (2, 3):
        fixture.consistency.on_digest(member, 990, 7, GOOD)
    assert fixture.mismatches == []
    fixture.consistency.start()
    assert fixture.mismatches == [frozenset({2, 3})]


def test_idle_member_compares_digests_periodically() -> None:
    fixture = started_at(990)
    fixture.consistency.tick()
    assert fixture.take_sent() == []
    fixture.clock.us += int(EVERY_S * 1_000_000)
    fixture.set_state(991)
    fixture.consistency.tick()
    assert fixture.take_sent() == []
    fixture.consistency.tick()
    assert fixture.take_sent() == [(2, 991, 7, GOOD), (3, 991, 7, GOOD)]
    fixture.consistency.tick()
    assert fixture.take_sent() == []
    fixture.clock.us += int(EVERY_S * 1_000_000)
    fixture.consistency.tick()
    assert len(fixture.take_sent()) == 2


def test_peer_digest_at_the_applied_index_triggers_one_broadcast() -> None:
    fixture = started_at(990)
    fixture.set_state(995)
    fixture.consistency.on_digest(2, 994, 7, GOOD)
    assert fixture.take_sent() == []
    fixture.consistency.on_digest(2, 995, 7, GOOD)
    assert fixture.take_sent() == [(2, 995, 7, GOOD), (3, 995, 7, GOOD)]
    fixture.consistency.on_digest(3, 995, 7, GOOD)
    assert fixture.take_sent() == []


def test_member_replies_only_once_to_a_mismatching_peer_digest() -> None:
    fixture = started_at(990)
    fixture.consistency.on_digest(2, 990, 7, BAD)
    assert fixture.take_sent() == [(2, 990, 7, GOOD)]
    fixture.consistency.on_digest(2, 990, 7, BAD)
    assert fixture.take_sent() == []
    fixture.set_state(1000)
    fixture.consistency.pass_index()
    fixture.take_sent()
    fixture.consistency.on_digest(2, 1000, 7, BAD)
    assert fixture.take_sent() == [(2, 1000, 7, GOOD)]


def test_stopped_consistency_check_sends_no_digests() -> None:
    fixture = started_at(990)
    fixture.consistency.stop()
    fixture.consistency.on_digest(2, 990, 7, GOOD)
    fixture.clock.us += int(EVERY_S * 1_000_000)
    for _ in range(3):
        fixture.consistency.tick()
    assert (fixture.take_sent(), fixture.consistency.at) == ([], 0)


def test_sole_member_compares_digests_only_after_it_has_peers() -> None:
    fixture = Fixture()
    three = fixture.core.membership
    fixture.core.membership = FakeCore(1, voters=(1,)).membership
    fixture.set_state(990)
    fixture.consistency.start()
    assert (fixture.take_sent(), fixture.consistency.at) == ([], 0)
    fixture.core.membership = three
    fixture.consistency.follow(three)
    assert fixture.consistency.at == EVERY

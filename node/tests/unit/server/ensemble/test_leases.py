"""Tests for when members report session activity, and when the leader grants session leases."""

from types import SimpleNamespace
from typing import Any

from tests.unit.server.ensemble.fakes import BatchEngine, RecordingLinks

from harness.memory_nodes import FakeClock
from raftkeeper.raft import Membership, ReadGrant
from raftkeeper.server.ensemble.leases import Leases
from raftkeeper.server.ensemble.voter_links import VoterLinks
from raftkeeper.server.interfaces import LeaseGrant
from raftkeeper.server.settings.ensemble_settings import EnsembleSettings
from raftkeeper.server.write_path.barriers import Barriers
from raftkeeper.server.write_path.storage_health import StorageHealth


class Member:
    """The member under test, which has ID 1 and is in term 6. The first log entry of that term has index 5."""

    def __init__(self, leader_id: int) -> None:
        self.engine: Any = BatchEngine()
        self.links = RecordingLinks()
        self.rounds: list[int] = []
        core: Any = SimpleNamespace(
            config=SimpleNamespace(member_id=1),
            leader=SimpleNamespace(noop_index=5) if leader_id == 1 else None,
            leader_id=leader_id,
            term=6,
            commit_index=9,
            confirm_leadership=self.rounds.append,
            followers=tuple,
            membership=Membership.of(()),
        )
        peering: Any = SimpleNamespace(
            links=self.links,
            has_others=True,
            may_serve=True,
            deadlines=SimpleNamespace(granted_us=0),
            voter_links=VoterLinks(core, self.links),
        )
        self.barriers = Barriers(self.engine, core)
        settings = EnsembleSettings()
        self.leases = Leases(
            engine=self.engine,
            core=core,
            clock=FakeClock(),
            peering=peering,
            barriers=self.barriers,
            health=StorageHealth(settings),
            settings=settings,
        )


def test_session_activity_reports_are_rate_limited() -> None:
    member = Member(leader_id=2)
    member.engine.touches = b"touched"
    member.links.up = {3}
    member.leases.tick(0)
    member.links.up = {2}
    member.leases.tick(1)
    member.leases.tick(2)
    assert member.links.touches == [(2, 6, b"touched", 0)]
    member.engine.has_urgent_touches = True
    member.leases.tick(3)
    assert len(member.links.touches) == 2


def test_only_the_lateness_of_a_tick_is_reported_as_a_pause() -> None:
    member = Member(leader_id=2)
    checks: list[tuple[int, ...]] = []
    member.engine.check_leases = lambda _now_us, *timing: checks.append(timing)
    for elapsed_us in (100_000, 150_000, 5_250_000, 5_350_000):
        member.leases.tick(FakeClock().now_us() + elapsed_us)
    assert checks == [(2_500_000, 10_000_000, paused_us) for paused_us in (0, 0, 5_000_000, 0)]


def test_only_a_grant_of_the_current_leader_is_echoed() -> None:
    """The time in a former leader's grant is from another clock, and could pass for a recent contact."""
    member = Member(leader_id=2)
    member.engine.renew_leases = lambda *_: False
    for sender, granted_us in ((2, 77), (3, 99)):
        grant = LeaseGrant(b"", 9, log_stalled=False, granted_us=granted_us, in_contact=b"")
        member.leases.on_grant(sender, grant)
    member.leases.tick(0)
    assert member.links.touches == [(2, 6, b"", 77)]


def test_stale_and_malformed_activity_reports_are_rejected() -> None:
    member = Member(leader_id=1)
    member.leases.on_touches(2, 5, b"old")
    member.leases.on_touches(2, 6, b"new")
    member.leases.on_touches(3, 6, b"malformed")
    assert (member.engine.merged, member.links.dropped) == ([b"new"], [3])


def test_lease_renewal_requires_a_quorum_and_an_up_to_date_leader() -> None:
    member = Member(leader_id=1)
    member.engine.applied_index = 4
    member.leases.on_touches(2, 6, b"confirmed")
    member.leases.on_touches(3, 6, b"deposed")
    member.leases.tick(0)
    assert member.rounds == []
    member.engine.applied_index = 5
    member.leases.tick(1)
    assert member.links.grants == []
    member.barriers.on_grants((ReadGrant(member.rounds[0], 9),))
    member.barriers.on_failed((member.rounds[1],))
    assert member.links.grants == [(2, b"confirmed")]

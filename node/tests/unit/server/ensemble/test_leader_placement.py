"""Tests of when the leader transfers leadership: on shutdown, when ineligible, or to a preferred member."""

from types import SimpleNamespace

from tests.unit.raft.ensemble import core_of, ensemble
from tests.unit.server.ensemble.fakes import FakeCore

from harness.memory_nodes import FakeClock
from harness.scenarios.cluster_runner import ClusterScenario
from raftkeeper.raft import NO_MEMBER, RaftCore
from raftkeeper.server.basics import limits
from raftkeeper.server.basics.scheduler import Scheduler
from raftkeeper.server.ensemble.leader_placement import LeaderPlacement
from raftkeeper.server.peers import PeerSettings, PeerTransport

PAUSE_US = int(limits.TRANSFER_PAUSE_S * 1_000_000)


def make(*, same_zones: bool = True) -> tuple[LeaderPlacement, FakeCore, FakeClock]:
    core, clock = FakeCore(), FakeClock()
    links = SimpleNamespace(prefers_same_zones=lambda _member: same_zones)
    return LeaderPlacement(core, clock, links), core, clock  # type: ignore[arg-type]


def test_leadership_does_not_move_to_a_member_that_prefers_other_zones() -> None:
    placement, core, clock = make(same_zones=False)
    core.lead(1)
    core.preferred_leader = 2
    for _ in range(3):
        placement.tick(ineligible="")
        clock.us += PAUSE_US
    assert core.transfers == []


def test_transfers_to_the_preferred_leader_are_rate_limited() -> None:
    placement, core, clock = make()
    core.lead(1)
    core.preferred_leader = 2
    placement.tick(ineligible="")
    assert core.transfers == []
    clock.us += PAUSE_US
    placement.tick(ineligible="")
    placement.tick(ineligible="")
    assert core.transfers == [2]
    clock.us += PAUSE_US
    placement.tick(ineligible="")
    assert core.transfers == [2, 2]


def test_stopping_leader_transfers_leadership_immediately() -> None:
    placement, core, _ = make()
    core.lead(1)
    placement.leaving = True
    placement.tick(ineligible="")
    assert core.transfers == [NO_MEMBER]


def make_leader() -> tuple[LeaderPlacement, RaftCore, ClusterScenario]:
    """Return the leader of three members, whose followers have caught up."""
    scenario = ensemble()
    scenario.do("tick 1 2")
    scenario.do("settle")
    core = core_of(scenario, 1)
    clock = FakeClock()
    links = PeerTransport(PeerSettings(), clock=clock, scheduler=Scheduler(clock))
    return LeaderPlacement(core, clock, links), core, scenario


def test_ineligible_leader_transfers_leadership() -> None:
    placement, core, _ = make_leader()
    placement.tick(ineligible="")
    assert core.transferee == NO_MEMBER
    core.mark_ineligible(2, "no space")
    placement.tick(ineligible="no space")
    assert core.transferee == 3


def test_drained_leader_transfers_leadership() -> None:
    placement, core, _ = make_leader()
    placement.drained = True
    placement.tick(ineligible="")
    assert placement.ineligible == "it is being drained"
    assert core.transferee == 2


def test_ineligible_leader_stays_until_an_eligible_follower_catches_up() -> None:
    """There is no good transfer target.

    An ineligible follower would pass leadership on again, and a lagging follower would block writes while it
    catches up.
    """
    placement, core, scenario = make_leader()
    core.mark_ineligible(2, "no space")
    scenario.do("cut 3")
    scenario.do("propose 1 a")
    scenario.do("settle")
    scenario.do("tick 1 8")
    scenario.do("settle")
    scenario.do("heal")
    scenario.do("tick 1 8")
    scenario.do("deliver kind=Heartbeat")
    scenario.do("deliver kind=HeartbeatReply")
    assert [view.caught_up for view in core.followers()] == [True, False]
    placement.tick(ineligible="no space")
    assert core.transferee == NO_MEMBER
    placement.leaving = True
    placement.tick(ineligible="no space")
    assert core.transferee == 2


def test_transfer_starts_only_on_a_leader_with_no_transfer_in_progress() -> None:
    placement, core, _ = make()
    core.follow(2, 1)
    placement.tick(ineligible="no space")
    core.lead(2)
    core.transferee = 3
    placement.tick(ineligible="no space")
    assert core.transfers == []

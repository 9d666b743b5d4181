"""Leadership moves when the leader stops, should not lead, or another is preferred; never in a hurry."""

from tests.scenarios.cluster_runner import ClusterScenario
from tests.unit.raft.ensemble import core_of, ensemble
from tests.unit.server.ensemble.stand_ins import StandInCore

from harness.memory_nodes import FakeClock
from raftkeeper.raft import NO_MEMBER, RaftCore
from raftkeeper.server import limits
from raftkeeper.server.ensemble.leader_placement import LeaderPlacement

PAUSE_US = int(limits.TRANSFER_PAUSE_S * 1_000_000)


def make() -> tuple[LeaderPlacement, StandInCore, FakeClock]:
    core, clock = StandInCore(), FakeClock()
    return LeaderPlacement(core, clock), core, clock  # type: ignore[arg-type]


def test_preferred_member_gets_leadership_after_a_pause() -> None:
    """And again only after another one, should it fail."""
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


def test_leader_that_stops_hands_over_at_once() -> None:
    """To whoever is best."""
    placement, core, _ = make()
    core.lead(1)
    placement.leaving = True
    placement.tick(ineligible="")
    assert core.transfers == [NO_MEMBER]


def make_leader() -> tuple[LeaderPlacement, RaftCore, ClusterScenario]:
    """Member 1 of three, and the others have caught up."""
    scenario = ensemble()
    scenario.do("tick 1 2")
    scenario.do("settle")
    core = core_of(scenario, 1)
    return LeaderPlacement(core, FakeClock()), core, scenario


def test_ineligible_leader_hands_over_to_one_that_is_fit() -> None:
    """A full disk, or a state that is wrong: at once, to whoever can take over."""
    placement, core, _ = make_leader()
    placement.tick(ineligible="")
    assert core.transferee == NO_MEMBER
    core.mark_ineligible(2, "no space")
    placement.tick(ineligible="no space")
    assert core.transferee == 3


def test_drained_member_does_not_lead() -> None:
    """Nor does it take leadership back; until it is told otherwise."""
    placement, core, _ = make_leader()
    placement.drained = True
    placement.tick(ineligible="")
    assert placement.ineligible == "it is being drained"
    assert core.transferee == 2


def test_ineligible_leader_stays_where_nobody_can_take_over() -> None:
    """Of two that are ineligible each would hand over to the other for ever; and one that has not caught
    up would be waited for without writes, again and again.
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


def test_follower_and_running_transfer_are_left_alone() -> None:
    """One transfer at a time, by the leader."""
    placement, core, _ = make()
    core.follow(2, 1)
    placement.tick(ineligible="no space")
    core.lead(2)
    core.transferee = 3
    placement.tick(ineligible="no space")
    assert core.transfers == []

"""Model-based tests of several operators that share one ensemble.

Voluntary actions never take away the quorum or stop two voters, no operator changes another site's member, and there
is never a second ensemble. `tests/model/sites.py` checks this after every action.
"""

from dataclasses import replace

import pytest
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st
from tests.model.ensemble import InvariantViolation
from tests.model.run import Move
from tests.model.sites import SITE_KINDS, SITES, Sites, play_sites
from tests.model.world import want

from raftkeeper_operator.decide.availability import disruptions
from raftkeeper_operator.decide.lifecycle import bootstrap
from raftkeeper_operator.decide.rules import decide

MOVES = st.lists(st.tuples(st.sampled_from(SITE_KINDS), st.integers(0, 59)), max_size=80)
LAYOUTS = st.sampled_from([(1, 1, 1), (2, 2, 1), (3, 1, 1)])
EAST, WEST, NORTH = range(3)


def running(*replicas: int) -> Sites:
    sites = Sites(decide, replicas or (1, 1, 1))
    play_sites(sites, [])
    return sites


def reasons(sites: Sites, rounds: int = 60) -> list[str]:
    for _ in range(rounds):
        plans = sites.round()
    return [plan.reason if plan else "" for plan in plans]


def upgrade_in_lockstep(sites: Sites) -> None:
    """Upgrade all sites at once. Without the budget, only the grant keeps the operators apart."""
    for world in sites.worlds:
        want(world, revision="v2", pod_disruption_budget=False)
    for turn in range(150):
        sites.together(turn)
        sites.tick()


@pytest.mark.slow
@settings(max_examples=50, suppress_health_check=list(HealthCheck))
@given(layout=LAYOUTS, is_running=st.booleans(), dies=st.booleans(), moves=MOVES)
def test_sites_converge_after_random_events(
    layout: tuple[int, ...], moves: list[Move], *, is_running: bool, dies: bool
) -> None:
    play_sites(running(*layout) if is_running else Sites(decide, layout), moves, dies=dies)


def test_sites_converge_although_the_operators_crash_after_every_action() -> None:
    sites = Sites(decide, (2, 2, 1))
    sites.converge(dies=True)
    sites.move("upgrade all", 0)
    want(sites.worlds[EAST], replicas=1)
    want(sites.worlds[NORTH], replicas=2, observers=1)
    play_sites(sites, [], dies=True)


def test_upgrades_requested_at_all_sites_at_once_take_turns() -> None:
    sites = running()
    upgrade_in_lockstep(sites)
    assert {pod.revision for world in sites.worlds for pod in world.running()} == {"v2"}


def test_model_detects_operators_that_skip_the_grant(monkeypatch: pytest.MonkeyPatch) -> None:
    sites = running(2, 2, 1)
    obtain = disruptions._obtain_grant
    monkeypatch.setattr(
        disruptions,
        "_obtain_grant",
        lambda *args, **more: plan if (plan := obtain(*args, **more)) and not plan.action else None,
    )
    with pytest.raises(InvariantViolation, match=r"took away the quorum|at the same time"):
        upgrade_in_lockstep(sites)


def test_model_detects_a_budget_that_is_open_without_the_grant(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    sites, set_budget = running(), disruptions._set_budget
    monkeypatch.setattr(
        disruptions, "_set_budget", lambda facts, **_: set_budget(facts, is_open=True)
    )
    reasons(sites, 2)
    with pytest.raises(InvariantViolation, match="without the grant"):
        sites.move("drain all", 0)


def test_drains_at_all_sites_evict_one_voter_at_a_time() -> None:
    sites = running(2, 2, 1)
    before = {(id(world), pod.uid) for world in sites.worlds for pod in world.running()}
    for world in sites.worlds:
        world.kube.cordoned |= {pod.uid for pod in world.running()}
    for _ in range(400):
        sites.round()
        for world in sites.worlds:
            for pod in world.running():
                if pod.uid in world.kube.cordoned:
                    world.drain(pod.name)
    assert not before & {(id(world), pod.uid) for world in sites.worlds for pod in world.running()}


def test_site_that_is_cut_off_changes_nothing_and_suggests_no_recovery() -> None:
    sites = running()
    sites.move("cut", WEST)
    west = sites.worlds[WEST]
    pods = [pod.uid for pod in west.running()]
    want(west, revision="v2", replicas=0)
    assert reasons(sites)[WEST] == "SiteIsolated"
    for request in (sites.runs[WEST].force, sites.runs[WEST].isolate):
        request()
        assert "the other sites may have a quorum" in sites.runs[WEST].step().message
        assert reasons(sites)[WEST] == "SiteIsolated"
    west.deleting = True
    assert reasons(sites, 100)[WEST] == "SiteIsolated"
    assert [pod.uid for pod in west.running()] == pods


def test_first_site_that_lost_everything_rejoins_instead_of_bootstrapping() -> None:
    sites = running()
    sites.cut = {"east"}
    sites.move("lose site", EAST)
    assert reasons(sites)[EAST] == "WaitingForSites"
    play_sites(sites, [])
    assert sites.ensemble.bootstraps == 1


def test_model_detects_a_bootstrap_without_the_other_sites(monkeypatch: pytest.MonkeyPatch) -> None:
    sites = running()
    monkeypatch.setattr(bootstrap, "wait_for_sites", lambda _: None)
    sites.cut = {"east"}
    sites.move("lose site", EAST)
    with pytest.raises(InvariantViolation, match="a second ensemble"):
        reasons(sites)


def test_sites_that_each_list_themselves_first_create_no_ensemble() -> None:
    sites = Sites(decide, (1, 1, 1))
    sites.worlds[WEST].desired = replace(sites.worlds[WEST].desired, sites=(*SITES[1:], SITES[0]))
    assert set(reasons(sites)) == {"WaitingForSites"}
    assert sites.ensemble.bootstraps == 0


def test_site_without_voters_runs_and_upgrades_observers() -> None:
    sites = Sites(decide, (2, 1, 0))
    north = sites.worlds[NORTH]
    want(north, observers=2)
    assert set(reasons(sites, 150)) == {"Reconciled"}
    want(north, revision="v2")
    assert set(reasons(sites)) == {"Reconciled"}
    assert [pod.revision for pod in north.running()] == ["v2", "v2"]


def test_deleted_site_waits_until_the_other_voters_are_healthy() -> None:
    sites = running(2, 2, 1)
    sites.down = {"north"}
    sites.tick()
    sites.worlds[WEST].deleting = True
    assert reasons(sites)[WEST] == "DisruptionBlocked"
    assert len(sites.ensemble.members) == 5
    sites.down.clear()
    for _ in range(100):
        sites.round()
        if not sites.worlds[WEST].deleting:
            break
    assert sorted(member.zone for member in sites.ensemble.members) == ["east", "east", "north"]


def test_removal_waits_when_the_leader_is_cut_off_after_it_gave_the_grant() -> None:
    sites = running()
    sites.worlds[NORTH].deleting = True
    assert sites.runs[NORTH].step().reason == "RequestingGrant"
    sites.tick()
    sites.move("cut", EAST)
    assert sites.ensemble.leader_id == 1
    for _ in range(3):
        assert sites.runs[NORTH].step().reason == "SiteIsolated"
    play_sites(sites, [])


@pytest.mark.parametrize("has_disk", [True, False])
def test_deletion_of_a_site_that_is_cut_off_waits_only_if_it_has_a_voters_disk(
    *, has_disk: bool
) -> None:
    sites = running()
    if not has_disk:
        sites.move("lose site", NORTH)
    sites.move("cut", NORTH)
    sites.move("delete site", NORTH)
    reasons(sites, 12)
    assert sites.worlds[NORTH].deleting is has_disk
    play_sites(sites, [])


def test_last_site_is_deleted_only_after_the_removal_of_the_others_is_committed() -> None:
    sites = running()
    sites.worlds[WEST].deleting = sites.worlds[NORTH].deleting = True
    for _ in range(100):
        if len(sites.ensemble.members) == 1:
            break
        sites.tick()
        for site in (WEST, NORTH):
            if sites.worlds[site].deleting:
                sites.step(site)
    assert len(sites.ensemble.members) == 1
    assert sites.ensemble.before is not None
    sites.worlds[EAST].deleting = True
    for _ in range(5):
        sites.step(EAST)
    assert sites.worlds[EAST].deleting
    sites.tick()
    for _ in range(5):
        sites.step(EAST)
    assert not sites.worlds[EAST].deleting


def test_site_that_has_the_only_voter_may_restart_it_although_it_is_cut_off() -> None:
    sites = Sites(decide, (1, 1, 1))
    for _ in range(30):
        if not sites.ensemble.leader_id:
            sites.round()
    assert len(sites.ensemble.members) == 1
    sites.move("cut", EAST)
    want(sites.worlds[EAST], revision="v2")
    reasons(sites, 20)
    assert [pod.revision for pod in sites.worlds[EAST].running()] == ["v2"]

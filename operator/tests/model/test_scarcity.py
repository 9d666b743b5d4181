"""Model-based tests with scarce nodes and quotas (docs/design/operator.md#members-come-before-new-pods).

The scripted tests let the scheduler give a member's node to a new pod before the operator can react.
"""

from collections.abc import Callable

import pytest
from tests.model.scarcity import ROOMY, ZONES, ScarceRun, play_scarce_seed, start
from tests.model.scheduler import LARGE_REVISION, SHARING_REVISION

from raftkeeper_operator.decide.rules import decide

SEEDS = 9
"""A sample. The release check runs 1,000."""
FIXED_SEEDS = (
    9110192,  # an outage, in which a voter's only other node is taken
    9110767,  # a sole voter's restart beside a refused pod
    9111694,  # a retained data volume beside a terminating log volume
    12600065,  # an outage before the volume of an emptied StatefulSet is retired
    12600987,  # two voters that must be apart, but have their local volumes on one node
)


def hosts(run: ScarceRun) -> dict[str, str]:
    """Return the node of each voter."""
    pods = run.world.kube.pods
    return {one.pod: pods[one.pod].node for one in run.world.ensemble.members if one.votes}


def stall_of(run: ScarceRun) -> str:
    assert not run.settle(), "the spec was reached"
    assert run.stall is not None
    return ": ".join(run.stall)


def lose_place(run: ScarceRun, member: str) -> None:
    """Recreate a member's pod, without the operator, until another pod has taken its place."""
    kube = run.world.kube
    for _ in range(50):
        kube.stop(kube.pods[member])
        run.world.tick()
        if member not in kube.pods or not kube.pods[member].node:
            run.world.tick()
            return
    pytest.fail(f"no pod took the place of {member}")


@pytest.mark.slow
@pytest.mark.parametrize("seed", [*range(SEEDS), *FIXED_SEEDS])
def test_random_changes_and_faults_keep_the_three_rules(seed: int) -> None:
    play_scarce_seed(decide, seed)


@pytest.mark.parametrize(
    "change",
    [{"replicas": 5}, {"zones": ZONES}, {"observers": 1}, {"replicas": 5, "revision": "v2"}],
    ids=str,
)
def test_member_gets_its_node_back_and_the_change_can_be_reverted(
    change: dict[str, object],
) -> None:
    run = start(capacity=1)
    before = hosts(run)
    run.change(**change)
    assert stall_of(run).startswith("PodUnschedulable")
    lose_place(run, "x-0")
    assert stall_of(run).startswith("PodUnschedulable")
    assert hosts(run) == before
    run.change(replicas=3, zones=(), observers=0)
    assert run.settle()
    assert hosts(run) == before


def test_pending_pod_is_withdrawn_before_it_can_take_a_node() -> None:
    run = start()
    run.change(replicas=5)
    stall_of(run)
    run.world.kube.stop(run.world.kube.pods["x-1"])
    assert run.step().reason == "GivingWay"
    stall_of(run)
    assert not run.world.kube.claims["data-x-3"].bound


@pytest.mark.parametrize("when_scaled", ["Quarantine", "Retain"])
def test_pod_that_gave_way_is_free_to_use_a_new_node(when_scaled: str) -> None:
    run = start(when_scaled=when_scaled, log=True)
    run.change(replicas=5)
    stall_of(run)
    lose_place(run, "x-2")
    stall_of(run)
    for zone in "ab":
        run.pool.add_node(zone, ROOMY)
    assert run.settle()


def test_quorum_returns_when_a_new_pod_has_taken_a_node() -> None:
    run = start()
    run.change(replicas=5)
    stall_of(run)
    lose_place(run, "x-2")
    run.world.kube.slow_pods.add("x-1")
    run.move("delete pod", 1)
    run.work(15)
    assert run.world.ensemble.serves()


def test_member_gets_its_share_of_the_quota_back() -> None:
    run = start("abcabc", zones=ZONES)
    run.set_quota("requests", 0)
    run.change(replicas=5)
    assert stall_of(run).startswith("PodRejected: x-a-1 cannot be created")
    lose_place(run, "x-c-0")
    assert stall_of(run).startswith("PodRejected: x-a-1 cannot be created")
    assert run.world.ensemble.up == {1, 2, 3}


def test_new_pod_frees_the_quota_for_a_member_of_its_own_stateful_set() -> None:
    run = start("abcab")
    run.set_quota("requests", 1)
    run.change(replicas=5)
    assert stall_of(run).startswith("PodRejected: x-4 cannot be created")
    run.set_quota("requests", -1)
    run.move("delete pod", 2)
    assert stall_of(run).startswith("PodRejected: x-3 cannot be created")
    assert run.world.ensemble.up == {1, 2, 3}


@pytest.mark.parametrize(("replicas", "nodes"), [(1, "ab"), (3, "abca")])
def test_scale_up_adds_no_voter_unless_it_can_complete(replicas: int, nodes: str) -> None:
    run = start(nodes, replicas=replicas)
    run.change(replicas=replicas + 2, revision="v2")
    stall_of(run)
    assert len(run.world.ensemble.members) == replicas
    assert run.world.revisions.good == "v2", "the idle pod must not block the rollout"


def test_sharing_nodes_spreads_the_new_members() -> None:
    run = start(capacity=ROOMY)
    run.change(replicas=5)
    assert "set placement.nodeAntiAffinity to Preferred" in stall_of(run)
    run.change(revision=SHARING_REVISION)
    while run.world.revisions.good != SHARING_REVISION:
        assert "x-4" not in run.world.kube.pods
        run.work(1)
    assert run.settle()


def delete_node_of_x1(run: ScarceRun) -> None:
    run.world.kube.remove_node(hosts(run)["x-1"], run.world.now_ms)


def replace_volume_of_x1(run: ScarceRun) -> None:
    run.pool.nodes[hosts(run)["x-1"]].cordoned = True
    run.world.kube.claims["data-x-1"].terminating = True
    run.world.kube.stop(run.world.kube.pods["x-1"])


@pytest.mark.parametrize("fault", [delete_node_of_x1, replace_volume_of_x1])
def test_replacement_gives_way_although_it_cannot_be_scaled_away(
    fault: Callable[[ScarceRun], None],
) -> None:
    run = start()
    fault(run)
    assert "Add a node" in stall_of(run)
    lose_place(run, "x-2")
    assert "x-1 cannot run" in stall_of(run)
    assert run.world.ensemble.serves()
    run.pool.add_node("a", ROOMY)
    assert run.settle()


def test_observer_gives_way_to_a_voter() -> None:
    run = start("abcd", binding="nothing", capacity=1, observers=1)
    run.world.kube.remove_node(run.world.kube.pods["x-observer-0"].node, run.world.now_ms)
    stall_of(run)
    lose_place(run, "x-1")
    assert "x-observer-0 cannot run" in stall_of(run)


def test_scale_down_removes_a_surplus_member_that_has_no_node() -> None:
    run = start("abcab", replicas=5)
    run.pool.nodes[hosts(run)["x-3"]].cordoned = True
    run.move("delete pod", 3)
    run.change(replicas=3)
    assert run.settle()


def test_scale_down_frees_a_node_for_a_member_that_stays() -> None:
    run = start("abcab", binding="nothing", replicas=5)
    run.world.kube.remove_node(hosts(run)["x-1"], run.world.now_ms)
    stall_of(run)
    run.change(replicas=3)
    assert run.settle()


def test_members_move_out_of_a_zone_that_has_no_nodes() -> None:
    run = start("abcd", binding="zone", zones=ZONES)
    run.world.kube.remove_node(hosts(run)["x-c-0"], run.world.now_ms)
    assert "Add a node in zone c" in stall_of(run)
    run.change(zones=("a", "b", "d"))
    assert run.settle()


def test_move_begins_in_whichever_zone_has_room() -> None:
    run = start("abcf", zones=ZONES)
    run.change(zones=("a", "e", "f"))
    assert "Add a node in zone e" in stall_of(run)
    assert "x-f-0" in hosts(run)


@pytest.mark.parametrize("limit", ["nodes", "quota"])
def test_requests_that_do_not_fit_are_rolled_back(limit: str) -> None:
    run = start(capacity=1 if limit == "nodes" else ROOMY, progress_deadline_ms=600_000)
    run.set_quota("requests" if limit == "quota" else "", 0)
    started_ms = run.world.now_ms
    run.change(revision=LARGE_REVISION)
    assert stall_of(run).startswith("RolledBack")
    assert run.world.now_ms - started_ms >= 600_000
    assert run.world.ensemble.up == {1, 2, 3}


def test_bad_image_is_rolled_back_at_once_when_it_takes_the_quorum() -> None:
    run = start(progress_deadline_ms=600_000)
    run.change(replicas=5, revision="bad")
    run.work(20)
    assert not run.world.revisions.rejected
    run.move("delete pod", 1)
    run.work(20)
    assert run.world.revisions.rejected == "bad"
    assert run.world.ensemble.serves()


def test_rollback_does_not_wait_for_another_member_that_has_no_node() -> None:
    run = start("abcab", replicas=5, progress_deadline_ms=600_000)
    good = run.world.revisions.good
    run.change(revision="bad")
    run.work(20)
    assert len(run.world.ensemble.up) == 4
    run.change(revision=good)
    run.step()
    run.pool.nodes[hosts(run)["x-1"]].cordoned = True
    run.move("delete pod", 1)
    assert "x-1 cannot run" in stall_of(run)
    assert len(run.world.ensemble.up) == 4


def test_scale_down_does_not_wait_for_the_replacement_of_a_surplus_voter() -> None:
    run = start("abcab", replicas=5)
    run.move("lose volume", 4)
    for _ in range(50):
        if len(run.world.ensemble.members) == 5:
            run.work(1)
    assert [member.pod for member in run.world.ensemble.members].count("x-4") == 2
    run.pool.nodes[hosts(run)["x-4"]].cordoned = True
    run.move("delete pod", 4)
    run.change(replicas=3)
    assert run.settle()


def test_revert_frees_the_quota_that_an_observer_took_from_the_only_voter() -> None:
    run = start(capacity=ROOMY, replicas=1, observers=1, nodes_are_never_deleted=True)
    run.set_quota("requests", 0)
    run.change(revision=LARGE_REVISION)
    stall_of(run)
    lose_place(run, "x-0")
    assert run.world.kube.pods["x-observer-0"].revision == LARGE_REVISION
    run.change(revision="v1")
    assert run.settle()

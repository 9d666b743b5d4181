"""Tests of scaling and drains with the default placement, when the Kubernetes cluster has too few nodes.

See docs/design/operator.md#members-come-before-new-pods.
"""

from collections.abc import Callable, Iterator

import pytest

from e2e.framework.api import Api, Object
from e2e.framework.ensemble import (
    DEFAULTS,
    FIXED_NODES,
    SHARED_NODES,
    AvailabilityWatch,
    Ensemble,
    is_ready,
    name_of,
    pod_uids,
)
from e2e.framework.images import NODE_IMAGE
from e2e.framework.operator_release import NAMESPACE, RELEASE, Operator
from e2e.framework.provider import Provider, Unsupported
from e2e.load import Load


@pytest.fixture
def nodes(api: Api) -> list[str]:
    """Return the names of the nodes that run pods. These tests fill them, so there must be exactly three."""
    found = [node for node in api.list("nodes") if not node["spec"].get("taints")]
    if len(found) != 3:
        raise Unsupported(f"the cluster has {len(found)} schedulable nodes, expected 3")
    return sorted(map(name_of, found))


@pytest.fixture
def cordon(api: Api, nodes: list[str]) -> Iterator[Callable[[str, bool], None]]:
    """Yield a function that cordons or uncordons a node. All nodes are uncordoned after the test."""

    def set_cordon(node: str, is_cordoned: bool) -> None:
        api.patch("nodes", None, node, {"spec": {"unschedulable": is_cordoned}})

    yield set_cordon
    for node in nodes:
        set_cordon(node, False)


def hosts(ensemble: Ensemble) -> dict[str, str]:
    """Return the Kubernetes node of each pod that has one."""
    pods = ensemble.pods()
    return {name_of(pod): pod["spec"]["nodeName"] for pod in pods if "nodeName" in pod["spec"]}


def wait_stalled(ensemble: Ensemble, text: str) -> None:
    ensemble.wait_for_message("Stalled", text)
    assert ensemble.condition("Stalled")["reason"] == "PodUnschedulable"


def wait_for_members_on(ensemble: Ensemble, wanted: dict[str, str]) -> None:
    """Wait until the members are ready on these nodes, and no other pod has a node."""

    def are_back() -> bool:
        ready = {name_of(pod) for pod in ensemble.pods() if is_ready(pod)}
        assert (hosts(ensemble), ready) == (wanted, set(wanted))
        return True

    ensemble.wait("the members to run on their own nodes", are_back)


@pytest.mark.usefixtures("nodes")
def test_scale_up_beyond_the_nodes_costs_the_members_nothing_and_can_be_reverted(
    ensemble: Ensemble, load: Load, operator: Operator
) -> None:
    ensemble.apply()
    ensemble.wait_settled(3)
    load.start(ensemble.host, NODE_IMAGE)
    before, members = hosts(ensemble), {member.id for member in ensemble.members()}
    with AvailabilityWatch(ensemble) as watch:
        ensemble.scale(5)
        wait_stalled(ensemble, "Add a node")

        old = set(pod_uids(ensemble).values())
        ensemble.annotate(restart="1")
        ensemble.wait(
            "every pod to be replaced", lambda: not old & {*pod_uids(ensemble).values()}, 420
        )
        wait_for_members_on(ensemble, before)

        # Without an operator to withdraw it in time, the Pending pod takes the node.
        ensemble.wait("zoo-3 to be Pending again", lambda: "zoo-3" in pod_uids(ensemble))
        operator.scale(0)
        ensemble.api.delete("pods", ensemble.namespace, "zoo-1")
        ensemble.wait("zoo-3 to take a node", lambda: hosts(ensemble).get("zoo-3"))
        operator.scale(2)
        wait_for_members_on(ensemble, before)
        assert {member.id for member in ensemble.members()} == members

        ensemble.scale(3)
        ensemble.wait_settled(3)
    assert len(watch.most_unavailable) == 1, f"unavailable together: {watch.most_unavailable}"
    assert {member.id for member in ensemble.members()} == members
    assert ensemble.claims().keys() == {f"data-{pod}" for pod in before}
    report = load.finish(ensemble.addresses())
    assert report.counts["expired"] == 0, report
    print(report)


def test_scale_up_completes_when_a_node_appears(
    ensemble: Ensemble, load: Load, nodes: list[str], cordon: Callable[[str, bool], None]
) -> None:
    cordon(nodes[0], True)
    ensemble.apply(replicas=1)
    ensemble.wait_settled(1)
    load.start(ensemble.host, NODE_IMAGE)
    with AvailabilityWatch(ensemble) as watch:
        ensemble.scale(3)
        wait_stalled(ensemble, "zoo-2 cannot run")
        assert len(ensemble.members()) == 1, "a second voter would only add a way to fail"
        cordon(nodes[0], False)
        ensemble.wait_settled(3)
    assert not watch.most_unavailable
    assert "Stalled" not in {one["type"] for one in ensemble.status()["conditions"]}
    report = load.finish(ensemble.addresses())
    assert report.counts["expired"] == 0, report
    print(report)


def test_replacement_gives_way_although_it_cannot_be_scaled_away(
    ensemble: Ensemble, cordon: Callable[[str, bool], None]
) -> None:
    """The operator relies on the scheduler trying the older of two Pending pods first."""
    ensemble.apply()
    ensemble.wait_settled(3)
    before = hosts(ensemble)
    abandoned = before.pop("zoo-1")
    cordon(abandoned, True)
    ensemble.api.delete("persistentvolumeclaims", ensemble.namespace, "data-zoo-1")
    ensemble.api.delete("pods", ensemble.namespace, "zoo-1")
    wait_stalled(ensemble, "zoo-1 cannot run")

    old = pod_uids(ensemble)["zoo-2"]
    ensemble.api.delete("pods", ensemble.namespace, "zoo-2")
    ensemble.wait("zoo-2 to be recreated", lambda: pod_uids(ensemble).get("zoo-2", old) != old)
    wait_for_members_on(ensemble, before)
    cordon(abandoned, False)
    ensemble.wait_settled(3)


def test_new_pod_gives_its_share_of_a_quota_to_a_member(ensemble: Ensemble) -> None:
    """The StatefulSet does not delete the new pod, because it first fails to create the member's."""
    api, namespace = ensemble.api, ensemble.namespace
    quota = {"metadata": {"name": "pods"}, "spec": {"hard": {"pods": "4"}}}
    api.create("resourcequotas", namespace, quota)
    ensemble.apply(placement=SHARED_NODES)
    ensemble.wait_settled(3)
    before = hosts(ensemble)
    ensemble.scale(5)
    ensemble.wait_for_message("Reconciling", "zoo-4 cannot be created")

    api.patch("resourcequotas", namespace, "pods", {"spec": {"hard": {"pods": "3"}}})
    ensemble.wait(
        "the lower quota to apply",
        lambda: api.get("resourcequotas", namespace, "pods")["status"]["hard"]["pods"] == "3",
    )
    old = pod_uids(ensemble)["zoo-2"]
    api.delete("pods", namespace, "zoo-2")
    ensemble.wait("zoo-2 to be recreated", lambda: pod_uids(ensemble).get("zoo-2", old) != old)
    wait_for_members_on(ensemble, before)
    ensemble.scale(3)
    ensemble.wait_settled(3)


def test_drain_that_keeps_retrying_evicts_no_second_voter_while_the_leader_is_lost(
    ensemble: Ensemble, cordon: Callable[[str, bool], None]
) -> None:
    ensemble.apply()
    ensemble.wait_settled(3)
    api, before = ensemble.api, hosts(ensemble)

    def pod(name: str) -> Object:
        found = api.find("pods", ensemble.namespace, name)
        assert found is not None, f"{name} does not exist"
        return found

    def retry_drain_until(what: str, is_done: Callable[[], bool]) -> None:
        def retry() -> bool:
            if api.evict(pod("zoo-1")):
                pytest.fail("the drain evicted a second voter")
            return is_done()

        ensemble.wait(what, retry)

    for node in before.values():
        cordon(node, True)
    ensemble.wait("the first eviction", lambda: api.evict(pod("zoo-0")))
    retry_drain_until("zoo-0 to lose its node", lambda: "zoo-0" not in hosts(ensemble))
    api.delete("pods", ensemble.namespace, "zoo-2")
    retry_drain_until("zoo-1 to become unready", lambda: not is_ready(pod("zoo-1")))
    retry_drain_until("the outage", lambda: ensemble.condition("Ready")["status"] == "False")
    assert api.evict(pod("zoo-0"), dry_run=True), "a Pending pod blocks no drain"
    cordon(before["zoo-2"], False)
    retry_drain_until("a leader", lambda: is_ready(pod("zoo-1")) and is_ready(pod("zoo-2")))

    cordon(before["zoo-0"], False)
    ensemble.wait("the drain to continue", lambda: api.evict(pod("zoo-1"), dry_run=True))
    ensemble.wait_settled(3)


def test_operator_restarts_and_hibernates_a_voter_that_its_budget_protects(
    ensemble: Ensemble, cordon: Callable[[str, bool], None]
) -> None:
    ensemble.apply()
    ensemble.wait_settled(3)
    before, old = hosts(ensemble), pod_uids(ensemble)["zoo-0"]
    for name in ("zoo-1", "zoo-2"):
        cordon(before[name], True)
        ensemble.api.delete("pods", ensemble.namespace, name)
    ensemble.wait("every pod to be unready", lambda: not any(map(is_ready, ensemble.pods())))
    ensemble.annotate(restart="1")
    ensemble.wait("zoo-0 to restart", lambda: pod_uids(ensemble).get("zoo-0", old) != old)
    ensemble.change(hibernate=True, disruption=FIXED_NODES)
    ensemble.wait("every pod to stop", lambda: not ensemble.pods())


def test_change_is_rolled_back_only_while_the_old_revision_has_a_node(
    ensemble: Ensemble, nodes: list[str]
) -> None:
    key = f"example.test/{ensemble.namespace}"

    def move_nodes_to(pool: str | None) -> None:
        for node in nodes:
            ensemble.api.patch("nodes", None, node, {"metadata": {"labels": {key: pool}}})

    def selecting(pool: str) -> Object:
        return {"spec": {"nodeSelector": {key: pool}}}

    move_nodes_to("old")
    try:
        ensemble.apply(podTemplate=selecting("old"))
        ensemble.wait_settled(3)
        ensemble.wait_for_rollback_target()
        ensemble.change(resources={"requests": {"cpu": "1000"}})
        ensemble.wait_for_message("Stalled", "rolled back")
        ensemble.wait_for_message("FullyReplicated", "all 3 voters")

        move_nodes_to(None)
        ensemble.change(podTemplate=selecting("new"), resources=DEFAULTS["resources"])
        # The operator itself takes no member off the node of its local volume.
        ensemble.wait_for_message("Upgraded", "on hold")
        ensemble.api.delete("pods", ensemble.namespace, "zoo-2")
        wait_stalled(ensemble, "revert the change")
        move_nodes_to("new")
        ensemble.wait_settled(3)
        assert [pod["spec"]["nodeSelector"][key] for pod in ensemble.pods()] == ["new"] * 3
    finally:
        move_nodes_to(None)


@pytest.mark.power
@pytest.mark.usefixtures("nodes")
@pytest.mark.parametrize(("limit", "way_out"), [("nodes", "revert"), ("quota", "deadline")])
def test_change_without_room_is_undone_while_a_pod_stays_terminating(
    ensemble: Ensemble, provider: Provider, operator: Operator, limit: str, way_out: str
) -> None:
    api, namespace = ensemble.api, ensemble.namespace
    if limit == "quota":
        quota = {"metadata": {"name": "cpu"}, "spec": {"hard": {"requests.cpu": "10"}}}
        api.create("resourcequotas", namespace, quota)
    ensemble.apply(upgrade={"progressDeadline": "10m" if way_out == "revert" else "150s"})
    ensemble.wait_settled(3)
    ensemble.wait_for_rollback_target()
    zones = {member.pod: member.zone for member in ensemble.members()}
    resources = api.get("raftkeeperclusters", namespace, ensemble.name)["spec"]["resources"]
    ensemble.change(resources={"requests": {"cpu": "1000"}})
    ensemble.wait_for_message("Reconciling", "revert the change")
    rejected = ensemble.status().get("rejectedPods")
    assert bool(rejected) == (limit == "quota")

    holder = api.get("leases", NAMESPACE, RELEASE)["spec"]["holderIdentity"]
    spared = next(pod["spec"]["nodeName"] for pod in operator.pods() if name_of(pod) == holder)
    dead = next(pod for pod, node in hosts(ensemble).items() if node != spared)
    provider.stop_zone(zones[dead])
    try:
        api.delete("pods", namespace, dead)  # as Kubernetes does after five minutes
        ensemble.wait_for_message("Ready", "revert the change, or it is rolled back")
        print(ensemble.condition("Ready")["message"])
        assert ensemble.status().get("rejectedPods") == rejected
        if way_out == "revert":
            ensemble.change(resources=resources)
        ensemble.wait("a leader", lambda: ensemble.condition("Ready")["status"] == "True", 300)
        assert "deletionTimestamp" in api.get("pods", namespace, dead)["metadata"]
    finally:
        provider.start_zone(zones[dead])
    ensemble.change(resources=resources)
    ensemble.wait_settled(3, timeout_s=300)

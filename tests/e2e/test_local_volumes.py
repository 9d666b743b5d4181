"""Tests that the operator keeps members on the nodes of their local volumes. Labels stand for node pools.

See docs/design/operator.md#local-volumes.
"""

import re
from collections.abc import Callable, Iterator

import pytest

from e2e.framework.api import Object
from e2e.framework.ensemble import FIXED_NODES, SHARED_NODES, AvailabilityWatch, Ensemble, pod_uids
from e2e.framework.images import NODE_IMAGE
from e2e.framework.provider import Provider
from e2e.framework.shell import CommandFailed
from e2e.framework.terminal import follow, recover
from e2e.load import Load
from e2e.test_recovery import RECOVERY_TIMEOUT_S, lose_majority
from e2e.test_scarce_nodes import cordon, hosts, nodes
from raftkeeper_operator.manifests.observer_placement import REQUIRED
from raftkeeper_operator.observe.fields import condition
from raftkeeper_operator.observe.infrastructure import read_node

__all__ = ["cordon", "nodes"]

POOL = "example.test/pool"


@pytest.fixture
def new_node(ensemble: Ensemble, nodes: list[str]) -> Iterator[str]:
    """Put the first two nodes in pool 1, and yield the third, which is in pool 2."""
    for node, pool in zip(nodes, "112", strict=True):
        ensemble.api.patch("nodes", None, node, {"metadata": {"labels": {POOL: pool}}})
    yield nodes[2]
    for node in nodes:
        reset = {"metadata": {"labels": {POOL: None}}, "spec": {"taints": None}}
        ensemble.api.patch("nodes", None, node, reset)


def test_new_selector_stops_no_member_and_following_the_status_completes_the_move(
    provider: Provider, ensemble: Ensemble, load: Load, new_node: str
) -> None:
    ensemble.apply(placement=SHARED_NODES, podTemplate={"spec": {"nodeSelector": {POOL: "1"}}})
    ensemble.wait_settled(3)
    ensemble.wait_for_rollback_target()
    load.start(ensemble.host, NODE_IMAGE)
    before, uids = hosts(ensemble), pod_uids(ensemble)
    with AvailabilityWatch(ensemble) as watch:
        ensemble.change(podTemplate={"spec": {"nodeSelector": {POOL: "2"}}})
        ensemble.wait_for_message("Stalled", f"node {before['zoo-0']} is excluded")
    assert (watch.most_unavailable, pod_uids(ensemble)) == ([], uids)

    ensemble.api.delete("pods", ensemble.namespace, "zoo-1")
    ensemble.wait_for_message("FullyReplicated", "zoo-1")
    ensemble.wait_for_message("FullyReplicated", "all 3 voters")
    assert hosts(ensemble) == before

    def advised_command() -> str | None:
        found = re.search(r"`(kubectl delete .*)`", ensemble.status()["plan"]["message"])
        return found[1] if found else None

    def replace_next_volume() -> None:
        command = ensemble.wait("a volume to replace", advised_command)
        voters = {voter.id for voter in ensemble.voters()}
        follow(provider, ensemble, command)
        ensemble.wait("a new voter", lambda: {voter.id for voter in ensemble.voters()} - voters)

    with AvailabilityWatch(ensemble) as watch:
        # The first pod may be recreated before the operator has released the template, and is then named again.
        for _ in range(len(before) + 1):
            if set(hosts(ensemble).values()) != {new_node}:
                replace_next_volume()
        ensemble.wait_settled(3)
    assert len(watch.most_unavailable) == 1, f"unavailable together: {watch.most_unavailable}"
    assert set(hosts(ensemble).values()) == {new_node}
    print(load.finish(ensemble.addresses()))


def test_sole_voter_keeps_its_node_until_the_spec_states_that_nodes_stay(
    ensemble: Ensemble,
) -> None:
    ensemble.apply(replicas=1)
    ensemble.wait_settled(1)
    ensemble.wait_for_message("DisruptionAllowed", "nodesAreNeverDeleted")
    uids = pod_uids(ensemble)
    assert not ensemble.api.evict(ensemble.pods()[0], dry_run=True)
    ensemble.change(resources={"requests": {"cpu": "30m"}})
    ensemble.wait_for_message("Upgraded", "a larger request for cpu")
    assert pod_uids(ensemble) == uids

    ensemble.change(disruption=FIXED_NODES)
    ensemble.wait("the restart", lambda: pod_uids(ensemble) not in ({}, uids))
    ensemble.wait_settled(1)
    ensemble.wait("an open budget", lambda: ensemble.api.evict(ensemble.pods()[0], dry_run=True))
    assert ensemble.condition("DisruptionAllowed")["status"] == "True"


def test_recovery_is_refused_until_the_survivors_node_is_uncordoned(
    provider: Provider, ensemble: Ensemble, cordon: Callable[[str, bool], None]
) -> None:
    ensemble.apply()
    ensemble.wait_settled(3)
    lose_majority(ensemble)
    node, uids = hosts(ensemble)["zoo-2"], pod_uids(ensemble)
    cordon(node, True)
    for flags in ("--yes", "--yes --restored"):
        with pytest.raises(CommandFailed, match="uncordon"):
            follow(provider, ensemble, f"kubectl raftkeeper recover NAME {flags}")
    assert pod_uids(ensemble) == uids
    cordon(node, False)
    assert "Survivor: zoo-2" in recover(provider, ensemble)
    ensemble.wait_settled(3, RECOVERY_TIMEOUT_S)


def test_operator_and_scheduler_agree_on_which_pods_a_node_allows(
    ensemble: Ensemble, new_node: str
) -> None:
    api, namespace = ensemble.api, ensemble.namespace
    taint = {"key": POOL, "value": "2", "effect": "NoSchedule"}
    api.patch("nodes", None, new_node, {"spec": {"taints": [taint]}})
    node = read_node(api.get("nodes", None, new_node))

    def is_scheduled(name: str, spec: Object) -> bool:
        api.create("pods", namespace, {"metadata": {"name": name}, "spec": spec})
        found = ensemble.wait(
            "the scheduler", lambda: condition(api.get("pods", namespace, name), "PodScheduled")
        )
        api.delete("pods", namespace, name, grace_s=0)
        return bool(found["status"] == "True")

    restricted = {
        "allowPrivilegeEscalation": False,
        "capabilities": {"drop": ["ALL"]},
        "runAsNonRoot": True,
        "seccompProfile": {"type": "RuntimeDefault"},
    }
    container = {"name": "none", "image": "localhost/none", "imagePullPolicy": "Never"}
    base = {
        "containers": [{**container, "securityContext": restricted}],
        "nodeSelector": {POOL: "2"},
        "tolerations": [taint],
    }
    for number, change in enumerate(_scheduling_constraints(new_node)):
        spec = base | change
        assert is_scheduled(f"pod-{number}", spec) == (not node.exclusions(spec)), change


def _scheduling_constraints(node: str) -> Iterator[Object]:
    terms: list[Object] = [{}]
    for key in (POOL, "example.test/absent"):
        for operator in ("Exists", "DoesNotExist"):
            requirement: Object = {"key": key, "operator": operator}
            terms.append({"matchExpressions": [requirement]})
        for operator in ("In", "NotIn", "Gt", "Lt"):
            for value in ("1", "2", "10"):
                requirement = {"key": key, "operator": operator, "values": [value]}
                terms.append({"matchExpressions": [requirement]})
    for operator in ("In", "NotIn"):
        requirement = {"key": "metadata.name", "operator": operator, "values": [node]}
        terms.append({"matchFields": [requirement]})
    for alternatives in (terms, *([term] for term in terms)):
        yield {"affinity": {"nodeAffinity": {REQUIRED: {"nodeSelectorTerms": alternatives}}}}
    for toleration in (
        {"operator": "Exists"},
        {"operator": "Exists", "effect": "NoExecute"},
        {"operator": "Exists", "key": "other"},
        {"key": POOL},
        {"key": POOL, "value": "2", "effect": ""},
    ):
        yield {"tolerations": [toleration]}

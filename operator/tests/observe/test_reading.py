"""Kubernetes' objects become values, also when fields are missing or wrong."""

from typing import Any

import pytest

from raftkeeper_operator.api import labels
from raftkeeper_operator.observe.drift import contains, was_applied, with_digest
from raftkeeper_operator.observe.fields import milliseconds, ordinal_of, size
from raftkeeper_operator.observe.infrastructure import KubernetesNode, KubernetesNodes, read_node
from raftkeeper_operator.observe.members import read_status
from raftkeeper_operator.observe.volume_claims import (
    Storage,
    VolumeTopology,
    is_member_claim,
    read_volume,
    read_volume_topology,
)
from raftkeeper_operator.observe.workloads import read_pod, read_stateful_set


def pod(**status: Any) -> dict[str, Any]:
    meta = {"name": "zoo-a-2", "uid": "u", "creationTimestamp": "2026-01-01T00:00:00Z"}
    return {"metadata": meta, "spec": {"nodeName": "node1"}, "status": status}


def container(**states: Any) -> dict[str, Any]:
    return {"name": "raftkeeper", **states}


def test_a_pod_is_matched_by_its_name() -> None:
    """The name contains the StatefulSet and the ordinal. The zone is that of the pod's node."""
    seen = read_pod(pod(), {"node1": "zone-1"}, None)
    assert (seen.stateful_set, seen.ordinal, seen.zone) == ("zoo-a", 2, "zone-1")
    assert not seen.ready
    assert seen.unready_since_ms == seen.created_ms == milliseconds("2026-01-01T00:00:00Z")


@pytest.mark.parametrize(
    ("status", "problem"),
    [
        ({}, ""),
        ({"phase": "Failed", "reason": "Evicted", "message": "disk pressure"}, "disk pressure"),
        ({"containerStatuses": [container(state={"running": {}})]}, ""),
        (
            {"containerStatuses": [container(state={"waiting": {"reason": "ContainerCreating"}})]},
            "",
        ),
        (
            {
                "containerStatuses": [
                    container(state={"waiting": {"reason": "ErrImagePull", "message": "no\nsuch"}})
                ]
            },
            "ErrImagePull: no",
        ),
        (
            {
                "containerStatuses": [
                    container(
                        state={"waiting": {"reason": "CrashLoopBackOff", "message": "back-off"}},
                        lastState={"terminated": {"exitCode": 1, "message": "bad setting\n"}},
                    )
                ]
            },
            "CrashLoopBackOff: bad setting",
        ),
        ({"containerStatuses": [container(state={"terminated": {"exitCode": 3}})]}, "exit code 3"),
        (
            {"initContainerStatuses": [{"state": {"terminated": {"exitCode": 0}}}]},
            "",
        ),
    ],
)
def test_trouble_is_said_in_the_kubelets_words(status: dict[str, Any], problem: str) -> None:
    """A state that ends by itself, such as ContainerCreating, is no trouble."""
    assert read_pod(pod(**status), {}, None).problem == problem


def test_a_pod_that_no_node_takes_says_why() -> None:
    """The text is the scheduler's message."""
    found = {"type": "PodScheduled", "status": "False", "reason": "Unschedulable", "message": "no"}
    assert read_pod(pod(conditions=[found]), {}, None).unschedulable == "no"


def claim(**spec: Any) -> dict[str, Any]:
    meta = {
        "name": "data-zoo-a-0",
        "uid": "u",
        "labels": {labels.CLUSTER_UID: "uid", labels.MEMBER: "7"},
        "annotations": {labels.RETIRED_AT: "100"},
    }
    return {"metadata": meta, "spec": {"volumeName": "pv", **spec}, "status": {"phase": "Bound"}}


def test_a_local_volume_is_lost_with_its_node() -> None:
    """This holds only if the nodes are known and the volume's node is not one of them."""
    pinned = {"key": "kubernetes.io/hostname", "operator": "In", "values": ["node1"]}
    terms = {"nodeSelectorTerms": [{"matchExpressions": [pinned]}]}
    topology = read_volume_topology({"spec": {"nodeAffinity": {"required": terms}}})
    assert topology.hosts == {"node1"}
    for hosts, lost in ((frozenset({"node1"}), False), (frozenset({"node2"}), True), (None, False)):
        volume = read_volume(claim(), "uid", Storage({"pv": topology}, hosts, {}))
        assert volume.lost is lost
    anywhere = read_volume(
        claim(), "uid", Storage({"pv": VolumeTopology()}, frozenset({"node2"}), {})
    )
    assert not anywhere.lost


def test_a_volumes_zone_is_by_the_label_that_names_nodes_zones() -> None:
    """With another label the volume would be in a zone that has no nodes."""
    rack = {"key": "example.test/rack", "operator": "In", "values": ["r1"]}
    zone = {"key": "failure-domain.beta.kubernetes.io/zone", "operator": "In", "values": ["z1"]}
    terms = {"nodeSelectorTerms": [{"matchExpressions": [zone, rack]}]}
    storage = Storage(
        {"pv": read_volume_topology({"spec": {"nodeAffinity": {"required": terms}}})}, None, {}
    )
    assert read_volume(claim(), "uid", storage).zone == "z1"
    assert read_volume(claim(), "uid", storage, "example.test/rack").zone == "r1"
    assert read_volume(claim(), "uid", storage, "example.test/other").zone == ""


def test_a_claim_says_whose_it_is() -> None:
    """The labels name the member, the cluster and the start of the quarantine."""
    storage = Storage({}, None, {"fast": True})
    volume = read_volume(claim(storageClassName="fast"), "uid", storage)
    assert (volume.stateful_set, volume.ordinal, volume.member_id) == ("zoo-a", 0, 7)
    assert (volume.owned, volume.expandable, volume.retired_ms) == (True, True, 100_000)
    assert not read_volume(claim(), "another", storage).owned


def test_a_log_claim_is_its_members_as_well() -> None:
    """It is known by its name. Other claims with the cluster's label belong to no member."""
    body = claim()
    assert is_member_claim(body)
    body["metadata"]["name"] = "log-zoo-a-0"
    volume = read_volume(body, "uid", Storage({}, None, {}))
    assert (volume.is_log, volume.stateful_set, volume.ordinal) == (True, "zoo-a", 0)
    for name in ("backups", "backups-zoo-a-0", "data", "log-of-mine", "data-zoo-x"):
        assert not is_member_claim({"metadata": {"name": name}})


def test_a_stateful_set_says_the_size_of_each_of_its_volumes() -> None:
    """The sizes are found by the names of the claim templates."""

    def template(name: str, size: str) -> dict[str, Any]:
        spec = {"resources": {"requests": {"storage": size}}}
        return {"metadata": {"name": name}, "spec": spec}

    spec = {"volumeClaimTemplates": [template("log", "1Ki"), template("data", "2Ki")]}
    stateful_set = read_stateful_set({"metadata": {"name": "zoo"}, "spec": spec}, current=True)
    assert (stateful_set.storage_bytes, stateful_set.log_bytes) == (2048, 1024)


def test_what_kubernetes_would_delete_with_a_stateful_set_is_seen() -> None:
    """The StatefulSet's policy says it, and the owners of the claims."""
    meta = {"name": "zoo", "generation": 2}
    spec = {"persistentVolumeClaimRetentionPolicy": {"whenDeleted": "Delete"}}
    stateful_set = read_stateful_set({"metadata": meta, "spec": spec}, current=True)
    assert (stateful_set.deletes_volumes, stateful_set.observed) == (True, False)
    status = {"observedGeneration": 2}
    stateful_set = read_stateful_set({"metadata": meta, "spec": {}, "status": status}, current=True)
    assert (stateful_set.deletes_volumes, stateful_set.observed) == (False, True)
    body = claim()
    for kind, owner_uids in (("Backup", set()), ("StatefulSet", {"u"})):
        body["metadata"]["ownerReferences"] = [{"kind": kind, "uid": "u"}]
        assert read_volume(body, "uid", Storage({}, None, {})).owner_uids == owner_uids


def test_a_failed_growth_is_seen() -> None:
    """The text is the storage's own message."""
    body = claim()
    body["status"]["allocatedResourceStatuses"] = {"storage": "NodeResizeInfeasible"}
    assert read_volume(body, "uid", Storage({}, None, {})).resize_error == "NodeResizeInfeasible"


def test_only_nodes_that_take_pods_make_a_zone_live() -> None:
    """Pods cannot come back on nodes that are not ready, cordoned or being deleted."""

    def node(name: str, zone: str, ready: str = "True", **spec: Any) -> KubernetesNode:
        return read_node(
            {
                "metadata": {"name": name, "labels": {"zone": zone}},
                "spec": spec,
                "status": {"conditions": [{"type": "Ready", "status": ready}]},
            }
        )

    kube_nodes = KubernetesNodes(
        (node("n1", "a"), node("n2", "b", "Unknown"), node("n3", "c", unschedulable=True)),
        known=True,
    )
    assert kube_nodes.live_zones("zone") == {"a"}
    assert kube_nodes.zones("zone") == {"n1": "a", "n2": "b", "n3": "c"}
    assert kube_nodes.hosts() == {"n1", "n2", "n3"}
    assert KubernetesNodes().hosts() is None


def test_a_node_that_says_little_is_understood() -> None:
    """The node is starting, or has another version."""
    status = read_status({})
    assert (status.state, status.member_id, status.free_bytes) == ("starting", 0, -1)
    assert read_status({"disk": {"free_bytes": 0}}).free_bytes == 0
    assert read_status({"disk": {"log_free_bytes": 7}}).log_free_bytes == 7


@pytest.mark.parametrize(("text", "value"), [("", 0), (None, 0), ("nonsense", 0), ("1Gi", 1 << 30)])
def test_sizes_that_cannot_be_read_are_none(text: object, value: int) -> None:
    """The same holds for times and ordinals."""
    assert size(text) == value
    assert milliseconds("nonsense") == 0
    assert ordinal_of("zoo") == -1


def test_foreign_fields_are_no_difference() -> None:
    """Defaults of the server and fields of others are no difference. A changed field of ours is one."""
    desired = {"metadata": {"name": "x"}, "spec": {"ports": [{"port": 1}], "none": {}}}
    actual = {"metadata": {"name": "x"}, "spec": {"ports": [{"port": 1, "nodePort": 5}], "more": 1}}
    assert contains(actual, desired)
    assert not contains({**actual, "spec": {"ports": []}}, desired)
    assert not contains({**actual, "spec": {"ports": [{"port": 2}]}}, desired)
    assert was_applied(desired, with_digest(desired))
    assert not was_applied({**desired, "spec": {}}, with_digest(desired))

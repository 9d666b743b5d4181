"""Tests for parsing Kubernetes objects and node status, including missing and malformed fields."""

from typing import Any

import pytest

from raftkeeper_operator.api import labels
from raftkeeper_operator.observe import infrastructure
from raftkeeper_operator.observe.drift import contains, was_applied, with_digest
from raftkeeper_operator.observe.fields import milliseconds, ordinal_of, size
from raftkeeper_operator.observe.infrastructure import KubernetesNode, KubernetesNodes, read_node
from raftkeeper_operator.observe.volume_claims import (
    Storage,
    has_member_claim_name,
    is_unbound,
    read_volume,
    read_volume_topology,
)
from raftkeeper_operator.observe.workloads import read_pod, read_stateful_set


def pod(**status: Any) -> dict[str, Any]:
    meta = {"name": "zoo-a-2", "uid": "u", "creationTimestamp": "2026-01-01T00:00:00Z"}
    return {"metadata": meta, "spec": {"nodeName": "node1"}, "status": status}


def container(**states: Any) -> dict[str, Any]:
    return {"name": "raftkeeper", **states}


@pytest.mark.parametrize(
    ("ready", "changed", "has_been_ready"),
    [("False", "05:00", False), ("False", "05:01", True), ("True", "05:00", True)],
)
def test_pod_has_been_ready_if_that_condition_changed_after_its_start(
    ready: str, changed: str, has_been_ready: bool
) -> None:
    """The pod has waited five minutes for a node."""
    condition = {
        "type": "Ready",
        "status": ready,
        "lastTransitionTime": f"2026-01-01T00:{changed}Z",
    }
    body = pod(startTime="2026-01-01T00:05:00Z", conditions=[condition])
    assert read_pod(body, {}, None).has_been_ready == has_been_ready
    assert not read_pod(pod(), {}, None).has_been_ready


def test_stateful_set_and_ordinal_are_parsed_from_the_pod_name() -> None:
    parsed = read_pod(pod(), {"node1": "zone-1"}, None)
    assert (parsed.stateful_set, parsed.ordinal, parsed.zone) == ("zoo-a", 2, "zone-1")
    assert not parsed.ready
    assert parsed.unready_since_ms == parsed.created_ms == milliseconds("2026-01-01T00:00:00Z")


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
            "CrashLoopBackOff: exit code 1: bad setting",
        ),
        ({"containerStatuses": [container(state={"terminated": {"exitCode": 3}})]}, "exit code 3"),
        (
            {"initContainerStatuses": [{"state": {"terminated": {"exitCode": 0}}}]},
            "",
        ),
    ],
)
def test_pod_problem_is_derived_from_the_pod_and_container_statuses(
    status: dict[str, Any], problem: str
) -> None:
    assert read_pod(pod(**status), {}, None).problem == problem


def test_unschedulable_pod_has_the_scheduler_message() -> None:
    found = {"type": "PodScheduled", "status": "False", "reason": "Unschedulable", "message": "no"}
    assert read_pod(pod(conditions=[found]), {}, None).unschedulable == "no"


@pytest.mark.parametrize("claims", ["", "no new claims to deallocate, "])
def test_scheduler_message_ends_before_its_report_on_preemption(claims: str) -> None:
    cause = "0/3 nodes are available: 3 Insufficient cpu"
    message = f"{cause}. {claims}preemption: 0/3 nodes are available: 3 No preemption victims."
    found = {"type": "PodScheduled", "status": "False", "message": message}
    assert read_pod(pod(conditions=[found]), {}, None).unschedulable == cause


def claim(**spec: Any) -> dict[str, Any]:
    meta = {
        "name": "data-zoo-a-0",
        "uid": "u",
        "labels": {labels.CLUSTER: "zoo", labels.MEMBER: "7"},
        "annotations": {labels.RETIRED_AT: "100"},
    }
    return {"metadata": meta, "spec": {"volumeName": "pv", **spec}, "status": {"phase": "Bound"}}


def test_volume_zone_uses_the_clusters_topology_key() -> None:
    rack = {"key": "example.test/rack", "operator": "In", "values": ["r1"]}
    zone = {"key": "failure-domain.beta.kubernetes.io/zone", "operator": "In", "values": ["z1"]}
    terms = {"nodeSelectorTerms": [{"matchExpressions": [zone, rack]}]}
    storage = Storage(
        {"pv": read_volume_topology({"spec": {"nodeAffinity": {"required": terms}}})}, None, {}
    )
    assert read_volume(claim(), storage).zone == "z1"
    assert read_volume(claim(), storage, "example.test/rack").zone == "r1"
    assert read_volume(claim(), storage, "example.test/other").zone == ""


def test_claim_labels_identify_the_member() -> None:
    storage = Storage({}, None, {"fast": True})
    volume = read_volume(claim(storageClassName="fast"), storage)
    assert (volume.stateful_set, volume.ordinal, volume.member_id) == ("zoo-a", 0, 7)
    assert (volume.expandable, volume.retired_ms) == (True, 100_000)


def test_only_data_and_log_claims_are_member_claims() -> None:
    body = claim()
    assert has_member_claim_name(body)
    body["metadata"]["name"] = "log-zoo-a-0"
    volume = read_volume(body, Storage({}, None, {}))
    assert (volume.is_log, volume.stateful_set, volume.ordinal) == (True, "zoo-a", 0)
    for name in ("backups", "backups-zoo-a-0", "data", "log-of-mine", "data-zoo-x"):
        assert not has_member_claim_name({"metadata": {"name": name}})


def test_stateful_set_volume_sizes_come_from_its_claim_templates() -> None:
    def template(name: str, size: str) -> dict[str, Any]:
        spec = {"resources": {"requests": {"storage": size}}}
        return {"metadata": {"name": name}, "spec": spec}

    spec = {"volumeClaimTemplates": [template("log", "1Ki"), template("data", "2Ki")]}
    stateful_set = read_stateful_set({"metadata": {"name": "zoo"}, "spec": spec}, current=True)
    assert (stateful_set.storage_bytes, stateful_set.log_bytes) == (2048, 1024)


def test_retention_policy_and_owner_references_are_parsed() -> None:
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
        assert read_volume(body, Storage({}, None, {})).owner_uids == owner_uids


def test_failed_volume_expansion_is_detected() -> None:
    body = claim()
    body["status"]["allocatedResourceStatuses"] = {"storage": "NodeResizeInfeasible"}
    assert read_volume(body, Storage({}, None, {})).resize_error == "NodeResizeInfeasible"


def test_zone_is_live_only_with_a_ready_schedulable_node() -> None:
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
    assert kube_nodes.open_nodes("zone") == {"n1": "a"}
    assert KubernetesNodes().open_nodes("zone") is None
    assert KubernetesNodes().hosts() is None


@pytest.mark.parametrize(("text", "value"), [("", 0), (None, 0), ("nonsense", 0), ("1Gi", 1 << 30)])
def test_unparsable_values_fall_back_to_defaults(text: object, value: int) -> None:
    assert size(text) == value
    assert milliseconds("nonsense") == 0
    assert ordinal_of("zoo") == -1


def test_extra_fields_on_a_live_object_do_not_count_as_drift() -> None:
    desired = {"metadata": {"name": "x"}, "spec": {"ports": [{"port": 1}], "none": {}}}
    actual = {"metadata": {"name": "x"}, "spec": {"ports": [{"port": 1, "nodePort": 5}], "more": 1}}
    assert contains(actual, desired)
    assert not contains({**actual, "spec": {"ports": []}}, desired)
    assert not contains({**actual, "spec": {"ports": [{"port": 2}]}}, desired)
    assert was_applied(desired, with_digest(desired))
    assert not was_applied({**desired, "spec": {}}, with_digest(desired))


def test_restored_claim_that_waits_for_its_data_is_not_taken_for_empty() -> None:
    assert is_unbound({"status": {"phase": "Pending"}})
    assert not is_unbound({"spec": {"dataSource": {"kind": "VolumeSnapshot"}}})
    assert not is_unbound({"metadata": {"labels": {labels.MEMBER: "1"}}})


def test_taints_of_autoscalers_count_as_a_cordon() -> None:
    keys = ("karpenter.sh/disrupted", "ToBeDeletedByClusterAutoscaler", "dedicated")
    nodes = [infrastructure.read_node({"spec": {"taints": [{"key": key}]}}) for key in keys]
    assert [node.host.cordoned for node in nodes] == [True, True, False]

"""Tests of what the operator reads from a claim and its PersistentVolume."""

from typing import Any

import pytest

from raftkeeper_operator.observe.hosts import Hosts
from raftkeeper_operator.observe.volume_claims import (
    Storage,
    VolumeTopology,
    read_volume,
    read_volume_topology,
)

HOSTNAME, ZONE = "kubernetes.io/hostname", "topology.kubernetes.io/zone"
NODES = Hosts({"n1": {HOSTNAME: "n1", ZONE: "a"}})


def tied_to(key: str, value: str) -> VolumeTopology:
    term = {"matchExpressions": [{"key": key, "operator": "In", "values": [value]}]}
    affinity = {"required": {"nodeSelectorTerms": [term]}}
    return read_volume_topology({"spec": {"nodeAffinity": affinity}})


@pytest.mark.parametrize(
    ("topology", "hosts", "may_be_local"),
    [
        pytest.param(tied_to(HOSTNAME, "n1"), NODES, True, id="local"),
        pytest.param(tied_to(HOSTNAME, "n1"), None, True, id="local, nodes unknown"),
        pytest.param(tied_to(HOSTNAME, "n2"), NODES, False, id="lost"),
        pytest.param(tied_to(ZONE, "a"), NODES, False, id="zonal"),
        pytest.param(tied_to(ZONE, "a"), None, False, id="zonal, nodes unknown"),
        pytest.param(tied_to(ZONE, "b"), NODES, False, id="empty zone"),
        pytest.param(read_volume_topology({"spec": {"nfs": {}}}), None, False, id="shared"),
        pytest.param(
            read_volume_topology({"spec": {"hostPath": {"path": "/data"}}}), NODES, True, id="path"
        ),
        pytest.param(VolumeTopology(is_unknown=True), NODES, True, id="unreadable"),
    ],
)
def test_volume_may_be_local_unless_it_is_known_to_outlive_its_node(
    topology: VolumeTopology, hosts: Hosts | None, may_be_local: bool
) -> None:
    claim = {"metadata": {"name": "data-x-0"}, "spec": {"volumeName": "pv"}}
    assert read_volume(claim, Storage({"pv": topology}, hosts, None)).may_be_local == may_be_local


@pytest.mark.parametrize(
    ("conditions", "progress", "error"),
    [
        # The names are those of PersistentVolumeClaimConditionType and ClaimResourceStatus in k8s.io/api/core/v1.
        (
            {"Resizing": "", "ControllerResizeError": "no quota"},
            "ControllerResizeInProgress",
            "no quota",
        ),
        ({"NodeResizeError": "bad device"}, "NodeResizeInfeasible", "bad device"),
        ({}, "ControllerResizeInfeasible", "ControllerResizeInfeasible"),
        ({"FileSystemResizePending": "waiting"}, "NodeResizePending", ""),
    ],
)
def test_failed_expansion_is_reported_in_the_words_of_the_provider(
    conditions: dict[str, str], progress: str, error: str
) -> None:
    status: dict[str, Any] = {
        "allocatedResourceStatuses": {"storage": progress},
        "conditions": [{"type": k, "status": "True", "message": m} for k, m in conditions.items()],
    }
    claim = {"metadata": {"name": "data-x-0"}, "status": status}
    assert read_volume(claim, Storage({}, None, None)).resize_error == error

"""Tests for telling a lost local volume from a volume whose zone has no nodes."""

from typing import Any

import pytest

from raftkeeper_operator.observe.hosts import Hosts
from raftkeeper_operator.observe.observed_state import Volume
from raftkeeper_operator.observe.volume_claims import Storage, read_volume, read_volume_topology

ZONE = "topology.kubernetes.io/zone"
CLAIM = {"metadata": {"name": "data-zoo-0"}, "spec": {"volumeName": "pv"}}
NODE_KEYS = (
    "kubernetes.io/hostname",
    "openebs.io/nodename",
    "topology.topolvm.io/node",
    "topology.localdisk.csi.acstor.io/node",
    "directpv.min.io/node",
)
AREA_KEYS = (
    ZONE,
    "failure-domain.beta.kubernetes.io/zone",
    "topology.kubernetes.io/region",
    "topology.ebs.csi.aws.com/zone",
    "topology.gke.io/zone",
    "topology.csi.vmware.com/k8s-zone",
    "csi.hetzner.cloud/location",
    "topology.rbd.csi.ceph.com/rack",
)


def term(labels: dict[str, str], kind: str = "matchExpressions") -> dict[str, Any]:
    return {kind: [{"key": key, "operator": "In", "values": [labels[key]]} for key in labels]}


def volume(nodes: dict[str, dict[str, str]] | None, *terms: Any, zone_key: str = ZONE) -> Volume:
    affinity = {"required": {"nodeSelectorTerms": list(terms)}}
    topology = read_volume_topology({"spec": {"nodeAffinity": affinity}})
    hosts = Hosts(nodes) if nodes is not None else None
    return read_volume(CLAIM, Storage({"pv": topology}, hosts, {}), zone_key)


@pytest.mark.parametrize("key", NODE_KEYS)
def test_local_volume_is_lost_with_its_node(key: str) -> None:
    pinned = term({key: "id-1", ZONE: "a"})
    present = volume({"n1": {key: "id-1", ZONE: "a"}, "n2": {key: "id-2", ZONE: "a"}}, pinned)
    assert (present.lost, present.node_names) == (False, {"n1"})
    assert volume({"n2": {key: "id-2", ZONE: "a"}}, pinned).lost
    assert volume({}, pinned).lost
    assert not volume(None, pinned).lost, "the operator may not list nodes"


@pytest.mark.parametrize("key", AREA_KEYS)
def test_zone_without_nodes_loses_no_volume(key: str) -> None:
    found = volume({"n2": {key: "b"}, "n3": {key: "c"}}, term({key: "a"}))
    assert (found.lost, found.node_names) == (False, frozenset())


@pytest.mark.parametrize(
    ("nodes", "is_lost"),
    [
        ({"n2": {"csi.test/key": "n2"}}, True),
        ({"n2": {"csi.test/key": "7f"}, "n3": {"csi.test/key": "9c"}}, True),
        ({"n2": {"csi.test/key": "7f"}}, False),
        (
            {"n2": {"csi.test/key": "b"}, "n3": {"csi.test/key": "b"}, "n4": {"csi.test/key": "c"}},
            False,
        ),
        ({"n2": {"csi.test/key": "b", ZONE: "b"}, "n3": {"csi.test/key": "c", ZONE: "c"}}, False),
        ({"n2": {}, "n3": {}}, False),
    ],
    ids=["node names", "unique", "too few to tell", "shared", "zones", "on no node"],
)
def test_unknown_key_identifies_a_node_only_on_evidence(
    nodes: dict[str, dict[str, str]], is_lost: bool
) -> None:
    assert volume(nodes, term({"csi.test/key": "gone"})).lost is is_lost


def test_topology_key_of_the_spec_is_a_zone() -> None:
    nodes = {"n2": {"site": "b"}, "n3": {"site": "c"}}
    assert not volume(nodes, term({"site": "a"}), zone_key="site").lost


def test_recreated_node_keeps_its_volume_before_the_driver_has_labeled_it() -> None:
    assert not volume({"n1": {}}, term({"openebs.io/nodename": "n1"})).lost


def test_volume_is_lost_only_if_no_term_can_match() -> None:
    first, second = (term({NODE_KEYS[0]: name}) for name in ("n1", "n2"))
    assert not volume({"n2": {}}, first, second).lost
    assert not volume({"n3": {}}, first, term({ZONE: "a"})).lost
    assert volume({"n3": {}}, first, second).lost
    assert volume({"n3": {}}, term({"metadata.name": "n1"}, "matchFields")).lost


def test_volume_without_affinity_fits_every_node() -> None:
    found = volume({})
    assert (found.lost, found.node_names) == (False, None)


@pytest.mark.parametrize("key", [key for key in AREA_KEYS if key.endswith("/zone")])
def test_cloud_disk_has_the_zone_that_its_driver_names(key: str) -> None:
    assert volume({}, term({key: "a"})).zone == "a"
    assert not volume({}, term({key: "a"}), term({key: "b"})).zone
    assert not volume({}, term({key: "a"}), zone_key="rack").zone


def test_local_disk_is_not_given_the_zone_of_its_driver() -> None:
    labels = {"directpv.min.io/zone": "default", "directpv.min.io/node": "n1"}
    assert not volume({}, term(labels)).zone


@pytest.mark.parametrize("key", [*NODE_KEYS, "example.test/disk"])
def test_local_volume_that_also_names_a_zone_is_local(key: str) -> None:
    labels = {key: "id-1", ZONE: "a"}
    assert volume({"n1": labels, "n2": {ZONE: "a"}}, term(labels)).local_node == "n1"
    assert not volume(None, term(labels)).local_node


@pytest.mark.parametrize("key", AREA_KEYS)
def test_cloud_disk_in_a_zone_with_one_node_is_not_local(key: str) -> None:
    nodes = {zone * 2: {key: zone, ZONE: zone, "example.test/ssd": "true"} for zone in "ab"}
    found = volume(nodes, term({key: "a", "example.test/ssd": "true"}))
    assert (found.node_names, found.local_node) == ({"aa"}, "")

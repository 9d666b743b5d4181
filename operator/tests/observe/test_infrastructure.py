"""Tests for the cache of nodes and storage classes."""

import asyncio
import tracemalloc
from typing import Any

import pytest
from tests.fake_api.objects import ApiError
from tests.fake_api.server import FakeApi

from raftkeeper_operator.clients.kube import Kube
from raftkeeper_operator.observe import infrastructure as infrastructure_module
from raftkeeper_operator.observe.infrastructure import (
    CACHE_TTL_S,
    RETRY_S,
    Infrastructure,
    KubernetesNodes,
    read_node,
)

NODES_PATH = "/api/v1/nodes"
IMAGE = {"names": ["example.test/image@sha256:0123456789abcdef"], "sizeBytes": 1}


def node(number: int) -> dict[str, Any]:
    """Return a realistic Node object of about 13 KB."""
    labels = {
        "topology.kubernetes.io/zone": f"zone-{number % 3}",
        "kubernetes.io/hostname": f"n{number}",
    }
    labels |= {f"example.test/label-{index}": "the same everywhere" for index in range(20)}
    names = [f"{name}-{number}" for name in IMAGE["names"] * 4]
    return {
        "apiVersion": "v1",
        "kind": "Node",
        "metadata": {"name": f"n{number}", "labels": labels},
        "status": {
            "conditions": [{"type": "Ready", "status": "True"}],
            "images": [{"names": names, "sizeBytes": index} for index in range(50)],
        },
    }


def request_count(api: FakeApi, path: str) -> int:
    return sum(1 for _, each in api.requests if each == path)


async def test_concurrent_node_lookups_share_one_api_request(api: FakeApi, kube: Kube) -> None:
    api.put(node(1))
    now = [0.0]
    kube_nodes = Infrastructure(kube, lambda: now[0])
    found = await asyncio.gather(*(kube_nodes.kube_nodes() for _ in range(8)))
    assert request_count(api, NODES_PATH) == 1
    assert {each.zones("topology.kubernetes.io/zone")["n1"] for each in found} == {"zone-1"}
    now[0] += CACHE_TTL_S
    await asyncio.gather(kube_nodes.kube_nodes(), kube_nodes.storage([]))
    assert request_count(api, NODES_PATH) == 2


async def test_concurrent_node_lookups_share_one_failed_api_request(
    api: FakeApi, kube: Kube
) -> None:
    now = [0.0]
    kube_nodes = Infrastructure(kube, lambda: now[0])
    api.faults.append(
        lambda _method, path: ApiError(503, "Down", "etcd is down") if path == NODES_PATH else None
    )
    found = await asyncio.gather(
        *(kube_nodes.kube_nodes() for _ in range(8)), return_exceptions=True
    )
    assert all("etcd is down" in str(error) for error in found)
    assert request_count(api, NODES_PATH) == 1
    api.faults.clear()
    now[0] += RETRY_S
    assert (await kube_nodes.kube_nodes()).known


async def test_nodes_are_listed_in_pages(
    api: FakeApi, kube: Kube, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(infrastructure_module, "NODES_PAGE", 2)
    for number in range(5):
        api.put(node(number))
    found = await Infrastructure(kube).kube_nodes()
    assert request_count(api, NODES_PATH) == 3
    assert [one.name for one in found.nodes] == [f"n{number}" for number in range(5)]


async def test_kubernetes_node_cache_uses_little_memory() -> None:
    page = infrastructure_module.NODES_PAGE

    class Pages:
        """Fake client that generates each page on demand."""

        async def pages(self, _resource: Any, *, objects: int) -> Any:
            for first in range(0, 1000, objects):
                yield [node(number) for number in range(first, first + objects)]

        async def list_objects(self, _resource: Any) -> list[Any]:
            return []

    kube: Any = Pages()
    # Intern the labels first. Otherwise the interpreter's own table of strings may grow by megabytes meanwhile.
    expected = tuple(read_node(node(number)) for number in range(1000))
    tracemalloc.start()
    try:
        infrastructure = Infrastructure(kube)
        kube_nodes = await infrastructure.kube_nodes()
        kept, peak = tracemalloc.get_traced_memory()
    finally:
        tracemalloc.stop()
    assert kube_nodes.nodes == expected
    assert kept < 4 << 20, kept
    assert peak < kept + page * (80 << 10), peak


async def test_nodes_are_unknown_if_listing_them_is_forbidden(api: FakeApi, kube: Kube) -> None:
    api.faults.append(
        lambda _method, path: ApiError(403, "Forbidden", "no") if path == NODES_PATH else None
    )
    kube_nodes = await Infrastructure(kube).kube_nodes()
    assert kube_nodes.hosts() is None
    assert kube_nodes.states() is None


def in_pools(*pools: str) -> dict[str, Any]:
    term = {"matchExpressions": [{"key": "pool", "operator": "In", "values": list(pools)}]}
    required = {"requiredDuringSchedulingIgnoredDuringExecution": {"nodeSelectorTerms": [term]}}
    return {"affinity": {"nodeAffinity": required}}


@pytest.mark.parametrize(
    ("pod_spec", "selected"),
    [
        ({}, {"old", "new"}),
        ({"nodeSelector": {"pool": "old"}}, {"old"}),
        (in_pools("new", "system"), {"new"}),
        ({"tolerations": [{"operator": "Exists"}]}, {"old", "new", "system"}),
        ({"tolerations": [{"key": "only", "value": "dns"}]}, {"old", "new", "system"}),
        ({"tolerations": [{"key": "only", "value": "gpu"}]}, {"old", "new"}),
        ({"tolerations": [{"operator": "Exists", "effect": "NoExecute"}]}, {"old", "new"}),
    ],
)
def test_template_selects_nodes_by_their_labels_and_lasting_taints(
    pod_spec: dict[str, Any], selected: set[str]
) -> None:
    taints = {
        "old": {"key": "node.kubernetes.io/unschedulable", "effect": "NoSchedule"},
        "new": {"key": "spot", "effect": "PreferNoSchedule"},
        "system": {"key": "only", "value": "dns", "effect": "NoSchedule"},
    }
    nodes = tuple(
        read_node(
            {"metadata": {"name": pool, "labels": {"pool": pool}}, "spec": {"taints": [taint]}}
        )
        for pool, taint in taints.items()
    )
    placement = KubernetesNodes(nodes, known=True).placement_of(pod_spec)
    assert placement is not None
    assert placement.nodes.keys() == selected
    assert KubernetesNodes().placement_of(pod_spec) is None

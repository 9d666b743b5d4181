"""Tests for listing a cluster's objects when optional kinds are missing or failing."""

import pytest
from tests.fake_api.objects import ApiError
from tests.fake_api.server import FakeApi
from tests.manifests.clusters import make_cluster

from raftkeeper_operator.clients.errors import KubeError
from raftkeeper_operator.clients.kube import Kube
from raftkeeper_operator.observe.drift import Applied, find_drift
from raftkeeper_operator.observe.objects import Objects, find_orphans, read_objects

MONITORED = make_cluster({"monitoring": {"serviceMonitor": True, "prometheusRule": True}})


def fail_requests(api: FakeApi, status: int, *words: str) -> None:
    def fault(_method: str, path: str) -> ApiError | None:
        matches = any(word in path for word in words)
        return ApiError(status, "Broken", "the webhook timed out") if matches else None

    api.faults.append(fault)


@pytest.mark.parametrize("status", [403, 500, 503])
async def test_failure_to_list_an_optional_kind_does_not_block_observation(
    api: FakeApi, kube: Kube, status: int
) -> None:
    fail_requests(api, status, "cert-manager.io", "servicemonitors")
    objects = await read_objects(kube, "default", "zoo", "0f0e0d0c")
    assert set(objects.unreadable) == {"Certificate", "ServiceMonitor"}
    assert "timed out" in objects.unreadable["Certificate"]
    assert objects.absent_kinds == frozenset()
    wanted = {each.kind for each in find_drift(MONITORED, objects, Applied())}
    assert "ServiceMonitor" not in wanted
    assert {"Service", "PrometheusRule"} <= wanted


async def test_uninstalled_kind_is_reported_as_absent(api: FakeApi, kube: Kube) -> None:
    fail_requests(api, 404, "cert-manager.io")
    objects = await read_objects(kube, "default", "zoo", "0f0e0d0c")
    assert objects.absent_kinds == {"Certificate"}
    assert objects.unreadable == {}


async def test_failure_to_list_a_required_kind_raises(api: FakeApi, kube: Kube) -> None:
    fail_requests(api, 503, "statefulsets")
    with pytest.raises(KubeError):
        await read_objects(kube, "default", "zoo", "0f0e0d0c")


def test_objects_that_must_outlive_the_cluster_are_not_adopted() -> None:
    """Kubernetes deletes an adopted object with the cluster, whatever the retention policy says."""
    names = MONITORED.names
    found = {
        "Secret": (names.admin_secret, names.ca_secret, "copy-of-a-secret"),
        "PersistentVolumeClaim": ("data-zoo-0",),
    }
    by_kind = {
        kind: {name: {"metadata": {"name": name}} for name in listed}
        for kind, listed in found.items()
    }
    assert find_orphans(Objects(by_kind, frozenset(), {}), names) == (
        ("Secret", names.admin_secret),
    )

"""Tests for the supervisor's check that every cluster has a reconcile task."""

from typing import Any

from tests.fake_api.objects import Object
from tests.fake_api.server import FakeApi

from raftkeeper_operator.api import labels
from raftkeeper_operator.app.health import WITHOUT_TASK_S, Progress
from raftkeeper_operator.app.settings import read_settings
from raftkeeper_operator.app.supervisor import Supervisor
from raftkeeper_operator.clients.kube import Kube
from raftkeeper_operator.manifests.cluster_context import OperatorContext
from raftkeeper_operator.report.metrics import Metrics


def put_cluster(api: FakeApi, name: str, **meta: Any) -> Object:
    kind = {"apiVersion": "raftkeeper.io/v1beta1", "kind": "RaftKeeperCluster"}
    return api.put({**kind, "metadata": {"namespace": "ns", "name": name, **meta}, "spec": {}})


async def unhealthy_reason(api: FakeApi, kube: Kube) -> str:
    now = [1000.0]
    progress = Progress(lambda: now[0])
    supervisor = Supervisor(
        api.access(), read_settings([], {}), OperatorContext("sys", "1"), Metrics("1"), progress
    )
    await supervisor.check_clusters(kube)
    now[0] += WITHOUT_TASK_S + 1
    await supervisor.check_clusters(kube)
    return progress.unhealthy_reason()


async def test_cluster_needs_no_reconcile_task_once_its_finalizer_is_removed(
    api: FakeApi, kube: Kube
) -> None:
    deleting = {"deletionTimestamp": "2026-01-01T00:00:00Z"}
    put_cluster(api, "going", finalizers=["foregroundDeletion"], **deleting)
    assert await unhealthy_reason(api, kube) == ""


async def test_health_check_fails_if_a_new_or_terminating_cluster_has_no_task(
    api: FakeApi, kube: Kube
) -> None:
    deleting = {"deletionTimestamp": "2026-01-01T00:00:00Z"}
    put_cluster(api, "ours", finalizers=[labels.FINALIZER, "foregroundDeletion"], **deleting)
    assert "ns/ours" in await unhealthy_reason(api, kube)
    api.objects.by_key.clear()
    put_cluster(api, "new")
    assert "ns/new" in await unhealthy_reason(api, kube)


def test_default_node_image_is_not_pulled_from_a_public_registry() -> None:
    assert read_settings([], {}).node_image == "localhost/raftkeeper"

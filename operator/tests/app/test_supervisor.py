"""The regular list of all clusters: which of them need a task."""

from typing import Any

from tests.fake_api.objects import Object
from tests.fake_api.server import FakeApi

from raftkeeper_operator.api import labels
from raftkeeper_operator.app.health import WITHOUT_TASK_S, Progress
from raftkeeper_operator.app.metrics import Metrics
from raftkeeper_operator.app.settings import read_settings
from raftkeeper_operator.app.supervisor import Supervisor
from raftkeeper_operator.clients.kube import Kube
from raftkeeper_operator.manifests.cluster_context import OperatorContext


def put_cluster(api: FakeApi, name: str, **meta: Any) -> Object:
    kind = {"apiVersion": "raftkeeper.io/v1", "kind": "RaftKeeperCluster"}
    return api.put({**kind, "metadata": {"namespace": "ns", "name": name, **meta}, "spec": {}})


async def why_dead_after_looking(api: FakeApi, kube: Kube) -> str:
    now = [1000.0]
    progress = Progress(lambda: now[0])
    supervisor = Supervisor(
        api.access(), read_settings([], {}), OperatorContext("sys", "1"), Metrics("1"), progress
    )
    await supervisor.check_clusters(kube)
    now[0] += WITHOUT_TASK_S + 1
    await supervisor.check_clusters(kube)
    return progress.unhealthy_reason()


async def test_cluster_that_waits_for_a_foreign_finalizer_needs_no_task(
    api: FakeApi, kube: Kube
) -> None:
    """The operator has finished with this cluster, which may still exist for any time."""
    going = {"deletionTimestamp": "2026-01-01T00:00:00Z"}
    put_cluster(api, "going", finalizers=["foregroundDeletion"], **going)
    assert await why_dead_after_looking(api, kube) == ""


async def test_cluster_with_our_finalizer_needs_a_task(api: FakeApi, kube: Kube) -> None:
    """A cluster with our finalizer needs a task, and so does one that is not being deleted."""
    going = {"deletionTimestamp": "2026-01-01T00:00:00Z"}
    put_cluster(api, "ours", finalizers=[labels.FINALIZER, "foregroundDeletion"], **going)
    assert "ns/ours" in await why_dead_after_looking(api, kube)
    api.objects.by_key.clear()
    put_cluster(api, "new")
    assert "ns/new" in await why_dead_after_looking(api, kube)

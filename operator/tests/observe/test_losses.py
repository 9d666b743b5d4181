"""Tests for tracking how long a volume has been lost."""

from typing import Any

from tests.fake_api.server import FakeApi

from raftkeeper_operator.api import labels
from raftkeeper_operator.clients.kube import Kube
from raftkeeper_operator.manifests.cluster_context import OperatorContext
from raftkeeper_operator.observe.drift import Applied
from raftkeeper_operator.observe.infrastructure import Infrastructure
from raftkeeper_operator.observe.observer import Observer

NODE = {"kind": "Node", "metadata": {"name": "node1"}, "status": {}}


async def test_volume_loss_timer_resets_on_node_return_or_operator_restart(
    api: FakeApi, kube: Kube
) -> None:
    meta = {"namespace": "ns", "name": "zoo"}
    kind = {"apiVersion": "raftkeeper.io/v1beta1", "kind": "RaftKeeperCluster"}
    api.put({**kind, "metadata": meta, "spec": {"replicas": 3}})["metadata"]["uid"]
    match = {"key": "kubernetes.io/hostname", "operator": "In", "values": ["node1"]}
    terms = {"nodeSelectorTerms": [{"matchExpressions": [match]}]}
    spec = {"nodeAffinity": {"required": terms}}
    api.put({"kind": "PersistentVolume", "metadata": {"name": "pv"}, "spec": spec})
    claim_labels = {labels.CLUSTER: "zoo"}
    claim = {"namespace": "ns", "name": "data-zoo-0", "labels": claim_labels}
    kind = {"kind": "PersistentVolumeClaim"}
    api.put({**kind, "metadata": claim, "spec": {"volumeName": "pv"}}, status={"phase": "Bound"})
    now_ms = 1_000_000

    def make_observer() -> Observer:
        no_keeper: Any = None
        infrastructure = Infrastructure(kube, lambda: now_ms / 1000)
        operator = OperatorContext("operators", "1.0.0")
        return Observer(
            kube, no_keeper, infrastructure, operator, applied=Applied(), clock_ms=lambda: now_ms
        )

    observer, found = make_observer(), []
    for node_exists in (True, False, False, True, False):
        now_ms += 60_000
        api.objects.by_key.pop(("nodes", "", "node1"), None)
        if node_exists:
            api.put(NODE)
        observation = await observer.observe("ns", "zoo")
        assert observation is not None
        (volume,) = observation.state.volumes
        assert volume.lost is not node_exists
        found.append(volume.lost_since_ms)
    assert found == [0, 1_120_000, 1_120_000, 0, 1_300_000]
    now_ms += 60_000
    observation = await make_observer().observe("ns", "zoo")
    assert observation is not None
    assert observation.state.volumes[0].lost_since_ms == 1_360_000

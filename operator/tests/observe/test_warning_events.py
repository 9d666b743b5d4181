"""Tests for reading an autoscaler's Events."""

import pytest
from tests.fake_api.objects import ApiError
from tests.fake_api.server import FakeApi

from raftkeeper_operator.clients.kube import Kube
from raftkeeper_operator.observe.warning_events import is_node_promised

POD = {"metadata": {"namespace": "ns", "name": "zoo-3", "uid": "pod"}}


@pytest.mark.parametrize(
    ("reason", "uid", "is_promised"),
    [
        ("TriggeredScaleUp", "pod", True),
        ("Nominated", "pod", True),
        ("NotTriggerScaleUp", "pod", False),
        ("TriggeredScaleUp", "an earlier pod", False),
    ],
)
async def test_node_is_promised_by_an_event_about_this_pod(
    api: FakeApi, kube: Kube, reason: str, uid: str, is_promised: bool
) -> None:
    event = {"apiVersion": "events.k8s.io/v1", "kind": "Event", "type": "Normal", "reason": reason}
    api.put(event | {"metadata": {"namespace": "ns", "name": "e"}, "regarding": {"uid": uid}})
    assert await is_node_promised(kube, POD) is is_promised


async def test_unreadable_events_do_not_deny_a_promise(api: FakeApi, kube: Kube) -> None:
    api.faults.append(lambda _method, _path: ApiError(503, "Down", "etcd is down"))
    assert await is_node_promised(kube, POD)

"""Tests for the digest of a template's scheduling requirements."""

import copy
from collections.abc import Callable
from typing import Any

import pytest
from tests.manifests.clusters import make_cluster

from raftkeeper_operator.manifests.pod_template import build_pod_template
from raftkeeper_operator.manifests.scheduling_requirements import requirements_of

TEMPLATE = build_pod_template(make_cluster()).template
Change = Callable[[dict[str, Any]], Any]


def changed(change: Change) -> str:
    template = copy.deepcopy(TEMPLATE)
    change(template["spec"])
    return requirements_of(template)


@pytest.mark.parametrize(
    "change",
    [
        lambda spec: spec["containers"][0].update(image="other"),
        lambda spec: spec["containers"][0]["env"].append({"name": "A", "value": "b"}),
        lambda spec: spec["volumes"][1]["configMap"].update(name="x-config-other"),
        lambda spec: spec.update(terminationGracePeriodSeconds=90),
        lambda spec: spec.update(nodeSelector={}),
    ],
)
def test_change_unrelated_to_scheduling_keeps_the_digest(change: Change) -> None:
    assert changed(change) == requirements_of(TEMPLATE)


@pytest.mark.parametrize(
    "change",
    [
        lambda spec: spec["containers"][0].update(resources={"requests": {"memory": "1Ti"}}),
        lambda spec: spec["containers"][0]["ports"][0].update(hostPort=2181),
        lambda spec: spec.update(nodeSelector={"disk": "fast"}),
        lambda spec: spec["affinity"].update(nodeAffinity={"required": []}),
        lambda spec: spec.update(tolerations=[{"key": "a"}]),
        lambda spec: spec.update(runtimeClassName="other"),
        lambda spec: spec["volumes"].append({"name": "a", "secret": {"secretName": "missing"}}),
        lambda spec: spec.update(initContainers=[{"resources": {"limits": {"cpu": "9"}}}]),
    ],
)
def test_change_that_affects_scheduling_changes_the_digest(change: Change) -> None:
    assert changed(change) != requirements_of(TEMPLATE)

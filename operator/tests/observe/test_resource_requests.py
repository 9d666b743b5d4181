"""Tests of the requests that a pod template amounts to."""

from decimal import Decimal
from typing import Any

import pytest

from raftkeeper_operator.api import labels
from raftkeeper_operator.api.scalars import parse_amount
from raftkeeper_operator.observe.resource_requests import read_requests, requests_of


def container(cpu: object, **more: Any) -> dict[str, Any]:
    return {"resources": {"requests": {"cpu": cpu}}, **more}


@pytest.mark.parametrize(
    ("text", "amount"),
    [
        ("250m", "0.25"),
        (".5", "0.5"),
        ("1.5Gi", 3 << 29),
        ("2k", 2000),
        ("1e3", 1000),
        ("1E", 10**18),
    ],
)
def test_quantities_are_compared_by_value(text: str, amount: Any) -> None:
    assert parse_amount(text) == Decimal(amount)


@pytest.mark.parametrize(
    ("pod_spec", "cpu"),
    [
        ({"containers": [container(1), container("500m")]}, "1.5"),
        ({"containers": [{"resources": {"limits": {"cpu": 2}}}]}, 2),
        ({"containers": [container(1)], "initContainers": [container(3)]}, 3),
        ({"containers": [container(2)], "initContainers": [container(1)]}, 2),
        (
            {
                "containers": [container(2)],
                "initContainers": [container(1, restartPolicy="Always")],
            },
            3,
        ),
        ({"containers": [container(1)], **container(4)}, 4),
        ({"containers": [container(1), container("much")]}, 1),
    ],
    ids=["sum", "limit", "large init", "small init", "sidecar", "pod level", "invalid"],
)
def test_effective_request_is_that_of_the_scheduler(pod_spec: dict[str, Any], cpu: Any) -> None:
    assert requests_of(pod_spec) == {"cpu": Decimal(cpu)}


def test_pod_stands_for_its_revision_only_if_that_is_not_recorded() -> None:
    pod = {
        "metadata": {"annotations": {labels.REVISION: "a"}},
        "spec": {"containers": [container(2)]},
    }
    assert read_requests({}, [pod]) == {"a": {"cpu": 2}}
    assert read_requests({"a": {"spec": {"containers": [container(1)]}}}, [pod]) == {
        "a": {"cpu": 1}
    }

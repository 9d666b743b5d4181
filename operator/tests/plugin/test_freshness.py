"""Tests that the plugin shows a status that no operator maintains as out of date."""

from datetime import timedelta

import pytest
from tests.plugin.test_commands import NOW, STATUS, Resources, output_of

from raftkeeper_operator.plugin.resources_api import Forbidden, Object

RUNNING = STATUS | {"phase": "Running", "readyReplicas": 3}
WARNING = "The status is out of date"


def pods(ready: int) -> list[Object]:
    states = ("True" if number < ready else "False" for number in range(3))
    return [{"status": {"conditions": [{"type": "Ready", "status": one}]}} for one in states]


def with_pods(status: Object, ready: int) -> Resources:
    api = Resources(status)
    api.pods = pods(ready)
    return api


def test_status_that_agrees_with_the_pods_has_no_warning() -> None:
    assert "out of date" not in output_of(with_pods(RUNNING, 3), "status", "zoo")


@pytest.mark.parametrize(
    "command", [("status", "zoo"), ("status",), ("members", "zoo"), ("plan", "zoo")], ids=" ".join
)
def test_status_that_the_pods_contradict_is_out_of_date(command: tuple[str, ...]) -> None:
    text = output_of(with_pods(RUNNING, 0), *command, width=400)
    assert f"{WARNING}: it counts 3 ready pods, and Kubernetes 0. Is the operator running?" in text


def test_outdated_status_claims_no_health() -> None:
    text = output_of(with_pods(RUNNING, 0), "status", "zoo")
    assert text.startswith("zoo  Unknown\n")
    assert not {"Healthy", "QuorumAvailable", "next:"} & set(text.split())


def test_outdated_plan_is_not_shown() -> None:
    assert "next:" not in output_of(with_pods(RUNNING, 0), "plan", "zoo")


def test_running_operator_is_given_time_to_notice_a_change() -> None:
    api = with_pods(RUNNING, 2)
    api.changed = {"replicas": 3}  # makes the fake play its responses
    api.responses = [RUNNING, RUNNING, RUNNING | {"readyReplicas": 2, "ready": "2/3"}]
    text = output_of(api, "status", "zoo")
    assert WARNING not in text
    assert "2/3 ready" in text


@pytest.mark.parametrize(("age_s", "is_outdated"), [(100, False), (200, True)])
def test_status_of_an_outage_is_out_of_date_without_a_heartbeat(
    age_s: int, is_outdated: bool
) -> None:
    observed_at = (NOW - timedelta(seconds=age_s)).isoformat()
    status = STATUS | {"phase": "QuorumLost", "readyReplicas": 0, "observedAt": observed_at}
    assert (WARNING in output_of(with_pods(status, 0), "status", "zoo")) is is_outdated


def test_user_who_cannot_list_pods_is_told_that_the_status_is_unchecked() -> None:
    class WithoutPods(Resources):
        def list_member_pods(self, cluster: str) -> list[Object]:
            raise Forbidden("permission denied for pods in namespace default")

    text = output_of(WithoutPods(RUNNING), "status", "zoo")
    assert "may be out of date, and cannot be checked: permission denied for pods" in text
    assert "Running" in text

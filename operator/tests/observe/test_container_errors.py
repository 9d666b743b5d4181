"""Tests for extracting the cause of a failure from container statuses."""

import pytest
from tests.observe.kubelet import ContainerState, recorded_status, status_after_exits

from raftkeeper_operator.observe.container_errors import last_error
from raftkeeper_operator.observe.workloads import read_pod

STARTING = '{"event": "node.starting", "level": "info"}'
FAILED = '{"reason": "cannot bind port 2181", "event": "node.failed", "level": "error"}'


@pytest.mark.parametrize(
    ("message", "error"),
    [
        (f'ncated"}}\n{STARTING}\n{FAILED}\n{STARTING}\n', "cannot bind port 2181"),
        ("raftkeeper: no such bucket\nhint: create it\n", "no such bucket"),
        ('{"error": "the volume is full"}', "the volume is full"),
        ('Traceback:\n  File "x.py"\nKeyError: 3\n', "KeyError: 3"),
        (STARTING, ""),
        ("", ""),
    ],
)
def test_last_error_is_found_in_the_termination_message(message: str, error: str) -> None:
    assert last_error(message) == error


@pytest.mark.parametrize("state", [{"running": {}}, {"waiting": {"reason": "CrashLoopBackOff"}}])
def test_oom_kill_is_reported_with_the_memory_limit(state: dict[str, object]) -> None:
    killed = {"reason": "OOMKilled", "exitCode": 137, "finishedAt": "1970-01-01T00:00:05Z"}
    status = {"name": "raftkeeper", "state": state, "lastState": {"terminated": killed}}
    container = {"name": "raftkeeper", "resources": {"limits": {"memory": "256Mi"}}}
    body = {"spec": {"containers": [container]}, "status": {"containerStatuses": [status]}}
    pod = read_pod(body, {}, None)
    cause = "OOMKilled: container raftkeeper exceeded its memory limit of 256Mi"
    assert pod.last_crash is not None
    assert (pod.last_crash.at_ms, pod.last_crash.cause) == (5_000, cause)
    assert pod.last_crash.out_of_memory
    assert pod.problem == (f"CrashLoopBackOff: {cause}" if "waiting" in state else "")


EXITED = {"terminated": {"exitCode": 1}}


@pytest.mark.parametrize(
    ("status", "cannot_start"),
    [
        ({"state": {"waiting": {"reason": "ErrImagePull"}}}, True),
        ({"state": {"waiting": {"reason": "CrashLoopBackOff"}}, "lastState": EXITED}, True),
        ({"state": EXITED, "lastState": EXITED}, True),
        ({"state": EXITED}, False),
        ({"state": {"running": {}}, "lastState": EXITED}, False),
        ({"state": {"waiting": {"reason": "ContainerCreating"}}}, False),
    ],
    ids=str,
)
def test_pod_cannot_start_once_the_kubelet_has_failed_or_it_has_crashed_twice(
    status: dict[str, object], cannot_start: bool
) -> None:
    body = {"status": {"containerStatuses": [{"name": "raftkeeper", **status}]}}
    assert read_pod(body, {}, None).cannot_start is cannot_start


@pytest.mark.parametrize(("unready_since", "cannot_start"), [("01:00", True), ("01:01", False)])
def test_second_exit_does_not_count_if_the_pod_was_ready_in_between(
    unready_since: str, cannot_start: bool
) -> None:
    run = {"terminated": {"exitCode": 255, "startedAt": "2026-01-01T01:00:00Z"}}
    ready = {"type": "Ready", "lastTransitionTime": f"2026-01-01T{unready_since}:00Z"}
    container = {"name": "raftkeeper", "state": run, "lastState": EXITED}
    body = {"status": {"conditions": [ready], "containerStatuses": [container]}}
    assert read_pod(body, {}, None).cannot_start is cannot_start


def test_container_whose_process_never_began_cannot_start() -> None:
    run = {"exitCode": 128, "reason": "StartError", "startedAt": "1970-01-01T00:00:00Z"}
    ready = {"type": "Ready", "lastTransitionTime": "2026-01-01T01:00:00Z"}
    container = {
        "state": {"waiting": {"reason": "CrashLoopBackOff"}},
        "lastState": {"terminated": run},
    }
    body = {"status": {"conditions": [ready], "containerStatuses": [container]}}
    assert read_pod(body, {}, None).cannot_start


def test_first_backoff_counts_only_if_the_pod_was_not_ready_in_its_last_run() -> None:
    status = recorded_status()
    pod = read_pod({"status": status}, {}, None)
    assert pod.problem.startswith("CrashLoopBackOff")
    assert not pod.cannot_start

    ready = next(one for one in status["conditions"] if one["type"] == "Ready")
    ready["lastTransitionTime"] = status["startTime"]
    assert read_pod({"status": status}, {}, None).cannot_start


@pytest.mark.parametrize("kind", ["containerStatuses", "initContainerStatuses"])
@pytest.mark.parametrize("state", ["terminated", "waiting"])
@pytest.mark.parametrize(("exits", "cannot_start"), [(2, False), (3, True), (20, True)])
def test_container_keeps_crashing_from_its_third_exit_even_if_the_pod_was_ready(
    kind: str, state: ContainerState, exits: int, cannot_start: bool
) -> None:
    status = status_after_exits(exits, state)
    status[kind] = status.pop("containerStatuses")
    assert read_pod({"status": status}, {}, None).cannot_start is cannot_start


def test_earlier_exits_do_not_count_while_the_container_runs() -> None:
    assert not read_pod({"status": status_after_exits(20, "running")}, {}, None).cannot_start


def test_earlier_exits_do_not_count_once_an_init_container_has_completed() -> None:
    status = status_after_exits(20, "terminated")
    status["initContainerStatuses"] = status.pop("containerStatuses")
    status["initContainerStatuses"][0]["state"]["terminated"]["exitCode"] = 0
    assert not read_pod({"status": status}, {}, None).cannot_start


@pytest.mark.parametrize(("finished", "cannot_start"), [("12:35:54", True), ("12:35:55", False)])
def test_earlier_exits_do_not_count_after_a_run_of_over_ten_minutes(
    finished: str, cannot_start: bool
) -> None:
    status = status_after_exits(20, "terminated")
    last_run = status["containerStatuses"][0]["state"]["terminated"]
    last_run.update(startedAt="2027-01-03T12:25:54Z", finishedAt=f"2027-01-03T{finished}Z")
    assert read_pod({"status": status}, {}, None).cannot_start is cannot_start

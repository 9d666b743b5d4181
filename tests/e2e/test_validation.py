"""Tests that a real API server rejects invalid specs with the expected messages."""

from typing import Any

import pytest
import yaml

from e2e.framework.api import Api, ApiError
from e2e.framework.cache import REPOSITORY
from e2e.framework.operator_release import Operator

CASES: list[dict[str, Any]] = yaml.safe_load(
    (REPOSITORY / "tests" / "e2e" / "specs" / "invalid.yaml").read_text()
)
KINDS = {
    "RaftKeeperCluster": "raftkeeperclusters",
    "RaftKeeperBackup": "raftkeeperbackups",
    "RaftKeeperBackupSchedule": "raftkeeperbackupschedules",
}


def test_invalid_specs_are_rejected_with_the_expected_message(
    operator: Operator, api: Api, namespace: str
) -> None:
    assert CASES, "there are no cases"
    wrong = [
        text
        for number, case in enumerate(CASES)
        if (text := check_case(api, namespace, number, case))
    ]
    if wrong:
        pytest.fail("\n".join(wrong))


def check_case(api: Api, namespace: str, number: int, case: dict[str, Any]) -> str:
    """Run one validation test case.

    Return an empty string if the API server responds as expected, or else a description of the mismatch.
    """
    kind = KINDS[case["kind"]]
    name = case.get("name", f"case-{number}")
    body: dict[str, Any] = {
        "apiVersion": "raftkeeper.io/v1beta1",
        "kind": case["kind"],
        "metadata": {"name": name},
        "spec": case["spec"],
    }
    try:
        if "from" in case:
            # Validation needs no pods, so create the cluster in the paused state.
            paused = {"paused": True} if kind == "raftkeeperclusters" else {}
            api.create(kind, namespace, {**body, "spec": {**paused, **case["from"]}})
            if case.get("bootstrapped") and (
                text := try_before_bootstrap(api, namespace, name, case)
            ):
                return text
            api.patch(kind, namespace, name, {"spec": case["spec"]})
        else:
            api.create(kind, namespace, body)
    except ApiError as error:
        if case["message"] in error.message:
            return ""
        return f"{case['case']}: got {error.message!r}, expected {case['message']!r}"
    finally:
        api.delete(kind, namespace, name)
    return f"{case['case']}: unexpectedly accepted"


def try_before_bootstrap(api: Api, namespace: str, name: str, case: dict[str, Any]) -> str:
    """Check that the change is accepted before bootstrap, then mark the cluster as bootstrapped."""
    copy_name = f"{name}-copy"
    body = {
        "apiVersion": "raftkeeper.io/v1beta1",
        "kind": case["kind"],
        "metadata": {"name": copy_name},
    }
    kind = KINDS[case["kind"]]
    api.create(kind, namespace, {**body, "spec": {"paused": True, **case["from"]}})
    try:
        api.patch(kind, namespace, copy_name, {"spec": case["spec"]})
    except ApiError as error:
        return f"{case['case']}: rejected before bootstrap: {error.message}"
    finally:
        api.delete(kind, namespace, copy_name)
    api.patch(kind, namespace, name, {"status": {"clusterId": "c" * 32}}, part="status")
    return ""

"""Tests for deciding which clusters take part in the upgrade queue."""

from typing import Any

import pytest

from raftkeeper_operator.observe.pending_upgrades import can_roll_out, is_pending

STATUS = {"clusterId": "c", "observedGeneration": 4, "operatorRevision": "old"}


@pytest.mark.parametrize(
    ("status", "expected"),
    [
        ({}, True),
        ({"operatorRevision": None}, True),
        ({"operatorRevision": "new"}, False),
        ({"observedGeneration": 3}, False),
        ({"clusterId": ""}, False),
    ],
)
def test_upgrade_is_pending_if_only_the_operator_revision_changed(
    status: dict[str, Any], expected: bool
) -> None:
    body = {"metadata": {"generation": 4}, "status": STATUS | status}
    assert is_pending(body, "new") == expected


@pytest.mark.parametrize(
    "body",
    [
        {"spec": {"paused": True}},
        {"spec": {"hibernate": True}},
        {"spec": {"upgrade": {"strategy": "OnDelete"}}},
        {"metadata": {"deletionTimestamp": "2026-01-01T00:00:00Z"}},
        {"status": {"conditions": [{"type": "Upgraded", "reason": "VersionSkew"}]}},
    ],
)
def test_cluster_that_cannot_roll_out_does_not_block_the_upgrade_queue(
    body: dict[str, Any],
) -> None:
    assert can_roll_out({"spec": {"upgrade": {"strategy": "Auto"}}})
    assert not can_roll_out(body)

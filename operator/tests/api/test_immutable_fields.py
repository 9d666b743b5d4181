"""Tests for fields that become immutable after bootstrap."""

from typing import Any

import pytest
from tests.api.cel import violations

from raftkeeper_operator.api.cluster import RaftKeeperCluster
from raftkeeper_operator.api.immutable_fields import IMMUTABLE_FIELDS

OTHER_CA = "would not trust each other"
SMALLER = "volumes can only grow"
OTHER_LOG = "the log cannot be moved between volumes"
OTHER_RESTORE = "a backup is restored only when a cluster is created"
TOO_FAR = "by one minor version at a time"


def data(**volume: str) -> dict[str, Any]:
    return {"storage": {"data": volume}}


def log(**volume: str) -> dict[str, Any]:
    return {"storage": {"log": volume}}


def peer(**tls: object) -> dict[str, Any]:
    return {"tls": {"peer": tls}}


def restore(name: str) -> dict[str, Any]:
    return {"bootstrap": {"restore": {"backupName": name}}}


IMPORT = {"bootstrap": {"import": {"ensemble": {"servers": ["zookeeper:2181"]}}}}

CHANGES: list[tuple[str, dict[str, Any], dict[str, Any]]] = [
    (SMALLER, data(size="100Ti"), data(size="100Gi")),
    (SMALLER, log(size="2Gi"), log(size="1Gi")),
    (OTHER_LOG, {}, log()),
    (OTHER_LOG, log(), {}),
    (OTHER_RESTORE, restore("nigthly"), restore("nightly")),
    (OTHER_RESTORE, {}, restore("nightly")),
    ("import cannot be added", {}, IMPORT),
    ("import cannot be removed", IMPORT, {}),
    (TOO_FAR, {"version": "10.2.0"}, {"version": "1.2.0"}),
    (TOO_FAR, {"version": "1.20.0"}, {"version": "1.2.0"}),
    ("set hibernate to false first", {"hibernate": True}, {"hibernate": True, "replicas": 5}),
    (OTHER_CA, {}, peer(secretName="a")),
    (OTHER_CA, peer(secretName="a"), {}),
    (OTHER_CA, peer(secretName="a"), peer(secretName="b")),
]


def errors_for(before: dict[str, Any], after: dict[str, Any], **status: object) -> list[str]:
    bodies = ({"spec": spec, "status": status} for spec in (after, before))
    return violations(IMMUTABLE_FIELDS, RaftKeeperCluster, *bodies)


@pytest.mark.parametrize(("fragment", "before", "after"), CHANGES)
def test_immutable_field_change_is_rejected_after_bootstrap(
    fragment: str, before: dict[str, Any], after: dict[str, Any]
) -> None:
    (message,) = errors_for(before, after, clusterId="c")
    assert fragment in message


@pytest.mark.parametrize(("fragment", "before", "after"), CHANGES)
def test_immutable_field_change_is_allowed_before_bootstrap(
    fragment: str, before: dict[str, Any], after: dict[str, Any]
) -> None:
    assert errors_for(before, after, phase="Bootstrapping") == [], fragment


@pytest.mark.parametrize("spec", [spec for _, *both in CHANGES for spec in both])
def test_unchanged_spec_is_accepted(
    spec: dict[str, Any],
) -> None:
    assert errors_for(spec, spec, clusterId="c") == []


def test_changing_to_an_adjacent_minor_or_major_version_is_allowed() -> None:
    for before, after in (("1.2.0", "1.3.7"), ("1.3.0", "1.2.0"), ("1.9.0", "2.0.0")):
        assert errors_for({"version": before}, {"version": after}, clusterId="c") == []


def test_restore_can_be_removed_from_the_spec_once_it_is_complete() -> None:
    assert errors_for(restore("nightly"), {}, clusterId="c") == []


def test_storage_class_can_change_after_bootstrap() -> None:
    """If the storage class were immutable, a typo in it would prevent the cluster from ever scaling up."""
    for volume in (data, log):
        mistyped, right = volume(storageClassName="fst"), volume(storageClassName="fast")
        assert errors_for(mistyped, right, clusterId="c") == []


@pytest.mark.parametrize(("phase", "errors"), [("Completed", 0), ("CuttingOver", 1)])
def test_import_can_be_removed_from_the_spec_only_after_it_completes(
    phase: str, errors: int
) -> None:
    assert len(errors_for(IMPORT, {}, clusterId="c", **{"import": {"phase": phase}})) == errors

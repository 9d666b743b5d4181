"""Fields that cannot be changed after the bootstrap can all be corrected before it."""

from typing import Any

import pytest
from tests.api.cel import violations

from raftkeeper_operator.api.cluster import RaftKeeperCluster
from raftkeeper_operator.api.immutable_fields import IMMUTABLE_FIELDS

ISSUER = {"name": "ours"}
BY_ISSUER = {"issuerRef": ISSUER}
OTHER_CA = "would not trust each other"
SMALLER = "volumes can only grow"
OTHER_LOG = "a log does not move between volumes"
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


CHANGES: list[tuple[str, dict[str, Any], dict[str, Any]]] = [
    (SMALLER, data(size="100Ti"), data(size="100Gi")),
    (SMALLER, log(size="2Gi"), log(size="1Gi")),
    (OTHER_LOG, {}, log()),
    (OTHER_LOG, log(), {}),
    (OTHER_RESTORE, restore("nigthly"), restore("nightly")),
    (OTHER_RESTORE, {}, restore("nightly")),
    (OTHER_RESTORE, restore("nightly"), {}),
    (TOO_FAR, {"version": "10.2.0"}, {"version": "1.2.0"}),
    (TOO_FAR, {"version": "1.20.0"}, {"version": "1.2.0"}),
    ("set hibernate to false first", {"hibernate": True}, {"hibernate": True, "replicas": 5}),
    (OTHER_CA, {}, peer(secretName="a")),
    (OTHER_CA, peer(secretName="a"), {}),
    (OTHER_CA, peer(secretName="a"), peer(secretName="b")),
    (OTHER_CA, peer(secretName="a"), peer(**BY_ISSUER)),
    (OTHER_CA, peer(**BY_ISSUER), peer(secretName="a")),
    (OTHER_CA, peer(**BY_ISSUER), peer(issuerRef={"name": "theirs"})),
    (OTHER_CA, peer(**BY_ISSUER), peer(issuerRef={**ISSUER, "kind": "ClusterIssuer"})),
    (OTHER_CA, peer(**BY_ISSUER), peer(issuerRef={**ISSUER, "group": "example.test"})),
]


def refuse(before: dict[str, Any], after: dict[str, Any], **status: str) -> list[str]:
    bodies = ({"spec": spec, "status": status} for spec in (after, before))
    return violations(IMMUTABLE_FIELDS, RaftKeeperCluster, *bodies)


@pytest.mark.parametrize(("sentence", "before", "after"), CHANGES)
def test_a_change_is_refused_once_there_is_an_ensemble(
    sentence: str, before: dict[str, Any], after: dict[str, Any]
) -> None:
    """Only the rule of this field refuses it, and its message says why."""
    (message,) = refuse(before, after, clusterId="c")
    assert sentence in message


@pytest.mark.parametrize(("sentence", "before", "after"), CHANGES)
def test_a_mistake_of_the_first_apply_can_be_put_right(
    sentence: str, before: dict[str, Any], after: dict[str, Any]
) -> None:
    """Nothing is stored yet, so no data can be lost."""
    assert refuse(before, after, phase="Bootstrapping") == [], sentence


@pytest.mark.parametrize("spec", [spec for _, *both in CHANGES for spec in both])
def test_a_spec_that_is_applied_again_is_no_change(spec: dict[str, Any]) -> None:
    """Writing down a default is no change either."""
    assert refuse(spec, spec, clusterId="c") == []
    written_out = peer(issuerRef={**ISSUER, "kind": "Issuer", "group": "cert-manager.io"})
    assert refuse(peer(**BY_ISSUER), written_out, clusterId="c") == []


def test_neighbouring_versions_follow_each_other() -> None:
    """One minor version is allowed, and the step from the last minor version to the next major one."""
    for before, after in (("1.2.0", "1.3.7"), ("1.3.0", "1.2.0"), ("1.9.0", "2.0.0")):
        assert refuse({"version": before}, {"version": after}, clusterId="c") == []


def test_volumes_to_come_may_be_of_another_class() -> None:
    """Otherwise a typing error in the class would keep the cluster from growing."""
    for volume in (data, log):
        mistyped, right = volume(storageClassName="fst"), volume(storageClassName="fast")
        assert refuse(mistyped, right, clusterId="c") == []

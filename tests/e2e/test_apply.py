"""Tests of creating and deleting a cluster."""

import pytest

from e2e.framework.api import Api
from e2e.framework.ensemble import Ensemble, name_of
from e2e.framework.images import NODE_IMAGE
from e2e.framework.provider import Provider
from e2e.load import Load


@pytest.mark.ci
@pytest.mark.shared
def test_apply_creates_three_members_in_three_zones(
    ensemble: Ensemble, load: Load, provider: Provider
) -> None:
    assert sorted(member.zone for member in ensemble.members()) == provider.zones[:3]
    ensemble.wait(
        "the ensemble to allow a disruption",
        lambda: ensemble.condition("DisruptionAllowed")["status"] == "True",
    )
    ensemble.wait("the budget to allow a disruption", lambda: ensemble.allowed_disruptions() == 1)
    assert ensemble.condition("NodeFaultTolerant")["status"] == "True"
    load.start(ensemble.host, NODE_IMAGE)
    load.wait_for_progress(writes=400)
    report = load.finish(ensemble.addresses())
    assert report.counts["expired"] == 0, report
    print(report)


def test_recreated_cluster_reuses_the_retained_volumes(
    ensemble: Ensemble, load: Load, api: Api
) -> None:
    ensemble.apply()
    ensemble.wait_settled(3)
    load.start(ensemble.host, NODE_IMAGE)
    load.wait_for_progress()
    before = ensemble.claims()
    ensemble.delete()
    ensemble.wait("the pods to be deleted", lambda: not ensemble.pods())
    assert ensemble.claims() == before
    ensemble.apply()
    ensemble.wait_settled(3)
    assert ensemble.claims() == before
    load.wait_for_progress(timeout_s=60)
    report = load.finish(ensemble.addresses())
    print(report)


def test_delete_policy_removes_the_volumes_when_the_cluster_is_deleted(
    ensemble: Ensemble, api: Api
) -> None:
    storage = {"data": {"size": "1Gi"}, "retention": {"whenDeleted": "Delete"}}
    ensemble.apply(storage=storage)
    ensemble.wait_settled(3)
    ensemble.delete()
    ensemble.wait("the volumes to be deleted", lambda: not ensemble.claims())
    for kind in ("statefulsets", "services", "secrets", "poddisruptionbudgets"):

        def none_left(kind: str = kind) -> bool:
            left = [name_of(item) for item in api.list(kind, ensemble.namespace)]
            assert not left, f"{kind}: {left}"
            return True

        ensemble.wait(f"the {kind} to be deleted", none_left)

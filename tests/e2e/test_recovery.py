"""Tests of forced recovery after a permanent loss of quorum."""

import pytest

from e2e.framework.api import Api, ApiError
from e2e.framework.ensemble import Ensemble
from e2e.framework.images import NODE_IMAGE
from e2e.load import Load

RECOVERY_TIMEOUT_S = 300


def test_forced_recovery_requires_acknowledging_data_loss(
    ensemble: Ensemble, load: Load, api: Api
) -> None:
    ensemble.apply()
    ensemble.wait_settled(3)
    load.start(ensemble.host, NODE_IMAGE)
    load.wait_for_progress(writes=400)
    print(load.finish(ensemble.addresses()))  # verifies that every member has all writes
    later = Load(api, ensemble.namespace, "later")
    later.start(ensemble.host, NODE_IMAGE)
    old, ids = ensemble.status()["clusterId"], {member.id for member in ensemble.members()}
    survivor = f"{ensemble.name}-2"
    lost = [f"{ensemble.name}-{number}" for number in (0, 1)]
    uids = ensemble.claims()
    for pod in lost:
        api.delete("persistentvolumeclaims", ensemble.namespace, f"data-{pod}")
    for pod in lost:
        api.delete("pods", ensemble.namespace, pod, grace_s=0)

    def is_explained() -> bool:
        claims = ensemble.claims()
        assert all(claims.get(f"data-{pod}") != uids[f"data-{pod}"] for pod in lost), claims
        condition = ensemble.condition("RecoveryRequired")
        assert (condition["status"], condition["reason"]) == ("True", "PermanentQuorumLoss"), (
            condition
        )
        recovery = ensemble.status().get("recovery", {})
        assert recovery.get("proposedSurvivor") == survivor, recovery
        return True

    ensemble.wait("the status to report quorum loss", is_explained, RECOVERY_TIMEOUT_S)
    with pytest.raises(ApiError, match="may lose acknowledged writes"):
        ensemble.change(recovery={"forceQuorum": {"epoch": 1}})
    assert ensemble.status()["clusterId"] == old, "recovery started without an acknowledgment"
    ensemble.change(recovery={"forceQuorum": {"epoch": 1, "acknowledgeDataLoss": True}})

    def is_another() -> bool:
        assert ensemble.status()["clusterId"] != old, ensemble.status().get("plan")
        return True

    ensemble.wait("a new cluster ID", is_another, RECOVERY_TIMEOUT_S)
    later.wait_for_progress(timeout_s=120)
    ensemble.wait_settled(3, RECOVERY_TIMEOUT_S)
    status = ensemble.status()
    assert status["recovery"]["observedEpoch"] == 1
    assert status["recovery"]["order"].startswith(f"1@{survivor}.")
    assert min(member.id for member in ensemble.members()) > max(ids)
    bootstrap = api.get("configmaps", ensemble.namespace, f"{ensemble.name}-bootstrap")["data"]
    assert bootstrap["recovery"] == status["recovery"]["order"], "the recovery fence was removed"
    print(load.finish(ensemble.addresses()))
    later.wait_for_progress()

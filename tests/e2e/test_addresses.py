"""Tests of moving a cluster's volumes to another namespace, and of correcting a wrong cluster domain."""

import pytest

from e2e.framework.api import Api, Object
from e2e.framework.ensemble import CLUSTER_LABEL, Ensemble
from e2e.framework.images import NODE_IMAGE
from e2e.framework.namespaces import fresh_namespace
from e2e.framework.operator_release import Operator
from e2e.framework.provider import Provider
from e2e.framework.terminal import recover
from e2e.load import Load
from harness.guides import shell_blocks

CLAIMS, VOLUMES = "persistentvolumeclaims", "persistentvolumes"
RECOVERY_TIMEOUT_S = 400


@pytest.mark.parametrize(
    ("replicas", "observers"), [(1, 0), (1, 1), (3, 0)], ids=["one", "observer", "three"]
)
def test_data_survives_moving_volumes_to_another_namespace(
    provider: Provider, ensemble: Ensemble, load: Load, api: Api, *, replicas: int, observers: int
) -> None:
    ensemble.apply(replicas=replicas, observers={"replicas": observers})
    ensemble.wait_settled(replicas, observers=observers)
    load.start(ensemble.host, NODE_IMAGE)
    load.wait_for_progress(writes=200)
    load.finish(ensemble.addresses())
    claims = [api.get(CLAIMS, ensemble.namespace, name) for name in ensemble.claims()]
    ensemble.delete()
    moved = Ensemble(api, f"e2e-moved-{replicas}-{observers}", ensemble.name, ensemble.image)
    with fresh_namespace(api, moved.namespace):
        for claim in claims:
            move_claim(ensemble, claim, moved.namespace)
        moved.apply(replicas=replicas, observers={"replicas": observers})
        if replicas > 1:
            moved.wait_for_message("Ready", f"zoo-0.zoo-members.{ensemble.namespace}.svc")
            assert moved.condition("RecoveryRequired")["reason"] == "AddressChanged"
            (commands,) = shell_blocks("runbook/address-changed.md", "Resolution")
            assert "keeps every write" in recover(provider, moved, commands)
        moved.wait_settled(replicas, RECOVERY_TIMEOUT_S, observers=observers)
        assert moved.condition("StorageHealthy")["status"] == "True"
        print(load.finish(moved.addresses()))


def test_wrong_cluster_domain_is_reported_and_can_be_corrected(
    ensemble: Ensemble, operator: Operator
) -> None:
    operator.install_operator_chart(clusterDomain="wrong.test")
    try:
        ensemble.apply()
        ensemble.wait_for_message(
            "Ready", f"cannot resolve zoo-1.zoo-members.{ensemble.namespace}.svc.wrong.test"
        )
    finally:
        operator.install_operator_chart()
    ensemble.wait_settled(3, RECOVERY_TIMEOUT_S)


def move_claim(ensemble: Ensemble, claim: Object, namespace: str) -> None:
    """Move a claim's volume to another namespace.

    The new claim has the same name as the old one, and only the cluster's label.
    """
    api, name, volume = ensemble.api, claim["metadata"]["name"], claim["spec"]["volumeName"]
    api.patch(VOLUMES, None, volume, {"spec": {"persistentVolumeReclaimPolicy": "Retain"}})
    api.delete(CLAIMS, ensemble.namespace, name)
    ensemble.wait(f"{name} to be deleted", lambda: not api.find(CLAIMS, ensemble.namespace, name))
    metadata = {"name": name, "labels": {CLUSTER_LABEL: ensemble.name}}
    new = api.create(CLAIMS, namespace, {"metadata": metadata, "spec": claim["spec"]})
    owner = {"namespace": namespace, "uid": new["metadata"]["uid"], "resourceVersion": None}
    api.patch(VOLUMES, None, volume, {"spec": {"claimRef": owner}})
    ensemble.wait(
        f"{name} to be bound",
        lambda: api.get(CLAIMS, namespace, name).get("status", {}).get("phase") == "Bound",
    )
    api.patch(VOLUMES, None, volume, {"spec": {"persistentVolumeReclaimPolicy": "Delete"}})

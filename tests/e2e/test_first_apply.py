"""Tests that the status explains common mistakes in a spec, and that they can be corrected."""

from e2e.framework.ensemble import Ensemble


def test_mistyped_storage_class_can_be_corrected(ensemble: Ensemble) -> None:
    """The claims are never bound and hold no data, so the operator can safely recreate them."""
    ensemble.apply(storage={"data": {"size": "1Gi", "storageClassName": "fst"}})

    def is_named() -> bool:
        message = ensemble.condition("StorageHealthy")["message"]
        assert "StorageClass fst (storage.data.storageClassName) does not exist" in message, message
        return True

    ensemble.wait("the status to name the storage class", is_named)
    ensemble.change(storage={"data": {"storageClassName": None}})
    ensemble.wait_settled(3)


def test_status_explains_anti_affinity_scheduling_failure(ensemble: Ensemble) -> None:
    ensemble.apply()
    ensemble.wait_settled(3)
    ensemble.scale(5)

    def is_named() -> bool:
        message = ensemble.status()["plan"]["message"]
        assert "placement.nodeAntiAffinity is Required" in message, message
        return True

    ensemble.wait("the status to name the field", is_named)
    ensemble.change(placement={"nodeAntiAffinity": "Preferred"})
    ensemble.wait_settled(5, timeout_s=240)


def test_anti_affinity_can_be_corrected_before_bootstrap(ensemble: Ensemble) -> None:
    ensemble.apply(replicas=5, upgrade={"progressDeadline": "1h"})
    ensemble.wait_for_message("Ready", "set it to Preferred")
    ensemble.change(placement={"nodeAntiAffinity": "Preferred"})
    ensemble.wait_settled(5)

"""Tests of failure causes in the cluster status, and of write rejection when memory runs low."""

from pathlib import Path

from e2e.framework.ensemble import Ensemble
from e2e.load.outsider import run_program

FILL = Path(__file__).parent / "load" / "fill.py"
FILL_TIMEOUT_S = 400
SYSTEM_ERROR = -1


def test_status_reports_an_oom_kill_and_then_an_invalid_setting(ensemble: Ensemble) -> None:
    ensemble.apply(replicas=1, resources={"requests": {}, "limits": {"memory": "16Mi"}})
    ensemble.wait_for_message("MemoryHealthy", "exceeded its memory limit of 16Mi")
    ensemble.change(
        resources={"limits": {"memory": "256Mi"}},
        keeper={"extra": {"client.outstanding_max": "many"}},
    )
    ensemble.wait_for_message("Ready", "client.outstanding_max")
    ensemble.change(keeper={"extra": None})
    ensemble.wait_settled(1)


def test_writes_are_rejected_before_any_member_is_oom_killed(ensemble: Ensemble) -> None:
    limits = {"cpu": "500m", "memory": "256Mi"}
    ensemble.apply(resources={"requests": {"cpu": "20m", "memory": "64Mi"}, "limits": limits})
    ensemble.wait_settled(3)
    result = run_program(
        ensemble.api, ensemble.namespace, "fill", FILL, [ensemble.host], timeout_s=FILL_TIMEOUT_S
    )
    assert (result["create"], result["read"], result["delete"]) == (SYSTEM_ERROR, 0, 0), result
    ensemble.wait_for_message("MemoryHealthy", "resources.limits.memory")
    assert ensemble.condition("MemoryHealthy")["reason"] in {"MemoryAlarm", "MemoryNearlyFull"}
    restarts = [pod["status"]["containerStatuses"][0]["restartCount"] for pod in ensemble.pods()]
    assert restarts == [0, 0, 0]


def test_status_shows_why_a_keytab_is_unusable(ensemble: Ensemble) -> None:
    """Use a keytab that has a valid header but no keys.

    The operator's validation accepts it, so the error must come from the RaftKeeper node.
    """
    secret = {"metadata": {"name": "keytab"}, "stringData": {"keytab": "\x05\x02"}}
    ensemble.api.create("secrets", ensemble.namespace, secret)
    kerberos = {"keytab": {"name": "keytab", "key": "keytab"}}
    ensemble.apply(replicas=1, auth={"sasl": {"kerberos": kerberos}})
    ensemble.wait_for_message("Ready", "has no usable key")

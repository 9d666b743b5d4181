"""Tests of failure causes in the cluster status, and of write rejection when memory runs low."""

import json
import sys
from pathlib import Path

from e2e.framework.ensemble import Ensemble
from e2e.framework.operator_release import Operator
from e2e.load.outsider import run_program

FILL = Path(__file__).parent / "load" / "fill.py"
FILL_TIMEOUT_S = 400
SYSTEM_ERROR = -1

BALLAST = {"metadata": {"name": "ballast"}, "data": {"sitecustomize.py": "b'x' * (128 << 20)"}}
"""A ConfigMap with which Python fills and frees 128 MiB before it starts the node.

A tiny limit alone causes no reliable OOM kill. If the program's files are not already cached for another cgroup, the
kernel evicts and rereads them for minutes instead. It cannot evict this memory, and one loop fills it.
"""


def test_status_reports_an_oom_kill_and_then_an_invalid_setting(ensemble: Ensemble) -> None:
    ensemble.api.create("configmaps", ensemble.namespace, BALLAST)
    volume = {"name": "ballast", "configMap": {"name": "ballast"}}
    container = {
        "name": "raftkeeper",
        "env": [{"name": "PYTHONPATH", "value": "/ballast"}],
        "volumeMounts": [{"name": "ballast", "mountPath": "/ballast"}],
    }
    ensemble.apply(
        replicas=1,
        resources={"requests": {}, "limits": {"memory": "64Mi"}},
        podTemplate={"spec": {"containers": [container], "volumes": [volume]}},
    )
    ensemble.wait_for_message("MemoryHealthy", "exceeded its memory limit of 64Mi")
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


def test_deeply_nested_spec_fails_only_its_own_cluster(
    ensemble: Ensemble, operator: Operator
) -> None:
    restarts, limit = operator.restarts(), sys.getrecursionlimit()
    odd = Ensemble(ensemble.api, ensemble.namespace, "odd", ensemble.image)
    sys.setrecursionlimit(10_000)  # this process must encode and decode the object too
    try:
        odd.apply(replicas=1, podTemplate={"spec": {"x": json.loads("[" * 1500 + "]" * 1500)}})
        odd.wait_for_message("SpecAccepted", "more than 32 levels")
        ensemble.apply(replicas=1)
        ensemble.wait_settled(1)
        ensemble.api.delete("raftkeeperclusters", odd.namespace, odd.name)
        ensemble.wait(
            "the deletion of the nested cluster",
            lambda: len(ensemble.api.list("raftkeeperclusters", odd.namespace)) == 1,
        )
    finally:
        sys.setrecursionlimit(limit)
    assert operator.restarts() == restarts

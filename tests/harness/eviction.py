"""The decision of Kubernetes' Eviction API, for the operator's model and its fake API server.

tests/e2e/test_disruptions.py holds it against a real API server.
"""

from typing import Literal

type PodState = Literal["ready", "unready", "pending"]
"""An unready pod is in the phase Running, which it keeps while its container crashes."""


def allows_eviction(pod: PodState, *, ready_pods: int, min_available: int, policy: str) -> bool:
    """Return whether a PodDisruptionBudget allows the eviction of one of its pods.

    `ready_pods` counts all of the budget's ready pods, and `policy` is its `unhealthyPodEvictionPolicy`.
    """
    if pod == "pending":
        return True
    if pod == "unready" and policy == "AlwaysAllow":
        return True
    # The API server makes no exception for an unready pod if the budget requires no pod at all.
    if pod == "unready" and ready_pods >= min_available > 0:
        return True
    return ready_pods > min_available

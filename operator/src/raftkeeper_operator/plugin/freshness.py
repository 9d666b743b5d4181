"""Detection of a status that no operator maintains.

The status outlives the operator, and the failure that takes a quorum can take the operator too. Its Lease would tell,
but that is in another namespace, which the user may be unable to read. A heartbeat in every status would cost a write
for each cluster. There are two cheaper kinds of evidence:

-   A running operator counts the ready pods within seconds of any change. Kubernetes maintains the pods by itself.
-   While a cluster has no leader, and only then, the operator renews `status.observedAt`.

A status with a leader that agrees with the pods is accepted, because it is then right about the quorum.
"""

from dataclasses import dataclass
from datetime import datetime

from raftkeeper_operator.api.conditions import Reason
from raftkeeper_operator.api.status import HEARTBEAT_MS, ClusterStatus
from raftkeeper_operator.observe.fields import condition
from raftkeeper_operator.plugin.resources_api import Forbidden, ResourcesApi

SILENCE_S = 3 * HEARTBEAT_MS / 1000
"""The age at which `status.observedAt` counts as old. It allows for the polling interval and for the local clock."""
UNOBSERVED = frozenset({Reason.SPEC_INVALID, Reason.RECONCILE_FAILED})
"""The reasons with which a running operator says that it has stopped observing the members."""
ADVICE = "Is the operator running? See docs/runbook/quorum-lost.md#is-the-operator-running"


@dataclass(frozen=True, slots=True)
class Freshness:
    """What is known about the age of a status."""

    why_outdated: str = ""
    """The evidence that the status is out of date, or ''."""
    why_unchecked: str = ""
    """Why the status could not be compared with the pods, or ''."""

    @property
    def warning(self) -> str:
        """The sentences to show with the status, or '' if it is current."""
        if self.why_outdated:
            return f"The status is out of date: {self.why_outdated}. {ADVICE}"
        if self.why_unchecked:
            return f"The status may be out of date, and cannot be checked: {self.why_unchecked}"
        return ""


def check_freshness(
    api: ResourcesApi, name: str, status: ClusterStatus, now: datetime
) -> Freshness:
    """Compare a cluster's status with its pods and with the time `now`.

    A running operator needs a few seconds after a pod has changed, so an outdated status may be about to be replaced.
    """
    if status.ready_replicas is None or any(c.reason in UNOBSERVED for c in status.conditions):
        return Freshness()  # the status itself says that it does not describe the members
    if status.observed_at:
        silent_s = (now - datetime.fromisoformat(status.observed_at)).total_seconds()
        if silent_s >= SILENCE_S:
            return Freshness(f"the operator last observed the cluster at {status.observed_at}")
    try:
        pods = api.list_member_pods(name)
    except Forbidden as error:
        return Freshness(why_unchecked=str(error))
    ready = sum(condition(pod, "Ready").get("status") == "True" for pod in pods)
    if ready != status.ready_replicas:
        return Freshness(f"it counts {status.ready_replicas} ready pods, and Kubernetes {ready}")
    return Freshness()

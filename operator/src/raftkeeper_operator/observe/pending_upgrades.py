"""Detection of the clusters that have not yet rolled out the changes of an operator upgrade.

`status.operatorRevision` identifies the operator version and settings that a cluster has rolled
out. A cluster is pending while this field differs from the running operator's revision.
`decide/rollouts/upgrade_queue.py` orders the pending clusters.
"""

import asyncio
from collections.abc import Callable, Iterable

from raftkeeper_operator.api import labels
from raftkeeper_operator.api.conditions import Reason
from raftkeeper_operator.clients.kube import Kube
from raftkeeper_operator.clients.resources import CLUSTERS
from raftkeeper_operator.manifests.cluster_context import OperatorContext
from raftkeeper_operator.observe.fields import (
    Object,
    annotation,
    condition,
    get_field,
    is_deleting,
    name_of,
)
from raftkeeper_operator.observe.observed_state import PendingUpgrade, UpgradeQueue

CACHE_TTL_MS = 5_000
"""Time for which the list of clusters is cached.

A stale list is safe. At worst, a cluster that has finished its rollout still appears pending, which delays the next
cluster's upgrade.
"""

STARTED = frozenset(
    {Reason.ROLLING_OUT, Reason.POD_NOT_RUNNING, Reason.UPGRADE_STALLED, Reason.ROLLED_BACK}
)
"""Values of the Upgraded condition's reason that indicate a rollout in progress, in a cluster that is still pending."""
REJECTED = frozenset({Reason.VERSION_SKEW, Reason.SPEC_INVALID, Reason.RECONCILE_FAILED})
"""Values of the Upgraded condition's reason that indicate a rejected rollout."""


class PendingUpgrades:
    """Lists and caches the clusters that are waiting to roll out an operator upgrade."""

    def __init__(self, kube: Kube, operator: OperatorContext, clock_ms: Callable[[], int]) -> None:
        self._kube = kube
        self._operator = operator
        self._clock_ms = clock_ms
        self._lock = asyncio.Lock()
        self._cached: tuple[int, UpgradeQueue] | None = None

    async def queue_of(self, body: Object, stateful_sets: Iterable[Object]) -> UpgradeQueue | None:
        """Return the queue of clusters awaiting an operator upgrade, or None if this cluster does not have to wait.

        Raises:
            KubeError: The clusters could not be listed.
        """
        restart = annotation(body, labels.RESTART)
        templates = (get_field(each, "spec", "template") or {} for each in stateful_sets)
        restart_requested = any(annotation(each, labels.RESTART) != restart for each in templates)
        if restart_requested or not is_pending(body, self._operator.revision):
            return None
        async with self._lock:
            if self._cached is None or self._clock_ms() - self._cached[0] >= CACHE_TTL_MS:
                self._cached = (self._clock_ms(), await self._read())
            return self._cached[1]

    async def _read(self) -> UpgradeQueue:
        bodies: list[Object] = []
        for namespace in self._operator.watched_namespaces or ("",):
            bodies += await self._kube.list_objects(CLUSTERS, namespace)
        revision = self._operator.revision
        pending = [body for body in bodies if is_pending(body, revision) and can_roll_out(body)]
        return UpgradeQueue(self._operator.concurrent_upgrades, tuple(map(read_pending, pending)))


def is_pending(body: Object, operator_revision: str) -> bool:
    """Return whether the cluster has yet to roll out the running operator's revision.

    Return False if the cluster has not been bootstrapped, or if its spec has changed since the last reconcile.
    """
    status = get_field(body, "status") or {}
    return (
        bool(status.get("clusterId"))
        and status.get("observedGeneration") == get_field(body, "metadata", "generation")
        and status.get("operatorRevision") != operator_revision
    )


def can_roll_out(body: Object) -> bool:
    """Return whether the operator can restart the cluster's pods.

    A cluster whose pods cannot be restarted, such as a paused cluster, is left out of the upgrade queue.
    """
    spec = get_field(body, "spec") or {}
    # A cluster whose hibernation is on hold still runs, and restarts in its turn.
    is_asleep = spec.get("hibernate") and condition(body, "Ready").get("status") != "True"
    return (
        not (is_deleting(body) or spec.get("paused") or is_asleep)
        and get_field(spec, "upgrade", "strategy") in {None, "Auto"}
        and condition(body, "Upgraded").get("reason") not in REJECTED
    )


def read_pending(body: Object) -> PendingUpgrade:
    """Parse a pending cluster's status into its entry in the upgrade queue."""
    return PendingUpgrade(
        f"{get_field(body, 'metadata', 'namespace')}/{name_of(body)}",
        started=condition(body, "Upgraded").get("reason") in STARTED,
        healthy=condition(body, "FullyReplicated").get("status") == "True",
    )

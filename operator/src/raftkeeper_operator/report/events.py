"""Records one Kubernetes Event for each decision, so that `kubectl describe` shows what happened.

The same event is not repeated within a while, and their number is limited, so that a cluster in trouble does
not flood the API. If an event cannot be written, nothing else fails.
"""

import hashlib
import time
from collections.abc import Callable
from dataclasses import dataclass, field
from datetime import UTC, datetime

import structlog

from raftkeeper_operator.api import labels
from raftkeeper_operator.clients.errors import Conflict, KubeError
from raftkeeper_operator.clients.kube import Kube
from raftkeeper_operator.decide.plan import Plan
from raftkeeper_operator.observe.fields import Object, name_of, part, uid_of

log = structlog.get_logger(__name__)

REPEAT_S = 600.0
"""The same event is recorded again only after this time."""
BURST = 25
"""So many events of one cluster are allowed at once. The creation of a cluster takes about twenty decisions."""
REFILL_S = 2.0
"""One more event is allowed after each such interval."""
NOTE_CHARACTERS_MAX = 1024
"""Limit of the API."""
CACHED_RESULTS_MAX = 256
"""Limit for the remembered events of one cluster."""

QUIET = frozenset({"Reconciled", "Hibernated", "Paused"})
"""Reasons of plans that do nothing. They cause no event."""
WARNINGS = frozenset(
    {
        "ActionBackOff",
        "ClusterIdMismatch",
        "PermanentQuorumLoss",
        "QuorumLost",
        "Recovered",
        "Recovering",
        "RecoveryRejected",
        "RecoveryStalled",
        "RollingBack",
        "RolloutRestartIgnored",
        "SpecInvalid",
        "StartingRecovery",
        "UpgradeStalled",
        "VersionSkew",
        "VolumeNotExpandable",
    }
)
"""Reasons that a person should look at."""


@dataclass
class _Recorded:
    """Of one cluster."""

    at: dict[str, float] = field(default_factory=dict)
    tokens: float = BURST
    refilled: float = 0.0


class EventRecorder:
    """Records events within these limits."""

    def __init__(
        self, kube: Kube, reporter: str, clock: Callable[[], float] = time.monotonic
    ) -> None:
        self._kube = kube
        self._reporter = reporter
        self._clock = clock
        self._recorded: dict[str, _Recorded] = {}

    def forget(self, uid: str) -> None:
        self._recorded.pop(uid, None)

    async def record(
        self, cluster: Object, plan: Plan, refusal: str = "", regarding: Object | None = None
    ) -> None:
        """Records the plan, and why its action failed. `regarding` is the object where people will look for the
        event, if it is not the cluster.
        """
        if plan.reason in QUIET:
            return
        warning = plan.reason in WARNINGS or bool(refusal)
        note = f"{plan.message}: {refusal}" if refusal else plan.message
        # The message of a plan that waits changes every second. Its reason and its target do not.
        about = f"{plan.reason}\0{plan.target}" + ("" if plan.action is None else f"\0{note}")
        if not self._may_record(uid_of(cluster), about):
            return
        try:
            event = self._event(cluster, plan, note, warning=warning)
            if regarding is not None:
                event |= {"regarding": _reference(regarding), "related": event["regarding"]}
            await self._kube.create(event)
        except Conflict:
            return
        except KubeError as error:
            log.warning("event.write_failed", cluster=name_of(cluster), error=str(error))

    def _may_record(self, uid: str, about: str) -> bool:
        now = self._clock()
        recorded = self._recorded.setdefault(uid, _Recorded(refilled=now))
        recorded.tokens = min(BURST, recorded.tokens + (now - recorded.refilled) / REFILL_S)
        recorded.refilled = now
        if now - recorded.at.get(about, -REPEAT_S) < REPEAT_S or recorded.tokens < 1:
            return False
        if len(recorded.at) >= CACHED_RESULTS_MAX:
            recorded.at.clear()
        recorded.at[about] = now
        recorded.tokens -= 1
        return True

    def _event(self, cluster: Object, plan: Plan, note: str, *, warning: bool) -> Object:
        now = datetime.now(UTC)
        seed = f"{uid_of(cluster)}{plan.reason}{note}{now.isoformat()}"
        suffix = hashlib.sha256(seed.encode()).hexdigest()[:16]
        namespace = str(part(cluster, "metadata", "namespace"))
        return {
            "apiVersion": "events.k8s.io/v1",
            "kind": "Event",
            "metadata": {"namespace": namespace, "name": f"{name_of(cluster)}.{suffix}"},
            "eventTime": now.strftime("%Y-%m-%dT%H:%M:%S.%fZ"),
            "reportingController": f"{labels.GROUP}/operator",
            "reportingInstance": self._reporter[:128],
            "action": plan.name,
            "reason": plan.reason,
            "note": note[:NOTE_CHARACTERS_MAX],
            "type": "Warning" if warning else "Normal",
            "regarding": _reference(
                {**cluster, "apiVersion": labels.API_VERSION, "kind": "RaftKeeperCluster"}
            ),
        }


def _reference(body: Object) -> Object:
    return {
        "apiVersion": body["apiVersion"],
        "kind": body["kind"],
        "namespace": str(part(body, "metadata", "namespace")),
        "name": name_of(body),
        "uid": uid_of(body),
    }

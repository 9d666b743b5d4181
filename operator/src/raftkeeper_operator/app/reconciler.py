"""A single reconcile of a cluster: observe, decide, execute at most one action, and report."""

from collections.abc import Mapping
from dataclasses import replace
from typing import Any

import structlog

from raftkeeper_operator.act.application_actions import delete_application_secrets
from raftkeeper_operator.act.executor import Executor
from raftkeeper_operator.api import labels
from raftkeeper_operator.api.conditions import Reason
from raftkeeper_operator.app.backup_reconciler import reconcile_backups
from raftkeeper_operator.app.failure_tracker import FailureTracker
from raftkeeper_operator.app.health import Key
from raftkeeper_operator.app.reconcile_loop import ReconcileResult
from raftkeeper_operator.clients.errors import KubeError, Rejected
from raftkeeper_operator.clients.kube import Kube
from raftkeeper_operator.clients.resources import CLUSTERS, VOLUME_CLAIMS
from raftkeeper_operator.decide.plan import FinishDeletion, Plan
from raftkeeper_operator.decide.rules import decide
from raftkeeper_operator.observe.fields import get_field, is_deleting, uid_of
from raftkeeper_operator.observe.observed_state import ObservedState
from raftkeeper_operator.observe.observer import InvalidSpec, Observer
from raftkeeper_operator.observe.volume_claims import stateful_set_owners
from raftkeeper_operator.report.action_report import Report, Result
from raftkeeper_operator.report.reporter import Reporter

log = structlog.get_logger(__name__)

IMMEDIATE_S = 0.0
"""Delay before the next reconcile after a successful action. It is zero because more work usually follows."""
BLOCKED_S = 2.0
"""Polling interval while a plan is blocked, since changes in a member's state produce no Kubernetes events."""
WAIT_SHARE = 0.2
"""The polling interval grows to this share of the time for which the plan has been unchanged, up to `IDLE_S`."""
REJECTED_S = 3.0
FAILED_S = 5.0
IDLE_S = 30.0
"""Polling interval while idle, to detect changes that produce no event, such as a disconnected member."""
DORMANT_S = 60.0
"""Polling interval for a hibernated or paused cluster, which changes only through its spec."""
INVALID_SPEC_S = 60.0

QUIET = frozenset({"Hibernated", "Paused"})


class ClusterReconciler:
    """Reconciles one cluster per call. A single instance serves all clusters."""

    def __init__(
        self, kube: Kube, observer: Observer, executor: Executor, reporter: Reporter
    ) -> None:
        self._kube = kube
        self._observer = observer
        self._executor = executor
        self._reporter = reporter
        self._uids: dict[Key, str] = {}
        self._failures = FailureTracker()

    async def __call__(self, key: Key) -> ReconcileResult:
        """Reconcile one cluster, and return a result that determines when it is reconciled next."""
        try:
            return await self._reconcile(key)
        except InvalidSpec as error:
            return await self._handle_invalid_spec(key, error)
        except Exception as error:
            is_transient = isinstance(error, KubeError) and not isinstance(error, Rejected)
            if not is_transient and (body := await self._kube.get(CLUSTERS, *key)):
                if not isinstance(error, KubeError) and await self._can_abandon(key, body):
                    return await self._abandon(key, body)
                message = f"the reconcile failed with {type(error).__name__}: {error}"
                await self._reporter.report_unobserved(body, Reason.RECONCILE_FAILED, message)
            raise

    async def _reconcile(self, key: Key) -> ReconcileResult:
        observation = await self._observer.observe(*key)
        if observation is None:
            return self._finish(key)
        self._uids[key] = uid_of(observation.body)
        backoffs = self._failures.of(key, observation.state.generation)
        observation = replace(observation, state=replace(observation.state, backed_off=backoffs))
        plan = decide(observation.state)
        report = None
        if plan.action is not None:
            report = await self._executor.act(observation, plan.action)
        if isinstance(plan.action, FinishDeletion) and report == Report(Result.DONE):
            return self._finish(key)
        observation, backups_due_s = await reconcile_backups(self._kube, observation)
        await self._reporter.report(observation, plan, report)
        min_delay_s = self._failures.note(key, plan, report)
        pause_s = _pause_s(plan, report, _unchanged_s(observation.state, plan))
        return ReconcileResult(max(min_delay_s, min(pause_s, backups_due_s)), min_delay_s)

    async def _handle_invalid_spec(self, key: Key, error: InvalidSpec) -> ReconcileResult:
        body = await self._kube.get(CLUSTERS, *key)
        if body is None:
            return self._finish(key)
        if await self._can_abandon(key, body):
            return await self._abandon(key, body)
        log.warning("reconcile.spec_invalid", namespace=key[0], cluster=key[1], error=str(error))
        await self._reporter.report_unobserved(body, Reason.SPEC_INVALID, str(error))
        return ReconcileResult(INVALID_SPEC_S)

    async def _can_abandon(self, key: Key, body: Mapping[str, Any]) -> bool:
        """Return whether a cluster with an unusable spec is being deleted, and would lose no retained volume."""
        if not is_deleting(body):
            return False
        if get_field(body, "spec", "storage", "retention", "whenDeleted") == "Delete":
            return True
        claims = await self._kube.list_objects(
            VOLUME_CLAIMS, key[0], labels=f"{labels.CLUSTER}={key[1]}"
        )
        return not any(map(stateful_set_owners, claims))

    async def _abandon(self, key: Key, body: Mapping[str, Any]) -> ReconcileResult:
        await delete_application_secrets(self._kube, body)
        return self._finish(key)

    def _finish(self, key: Key) -> ReconcileResult:
        uid = self._uids.pop(key, "")
        self._failures.forget(key)
        self._observer.forget(uid)
        self._reporter.forget(uid)
        return ReconcileResult(IMMEDIATE_S, finished=True)


def _unchanged_s(state: ObservedState, plan: Plan) -> float:
    previous = state.previous
    return (
        (state.now_ms - previous.plan_since_ms) / 1000 if previous.plan_reason == plan.reason else 0
    )


def _pause_s(plan: Plan, report: Report | None, unchanged_s: float) -> float:
    if report is not None:
        pauses = {Result.REJECTED: REJECTED_S, Result.FAILED: FAILED_S}
        return pauses.get(report.result, IMMEDIATE_S)
    if plan.reason in QUIET:
        return DORMANT_S
    first_s = plan.recheck_ms / 1000 or (BLOCKED_S if plan.blocked_by else IDLE_S)
    return min(max(first_s, unchanged_s * WAIT_SHARE), IDLE_S)

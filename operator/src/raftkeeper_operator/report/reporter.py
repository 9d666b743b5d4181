"""Reports what a step has observed and done: status (only when it has changed), event, labels, metrics.

The next step does not need any of this. So an error here never stops a step; the next one writes again.
"""

import time
from collections.abc import Callable, Mapping
from typing import Any

import structlog

from raftkeeper_operator.act.executor import Report, Result
from raftkeeper_operator.api.conditions import Reason
from raftkeeper_operator.app.metrics import Metrics
from raftkeeper_operator.clients.errors import Conflict, KubeError, NotFound
from raftkeeper_operator.clients.kube import Kube
from raftkeeper_operator.clients.resources import CLUSTERS, STATEFUL_SETS
from raftkeeper_operator.decide.plan import Plan, wait
from raftkeeper_operator.decide.target_template import ROLLOUT_RESTART_IGNORED
from raftkeeper_operator.observe.fields import Object, condition, name_of, part, uid_of
from raftkeeper_operator.observe.observer import Observation
from raftkeeper_operator.report.acceptance import judge_acceptance
from raftkeeper_operator.report.backup_status import judge_backups, last_backup
from raftkeeper_operator.report.cluster_conditions import judge, judge_unseen
from raftkeeper_operator.report.cluster_status import PlanResult, build_status, describe_plan
from raftkeeper_operator.report.events import EventRecorder
from raftkeeper_operator.report.pod_labels import label_members
from raftkeeper_operator.report.verdict import merge_conditions

log = structlog.get_logger(__name__)

VOLATILE_S = 30.0
"""Some values change with every write of a client. They alone cause a write of the status only after this time."""
VOLATILE = frozenset({"matchIndex", "lag", "clients"})
"""These values, for each member."""


class Reporter:
    """Of all clusters."""

    def __init__(
        self,
        kube: Kube,
        events: EventRecorder,
        metrics: Metrics,
        clock: Callable[[], float] = time.monotonic,
    ) -> None:
        self._kube = kube
        self._events = events
        self._metrics = metrics
        self._clock = clock
        self._written: dict[str, float] = {}
        self._blocked: dict[str, tuple[str, float]] = {}

    def forget(self, uid: str) -> None:
        """The cluster is gone."""
        self._events.forget(uid)
        self._written.pop(uid, None)
        self._blocked.pop(uid, None)

    async def report(self, seen: Observation, plan: Plan, report: Report | None) -> None:
        """Reports a step."""
        done = report is not None and report.result is Result.DONE
        refusal = ""
        if report is not None and report.result in {Result.REFUSED, Result.FAILED}:
            refusal = report.message
        if report is None or report.result is not Result.STALE:
            await self._events.record(seen.body, plan, refusal, _object_asked(seen, plan))
        self._count(seen, plan, report)
        await label_members(self._kube, seen)
        await self._write(seen, PlanResult(plan, refusal, done), report)

    async def report_unusable(self, body: Object, message: str) -> None:
        """Reports that the spec cannot be used. The cluster was not observed, so the known status of its
        members stays.
        """
        plan = wait("SpecInvalid", message)
        await self._events.record(body, plan)
        self._count_unusable(body)
        before, now_ms = part(body, "status") or {}, time.time_ns() // 1_000_000
        generation = int(part(body, "metadata", "generation") or 0)
        verdicts = judge_unseen(message)
        verdicts.append(judge_backups(None, condition(body, "BackupHealthy")))
        known = before.get("conditions") or []
        status = {
            **before,
            "observedGeneration": generation,
            "phase": "Blocked",
            "plan": describe_plan(plan, (), before, now_ms),
            "conditions": merge_conditions(known, verdicts, generation, now_ms),
        }
        if status != before:
            await self._put(body, status)

    async def _write(self, seen: Observation, result: PlanResult, report: Report | None) -> None:
        before = part(seen.body, "status") or {}
        state = seen.state
        phase, verdicts = judge(state, result.plan)
        verdicts = judge_acceptance(verdicts, seen, report)
        verdicts.append(judge_backups(seen.backups, condition(seen.body, "BackupHealthy")))
        status = (
            build_status(seen, result)
            | last_backup(seen.backups, before)
            | {
                "phase": phase,
                "conditions": merge_conditions(
                    before.get("conditions") or [], verdicts, state.generation, state.now_ms
                ),
            }
        )
        if status == before:
            return
        uid, now = uid_of(seen.body), self._clock()
        fresh = now - self._written.get(uid, float("-inf")) < VOLATILE_S
        if fresh and _lasting(status) == _lasting(before):
            return
        if await self._put(seen.body, status):
            self._written[uid] = now

    async def _put(self, body: Object, status: Mapping[str, Any]) -> bool:
        desired = {
            "apiVersion": CLUSTERS.api_version,
            "kind": CLUSTERS.kind,
            "metadata": {
                "namespace": part(body, "metadata", "namespace"),
                "name": name_of(body),
                # A new cluster with the same name has its own status.
                "uid": uid_of(body),
            },
            "status": status,
        }
        try:
            await self._kube.apply(desired, subresource="status")
        except (Conflict, NotFound):
            return False
        except KubeError as error:
            log.warning("status.write_failed", cluster=name_of(body), error=str(error))
            return False
        return True

    def _count_unusable(self, body: Object) -> None:
        """Old values would be taken for current ones, so they are removed. The metric for a blocked plan says
        that nothing happens.
        """
        cluster = (str(part(body, "metadata", "namespace")), name_of(body))
        self._metrics.forget(*cluster)
        self._metrics.blocked_seconds.labels(*cluster, "SpecInvalid").set(
            self._blocked_for(uid_of(body), "SpecInvalid")
        )

    def _blocked_for(self, uid: str, reason: str) -> float:
        known, since = self._blocked.get(uid, ("", 0.0))
        if known != reason:
            since = self._clock()
        self._blocked[uid] = (reason, since)
        return self._clock() - since

    def _count(self, seen: Observation, plan: Plan, report: Report | None) -> None:
        state, metrics = seen.state, self._metrics
        cluster = (state.namespace, state.name)
        if report is not None:
            metrics.actions.labels(plan.name, report.result.value).inc()
        ensemble = state.ensemble
        if plan.reason == Reason.MEMBERS_UNREACHABLE:
            metrics.ready.remove_by_labels({"namespace": cluster[0], "cluster": cluster[1]})
        else:
            metrics.ready.labels(*cluster).set(
                ensemble is not None and plan.reason != Reason.CLUSTER_ID_MISMATCH
            )
        metrics.hibernated.labels(*cluster).set(state.desired.hibernate)
        metrics.desired_voters.labels(*cluster).set(state.desired.replicas)
        if ensemble is not None:
            metrics.voters.labels(*cluster).set(len(ensemble.voters))
        metrics.blocked_seconds.remove_by_labels(
            {"namespace": state.namespace, "cluster": state.name}
        )
        uid = uid_of(seen.body)
        # A hibernated cluster waits for nothing: this is what the user asked for.
        if plan.action is None and plan.blocked_by and plan.reason != Reason.HIBERNATED:
            blocked_s = self._blocked_for(uid, plan.reason)
            metrics.blocked_seconds.labels(*cluster, plan.reason).set(blocked_s)
        else:
            self._blocked.pop(uid, None)


def _object_asked(seen: Observation, plan: Plan) -> Object | None:
    """The StatefulSet, if the plan answers `kubectl rollout restart`; None for other plans."""
    stateful_set = seen.objects.get(STATEFUL_SETS, plan.target)
    if plan.reason != ROLLOUT_RESTART_IGNORED or stateful_set is None:
        return None
    # Objects in a list do not name their kind.
    return {**stateful_set, "apiVersion": STATEFUL_SETS.api_version, "kind": STATEFUL_SETS.kind}


def _lasting(status: Mapping[str, Any]) -> Object:
    """The status without the values that change all the time."""
    members = [
        {key: value for key, value in row.items() if key not in VOLATILE}
        for row in status.get("members") or []
    ]
    return {**status, "members": members}

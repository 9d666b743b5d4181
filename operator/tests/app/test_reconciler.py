"""Tests for the delay before the next reconcile."""

from dataclasses import replace

import pytest
from tests.decide.states import NOW, empty

from raftkeeper_operator.app import reconciler
from raftkeeper_operator.app.reconciler import _pause_s, _unchanged_s
from raftkeeper_operator.decide.plan import Plan, SetDisruptionBudget, wait
from raftkeeper_operator.observe.observed_state import PreviousStatus
from raftkeeper_operator.report.action_report import Report, Result

BUDGET = Plan(SetDisruptionBudget(2), "UpdatingDisruptionBudget", "…")


@pytest.mark.parametrize(
    ("plan", "result", "pause_s"),
    [
        (BUDGET, Result.DONE, reconciler.IMMEDIATE_S),
        (BUDGET, Result.STALE, reconciler.IMMEDIATE_S),
        (BUDGET, Result.REJECTED, reconciler.REJECTED_S),
        (BUDGET, Result.FAILED, reconciler.FAILED_S),
        (wait("MemberDown", "…"), None, reconciler.BLOCKED_S),
        (wait("WaitingForPod", "…", recheck_ms=1_500), None, 1.5),
        (wait("VolumeUnavailable", "…", recheck_ms=1_800_000), None, reconciler.IDLE_S),
        (wait("Hibernated", "…"), None, reconciler.DORMANT_S),
        (Plan(None, "Reconciled", "…"), None, reconciler.IDLE_S),
    ],
)
def test_requeue_delay_depends_on_the_plan_and_the_action_result(
    plan: Plan, result: Result | None, pause_s: float
) -> None:
    report = Report(result) if result is not None else None
    assert _pause_s(plan, report, 0) == pause_s


@pytest.mark.parametrize("recheck_ms", [0, 1_000])
def test_waiting_backs_off_until_the_plan_changes(recheck_ms: int) -> None:
    previous = PreviousStatus(plan_reason="Bootstrapping", plan_since_ms=NOW)

    def pause_s(reason: str, waited_s: int) -> float:
        plan = wait(reason, "…", recheck_ms=recheck_ms)
        state = replace(empty(), previous=previous, now_ms=NOW + waited_s * 1000)
        return _pause_s(plan, None, _unchanged_s(state, plan))

    assert [pause_s("Bootstrapping", waited_s) for waited_s in (10, 60, 3_600)] == [2, 12, 30]
    assert pause_s("NoLeader", 3_600) <= reconciler.BLOCKED_S

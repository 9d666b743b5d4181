"""When the next step is due after each kind of result."""

import pytest

from raftkeeper_operator.act.executor import Report, Result
from raftkeeper_operator.app import reconciler as step_module
from raftkeeper_operator.app.reconciler import _pause_s
from raftkeeper_operator.decide.plan import Plan, SetDisruptionBudget, wait

BUDGET = Plan(SetDisruptionBudget(2), "UpdatingDisruptionBudget", "…")


@pytest.mark.parametrize(
    ("plan", "result", "pause_s"),
    [
        (BUDGET, Result.DONE, step_module.IMMEDIATE_S),
        (BUDGET, Result.STALE, step_module.IMMEDIATE_S),
        (BUDGET, Result.REJECTED, step_module.REJECTED_S),
        (BUDGET, Result.FAILED, step_module.FAILED_S),
        (wait("MemberDown", "…"), None, step_module.BLOCKED_S),
        (wait("WaitingForPod", "…", recheck_ms=1_500), None, 1.5),
        (wait("VolumeUnavailable", "…", recheck_ms=1_800_000), None, step_module.IDLE_S),
        (wait("Hibernated", "…"), None, step_module.DORMANT_S),
        (Plan(None, "Reconciled", "…"), None, step_module.IDLE_S),
    ],
)
def test_each_result_has_its_pause(plan: Plan, result: Result | None, pause_s: float) -> None:
    """At once after an action, soon while the plan waits, and later when there is nothing to do."""
    report = Report(result) if result is not None else None
    assert _pause_s(plan, report) == pause_s

"""Tests for the delays and backoff applied to actions that fail or are reverted."""

from tests.clock import Clock

from raftkeeper_operator.app import failure_tracker as module
from raftkeeper_operator.app.failure_tracker import FailureTracker
from raftkeeper_operator.decide.backoff import key_of
from raftkeeper_operator.decide.plan import (
    ApplyObject,
    DeletePod,
    Plan,
    ScaleStatefulSet,
    SetDisruptionBudget,
    wait,
)
from raftkeeper_operator.report.action_report import Report, Result

KEY = ("ns", "zoo")
BUDGET = Plan(SetDisruptionBudget(2, "7"), "UpdatingDisruptionBudget", "…")
OTHER = Plan(DeletePod("zoo-0", "uid"), "ReplacingBrokenPod", "…", target="zoo-0")
DONE = Report(Result.DONE)
FOREIGN = Report(Result.REJECTED, "it is theirs", foreign=True)


def started(clock: Clock) -> FailureTracker:
    """Return a failure tracker that has already recorded one reconcile of the cluster."""
    tracker = FailureTracker(clock)
    assert backed_off(tracker) == []
    return tracker


def backed_off(tracker: FailureTracker, generation: int = 1) -> list[str]:
    return [one.message for one in tracker.of(KEY, generation)]


def fail(
    tracker: FailureTracker, times: int = module.ATTEMPTS_MAX, report: Report = FOREIGN
) -> None:
    for _ in range(times):
        tracker.note(KEY, BUDGET, report)


def test_delay_grows_when_the_same_action_repeats() -> None:
    """An action that another controller keeps reverting must not flood the API server."""
    tracker = FailureTracker()
    pauses = [tracker.note(KEY, BUDGET, DONE) for _ in range(12)]
    assert pauses[: module.FREE_REPEATS] == [0.0] * module.FREE_REPEATS
    assert pauses[module.FREE_REPEATS] == module.REPEAT_FIRST_S
    assert pauses == sorted(pauses)
    assert pauses[-1] == module.REPEAT_MAX_S


def test_different_action_resets_the_backoff_delay() -> None:
    tracker = FailureTracker()
    for plan in [BUDGET, OTHER] * 10:
        assert tracker.note(KEY, plan, DONE) == 0.0
    for _ in range(10):
        assert tracker.note(KEY, wait("MemberDown", "…"), None) == 0.0
    for _ in range(module.FREE_REPEATS):
        assert tracker.note(KEY, BUDGET, DONE) == 0.0
    assert tracker.note(("ns", "other"), BUDGET, DONE) == 0.0
    assert backed_off(tracker) == []


def test_repeatedly_failing_action_is_backed_off() -> None:
    for result in (Result.REJECTED, Result.FAILED, Result.STALE):
        tracker = started(Clock())
        for _ in range(module.ATTEMPTS_MAX - 1):
            fail(tracker, 1, Report(result, "no"))
            tracker.note(KEY, OTHER, DONE)
        assert backed_off(tracker) == []
        fail(tracker, 1, Report(result, "no"))
        assert backed_off(tracker) == ["no"]
        (one,) = tracker.of(KEY, 1)
        assert (one.key, one.foreign) == (key_of(BUDGET.action), False)
    assert BUDGET.action is not None


def test_backoff_doubles_up_to_a_limit_and_resets_on_success() -> None:
    clock = Clock()
    tracker = started(clock)
    fail(tracker)
    for backoff_s in (
        module.BACKOFF_FIRST_S,
        2 * module.BACKOFF_FIRST_S,
        *[module.BACKOFF_MAX_S] * 3,
    ):
        clock.now += backoff_s - 0.5
        assert backed_off(tracker) == ["it is theirs"], backoff_s
        assert tracker.of(KEY, 1)[0].foreign
        clock.now += 1.0
        assert backed_off(tracker) == []
        fail(tracker, 1)
    clock.now += module.BACKOFF_MAX_S
    tracker.note(KEY, BUDGET, DONE)
    fail(tracker, module.ATTEMPTS_MAX - 1)
    assert backed_off(tracker) == []


def test_repeatedly_reverted_action_is_backed_off() -> None:
    """Without backoff, an action that is always reverted would starve lower-priority rules."""
    tracker = started(Clock())
    for _ in range(module.REVERTS_MAX - 1):
        tracker.note(KEY, BUDGET, DONE)
    assert backed_off(tracker) == []
    tracker.note(KEY, BUDGET, DONE)
    assert "reverted externally each time" in backed_off(tracker)[0]


def test_failure_count_resets_after_a_spec_change_or_a_quiet_period() -> None:
    clock = Clock()
    tracker = started(clock)
    fail(tracker)
    assert backed_off(tracker) == ["it is theirs"]
    assert backed_off(tracker, generation=2) == []
    fail(tracker, module.ATTEMPTS_MAX - 1)
    clock.now += module.FORGET_S + 1
    fail(tracker, 1)
    assert backed_off(tracker, generation=2) == []
    fail(tracker)
    assert backed_off(tracker, generation=2) == ["it is theirs"]
    tracker.forget(KEY)
    assert backed_off(tracker) == []


def test_action_key_ignores_the_resource_version() -> None:
    assert (
        key_of(SetDisruptionBudget(2, "7"))
        == key_of(SetDisruptionBudget(2, "8"))
        != key_of(SetDisruptionBudget(3, "7"))
    )
    assert key_of(ScaleStatefulSet("a", 1, "1")) != key_of(ScaleStatefulSet("b", 1, "1"))
    assert key_of(ApplyObject("Service", "x")) != key_of(ApplyObject("NetworkPolicy", "x"))


def test_failure_tracker_evicts_the_oldest_records_when_full() -> None:
    tracker = started(Clock())
    for number in range(module.FAILURES_MAX + 5):
        plan = Plan(DeletePod(f"zoo-{number}", "uid"), "…", "…")
        for _ in range(module.ATTEMPTS_MAX):
            tracker.note(KEY, plan, Report(Result.FAILED, str(number)))
    found = backed_off(tracker)
    assert len(found) == module.FAILURES_MAX
    assert found[-1] == str(module.FAILURES_MAX + 4)

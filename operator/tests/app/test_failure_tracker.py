"""Actions that do not help are repeated more and more slowly, then left out for a while, then tried again."""

from raftkeeper_operator.act.executor import Report, Result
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

KEY = ("ns", "zoo")
BUDGET = Plan(SetDisruptionBudget(2, "7"), "UpdatingDisruptionBudget", "…")
OTHER = Plan(DeletePod("zoo-0", "uid"), "ReplacingBrokenPod", "…", target="zoo-0")
DONE = Report(Result.DONE)
FOREIGN = Report(Result.REJECTED, "it is theirs", foreign=True)


class Clock:
    now = 1_000.0

    def __call__(self) -> float:
        return self.now


def started(clock: Clock) -> FailureTracker:
    """A tracker that has seen the first step of a cluster."""
    refusals = FailureTracker(clock)
    assert refused(refusals) == []
    return refusals


def refused(refusals: FailureTracker, generation: int = 1) -> list[str]:
    return [one.message for one in refusals.of(KEY, generation)]


def fail(
    refusals: FailureTracker, times: int = module.ATTEMPTS_MAX, report: Report = FOREIGN
) -> None:
    for _ in range(times):
        refusals.note(KEY, BUDGET, report)


def test_the_same_again_and_again_is_done_later_each_time() -> None:
    """If somebody undoes the action each time, the API server must not be flooded."""
    refusals = FailureTracker()
    pauses = [refusals.note(KEY, BUDGET, DONE) for _ in range(12)]
    assert pauses[: module.FREE_REPEATS] == [0.0] * module.FREE_REPEATS
    assert pauses[module.FREE_REPEATS] == module.REPEAT_FIRST_S
    assert pauses == sorted(pauses)
    assert pauses[-1] == module.REPEAT_MAX_S


def test_anything_else_between_begins_anew() -> None:
    """Different actions in turn are normal work, so there is no pause. A plan that waits is no action."""
    refusals = FailureTracker()
    for plan in [BUDGET, OTHER] * 10:
        assert refusals.note(KEY, plan, DONE) == 0.0
    for _ in range(10):
        assert refusals.note(KEY, wait("MemberDown", "…"), None) == 0.0
    for _ in range(module.FREE_REPEATS):
        assert refusals.note(KEY, BUDGET, DONE) == 0.0
    assert refusals.note(("ns", "other"), BUDGET, DONE) == 0.0
    assert refused(refusals) == []


def test_what_fails_again_and_again_is_left_out_for_a_while() -> None:
    """The kind of failure does not matter, nor do other actions in between. The error message is kept."""
    for result in (Result.REJECTED, Result.FAILED, Result.STALE):
        refusals = started(Clock())
        for _ in range(module.ATTEMPTS_MAX - 1):
            fail(refusals, 1, Report(result, "no"))
            refusals.note(KEY, OTHER, DONE)
        assert refused(refusals) == []
        fail(refusals, 1, Report(result, "no"))
        assert refused(refusals) == ["no"]
        (one,) = refusals.of(KEY, 1)
        assert (one.key, one.foreign) == (key_of(BUDGET.action), False)
    assert BUDGET.action is not None


def test_it_is_tried_once_more_and_then_left_out_for_longer() -> None:
    """The back-off gets longer, up to a limit. When the action succeeds, all failures are forgotten."""
    clock = Clock()
    refusals = started(clock)
    fail(refusals)
    for aside_s in (
        module.BACKOFF_FIRST_S,
        2 * module.BACKOFF_FIRST_S,
        *[module.BACKOFF_MAX_S] * 3,
    ):
        clock.now += aside_s - 0.5
        assert refused(refusals) == ["it is theirs"], aside_s
        assert refusals.of(KEY, 1)[0].foreign
        clock.now += 1.0
        assert refused(refusals) == []
        fail(refusals, 1)
    clock.now += module.BACKOFF_MAX_S
    refusals.note(KEY, BUDGET, DONE)
    fail(refusals, module.ATTEMPTS_MAX - 1)
    assert refused(refusals) == []


def test_what_is_done_and_undone_is_left_out_too() -> None:
    """Such an action would also keep later rules from acting."""
    refusals = started(Clock())
    for _ in range(module.REVERTS_MAX - 1):
        refusals.note(KEY, BUDGET, DONE)
    assert refused(refusals) == []
    refusals.note(KEY, BUDGET, DONE)
    assert "undone each time" in refused(refusals)[0]


def test_another_spec_is_another_chance() -> None:
    """A change of the spec ends the back-off. So does a long time without failures, or a new cluster."""
    clock = Clock()
    refusals = started(clock)
    fail(refusals)
    assert refused(refusals) == ["it is theirs"]
    assert refused(refusals, generation=2) == []
    fail(refusals, module.ATTEMPTS_MAX - 1)
    clock.now += module.FORGET_S + 1
    fail(refusals, 1)
    assert refused(refusals, generation=2) == []
    fail(refusals)
    assert refused(refusals, generation=2) == ["it is theirs"]
    refusals.forget(KEY)
    assert refused(refusals) == []


def test_an_action_is_known_by_what_it_does() -> None:
    """The key does not contain the observed version or the message. Another object is another action."""
    assert (
        key_of(SetDisruptionBudget(2, "7"))
        == key_of(SetDisruptionBudget(2, "8"))
        != key_of(SetDisruptionBudget(3, "7"))
    )
    assert key_of(ScaleStatefulSet("a", 1, "1")) != key_of(ScaleStatefulSet("b", 1, "1"))
    assert key_of(ApplyObject("Service", "x")) != key_of(ApplyObject("NetworkPolicy", "x"))


def test_no_more_than_some_are_remembered() -> None:
    """When there are too many failures, the oldest ones are forgotten first."""
    refusals = started(Clock())
    for number in range(module.FAILURES_MAX + 5):
        plan = Plan(DeletePod(f"zoo-{number}", "uid"), "…", "…")
        for _ in range(module.ATTEMPTS_MAX):
            refusals.note(KEY, plan, Report(Result.FAILED, str(number)))
    found = refused(refusals)
    assert len(found) == module.FAILURES_MAX
    assert found[-1] == str(module.FAILURES_MAX + 4)

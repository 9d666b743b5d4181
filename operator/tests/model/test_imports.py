"""Model-based tests of spec.bootstrap.import."""

from collections.abc import Callable
from dataclasses import replace

import pytest
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st
from tests.model.ensemble import InvariantViolation
from tests.model.imports import EVENTS, ImportRun, ImportWorld
from tests.model.run import Decide, Move
from tests.model.world import first_desired

from raftkeeper_operator.decide.plan import Plan
from raftkeeper_operator.decide.rules import decide
from raftkeeper_operator.observe.observed_state import ObservedState

KINDS = (
    *("step", "die", "tick") * 5,
    *EVENTS,
    *("stale", "late", "late", "crash", "delete pod", "lose volume", "spec", "unreachable"),
    "apply again",
)
MOVES = st.lists(st.tuples(st.sampled_from(KINDS), st.integers(0, 59)), min_size=30, max_size=120)
SOURCES = pytest.mark.parametrize("members", [0, 3], ids=["ensemble", "volumes"])


def run_until(run: ImportRun, reason: str) -> None:
    """Reconcile until the plan has the given reason.

    The operator crashes after every action, before it writes the status.
    """
    for _ in range(200):
        plan = run.step(dies=run.decide(run.world.observe()).action is not None)
        if plan.reason == reason:
            return
        if not run.acted:
            run.world.tick()
    raise InvariantViolation(f"expected {reason}, got {plan.reason}: {plan.message}")


def migrate(members: int, decide: Decide = decide) -> ImportRun:
    """Run an import in which the user first requests a cutover while the source is still active.

    That cutover must not complete. The user cancels it, stops the source and cuts over again.
    """
    run = ImportRun(ImportWorld(first_desired(3, ()), members), decide)
    world = run.world
    run_until(run, "AwaitingCutover")
    world.set_cutover(requested=True)
    for _ in range(30):
        run.step(dies=True)
        world.tick()
    assert not world.complete
    world.set_cutover(requested=False)
    run_until(run, "AwaitingCutover")
    world.source_running = False
    world.set_cutover(requested=True)
    run_until(run, "Reconciled")
    run.check_converged()
    return run


@SOURCES
def test_import_completes_despite_operator_crashes(members: int) -> None:
    assert migrate(members).world.previous.completed_import is not None


@SOURCES
def test_recreated_cluster_does_not_repeat_a_completed_import(members: int) -> None:
    run = migrate(members)
    run.delete_and_apply_again()
    run.history.clear()
    run_until(run, "Reconciled")
    assert not [line for line in run.history if "StartImport" in line or "InspectSource" in line]


@SOURCES
def test_import_never_starts_on_an_ensemble_that_admits_clients(members: int) -> None:
    run = ImportRun(ImportWorld(first_desired(3, ()), members), decide)
    run.world.began_held = run.world.source_running = False
    run.world.set_cutover(requested=True)
    run_until(run, "ImportFailed")
    assert not run.world.importers


@pytest.mark.parametrize("is_canceled", [False, True])
def test_takeover_that_dies_during_the_cutover_has_a_successor(*, is_canceled: bool) -> None:
    run = ImportRun(world := ImportWorld(first_desired(3, ()), 0, takeover=True), decide)
    run_until(run, "AwaitingCutover")
    world.set_cutover(requested=True)
    run.step()
    world.tick()
    assert world.record is not None
    assert world.record.phase == "cutting over"
    run.move("kill importer", 0)
    world.set_cutover(requested=not is_canceled)
    run.step()
    run_until(run, "AwaitingCutover" if is_canceled else "Reconciled")
    assert world.complete != is_canceled


def with_jobs(state: ObservedState, **changes: object) -> ObservedState:
    jobs = tuple(replace(job, **changes) for job in state.imports.jobs)  # type: ignore[arg-type]
    return replace(state, imports=replace(state.imports, jobs=jobs))


def ignore_volume_users(state: ObservedState) -> ObservedState:
    return replace(state, imports=replace(state.imports, volume_users=()))


def assume_cutover(state: ObservedState) -> ObservedState:
    assert state.desired.import_request is not None
    request = replace(state.desired.import_request, cutover=True)
    return replace(state, desired=replace(state.desired, import_request=request))


@pytest.mark.parametrize(
    ("members", "distort", "error"),
    [
        (0, assume_cutover, "without a request"),
        (0, lambda state: with_jobs(state, cutover_failed=False), "failed cutover is retried"),
        (3, ignore_volume_users, "before the source has been stopped"),
        (3, lambda state: with_jobs(state, position=()), "not known to be the most recent"),
    ],
)
def test_model_detects_a_faulty_operator_during_an_import(
    members: int, distort: Callable[[ObservedState], ObservedState], error: str
) -> None:
    def wrong(state: ObservedState) -> Plan:
        return decide(distort(state))

    with pytest.raises(InvariantViolation, match=error):
        migrate(members, wrong)


@pytest.mark.slow
@settings(max_examples=60, suppress_health_check=list(HealthCheck))
@given(
    size=st.sampled_from([1, 3]),
    members=st.sampled_from([0, 0, 1, 3]),
    takeover=st.booleans(),
    is_running=st.booleans(),
    moves=MOVES,
)
def test_import_converges_after_random_events(
    size: int, members: int, moves: list[Move], *, takeover: bool, is_running: bool
) -> None:
    world = ImportWorld(first_desired(size, ()), members, takeover=takeover and not members)
    run = ImportRun(world, decide)
    try:
        if is_running:
            run_until(run, "AwaitingCutover")
        for kind, number in moves:
            run.move(kind, number)
        run.converge()
    except InvariantViolation as violation:
        raise InvariantViolation("\n".join([str(violation), *run.history[-60:]])) from violation

"""Tests of how `make scarcity` judges its scenarios (docs/internals/releasing.md)."""

import itertools

import pytest
from tests.model import scarcity
from tests.model.ensemble import InvariantViolation
from tests.model.node_pools import pool_upgrades
from tests.model.pairs import pairs
from tests.model.scarcity import ScarceRun, Stall, explained, stalls_deferred, start
from tests.model.scenarios import AcceptedFailure, Scenario, Seed, judge
from tests.model.test_scarcity import lose_place

from raftkeeper_operator.decide.plan import ApplyObject, DeletePod, act, wait

WAITING = wait("WaitingForPod", "nothing happens")


@pytest.fixture(autouse=True)
def short_runs(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(scarcity, "CONVERGENCE_STEPS_MAX", 40)
    monkeypatch.setattr(scarcity, "LOOP_STEPS", 10)


def violation_of(run: ScarceRun) -> tuple[type, str]:
    """Return the class and the first line of the violation with which a seed would end."""
    with pytest.raises(InvariantViolation) as caught, explained(run), stalls_deferred(run):
        run.settle_with_help()
    return caught.type, str(caught.value).splitlines()[0]


@pytest.mark.parametrize("kind", [Stall, InvariantViolation])
@pytest.mark.parametrize("scenario", [Seed(0), next(iter(pairs())), next(iter(pool_upgrades()))])
def test_no_share_of_failures_is_tolerated(
    scenario: Scenario, kind: type[InvariantViolation]
) -> None:
    passing = [(Seed(at), None) for at in range(1, 1_000)]
    assert judge(passing, {})
    assert not judge([(scenario, kind("wrong")), *passing], {})


@pytest.mark.parametrize(
    ("seed", "violation", "passes"),
    [
        (7, Stall("it waits for x-0"), True),
        (7, InvariantViolation("it waits for x-0"), False),
        (7, Stall("it loops"), False),
        (7, None, False),
        (8, Stall("it waits for x-0"), False),
    ],
)
def test_listed_seed_must_keep_failing_in_the_same_way(
    seed: int, violation: InvariantViolation | None, passes: bool
) -> None:
    accepted = {7: AcceptedFailure("stall: it waits", "it is harmless")}
    assert judge([(Seed(seed), violation)], accepted) == passes


def test_new_seeds_list_their_stalls_and_fail_for_every_other_violation(
    capsys: pytest.CaptureFixture[str],
) -> None:
    stalled = (Seed(7), Stall("it waits for x-0"))
    assert judge([stalled], {}, allows_stalls=True)
    assert "Seed(number=7) is listed: stall: it waits for x-0" in capsys.readouterr().out
    assert not judge(
        [stalled, (Seed(8), InvariantViolation("an outage lasts"))], {}, allows_stalls=True
    )


def test_endless_wait_is_a_stall() -> None:
    run = start(replicas=1)
    run.decide = lambda _: WAITING
    assert violation_of(run)[0] is Stall


def test_outage_is_not_a_stall() -> None:
    run = start(replicas=1)
    run.world.kube.cut_off_revisions.add("v1")
    run.world.tick()
    kind, message = violation_of(run)
    assert kind is InvariantViolation
    assert message.startswith("an outage lasts")


def test_stall_does_not_hide_a_later_violation() -> None:
    def play(run: ScarceRun) -> None:
        with stalls_deferred(run):
            run.note_stall("it waits")
            raise InvariantViolation("data is lost")

    with pytest.raises(InvariantViolation, match="data is lost"):
        play(start(replicas=1))


def test_endless_actions_are_not_a_stall() -> None:
    run = start(replicas=1)
    plans = itertools.cycle([act(ApplyObject("Service", "x"), "ApplyingResources", ""), WAITING])
    run.decide = lambda _: next(plans)
    kind, message = violation_of(run)
    assert kind is InvariantViolation
    assert "acts endlessly" in message


def test_voter_that_the_operator_left_down_is_not_a_stall() -> None:
    run = start(replicas=1)
    run.change(revision="v2")
    assert any(isinstance(run.advance().action, DeletePod) for _ in range(20))
    run.pool.requests_quota = 0
    run.decide = lambda _: WAITING
    run.change(progress_deadline_ms=3_600_000)
    kind, message = violation_of(run)
    assert kind is InvariantViolation
    assert "the operator has taken x-0 down" in message


def test_voter_that_a_new_pod_keeps_down_is_not_a_stall() -> None:
    run = start()
    run.change(replicas=5)
    run.work(5)
    lose_place(run, "x-2")
    run.decide = lambda _: WAITING
    run.change(progress_deadline_ms=3_600_000)
    kind, message = violation_of(run)
    assert kind is InvariantViolation
    assert "although there is room for it: x-2" in message

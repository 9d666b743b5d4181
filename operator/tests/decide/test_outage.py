"""One test for each row of the tables in `decide/rollouts/outage.py`, in their order."""

import re
from dataclasses import replace
from typing import Any

import pytest
from tests.decide.states import (
    LONG_AGO,
    NOW,
    add_pod,
    as_repair,
    change_node,
    change_pod,
    change_stateful_set,
    change_volume,
    drop_pod,
    leaderless,
    make_node,
    make_pod,
    make_stateful_set,
    want,
)
from tests.decide.test_capacity import PENDING, excluding
from tests.decide.test_change_order import (
    DEADLINE_MS,
    RESTARTING,
    changed_before_outage,
    rolled_back,
)
from tests.decide.test_local_volumes import CORDONED, local
from tests.observe.kubelet import after_exits

from raftkeeper_operator.decide.facts import Facts
from raftkeeper_operator.decide.plan import DeletePod
from raftkeeper_operator.decide.rollouts import outage
from raftkeeper_operator.decide.rollouts.rollout import roll_out
from raftkeeper_operator.observe.observed_state import Crash, ObservedState

CHANGE_FIRST = changed_before_outage()
"""A long outage, in which x-0, x-1 and x-2 run on v1, and the target is v2."""
REPAIR = as_repair(CHANGE_FIRST)
CANNOT_START = {**RESTARTING, "cannot_start": True}
NEVER_STARTED = {
    **RESTARTING,
    "has_been_ready": False,
    "start_blocker": "its volume is not mounted",
}


def stopped(state: ObservedState) -> str:
    """Return the pod that the rollout stops next, or ''."""
    plan = roll_out(Facts(state))
    return plan.action.pod if plan and isinstance(plan.action, DeletePod) else ""


def with_new_requirements(state: ObservedState) -> ObservedState:
    return replace(state, revisions=replace(state.revisions, other_requirements=frozenset({"v2"})))


def test_every_row_has_a_test() -> None:
    rows = re.findall(r"^    ([a-z_]+)   ", str(outage.__doc__), re.MULTILINE)
    assert rows
    untested = [row for row in rows if not any(n.startswith(f"test_{row}_") for n in globals())]
    assert not untested


# May the pod stop?


def test_lost_files_keep_the_pod_and_let_the_repair_reach_the_others() -> None:
    assert stopped(REPAIR) == "x-0"
    assert stopped(change_node(REPAIR, "x-0", lost_files="has lost files")) == "x-1"


def test_local_volume_keeps_its_pod_even_for_a_repair() -> None:
    assert stopped(local(REPAIR, "x-0")) == "x-0"
    assert stopped(local(REPAIR, "x-0", **CORDONED)) == "x-1"


def test_failed_node_keeps_its_pod() -> None:
    assert stopped(change_pod(REPAIR, "x-0", start_blocker="its node is not ready")) == "x-1"


def test_starting_pod_is_waited_for_until_the_deadline() -> None:
    state = change_pod(change_pod(REPAIR, "x-1", **RESTARTING), "x-2", revision="v2", **RESTARTING)
    assert not stopped(change_pod(state, "x-2", created_ms=NOW))
    assert stopped(change_pod(state, "x-2", created_ms=LONG_AGO)) == "x-1"
    assert stopped(change_pod(state, "x-2", created_ms=NOW, **PENDING)) == "x-1"


def test_not_running_pod_is_stopped_first_and_at_once() -> None:
    state = change_pod(REPAIR, "x-1", **RESTARTING)
    for one in (state, leaderless(state, NOW), change_pod(state, "x-2", terminating=True)):
        assert stopped(one) == "x-1"
    assert not stopped(change_pod(state, "x-1", terminating=True))


def test_stopping_pod_is_waited_for_unless_its_node_has_failed() -> None:
    state = change_pod(REPAIR, "x-2", terminating=True)
    assert not stopped(state)
    assert stopped(change_pod(state, "x-2", start_blocker="its node is not ready")) == "x-0"


def test_isolated_pod_is_stopped_at_once_even_if_it_is_held() -> None:
    state = leaderless(CHANGE_FIRST, NOW)
    assert state.bootstrap is not None
    assert stopped(replace(state, bootstrap=replace(state.bootstrap, is_isolated=True))) == "x-0"


def test_held_pod_is_passed_over_whether_or_not_it_runs() -> None:
    state = change_pod(CHANGE_FIRST, "x-2", cannot_start=True)
    assert stopped(state) == "x-2"
    assert stopped(change_pod(state, "x-0", **RESTARTING)) == "x-2"


def test_election_is_not_disturbed() -> None:
    assert not stopped(leaderless(REPAIR, NOW - 59_999))
    assert not stopped(change_pod(REPAIR, "x-2", ready=True))


def test_election_may_be_over_if_an_observer_is_ready() -> None:
    observer = make_pod("x-observer-0", make_node(4))
    assert not stopped(add_pod(REPAIR, observer))
    assert stopped(add_pod(REPAIR, replace(observer, ready=False))) == "x-0"


def test_lasting_outage_restarts_running_pods() -> None:
    assert stopped(leaderless(REPAIR, NOW - 60_000)) == "x-0"


# Is the pod held?


def test_other_sites_hold_only_running_pods() -> None:
    state = want(REPAIR, site="a", sites=(("a", "one"), ("b", "two")))
    assert not stopped(state)
    assert stopped(change_pod(state, "x-1", **RESTARTING)) == "x-1"


def test_no_node_means_no_hold() -> None:
    assert stopped(change_pod(CHANGE_FIRST, "x-1", **PENDING)) == "x-1"


def test_cordon_holds_a_pod_unless_another_node_is_free() -> None:
    state = change_pod(REPAIR, "x-0", cordoned=True, **CANNOT_START)
    assert stopped(replace(state, open_nodes={"n1": "", "n2": ""})) == "x-1"
    assert stopped(replace(state, open_nodes={"spare": ""})) == "x-0"
    assert stopped(excluding(replace(state, open_nodes={"spare": ""}), "spare")) == "x-1"


def test_cordon_includes_a_new_taint() -> None:
    state = change_pod(REPAIR, "x-0", is_no_longer_admitted=True)
    assert stopped(replace(state, open_nodes={"n1": "", "n2": ""})) == "x-1"
    assert stopped(replace(state, open_nodes={"spare": ""})) == "x-0"


def test_last_copy_is_held_if_its_successor_may_not_fit() -> None:
    state = REPAIR
    for name in ("x-1", "x-2"):
        state = change_pod(state, name, revision="v2", **PENDING)
        state = change_volume(state, f"data-{name}", lost=True)
    assert stopped(state) == "x-0"
    assert not stopped(with_new_requirements(state))


def test_cannot_start_means_no_hold_for_room_or_for_the_order() -> None:
    state = change_pod(with_new_requirements(CHANGE_FIRST), "x-2", revision="v2", **PENDING)
    assert stopped(change_pod(state, "x-1", **CANNOT_START)) == "x-1"


def test_cannot_start_means_no_hold_in_a_rollback() -> None:
    old_fails = change_pod(rolled_back(), "x-0", **CANNOT_START)
    old_untried = change_pod(rolled_back(), "x-0", created_ms=NOW, node=None)
    for state in (old_fails, old_untried):
        assert not stopped(state)
        assert stopped(change_pod(state, "x-2", **CANNOT_START)) == "x-2"


def test_old_fails_holds_running_pods_in_a_rollback_but_not_in_a_revert() -> None:
    assert stopped(rolled_back()) == "x-1"
    state = change_pod(rolled_back(), "x-0", **CANNOT_START)
    assert not stopped(state)
    assert stopped(want(state, revision="v1")) == "x-1"
    assert stopped(change_pod(state, "x-2", **NEVER_STARTED)) == "x-2"


@pytest.mark.parametrize(
    "pod", [{"has_been_ready": False}, {"start_blocker": "its node has rebooted"}], ids=str
)
def test_old_fails_holds_a_pod_between_two_runs_of_its_container(pod: dict[str, Any]) -> None:
    state = change_pod(rolled_back(), "x-0", **CANNOT_START)
    assert not stopped(change_pod(state, "x-2", **RESTARTING, **pod))


def test_old_fails_ignores_exits_until_the_pod_keeps_crashing() -> None:
    for pod in (after_exits(1, "terminated"), after_exits(2)):
        assert stopped(change_pod(rolled_back(), "x-0", **pod)) == "x-1"
    assert not stopped(change_pod(rolled_back(), "x-0", **after_exits(3)))


@pytest.mark.parametrize("pod", [CANNOT_START, {"created_ms": NOW, "node": None}], ids=str)
def test_old_fails_and_old_untried_ignore_an_observer(pod: dict[str, Any]) -> None:
    observer = make_pod("x-observer-0", make_node(4), ready=False, node_name="n3")
    assert stopped(add_pod(rolled_back(), replace(observer, **pod))) == "x-1"


def test_old_fails_ignores_a_pod_that_cannot_start_on_the_change() -> None:
    state = local(change_pod(rolled_back(), "x-2", **CANNOT_START), "x-2", **CORDONED)
    assert stopped(state) == "x-1"


@pytest.mark.parametrize("attempt", [{"created_ms": NOW}, {"last_crash": Crash(NOW, "OOMKilled")}])
def test_old_untried_holds_running_pods_until_a_pod_has_loaded_its_data(
    attempt: dict[str, Any],
) -> None:
    loaded = change_pod(rolled_back(), "x-0", **attempt)
    assert stopped(loaded) == "x-1"
    loading = change_node(loaded, "x-0", state="starting", config=())
    for state in (loading, change_pod(loaded, "x-0", node=None)):
        assert not stopped(state)
        assert stopped(want(state, revision="v1")) == "x-1"
        assert stopped(change_pod(state, "x-2", **NEVER_STARTED)) == "x-2"
        assert stopped(replace(state, now_ms=NOW + DEADLINE_MS)) == "x-1"


def test_old_untried_waits_only_for_a_pod_that_kubernetes_will_run() -> None:
    missing = drop_pod(rolled_back(), "x-0")
    assert not stopped(missing)
    new = change_pod(rolled_back(), "x-0", created_ms=NOW, node=None)
    observers = (*new.stateful_sets, make_stateful_set("x-observer", 1))
    for state in (
        change_stateful_set(missing, "x", creation_error="quota"),
        change_pod(new, "x-0", **PENDING),
        change_pod(new, "x-0", start_blocker="its node is not ready"),
        change_pod(rolled_back(), "x-2", created_ms=NOW, node=None),
        replace(rolled_back(), stateful_sets=observers),
    ):
        assert stopped(state) == "x-1"


def test_no_room_for_one_voter_holds_the_others() -> None:
    state = change_pod(REPAIR, "x-1", **RESTARTING)
    for trying in (
        change_pod(state, "x-2", terminating=True),
        drop_pod(state, "x-2"),
        change_stateful_set(drop_pod(state, "x-2"), "x", creation_error="quota"),
        change_pod(state, "x-2", revision="v2", **PENDING),
    ):
        assert stopped(trying) == "x-1"
        assert not stopped(with_new_requirements(trying))


def test_change_first_holds_every_pod_that_has_a_node_and_can_start() -> None:
    assert not stopped(CHANGE_FIRST)
    assert not stopped(change_pod(CHANGE_FIRST, "x-1", **RESTARTING))


def test_repair_revert_and_rollback_are_not_held() -> None:
    revert = replace(CHANGE_FIRST, revisions=replace(CHANGE_FIRST.revisions, good="v2"))
    assert stopped(REPAIR) == "x-0"
    assert stopped(revert) == "x-0"
    assert stopped(rolled_back()) == "x-1"

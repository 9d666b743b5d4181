"""Tests of the limits on the plans that the console remembers."""

import pytest

from raftkeeper.client.outcome import DELETES
from raftkeeper.console.previews import PREVIEWS_MAX, Previews
from raftkeeper.console.sign_in import SignIn
from raftkeeper.protocol.plans import EnsembleRef, Plan, Step

SIGN_IN = SignIn(0, "browser")


def plan_of(*paths: str) -> Plan:
    steps = tuple(Step("delete", path, 0) for path in paths)
    return Plan("Delete", "znode", EnsembleRef("", ""), steps)


def test_outcome_outlives_the_steps_of_an_old_preview(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("raftkeeper.console.previews.STEPS_MAX", 3)
    previews, old = Previews(), plan_of("/a/1", "/a")
    previews.add(SIGN_IN, old, DELETES)
    previews.find(SIGN_IN, old.digest, DELETES).begin().made = 1
    previews.add(SIGN_IN, plan_of("/b/1", "/b"), DELETES)
    assert previews.find(SIGN_IN, old.digest, DELETES).explain_change(plan_of("/a")) == (
        "stopped after deleting 1 znode: the subtree has changed. Check the new plan."
    )


def test_oldest_preview_is_forgotten() -> None:
    previews, plans = Previews(), [plan_of(f"/{number}") for number in range(PREVIEWS_MAX + 1)]
    for plan in plans:
        previews.add(SIGN_IN, plan, DELETES)
    assert previews.find(SIGN_IN, plans[1].digest, DELETES).steps == plans[1].steps
    assert previews.find(SIGN_IN, plans[0].digest, DELETES).steps is None


def test_another_sign_in_does_not_see_the_paths_of_a_preview() -> None:
    previews, plan = Previews(), plan_of("/secret")
    previews.add(SIGN_IN, plan, DELETES)
    assert previews.find(SignIn(0, "other"), plan.digest, DELETES).steps is None

"""Tests of plans and their confirmation."""

from dataclasses import replace

import pytest
import typer

from raftkeeper.cli.failures import reporting_failures
from raftkeeper.cli.plans import approve, format_plan
from raftkeeper.client.errors import NotConfirmed
from raftkeeper.protocol.plans import EnsembleRef, Plan, Step

STEPS = tuple(Step("delete", f"/app/{number:02}", 1) for number in range(12))
PLAN = Plan(
    "Delete /app", "znode", EnsembleRef("aa", "zk-1:2181"), STEPS, EnsembleRef("bb", "/backups")
)


@pytest.mark.parametrize(
    "other",
    [
        replace(PLAN, steps=(*STEPS[1:], Step("delete", "/app/other", 1))),
        replace(PLAN, steps=(*STEPS[1:], STEPS[0]._replace(precondition=2))),
        replace(PLAN, steps=(*STEPS[1:], STEPS[0]._replace(action="overwrite"))),
        replace(PLAN, target=EnsembleRef("cc", "zk-1:2181")),
        replace(PLAN, source=EnsembleRef("cc", "/backups")),
    ],
)
def test_digest_does_not_confirm_another_plan(other: Plan) -> None:
    with reporting_failures([]), pytest.raises(NotConfirmed):
        approve(other, yes=True, digest=PLAN.digest)


def test_digest_confirms_the_same_steps_through_another_member() -> None:
    same = replace(PLAN, target=EnsembleRef("aa", "zk-2:2181"), steps=STEPS[::-1])
    approve(same, yes=False, digest=PLAN.digest)


def test_plan_is_not_approved_without_a_terminal(capsys: pytest.CaptureFixture[str]) -> None:
    with reporting_failures([]), pytest.raises(typer.Exit):
        approve(PLAN, yes=False)
    shown = capsys.readouterr().err
    assert "Source: /backups (cluster ID bb)" in shown
    assert "Target: zk-1:2181 (cluster ID aa)" in shown
    assert "12 znodes to delete" in shown
    assert "and 2 more" in shown
    assert "nothing was changed: standard input is not a terminal" in shown


def test_dry_run_lists_every_step_escaped() -> None:
    plan = replace(PLAN, steps=(*STEPS, Step("delete", "/z\x1b\n", 1)))
    assert format_plan(plan, in_full=True).endswith("    /app/11\n    /z\\x1b\\n")

"""Shows a plan and asks for confirmation. Every command that asks before it acts uses these definitions."""

import sys
from collections.abc import Iterator, Sequence
from typing import Annotated, Final

import typer

from raftkeeper.cli.failures import (
    reporting_outcome,
    wants_json,
)
from raftkeeper.cli.output import fail, paragraph, print_text, terminal_safe
from raftkeeper.client.errors import NotConfirmed
from raftkeeper.protocol.failures import Failure
from raftkeeper.protocol.plans import Plan
from raftkeeper.server.basics.node_error import EXIT_USAGE
from raftkeeper.text.wording import count

SUBJECTS_MAX: Final = 10
"""Number of subjects that a confirmation lists for each action. A dry run lists all of them."""

YesOption = Annotated[bool, typer.Option("--yes", "-y", help="Do not ask for confirmation.")]
DryRunOption = Annotated[
    bool, typer.Option("--dry-run", help="Show what would be done, and change nothing.")
]
PlanOption = Annotated[
    str,
    typer.Option(
        "--plan",
        metavar="DIGEST",
        help="Confirm the plan that --dry-run showed with this digest. Fails if the plan has changed.",
    ),
]


def approve(plan: Plan, *, yes: bool, digest: str = "", details: str = "") -> None:
    """Show a plan and any `details` on standard error, and fail unless the user confirms it.

    An empty plan needs no confirmation.
    """
    check_digest(plan, digest)
    effect = "\n".join(filter(None, [format_plan(plan), details]))
    confirm(effect, "Proceed?", yes=yes or bool(digest) or not plan.steps)


def check_digest(plan: Plan, digest: str) -> None:
    """Show a plan and raise NotConfirmed if --plan confirms another one."""
    with reporting_outcome():
        if digest and digest != plan.digest:
            if not wants_json():
                print_text(format_plan(plan), file=sys.stderr)
            raise NotConfirmed(
                f"the plan is now {plan.digest}, not {digest}",
                hint="review the new plan with --dry-run",
                failure=Failure.PLAN_CHANGED,
            )


def confirm(effect: str, question: str, *, yes: bool) -> None:
    """Show the effect of an action on standard error, and fail unless the user agrees to it."""
    if yes or sys.stdin.isatty() or not wants_json():
        print(f"{effect}\n", file=sys.stderr, flush=True)
    if yes:
        return
    with reporting_outcome():
        if not sys.stdin.isatty():
            fail(
                "standard input is not a terminal",
                hint="pass --yes to confirm",
                code=Failure.NOT_CONFIRMED,
                exit_code=EXIT_USAGE,
            )
        if not ask(question):
            raise NotConfirmed("canceled")


def ask(question: str) -> bool:
    """Ask a question on standard error. Any answer but yes, including the end of input, means no."""
    print(f"{terminal_safe(question)} [y/N] ", end="", file=sys.stderr, flush=True)
    return sys.stdin.readline().strip().lower() in {"y", "yes"}


def format_plan(plan: Plan, *, in_full: bool = False) -> str:
    """Format a plan, escaped for the terminal. Pass `in_full` for a dry run, to list every step."""
    lines = [paragraph(plan.title)]
    if plan.source:
        lines.append(paragraph(str(plan.source), "  Source: "))
    lines += [paragraph(str(plan.target), "  Target: "), f"  Plan:   {plan.digest}"]
    for action, subjects in plan.subjects().items():
        lines.append(f"  {count(len(subjects), plan.noun)} to {action}")
        lines += _list(subjects, len(subjects) if in_full else SUBJECTS_MAX)
    if not plan.steps:
        lines.append(f"  No {plan.noun} to change")
    return "\n".join([*lines, *(paragraph(warning, "warning: ") for warning in plan.warnings)])


def _list(subjects: Sequence[str], limit: int) -> Iterator[str]:
    yield from (f"    {terminal_safe(subject)}" for subject in subjects[:limit])
    if len(subjects) > limit:
        yield f"    and {len(subjects) - limit:,} more, which --dry-run lists"

"""Commands that delete a znode or a subtree."""

from contextlib import ExitStack, closing
from dataclasses import replace
from typing import Annotated

import typer

from raftkeeper.cli.commands import JsonOption
from raftkeeper.cli.failures import reporting_outcome
from raftkeeper.cli.output import progress_bar
from raftkeeper.cli.plans import DryRunOption, PlanOption, YesOption
from raftkeeper.cli.znodes.context import Context, FrontEnd
from raftkeeper.cli.znodes.deleting import Deletion
from raftkeeper.cli.znodes.table import PathArgument, VersionOption, ZnodeCommands
from raftkeeper.client.errors import ClientError, InvalidArgument, ListError, ZnodeError
from raftkeeper.client.outcome import DELETES, Outcome
from raftkeeper.client.znodes.client import ANY_VERSION, Client
from raftkeeper.client.znodes.deletion import (
    DELETING,
    PlanTooLarge,
    check_deletable,
    check_subtree,
    plan_deletion,
    read_precondition,
)
from raftkeeper.client.znodes.subtree import BATCH, LISTING
from raftkeeper.client.znodes.subtree_writes import delete_all, delete_unlisted, list_first_children
from raftkeeper.protocol import wire
from raftkeeper.protocol.failures import Failure
from raftkeeper.protocol.plans import Plan
from raftkeeper.server.basics.node_error import InsufficientResources

commands = ZnodeCommands()


@commands.define("delete", "/app/config", "--recursive /app")
def delete(
    context: Context,
    path: PathArgument,
    *,
    version: VersionOption = ANY_VERSION,
    recursive: Annotated[
        bool,
        typer.Option(
            "--recursive",
            "-r",
            help="Also delete all descendants. On a terminal, shows the plan and asks for "
            "confirmation.",
        ),
    ] = False,
    yes: YesOption = False,
    dry_run: DryRunOption = False,
    digest: PlanOption = "",
    as_json: JsonOption = False,
) -> None:
    """Delete a znode."""
    deletion = Deletion(context, context.resolve(path), yes, dry_run, digest, as_json)
    if recursive:
        with reporting_outcome(DELETES) as outcome:
            _delete_subtree(deletion, path, version, 0, outcome)
    elif dry_run or digest:
        raise InvalidArgument(f"{'--dry-run' if dry_run else '--plan'} requires --recursive")
    else:
        context.client.delete(deletion.path, version)
        if as_json:
            deletion.print_result(1, None)


@commands.define("deleteall")
def delete_recursively(
    context: Context,
    path: PathArgument,
    *,
    batch: Annotated[
        int,
        typer.Option(
            "--batch",
            "-b",
            min=0,
            help="Maximum number of znodes to delete at a time, or 0 for no limit.",
        ),
    ] = 0,
    yes: YesOption = False,
    dry_run: DryRunOption = False,
    digest: PlanOption = "",
    as_json: JsonOption = False,
) -> None:
    """Delete a znode and all its descendants."""
    deletion = Deletion(context, context.resolve(path), yes, dry_run, digest, as_json)
    with reporting_outcome(DELETES) as outcome:
        _delete_subtree(deletion, path, ANY_VERSION, batch, outcome)


def _delete_subtree(
    deletion: Deletion, argument: str, version: int, batch: int, outcome: Outcome
) -> None:
    """Delete a subtree, asking for confirmation unless --yes or --plan was given.

    Only the znodes of the plan are deleted, so znodes that are created or changed later survive. A subtree that
    is too large for a plan requires --yes.
    """
    path, client = deletion.path, deletion.context.client
    check_deletable(client, path)
    deletion.check_argument(argument)
    target, limits = deletion.identify(batch)

    def make_plan() -> Plan:
        return deletion.make_plan(lambda reads: plan_deletion(client, path, target, limits, reads))

    def recheck() -> None:
        if changed := set(make_plan().steps).difference(plan.steps):
            raise ClientError(
                f"{min(changed).subject} was created or changed after the plan was made",
                failure=Failure.PLAN_CHANGED,
            )

    obstacle = ""
    try:
        plan = make_plan()
    except ListError as error:
        if not error.is_too_large:
            raise
        obstacle = (
            f"{error.path} has too many children to list ({client.stat(error.path).children:,})"
        )
    except (PlanTooLarge, InsufficientResources) as error:
        if not limits.server.is_raftkeeper:
            hint = f"delete the subtrees under {path} one at a time, or use a container with more memory"
            raise ClientError(str(error), hint) from error
        obstacle = str(error)
    # The handlers have ended, so the unfinished plan that their tracebacks held is freed.
    if obstacle:
        _delete_without_plan(deletion, obstacle, version, batch or BATCH, outcome)
        return
    if version not in {ANY_VERSION, read_precondition(plan.steps[-1])[0].version}:
        raise ZnodeError(wire.BAD_VERSION, path)
    if not deletion.confirm(plan, recheck):
        return
    if deletion.context.front_end is FrontEnd.ZKCLI_SCRIPT and not deletion.as_json:
        # ZooKeeper's deleteall ignores versions, and scripts rely on it to delete subtrees that are in use.
        delete_all(client, (step.subject for step in plan.steps), outcome, batch or BATCH)
    else:
        deletion.execute(plan, limits)


def _delete_without_plan(
    deletion: Deletion, obstacle: str, version: int, batch: int, outcome: Outcome
) -> None:
    """Delete a subtree of any size, including the znodes that are created or changed meanwhile."""
    context, path = deletion.context, deletion.path
    if not deletion.yes or deletion.dry_run or deletion.digest:
        raise ClientError(
            obstacle,
            f"to delete {path} without a plan, pass --yes, and neither --dry-run nor --plan",
            Failure.TOO_LARGE,
        )
    if version not in {ANY_VERSION, context.client.stat(path).version}:
        raise ZnodeError(wire.BAD_VERSION, path)
    with ExitStack() as stack:
        client = context.client
        if context.in_shell:
            # A partial list would give the shell's own session ClickHouse's dialect.
            client = stack.enter_context(closing(Client(context.options)))
            client.sync(path)
        with deletion.explaining_acls(), progress_bar(LISTING) as progress:
            # The check holds only a bounded frontier, and must finish in a container that is nearly full.
            reads = replace(context.choose_reads(is_remedy=True), progress=progress)
            warnings = check_subtree(
                client, path, reads, find_child=lambda wide: list_first_children(client, [wide], 1)
            )
        for warning in warnings:
            context.notify(f"warning: {warning}")
        context.notify(f"Deleting {path} without a plan: {obstacle}")
        with progress_bar(DELETING) as progress:
            delete_unlisted(client, path, outcome, batch, progress)
    deletion.print_result(outcome.made, None)

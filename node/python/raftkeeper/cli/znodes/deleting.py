"""Shows, confirms and executes the plan of a deletion, for `delete --recursive` and `find --delete`."""

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass

from raftkeeper.cli.failures import reporting_outcome
from raftkeeper.cli.output import print_json, progress_bar
from raftkeeper.cli.plans import check_digest, confirm, format_plan
from raftkeeper.cli.znodes.context import Context, FrontEnd
from raftkeeper.cli.znodes.paths import has_empty_name
from raftkeeper.client.description import OTHER_SERVER
from raftkeeper.client.errors import ClientError, InvalidArgument
from raftkeeper.client.outcome import DELETES
from raftkeeper.client.znodes.deletion import (
    DELETING,
    Forbidden,
    Limits,
    Stopped,
    execute_deletion,
)
from raftkeeper.client.znodes.subtree import LISTING, ReadOptions
from raftkeeper.protocol.plans import EnsembleRef, Plan
from raftkeeper.text.wording import count


@dataclass(frozen=True, slots=True)
class Deletion:
    """A command that deletes at `path`, with the options that all such commands have."""

    context: Context
    path: str
    yes: bool
    dry_run: bool
    digest: str
    as_json: bool

    @property
    def asks(self) -> bool:
        return self.context.is_attended and not (self.yes or self.digest)

    def check_argument(self, argument: str) -> None:
        """Reject an empty znode name, except at the prompt."""
        context, path = self.context, self.path
        if context.front_end is not FrontEnd.PROMPT and has_empty_name(argument):
            chroot = context.client.server_path("/")
            remedy = f"if you mean {path}, pass exactly that path"
            if path == "/":
                remedy = (
                    "name a subtree"
                    if chroot == "/"
                    else f"if you mean the chroot {chroot}, connect without it and pass that path"
                )
            raise InvalidArgument(f"{argument} contains an empty znode name; {remedy}")

    def identify(self, batch: int = 0) -> tuple[EnsembleRef, Limits]:
        """Return the ensemble, and what one of its transactions may contain."""
        context = self.context
        is_needed = self.dry_run or self.digest or context.front_end is not FrontEnd.ZKCLI_SCRIPT
        server = context.client.describe_server() if is_needed else OTHER_SERVER
        return EnsembleRef(server.cluster_id, context.options.addresses), Limits(server, batch)

    def make_plan(self, planner: Callable[[ReadOptions], Plan]) -> Plan:
        """Call `planner` under the memory guard. Raise InsufficientResources if the plan could not be shown."""
        from raftkeeper.headroom.memory_guard import MemoryGuard

        with self.explaining_acls(), progress_bar(LISTING) as progress:
            plan = planner(self.context.choose_reads(progress, is_remedy=True))
        listing_bytes = plan.estimate_listing_bytes(in_full=self.dry_run or self.as_json)
        MemoryGuard(is_remedy=True).check(own_growth_bytes=listing_bytes)
        return plan

    def confirm(self, plan: Plan, recheck: Callable[[], None]) -> bool:
        """Return whether to execute a plan, which is false for a dry run. Raise ClientError if it is not confirmed.

        `recheck` is called after a question, because a change meanwhile would otherwise stop the deletion halfway.
        """
        if self.dry_run:
            if self.as_json:
                self.print_result(len(plan.steps), plan)
            else:
                print(format_plan(plan, in_full=True))
            return False
        check_digest(plan, self.digest)
        if self.asks and plan.steps:
            confirm(format_plan(plan), f"Delete {self._describe(len(plan.steps))}?", yes=False)
            with _explaining_stops():
                recheck()
        return True

    def execute(self, plan: Plan, limits: Limits) -> None:
        """Delete the znodes of a confirmed plan, and print the result."""
        for warning in () if self.asks and plan.steps else plan.warnings:
            self.context.notify(f"warning: {warning}")
        if plan.steps and not self.as_json:
            self.context.notify(f"Deleting {self._describe(len(plan.steps))}")
        with (
            reporting_outcome(DELETES) as outcome,
            _explaining_stops(),
            progress_bar(DELETING) as progress,
        ):
            execute_deletion(self.context.client, plan, limits, outcome, progress)
        self.print_result(outcome.made, plan)

    def print_result(self, znodes: int, plan: Plan | None) -> None:
        if self.as_json:
            result = {"path": self.path, "applied": not self.dry_run, "znodes": znodes}
            print_json({**result, "plan": plan and plan.as_json()})
        else:
            self.context.notify(f"Deleted {self._describe(znodes)}")

    @contextmanager
    def explaining_acls(self) -> Iterator[None]:
        """Keep the message of a Forbidden, except where the output must be that of ZooKeeper's shell."""
        try:
            yield
        except Forbidden as error:
            if self.context.is_zkcli:
                raise
            raise ClientError(
                str(error), hint="pass credentials with --auth or --certificate"
            ) from error

    def _describe(self, znodes: int) -> str:
        return f"{count(znodes, 'znode')} at {self.path}"


@contextmanager
def _explaining_stops() -> Iterator[None]:
    try:
        yield
    except Stopped as error:
        raise ClientError(str(error), hint="repeat the command for a new plan") from error

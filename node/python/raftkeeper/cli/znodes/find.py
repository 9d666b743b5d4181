"""The command `find`, which prints or deletes the znodes that match."""

import fnmatch
import json
import os
import re
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass
from typing import Annotated

import typer

from raftkeeper.cli.commands import JsonOption
from raftkeeper.cli.durations import duration_option, size_option
from raftkeeper.cli.failures import reporting_outcome
from raftkeeper.cli.plans import DryRunOption, PlanOption, YesOption
from raftkeeper.cli.znodes.context import Context
from raftkeeper.cli.znodes.deleting import Deletion
from raftkeeper.cli.znodes.subtrees import DepthOption
from raftkeeper.cli.znodes.table import OptionalPath, ZnodeCommands
from raftkeeper.client.errors import InvalidArgument, ZnodeError
from raftkeeper.client.outcome import DELETES
from raftkeeper.client.znodes.deletion import check_unchanged, forbid_unreadable, plan_matches
from raftkeeper.client.znodes.subtree import ReadOptions, Sender, Visited, read_values, walk
from raftkeeper.protocol.plans import Plan
from raftkeeper.protocol.wire import Stat
from raftkeeper.server.basics.clock import SystemClock

commands = ZnodeCommands()


@commands.define(
    "find",
    "/app --name 'lock-*' --ephemeral",
    "/ --data 'db-[0-9]+'",
    "/jobs/done --older-than 7d --delete",
)
def find(
    context: Context,
    path: OptionalPath = None,
    *,
    name: Annotated[
        str,
        typer.Option(
            "--name",
            "-name",
            metavar="GLOB",
            help="Match znodes whose name matches this glob pattern.",
        ),
    ] = "*",
    data: Annotated[
        str | None,
        typer.Option(metavar="REGEX", help="Match znodes whose data contains this pattern."),
    ] = None,
    ephemeral: Annotated[
        bool, typer.Option("--ephemeral", "-e", help="Match only ephemeral znodes.")
    ] = False,
    min_bytes: Annotated[
        int, size_option(help="Match znodes with at least this many bytes of data.")
    ] = 0,
    min_children: Annotated[
        int, typer.Option(metavar="NUMBER", help="Match znodes with at least this many children.")
    ] = 0,
    older_than_s: Annotated[
        float | None,
        duration_option(
            "--older-than",
            min_s=0,
            unit="",  # A bare 7 means days to those who know `find -mtime`.
            help="Match znodes whose data was last written longer ago than this, by this machine's clock.",
        ),
    ] = None,
    depth: DepthOption = None,
    delete: Annotated[
        bool,
        typer.Option(
            "--delete",
            help="Delete the matches, except the starting znode, those with other children, and ephemeral ones "
            "without --ephemeral. With --older-than, also keeps those whose children may have changed since. "
            "On a terminal, shows the plan and asks for confirmation.",
        ),
    ] = False,
    yes: YesOption = False,
    dry_run: DryRunOption = False,
    digest: PlanOption = "",
    as_json: JsonOption = False,
) -> None:
    """Print the paths in a subtree that match all conditions."""
    try:
        pattern = None if data is None else re.compile(os.fsencode(data))
    except re.error as error:
        raise InvalidArgument(
            f"--data {data!r} is not a valid regular expression: {error}"
        ) from error
    search = _Search(
        root=context.resolve_or_current(path),
        depth_max=depth,
        name=None if name == "*" else re.compile(fnmatch.translate(name)),
        data=pattern,
        is_ephemeral=ephemeral,
        min_bytes=min_bytes,
        min_children=min_children,
        written_before_ms=None
        if older_than_s is None
        else SystemClock.wall_ms() - older_than_s * 1000,
    )
    if delete:
        with reporting_outcome(DELETES):
            if path is None:
                raise InvalidArgument("--delete requires a path")
            if data == "":
                raise InvalidArgument("--data is empty, and would match every znode")
            deletion = Deletion(context, search.root, yes, dry_run, digest, as_json)
            deletion.check_argument(path)
            _delete_matches(deletion, search)
    elif yes or dry_run or digest:
        raise InvalidArgument("--yes, --dry-run and --plan require --delete")
    else:
        client, reads = context.client, context.choose_reads()
        znodes = walk(client, search.root, context.report, reads, depth_max=depth)
        for found, _ in search.run(client, znodes, context.report, reads):
            context.print_name(json.dumps({"path": found}) if as_json else found)


@dataclass(frozen=True, slots=True)
class _Search:
    """Where to search, and the conditions."""

    root: str
    depth_max: int | None
    name: re.Pattern[str] | None
    data: re.Pattern[bytes] | None
    is_ephemeral: bool
    min_bytes: int
    min_children: int
    written_before_ms: float | None

    def run(
        self,
        client: Sender,
        znodes: Iterable[Visited],
        on_error: Callable[[ZnodeError], None],
        reads: ReadOptions,
    ) -> Iterator[tuple[str, Stat]]:
        """Yield each match among the znodes of a walk, with the Stat of the version that matched."""
        candidates = (
            znode
            for znode in znodes
            if (self.name is None or self.name.match(znode.path.rpartition("/")[2]))
            and self._matches(znode.stat)
        )
        if self.data is None:
            yield from ((znode.path, znode.stat) for znode in candidates)
            return
        for values in read_values(client, candidates, on_error, reads):
            for path, data, stat in values:
                # The znode may have been written since the walk saw it.
                if self.data.search(data or b"") and self._matches(stat):
                    yield path, stat

    def _matches(self, stat: Stat) -> bool:
        return (
            (not self.is_ephemeral or stat.is_ephemeral)
            and stat.data_length >= self.min_bytes
            and stat.children >= self.min_children
            and (self.written_before_ms is None or stat.mtime < self.written_before_ms)
        )


class _Activity:
    """Finds the old znodes whose children may have changed recently, such as a queue that was just drained.

    A Stat has no time for that change, only its zxid. It is known to be old if an old write came at or after it.
    """

    def __init__(self) -> None:
        self._old_zxid = 0
        self._doubtful: dict[str, int] = {}
        """The `pzxid` of each old znode at which it was above `_old_zxid`."""

    def observe(self, znodes: Iterable[Visited], written_before_ms: float) -> Iterator[Visited]:
        for znode in znodes:
            stat = znode.stat
            if stat.mtime < written_before_ms:
                self._old_zxid = max(self._old_zxid, stat.mzxid)
                if stat.pzxid > self._old_zxid:
                    self._doubtful[znode.path] = stat.pzxid
            yield znode

    def is_recent(self, path: str) -> bool:
        """Return whether a znode's children may have changed recently. The walk must have ended."""
        return self._doubtful.get(path, 0) > self._old_zxid


def _delete_matches(deletion: Deletion, search: _Search) -> None:
    client = deletion.context.client
    target, limits = deletion.identify()

    def plan_search(reads: ReadOptions) -> Plan:
        znodes = walk(client, search.root, forbid_unreadable, reads, depth_max=search.depth_max)
        activity = _Activity()
        if search.written_before_ms is not None:
            znodes = activity.observe(znodes, search.written_before_ms)
        # The starting znode is the place that is cleaned. Its ACL and its sequence counter must survive.
        matches = (
            one
            for one in search.run(client, znodes, forbid_unreadable, reads)
            if one[0] != search.root
        )
        title = f"Delete the matching znodes at {search.root}"
        return plan_matches(
            client,
            matches,
            title,
            target,
            limits,
            deletes_ephemerals=search.is_ephemeral,
            is_in_use=activity.is_recent,
        )

    plan = deletion.make_plan(plan_search)
    if deletion.confirm(plan, lambda: check_unchanged(client, plan)):
        deletion.execute(plan, limits)

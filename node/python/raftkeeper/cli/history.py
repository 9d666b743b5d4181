"""The `history` command, and the access to the history that `get` and `restore` share."""

import shlex
import sys
import time
from functools import cached_property
from typing import Annotated, Any

import typer

from raftkeeper.cli.commands import Commands, JsonOption, OptionGroup
from raftkeeper.cli.connection import TimeoutOption
from raftkeeper.cli.ensemble import open_admin_client
from raftkeeper.cli.failures import (
    find_code,
)
from raftkeeper.cli.history_options import TIME_FORMATS, SourceOptions, SourceOptionsGroup
from raftkeeper.cli.history_text import (
    describe_difference,
    format_history,
    format_windows,
)
from raftkeeper.cli.output import fail, paragraph, print_result, progress_bar
from raftkeeper.client.admin import (
    AdminError,
)
from raftkeeper.history.changes import read_history
from raftkeeper.history.model import HistoryError, Point, ZxidRange, to_json
from raftkeeper.history.sources import DirectorySource, EnsembleSource, Source
from raftkeeper.history.values import read_changed_values, read_value
from raftkeeper.protocol.addresses import DEFAULT_ENDPOINT
from raftkeeper.protocol.wire import Stat
from raftkeeper.text.shell_commands import join_command

commands = Commands(errors=(HistoryError, AdminError))


class Sources:
    """The source of the history to read, together with the running ensemble given by --endpoints."""

    def __init__(self, options: SourceOptionsGroup, timeout_s: TimeoutOption = 60.0) -> None:
        self.options = options
        self.work_dir = options.work_dir
        self._timeout_s = timeout_s

    @cached_property
    def ensemble(self) -> EnsembleSource:
        # Credentials are read only when needed. An init container's environment names files that it does not mount.
        given = self.options
        client = open_admin_client(given.endpoints, given.admin_files, self._timeout_s)
        return EnsembleSource(client)

    @cached_property
    def source(self) -> Source:
        directory = self.options.from_data_dir
        return DirectorySource(directory) if directory else self.ensemble


SourcesGroup = Annotated[Sources, OptionGroup(Sources)]


@commands.add("history", "/app", "/app/config --diff --since 2h", "--endpoints zk-1:8081,zk-2:8081")
def show_history(
    path: Annotated[
        str | None,
        typer.Argument(
            help="Path of the znode. Omit it to show how far back each member's history goes."
        ),
    ] = None,
    *,
    recursive: Annotated[bool, typer.Option(help="Include the znode's descendants.")] = True,
    since: Annotated[
        str | None,
        typer.Option(
            metavar="TIME",
            help=f"List only changes since this time, which speeds up the command. Accepts {TIME_FORMATS}.",
        ),
    ] = None,
    limit: Annotated[
        int,
        typer.Option(
            help="List at most this many of the most recent changes.", min=0, max=1_000_000
        ),
    ] = 20,
    diff: Annotated[
        bool, typer.Option("--diff", help="Show how each listed change altered the data.")
    ] = False,
    as_json: JsonOption = False,
    sources: SourcesGroup,
) -> None:
    """Show who changed or deleted a znode, and when.

    Recursive deletes are summarized, with the command that restores them. The retained log is
    replayed in this process, which needs memory for the whole tree. The history reveals znodes
    regardless of their ACLs, so this command requires an admin token, not a reader token.
    """
    if path is None:
        windows = [member.window for member in sources.source.members()]
        result = {"windows": [to_json(window) for window in windows]}
        print_result(result, format_windows(windows), as_json=as_json)
        return
    start = parse_time(since, "--since") if since else None
    with progress_bar() as progress:
        found = read_history(
            sources.source,
            path,
            recursive=recursive,
            since=start,
            limit=limit,
            work_dir=sources.work_dir,
            progress=progress,
        )
        changed = found.changes if diff else ()
        values = read_changed_values(sources.source, changed, sources.work_dir, progress)
    diffs = {key: describe_difference(*pair) for key, pair in values.items()}
    document, restore_commands = to_json(found), []
    for deletion, fields in zip(found.deletions, document["deletions"], strict=True):
        ranges = map(deletion.zxids_from, deletion.starts)
        choices = [_restore_command(deletion.path, zxids, sources.options) for zxids in ranges]
        restore_commands.append(list(map(join_command, choices)))
        fields.update(_describe_starts(fields.pop("starts"), choices))
    for row, change in zip(document["changes"], changed, strict=False):
        row["diff"] = diffs[change.zxid, change.path]
    print_result(document, format_history(found, restore_commands, diffs), as_json=as_json)


def _describe_starts(starts: list[dict[str, Any]], commands: list[list[str]]) -> dict[str, Any]:
    """Return a deletion's JSON fields about its start. With several starts, there is no default for a script to run."""
    for start, command in zip(starts, commands, strict=True):
        start["restore_command"] = shlex.join(command)
    earliest, is_clear = starts[-1], len(starts) == 1
    return {
        "znodes": earliest["znodes"],
        "time_ms": earliest["time_ms"],
        "restore_zxid": earliest["restore_zxid"] if is_clear else None,
        "restore_command": earliest["restore_command"] if is_clear else None,
        "other_starts": [] if is_clear else starts,
    }


def parse_time(text: str, flag: str) -> Point:
    try:
        return Point.parse_time(text, time.time_ns() // 1_000_000)
    except ValueError as error:
        raise typer.BadParameter(str(error), param_hint=flag) from error


def parse_zxid(text: str) -> Point:
    try:
        return Point.parse_zxid(text)
    except ValueError as error:
        raise typer.BadParameter(str(error), param_hint="--zxid") from error


def read_earlier(
    path: str, options: SourceOptions, zxid: str | None, moment: str
) -> tuple[bytes | None, Stat]:
    """Return a znode's data and Stat as of a zxid, or else a time, and say on standard error where they are from."""
    point = parse_time(moment, "--time") if zxid is None else parse_zxid(zxid)
    try:
        with progress_bar() as progress:
            data, stat, origin = read_value(
                Sources(options).source, path, point, options.work_dir, progress
            )
    except (HistoryError, AdminError) as error:
        fail(str(error), hint=error.hint, code=find_code(error))
    print(paragraph(f"Version {stat.version}, as of {point}, from {origin}:"), file=sys.stderr)
    return data, stat


def _restore_command(path: str, zxids: ZxidRange, options: SourceOptions) -> list[str]:
    given = {
        "--deletion": str(zxids),
        "--from-data-dir": options.from_data_dir,
        "--work-dir": options.work_dir,
        "--endpoints": None if options.endpoints == DEFAULT_ENDPOINT else options.endpoints,
        "--token-file": options.admin_files.token_file,
        "--admin-ca": options.admin_files.ca,
        "--admin-certificate": options.admin_files.certificate,
        "--admin-key": options.admin_files.key,
    }
    arguments = [word for flag, value in given.items() if value for word in (flag, str(value))]
    return ["raftkeeper", "restore", path, *arguments]

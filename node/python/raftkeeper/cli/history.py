"""The `history` command, and the options that select the source of the history."""

import shlex
import time
from dataclasses import dataclass
from pathlib import Path
from typing import Annotated

import typer

from raftkeeper import history
from raftkeeper.cli.commands import Commands, JsonOption, OptionGroup
from raftkeeper.cli.connection import (
    AdminCaOption,
    AdminCertificateOption,
    AdminKeyOption,
    EndpointsOption,
    TimeoutOption,
    TokenFileOption,
)
from raftkeeper.cli.ensemble import open_admin_client
from raftkeeper.cli.history_text import (
    format_history,
    format_windows,
)
from raftkeeper.cli.output import print_result, progress_bar
from raftkeeper.client.admin import (
    DEFAULT_ENDPOINT,
    AdminError,
)
from raftkeeper.history import Deletion, HistoryError, Point

commands = Commands(errors=(HistoryError, AdminError))


@dataclass(frozen=True, slots=True)
class Sources:
    """The source of the history to read, together with the running ensemble given by --endpoints."""

    source: history.Source
    ensemble: history.EnsembleSource
    work_dir: Path | None
    arguments: tuple[str, ...]
    """The command-line arguments that selected these sources, for use in a suggested `restore` command."""


def _sources(
    *,
    from_data_dir: Annotated[
        Path | None,
        typer.Option(
            help="Read the history from a stopped member's data directory instead of the admin API."
        ),
    ] = None,
    work_dir: Annotated[
        Path | None,
        typer.Option(
            envvar="RAFTKEEPER_WORK_DIR", help="Directory for temporary copies of snapshots."
        ),
    ] = None,
    endpoints: EndpointsOption = DEFAULT_ENDPOINT,
    token_file: TokenFileOption = None,
    ca: AdminCaOption = None,
    certificate: AdminCertificateOption = None,
    key: AdminKeyOption = None,
    timeout_s: TimeoutOption = 60.0,
) -> Sources:
    client = open_admin_client(endpoints, token_file, ca, certificate, key, timeout_s=timeout_s)
    ensemble = history.EnsembleSource(client)
    given = {
        "--from-data-dir": from_data_dir,
        "--work-dir": work_dir,
        "--endpoints": None if endpoints == DEFAULT_ENDPOINT else endpoints,
        "--token-file": token_file,
        "--admin-ca": ca,
        "--admin-certificate": certificate,
        "--admin-key": key,
    }
    arguments = tuple(word for flag, value in given.items() if value for word in (flag, str(value)))
    source = history.DirectorySource(from_data_dir) if from_data_dir else ensemble
    return Sources(source, ensemble, work_dir, arguments)


SourcesGroup = Annotated[Sources, OptionGroup(_sources)]

TIME_FORMATS = "a time such as 2026-12-01T09:30:00Z, or an age such as 15m or 2h"


@commands.add(
    "history", "/app", "/app/config --no-recursive --since 2h", "--endpoints zk-1:8081,zk-2:8081"
)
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
    as_json: JsonOption = False,
    sources: SourcesGroup,
) -> None:
    """Show who changed or deleted a znode, and when.

    Recursive deletes are summarized, with the command that restores them. The retained log is
    replayed in this process, which needs memory for the whole tree. The history reveals znodes
    regardless of their ACLs, so this command requires an admin token, not a reader token.
    """
    if path is None:
        windows = history.read_windows(sources.source)
        result = {"windows": [history.to_json(window) for window in windows]}
        print_result(result, format_windows(windows), as_json=as_json)
        return
    start = parse_time(since, "--since") if since else None
    with progress_bar() as progress:
        found = history.read_history(
            sources.source,
            path,
            recursive=recursive,
            since=start,
            limit=limit,
            work_dir=sources.work_dir,
            progress=progress,
        )
    restore_commands = [_restore_command(one, sources) for one in found.deletions]
    document = history.to_json(found)
    for deletion, command in zip(document["deletions"], restore_commands, strict=True):
        deletion["restore_command"] = command
    print_result(document, format_history(found, restore_commands), as_json=as_json)


def parse_time(text: str, flag: str) -> Point:
    try:
        return Point.parse_time(text, time.time_ns() // 1_000_000)
    except ValueError as error:
        raise typer.BadParameter(str(error), param_hint=flag) from error


def _restore_command(deletion: Deletion, sources: Sources) -> str:
    words = ["raftkeeper", "restore", deletion.path, "--deletion", str(deletion.zxids)]
    return shlex.join([*words, *sources.arguments])

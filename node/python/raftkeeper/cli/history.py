"""The `history` and `restore` commands."""

import os
import shlex
import sys
import time
from contextlib import ExitStack
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Annotated

import typer

from raftkeeper import history
from raftkeeper.backup.operations import RestoreTarget
from raftkeeper.cli.commands import Commands, JsonOption, OptionGroup
from raftkeeper.cli.connection import (
    AdminCaOption,
    AdminCertificateOption,
    AdminKeyOption,
    Credentials,
    EndpointsOption,
    TimeoutOption,
    TokenFileOption,
)
from raftkeeper.cli.ensemble import open_admin_client
from raftkeeper.cli.history_text import (
    format_history,
    format_subtree_restore,
    format_whole_restore,
    format_windows,
)
from raftkeeper.cli.node_options import AddressOption, ConfigOption, check_address
from raftkeeper.cli.output import fail, print_result, print_text, progress_bar
from raftkeeper.client.admin import (
    DEFAULT_ENDPOINT,
    AdminError,
)
from raftkeeper.client.session import Server
from raftkeeper.history import Deletion, HistoryError, Point, SubtreeRestore
from raftkeeper.server.settings.sources import ConfigError, load_config

commands = Commands(errors=(HistoryError, AdminError), usage_errors=(ConfigError,))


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
    start = _parse_time(since, "--since") if since else None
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


@dataclass(frozen=True, slots=True)
class ClientPort:
    """The options for connecting to the ensemble into which a subtree is restored."""

    server: Server
    """The connection settings. `server.addresses` is empty unless --into is given."""

    def resolve(self, ensemble: history.EnsembleSource) -> Server:
        """Return the ensemble given with --into or, by default, a serving member of `ensemble`."""
        server = self.server
        return server if server.addresses else ensemble.client_target(server.identities, server.tls)


def _client_port(
    *,
    into: Annotated[
        str,
        typer.Option(
            metavar="HOST:PORT,...",
            help="Client addresses of the ensemble to write to. Requires superuser credentials (--auth), unless "
            "the command runs on a member's host. Default: a member from --endpoints.",
        ),
    ] = "",
    credentials: Credentials,
) -> ClientPort:
    return ClientPort(replace(credentials, addresses=into))


def _point(
    *,
    zxid: Annotated[
        str | None,
        typer.Option(
            "--zxid", metavar="ZXID", help="Restore the state just after the write with this zxid."
        ),
    ] = None,
    moment: Annotated[
        str | None,
        typer.Option(
            "--time",
            metavar="TIME",
            help=f"Restore the state as of this time. Accepts {TIME_FORMATS}.",
        ),
    ] = None,
) -> Point:
    if (zxid is None) == (moment is None):
        raise typer.BadParameter(
            "pass either --zxid or --time; `raftkeeper history PATH` shows both"
        )
    if zxid is None:
        return _parse_time(moment or "", "--time")
    try:
        return Point.parse_zxid(zxid)
    except ValueError as error:
        raise typer.BadParameter(str(error), param_hint="--zxid") from error


@commands.add(
    "restore",
    "/app --zxid 0x1a2b",
    "/app --time 15m --replace --dry-run",
    "/ --time 2026-12-01T09:30:00Z --to-data-dir restored",
    "/ --zxid 0x1a2b --to-backup s3://bucket/zk/good.snap",
)
def restore(
    path: Annotated[str, typer.Argument(help="The subtree to restore, or / for the whole tree.")],
    *,
    point: Annotated[Point, OptionGroup(_point)],
    replace: Annotated[
        bool,
        typer.Option(
            "--replace",
            help="Also overwrite znodes that changed after --zxid or --time, and delete znodes that were "
            "created since then.",
        ),
    ] = False,
    dry_run: Annotated[
        bool, typer.Option("--dry-run", help="Show what would be restored, and change nothing.")
    ] = False,
    yes: Annotated[bool, typer.Option("--yes", "-y", help="Do not ask for confirmation.")] = False,
    to_backup: Annotated[
        str | None,
        typer.Option(
            metavar="LOCATION",
            help="Store the restored state as a backup instead of changing the ensemble. Pass "
            "LOCATION/NAME.snap to choose the backup's name.",
        ),
    ] = None,
    to_data_dir: Annotated[
        Path | None,
        typer.Option(
            help="Write the whole tree into this empty directory, as the first member of a new ensemble."
        ),
    ] = None,
    config: ConfigOption = None,
    address: AddressOption = "",
    as_json: JsonOption = False,
    client_port: Annotated[ClientPort, OptionGroup(_client_port)],
    sources: SourcesGroup,
) -> None:
    """Restore a subtree or the whole tree as of a zxid or a time.

    By default, the znodes that are missing from the running ensemble are created with their former
    data, versions and ACLs, after a preview and a confirmation. Existing znodes are kept unless you
    pass --replace. Ephemeral znodes are neither restored nor deleted.

    With --to-data-dir, --config and --address describe the new member, as for `backup restore`.
    """
    is_live = not (to_backup or to_data_dir)
    if to_backup and to_data_dir:
        raise typer.BadParameter("--to-backup and --to-data-dir cannot be combined")
    if not is_live and (replace or client_port.server.addresses):
        raise typer.BadParameter(
            "--replace and --into apply only to a running ensemble, so they cannot be combined with "
            "--to-backup or --to-data-dir"
        )
    if to_data_dir and path != "/":
        raise typer.BadParameter(f"--to-data-dir restores the whole tree: pass / instead of {path}")
    if is_live:
        _restore_live(
            path,
            point,
            sources,
            client_port,
            replace=replace,
            dry_run=dry_run,
            yes=yes,
            as_json=as_json,
        )
        return
    source, work_dir = sources.source, sources.work_dir
    with progress_bar() as progress:
        if to_data_dir:
            check_address(address)
            member = RestoreTarget.of(load_config(config, os.environ, {}), to_data_dir, address)
            result = history.restore_data_directory(
                source, point, member, dry_run=dry_run, work_dir=work_dir, progress=progress
            )
        else:
            result = history.restore_backup(
                source,
                path,
                point,
                to_backup or "",
                dry_run=dry_run,
                work_dir=work_dir,
                progress=progress,
            )
    print_result(result, format_whole_restore(result), as_json=as_json)


def _restore_live(
    path: str,
    point: Point,
    sources: Sources,
    client_port: ClientPort,
    *,
    replace: bool,
    dry_run: bool,
    yes: bool,
    as_json: bool,
) -> None:
    if not (yes or dry_run or sys.stdin.isatty()):
        raise typer.BadParameter(
            "cannot ask for confirmation without a terminal: preview with --dry-run, then pass --yes"
        )
    target = client_port.resolve(sources.ensemble)
    with ExitStack() as bar:
        show_progress = bar.enter_context(progress_bar())

        def confirm(preview: SubtreeRestore) -> bool:
            nonlocal show_progress
            bar.close()  # Close the progress bar, or it would overwrite the confirmation prompt.
            print_text(format_subtree_restore(preview), file=sys.stderr, multiline=True)
            is_confirmed = typer.confirm("Restore?", err=True)
            show_progress = bar.enter_context(progress_bar())
            return is_confirmed

        report = history.restore_subtree(
            sources.source,
            path,
            point,
            target,
            replace=replace,
            dry_run=dry_run,
            confirm=None if yes else confirm,
            work_dir=sources.work_dir,
            progress=lambda *report: show_progress(*report),  # noqa: PLW0108  `confirm` rebinds it
        )
    if not (report.applied or dry_run):
        fail("the restore was canceled, and nothing was changed")
    print_result(history.to_json(report), format_subtree_restore(report), as_json=as_json)


def _parse_time(text: str, flag: str) -> Point:
    try:
        return Point.parse_time(text, time.time_ns() // 1_000_000)
    except ValueError as error:
        raise typer.BadParameter(str(error), param_hint=flag) from error


def _restore_command(deletion: Deletion, sources: Sources) -> str:
    zxid = f"{deletion.restore_zxid:#x}"
    return shlex.join(["raftkeeper", "restore", deletion.path, "--zxid", zxid, *sources.arguments])

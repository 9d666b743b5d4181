"""The `restore` command."""

import os
import sys
from contextlib import ExitStack
from dataclasses import dataclass
from dataclasses import replace as with_fields
from pathlib import Path
from typing import Annotated, Any, Final

import typer

from raftkeeper.backup.repository import BackupError, open_repository
from raftkeeper.backup.restoring import RestoreTarget, restore_member
from raftkeeper.backup.selection import find_backup
from raftkeeper.cli.application_advice import print_with_next_step
from raftkeeper.cli.commands import Commands, JsonOption, OptionGroup
from raftkeeper.cli.connection import DEFAULT_SERVERS, Credentials, with_node_defaults
from raftkeeper.cli.directory_owner import check_new_directory, explain_root_files
from raftkeeper.cli.failures import reporting_outcome
from raftkeeper.cli.history import Sources, SourcesGroup, parse_time, parse_zxid
from raftkeeper.cli.history_options import TIME_FORMATS
from raftkeeper.cli.history_text import format_subtree_restore, format_values, format_whole_restore
from raftkeeper.cli.node_options import AddressOption, ConfigOption, check_address
from raftkeeper.cli.output import fail, fit_terminal, format_fields, print_result, progress_bar
from raftkeeper.cli.plans import DryRunOption, PlanOption, YesOption, approve, format_plan
from raftkeeper.client.admin import AdminError
from raftkeeper.client.errors import ClientError
from raftkeeper.client.session import Server
from raftkeeper.headroom.memory_guard import MemoryGuard
from raftkeeper.history.earlier import load_backup, load_point
from raftkeeper.history.model import HistoryError, Point, ZxidRange, to_json
from raftkeeper.history.restore import (
    Restore,
    check_restorable,
    read_cluster_id,
    restore_backup,
    restore_data_directory,
)
from raftkeeper.protocol.failures import Failure
from raftkeeper.server.settings.config import Config
from raftkeeper.server.settings.sources import ConfigError, load_config
from raftkeeper.text.wording import count
from raftkeeper.transfer.subtree_merge import Mode

EXIT_INCOMPLETE: Final = 3
"""Exit code if the plan was executed, but recreated znodes still lack their former data or ACL."""

commands = Commands(
    errors=(HistoryError, AdminError, BackupError, ClientError), usage_errors=(ConfigError,)
)


def _state(
    *,
    deletion: Annotated[
        str | None,
        typer.Option(
            metavar="ZXID-ZXID",
            help="Restore only the znodes that this deletion removed. `history` prints the value.",
        ),
    ] = None,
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
    from_backup: Annotated[
        str | None,
        typer.Option(
            metavar="LOCATION",
            help="Restore the newest full backup in this location. Pass LOCATION/NAME.snap to choose one. "
            "Cloud storage is experimental.",
        ),
    ] = None,
) -> ZxidRange | Point | str:
    if sum(one is not None for one in (deletion, zxid, moment, from_backup)) != 1:
        raise typer.BadParameter(
            "pass one of --deletion, --zxid, --time and --from-backup; see `raftkeeper history PATH`"
        )
    if from_backup is not None:
        return from_backup
    if moment is not None:
        return parse_time(moment, "--time")
    try:
        return parse_zxid(zxid or "") if deletion is None else ZxidRange.parse(deletion)
    except ValueError as error:
        raise typer.BadParameter(str(error), param_hint="--deletion") from error


@dataclass(frozen=True, slots=True)
class LiveOptions:
    """The options that apply only to a running ensemble."""

    server: Server
    """The connection settings. `server.addresses` is empty unless --into is given."""
    mode: Mode
    former_acls: bool
    open_parents: bool
    yes: bool
    digest: str


def _live_options(
    *,
    overwrite: Annotated[
        bool,
        typer.Option(
            "--overwrite",
            help="Also overwrite znodes that were changed or recreated since. Deletes nothing.",
        ),
    ] = False,
    replace: Annotated[
        bool,
        typer.Option(
            "--replace", help="Overwrite, and also delete znodes that were created since."
        ),
    ] = False,
    former_acls: Annotated[
        bool,
        typer.Option(
            "--former-acls",
            help="Restore ACLs even if they grant a permission that a later ACL revoked.",
        ),
    ] = False,
    open_parents: Annotated[
        bool,
        typer.Option(
            "--open-parents",
            help="Restore znodes even under a parent that now lets other clients list or delete them.",
        ),
    ] = False,
    yes: YesOption = False,
    digest: PlanOption = "",
    into: Annotated[
        str,
        typer.Option(
            metavar="HOST:PORT,...",
            help="Client addresses of the ensemble to write to. Requires superuser credentials (--auth), unless "
            "the command runs on a member's host. Default: a member from --endpoints.",
        ),
    ] = "",
    credentials: Credentials,
) -> LiveOptions:
    if overwrite and replace:
        raise typer.BadParameter(
            "--overwrite never deletes and --replace does: pass only one of them"
        )
    server = with_fields(credentials, addresses=into)
    mode: Mode = "replace" if replace else "overwrite" if overwrite else "create"
    return LiveOptions(server, mode, former_acls, open_parents, yes, digest)


@commands.add(
    "restore",
    "/app --deletion 0x1a2b-0x1a40",
    "/app --time 15m --replace --dry-run",
    "/app --from-backup s3://bucket/zk",
    "/ --from-backup /backups/daily.snap --to-data-dir data",
    "/ --zxid 0x1a2b --to-backup s3://bucket/zk/good.snap",
)
def restore(
    path: Annotated[str, typer.Argument(help="The subtree to restore, or / for the whole tree.")],
    *,
    state: Annotated[ZxidRange | Point | str, OptionGroup(_state)],
    cluster_id: Annotated[
        str,
        typer.Option(
            metavar="ID",
            help="The ensemble whose backup or history to restore. Default: the ensemble that is written to.",
        ),
    ] = "",
    sha256: Annotated[
        str, typer.Option(metavar="HEX", help="Fail unless the backup has this checksum.")
    ] = "",
    dry_run: DryRunOption = False,
    live: Annotated[LiveOptions, OptionGroup(_live_options)],
    to_backup: Annotated[
        str | None,
        typer.Option(
            metavar="LOCATION",
            help="Store the restored state as a backup instead of changing the ensemble. Pass "
            "LOCATION/NAME.snap to choose the backup's name. Cloud storage is experimental.",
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
    bootstrap_only: Annotated[
        bool,
        typer.Option(
            "--bootstrap-only",
            hidden=True,
            help="For an init container that runs in every pod: skip the restore if the directory "
            "already has data, or if another node creates the ensemble.",
        ),
    ] = False,
    as_json: JsonOption = False,
    sources: SourcesGroup,
) -> None:
    """Restore znodes from the history or a backup.

    By default, the znodes that are missing from the running ensemble are created with their former
    data, versions and ACLs. The command shows its plan, asks for confirmation, and changes nothing
    that the plan does not list. Ephemeral znodes are neither restored nor deleted. The exit code is
    3 if recreated znodes are left without their former data or ACL.

    With --to-data-dir, the directory becomes the first member of an ensemble with a new cluster ID,
    as described by --config and --address. Start it, then add the other members.

    ClickHouse and HBase need steps of their own after a restore: see
    docs/runbook/clickhouse-recovery.md and docs/applications/hbase.md#recovery. Any application
    with data of its own, such as Kafka, can lose some of it. We have no tested procedure for Kafka.
    """
    if isinstance(state, ZxidRange) and (live.mode == "replace" or to_backup or to_data_dir):
        raise typer.BadParameter(
            "--deletion cannot be combined with --replace, --to-backup or --to-data-dir; use --zxid"
        )
    if sha256 and not isinstance(state, str):
        raise typer.BadParameter("--sha256 requires --from-backup")
    if bootstrap_only and not (to_data_dir and isinstance(state, str)):
        raise typer.BadParameter("--bootstrap-only requires --from-backup and --to-data-dir")
    if to_backup and (to_data_dir or isinstance(state, str)):
        raise typer.BadParameter(
            "--to-backup cannot be combined with --to-data-dir or --from-backup"
        )
    if isinstance(state, ZxidRange) or not (to_backup or to_data_dir):
        _restore_live(
            path, state, cluster_id, live, sources, sha256=sha256, dry_run=dry_run, as_json=as_json
        )
        return
    if live.mode != "create" or live.server.addresses or live.digest:
        raise typer.BadParameter(
            "--overwrite, --replace, --plan and --into apply only to a running ensemble, so they cannot be "
            "combined with --to-backup or --to-data-dir"
        )
    if cluster_id and not isinstance(state, str):
        raise typer.BadParameter(
            "--cluster-id has no effect here: the history is that of --endpoints or --from-data-dir"
        )
    if to_data_dir and path != "/":
        raise typer.BadParameter(f"--to-data-dir restores the whole tree: pass / instead of {path}")
    # An init container runs as the node's user, whoever owns its volume.
    if to_data_dir and not (dry_run or bootstrap_only):
        check_new_directory(to_data_dir)
    work_dir = sources.work_dir
    with progress_bar() as progress:
        if to_data_dir:
            check_address(address)
            settings = load_config(config, os.environ, {})
            member = RestoreTarget.of(settings, to_data_dir, address)
            if bootstrap_only and (reason := _skip_reason(settings)):
                result = {"restored": False, "reason": reason}
            elif isinstance(state, str):
                result = restore_member(
                    member,
                    state,
                    skip_if_used=bootstrap_only,
                    cluster_id=cluster_id,
                    sha256=sha256,
                    dry_run=dry_run,
                    work_dir=work_dir,
                    progress=progress,
                )
            else:
                result = restore_data_directory(
                    sources.source,
                    state,
                    member,
                    dry_run=dry_run,
                    work_dir=work_dir,
                    progress=progress,
                )
        else:
            assert isinstance(state, Point)
            result = restore_backup(
                sources.source,
                path,
                state,
                to_backup or "",
                dry_run=dry_run,
                work_dir=work_dir,
                progress=progress,
            )
    text = format_fields(result) if isinstance(state, str) else format_whole_restore(result)
    if result.get("restored") or result.get("applied"):
        if to_data_dir and (owner := explain_root_files(to_data_dir)):
            text += f"\n{fit_terminal(owner, sys.stdout)}"
        print_with_next_step(result, text, as_json=as_json)
    else:
        print_result(result, text, as_json=as_json)


def _restore_live(
    path: str,
    state: ZxidRange | Point | str,
    cluster_id: str,
    live: LiveOptions,
    sources: Sources,
    *,
    sha256: str,
    dry_run: bool,
    as_json: bool,
) -> None:
    server = live.server

    def find_target(purpose: str) -> Server:
        if server.addresses:
            return server
        tls = with_node_defaults(with_fields(server, addresses=DEFAULT_SERVERS)).tls
        return sources.ensemble.client_target(server.identities, tls, purpose)

    with reporting_outcome() as outcome, ExitStack() as loaded:
        check_restorable(path)
        with progress_bar() as progress:
            if isinstance(state, str):
                is_named = bool(open_repository(state)[1])
                wanted = cluster_id or ("" if is_named else read_cluster_id(find_target))
                repository, name = find_backup(state, cluster_id=wanted)
                load = load_backup(
                    repository, name, path, sources.work_dir, progress, sha256=sha256
                )
            else:
                load = load_point(sources.source, path, state, sources.work_dir, progress)
            earlier = loaded.enter_context(load)
            if isinstance(state, str) and is_named and not cluster_id:
                cluster_id = earlier.origin.cluster_id
            planned = Restore(
                earlier,
                find_target,
                live.mode,
                cluster_id=cluster_id,
                former_acls=live.former_acls,
                open_parents=live.open_parents,
                progress=progress,
            )
        report, plan = planned.report, planned.plan
        details = format_values(planned)
        # A plan can have millions of steps, so whatever lists them is prepared before the first change.
        listing_bytes = plan.estimate_listing_bytes(in_full=dry_run or as_json)
        MemoryGuard().check(own_growth_bytes=listing_bytes)
        result = _describe_plan(planned) if as_json else {}
        listing = [format_plan(plan, in_full=True), details] if dry_run and not as_json else []
        if not dry_run:
            planned.check_memory()
            approve(plan, yes=live.yes, digest=live.digest, details=details)
            with progress_bar("Writing znodes"):
                planned.execute(outcome)
        del planned, plan, earlier  # The output takes their place in memory.
    text = "\n".join(filter(None, [*listing, format_subtree_restore(report)]))
    result = to_json(report) | result
    # Undoing one deletion returns nothing else to an older state.
    if report.applied and not isinstance(state, ZxidRange):
        print_with_next_step(result, text, as_json=as_json)
    else:
        print_result(result, text, as_json=as_json)
    if report.applied and report.recreated.count:
        fail(
            f"incomplete restore: {count(report.recreated.count, 'recreated znode')} kept the new data and ACL",
            hint="preview the same command with --overwrite, which deletes nothing"
            if live.mode == "create"
            else "they are ephemeral; run the command again when their sessions have ended",
            code=Failure.INCOMPLETE,
            exit_code=EXIT_INCOMPLETE,
        )


def _describe_plan(planned: Restore) -> dict[str, Any]:
    return {
        "plan": planned.plan.as_json(),
        "values": {path: to_json(value) for path, value in planned.values.items()},
    }


def _skip_reason(settings: Config) -> str:
    """Return why this node does not bootstrap the ensemble, or '' if it does."""
    ensemble = settings.ensemble
    if not ensemble.bootstrap or not ensemble.members:
        return (
            "this node is not bootstrapping an ensemble: ensemble.members is empty or "
            "ensemble.bootstrap is false"
        )
    return "" if settings.is_founder else f"only member {settings.founder_id} restores the backup"

"""The hidden `import` commands, which the Kubernetes operator runs for `spec.bootstrap.import.volumes`."""

import asyncio
from dataclasses import asdict
from pathlib import Path
from typing import Annotated

import typer

from raftkeeper.backup.local_engine import EngineClient, engine_from
from raftkeeper.cli.commands import Commands, JsonOption, ResultFileOption
from raftkeeper.cli.migrate import AcceptOption, IgnoreDigestOption, PathOption, Target, log
from raftkeeper.cli.output import format_fields, print_result
from raftkeeper.client.admin import AdminError
from raftkeeper.client.errors import ClientError
from raftkeeper.migration.conversion.content import ConversionError
from raftkeeper.migration.conversion.detection import check_stopped, detect_source
from raftkeeper.migration.conversion.permissions import explaining_denials
from raftkeeper.migration.conversion.report import Report
from raftkeeper.migration.conversion.source import Loaded
from raftkeeper.migration.supervision.ownership import Ownership
from raftkeeper.migration.supervision.preflight import Preflight
from raftkeeper.migration.znode_copy.supervised import import_tree
from raftkeeper.transfer.preparation import check_path

DirectoryArgument = Annotated[Path, typer.Argument(help="Data directory of a stopped member.")]
LogDirOption = Annotated[
    Path | None,
    typer.Option(
        help="Directory of the member's transaction log, if it is not in the data directory."
    ),
]

commands = Commands(errors=(AdminError, ClientError, ConversionError, OSError))


@commands.add("import position", "/var/lib/zookeeper")
def position(
    source: DirectoryArgument,
    *,
    log_dir: LogDirOption = None,
    ignore_digest: IgnoreDigestOption = False,
    as_json: JsonOption = False,
    result_file: ResultFileOption = None,
) -> None:
    """Verify a stopped member's data, and print how recent it is.

    The member with the greatest position has the most recent data. Use this if the members'
    directories cannot be mounted on one machine.
    """
    server, loaded = _load(source, log_dir, ignore_digest=ignore_digest)
    result = {"server": server, "position": loaded.position.order, "text": loaded.position.text}
    result |= asdict(loaded.standing)
    print_result(result, format_fields(result), as_json=as_json, result_file=result_file)


@commands.add("import directory", "/var/lib/zookeeper rk-1:2181")
def directory(
    source: DirectoryArgument,
    *,
    server: Target,
    log_dir: LogDirOption = None,
    expect_position: Annotated[
        str,
        typer.Option(
            metavar="N,N",
            help="Fail unless the data is still at this log position, as printed by `import position`.",
        ),
    ] = "",
    path: PathOption = "/",
    accept: AcceptOption = None,
    dry_run: Annotated[
        bool,
        typer.Option(
            "--dry-run", help="Read the data and check the target. The member may be running."
        ),
    ] = False,
    ignore_digest: IgnoreDigestOption = False,
    as_json: JsonOption = False,
    result_file: ResultFileOption = None,
) -> None:
    """Import a stopped member's data into a new, running ensemble.

    This command reads the same formats as `data convert`, and does not modify the source. Sessions
    and ephemeral znodes are not copied. It is safe to restart at any time, and does nothing
    after a complete import.
    """
    check_path(path)
    kind, loaded = _load(source, log_dir, ignore_digest=ignore_digest, dry_run=dry_run)
    found = ",".join(map(str, loaded.position.order))
    if expect_position not in {"", found}:
        raise ConversionError(
            f"{source} is at position {found}, not {expect_position}, so its server has run "
            "since the position was read; stop all members and compare their positions again"
        )
    report = Report.of(kind, loaded)
    log("\n".join([f"read {kind} up to {report.position}", *report.warnings]))
    schemes, standing = loaded.state.schemes(), loaded.standing
    tree = EngineClient(engine_from(loaded.state))
    del loaded  # free the loaded state, which has been copied into the engine
    origin = f"{kind} at {report.position}"
    ownership = Ownership(server, path)
    preflight = Preflight(server, log, accepted=accept or ())
    work = import_tree(tree, ownership, preflight, schemes=schemes, origin=origin, dry_run=dry_run)
    summary = asyncio.run(work)
    # The operator checks the majority after the rehearsals, before it asks the user to stop the source.
    result = {"message": summary, **asdict(standing)}
    print_result(result, summary, as_json=as_json, result_file=result_file)


def _load(
    data: Path, logs: Path | None, *, ignore_digest: bool, dry_run: bool = False
) -> tuple[str, Loaded]:
    with explaining_denials(data, logs or data):
        source = detect_source(data, logs)
        if not dry_run:
            check_stopped(source)
        loaded = source.load(lambda _: None, verify_digest=not ignore_digest, dry_run=dry_run)
        return source.server, loaded

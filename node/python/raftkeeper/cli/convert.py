"""The `data convert` and `data export` commands."""

import time
from dataclasses import asdict, replace
from pathlib import Path
from typing import Annotated, Any

import typer

from raftkeeper._engine import Engine
from raftkeeper.backup.inspection import Inspection, InspectionError, Inspector
from raftkeeper.backup.loading import read_snapshot
from raftkeeper.backup.repository import BackupError
from raftkeeper.backup.stopped_ensemble import explain_missing_quorum, load_member
from raftkeeper.cli.commands import Commands, JsonOption
from raftkeeper.cli.directory_owner import check_new_directory, explain_root_files
from raftkeeper.cli.node_options import check_address
from raftkeeper.cli.output import print_result, progress_bar
from raftkeeper.headroom.memory_guard import guard_memory
from raftkeeper.headroom.resource_checks import check_disk, check_memory, fits_in_memory
from raftkeeper.migration.conversion.content import ConversionError
from raftkeeper.migration.conversion.detection import (
    check_stopped,
    detect_source,
    select_most_recent,
)
from raftkeeper.migration.conversion.majority import (
    ASSUMED_VOTERS,
    Standing,
    explain_missing_majority,
)
from raftkeeper.migration.conversion.report import Outage, Report, describe_positions
from raftkeeper.migration.conversion.source import Loaded, Position, Source
from raftkeeper.migration.conversion.targets import write_first_member, write_zookeeper
from raftkeeper.migration.conversion.zookeeper_source import ZookeeperSource
from raftkeeper.process.progress import Progress
from raftkeeper.server.settings.sources import ConfigError
from raftkeeper.storage import StorageError, StorageOptions
from raftkeeper.storage.foreign_data import LEFTOVERS, check_empty
from raftkeeper.storage.layout import CONFINED

_UNCONFINED = (
    "ZooKeeper has no such list, so every client that it admits can use all znodes with an open ACL"
)

AcknowledgeOption = Annotated[
    bool,
    typer.Option(
        "--acknowledge-data-loss",
        help="Accept the loss of writes that were committed without these members.",
    ),
]

commands = Commands(
    errors=(ConversionError, BackupError, InspectionError, StorageError, OSError),
    usage_errors=(ConfigError,),
)


@commands.add(
    "data convert", "zk-1/ zk-2/ zk-3/ --to /var/lib/raftkeeper", "/var/lib/zookeeper --dry-run"
)
def convert(
    sources: Annotated[
        list[Path],
        typer.Argument(
            help="Data directories of the stopped source members. The directory with the most "
            "recent data is converted."
        ),
    ],
    *,
    to: Annotated[
        Path | None,
        typer.Option(help="Empty data directory for the first member of the new ensemble."),
    ] = None,
    log_dir: Annotated[
        list[Path] | None,
        typer.Option(
            help="Transaction log directory (ZooKeeper's dataLogDir), if it is not in the data "
            "directory. Repeat for each data directory, in the same order."
        ),
    ] = None,
    address: Annotated[
        str, typer.Option(metavar="HOST:PORT", help="Peer address of the new member.")
    ] = "",
    dry_run: Annotated[
        bool,
        typer.Option(
            "--dry-run",
            help="Verify the source and estimate the outage, without writing anything. The source may be running.",
        ),
    ] = False,
    ignore_digest: Annotated[
        bool,
        typer.Option(
            "--ignore-digest",
            help="Convert the data even if it does not match the digest that the source recorded.",
        ),
    ] = False,
    voters: Annotated[
        int | None,
        typer.Option(
            min=1,
            metavar="N",
            help="Number of the source's voters. Defaults to that in its files. Those of ZooKeeper 3.4 and "
            f"RaftKeeper 2.x have none, so {ASSUMED_VOTERS} are assumed.",
        ),
    ] = None,
    acknowledge_data_loss: AcknowledgeOption = False,
    as_json: JsonOption = False,
) -> None:
    """Convert another server's data to bootstrap a new ensemble.

    Supports ZooKeeper 3.4 to 3.10 and RaftKeeper 2.x (C++). The format is detected automatically,
    and the source is not modified. Reading RaftKeeper 2.x's snapshot versions 0, 1 and 3 is
    experimental. For ClickHouse Keeper, make a znode copy with `raftkeeper migrate`.

    Stop all members, then copy their directories to one machine. A majority of the voters is
    required. The most recent one is selected by term and log index (epoch and zxid for ZooKeeper).
    """
    if to is None and not dry_run:
        raise ConfigError(["missing --to: pass the new data directory, or use --dry-run"])
    check_address(address)
    directories = _pair_directories(sources, log_dir or [])
    if to is not None:
        if to.resolve() in {path.resolve() for path in (*sources, *(log_dir or []))}:
            raise ConversionError(f"--to {to} is a source directory; choose an empty directory")
        if not dry_run:
            check_new_directory(to)
        check_empty(to, *LEFTOVERS)
        # Only the log's first segment is certain. The snapshot may compress to almost nothing.
        check_disk(to, StorageOptions().segment_bytes)
    members = [(data, detect_source(data, logs)) for data, logs in directories]
    if not dry_run:
        for _, source in members:
            check_stopped(source)
    with progress_bar() as progress:
        started_s = time.monotonic()
        _check_memory_for(
            max((source for _, source in members), key=lambda one: one.size), progress
        )
        report, loaded, standings = _read_members(
            members, guard_memory(progress), verify_digest=not ignore_digest, dry_run=dry_run
        )
        if not dry_run and (risk := explain_missing_majority(standings, voters)):
            if not acknowledge_data_loss:
                raise ConversionError(
                    f"{risk}. Stop all members, and pass copies of their directories. If the source has fewer voters,"
                    " pass their number with --voters. If the directories are lost, add --acknowledge-data-loss"
                )
            report.warnings.append(f"WARNING: {risk}")
        result: dict[str, Any] = {"converted": False, **report.as_json()}
        if to is None or dry_run:
            outage = Outage.of(loaded, time.monotonic() - started_s)
            result |= asdict(outage)
            next_step = f"{outage.as_text()}\nNothing was written."
        else:
            identity, snapshot = write_first_member(loaded.state, to, address, progress)
            result |= {"converted": True, "cluster_id": identity.cluster_id.hex()}
            result["snapshot"] = str(snapshot)
            next_step = (
                "Start the first member with its configuration file: "
                f"raftkeeper server --config FILE --storage-data-dir {to}"
            )
            next_step = f"{explain_root_files(to)}\n{next_step}".lstrip()
    print_result(result, f"{report.as_text()}\n{next_step}", as_json=as_json)


@commands.add("data export", "rk-1/ rk-2/ rk-3/ --to /var/lib/zookeeper")
def export(
    sources: Annotated[
        list[Path],
        typer.Argument(help="Data directories of the stopped members, or one backup's .snap file."),
    ],
    *,
    to: Annotated[Path, typer.Option(help="Empty directory to use as ZooKeeper's dataDir.")],
    acknowledge_data_loss: AcknowledgeOption = False,
    drop_confinement: Annotated[
        bool,
        typer.Option(
            "--drop-confinement",
            help="Accept that ZooKeeper has no auth.applications_file, so that only ACLs protect the znodes.",
        ),
    ] = False,
    as_json: JsonOption = False,
) -> None:
    """Export an ensemble's data as a ZooKeeper 3.9 snapshot.

    Stop all members, then copy their directories to one machine. A majority of the voters is
    required. The most recent one is selected by term and log index.

    To start a ZooKeeper ensemble, give every member a copy. Sessions that came from ZooKeeper can be
    resumed there. The others expire normally.
    """
    check_empty(to)
    confined = next((source for source in sources if (source / CONFINED).exists()), None)
    if confined and not drop_confinement:
        raise ConversionError(
            f"the member in {confined} had auth.applications_file. {_UNCONFINED}. Set ACLs or restrict the"
            " network first, or add --drop-confinement"
        )
    with progress_bar("Reading") as progress:
        if len(sources) > 1 or not sources[0].is_file():
            engine, selected, positions, risk = _read_own_members(sources, progress)
            if risk and not acknowledge_data_loss:
                raise ConversionError(
                    f"{risk}. Stop all members, and pass the directories of a majority of the voters. If those are"
                    " lost, add --acknowledge-data-loss"
                )
        else:
            engine, selected, positions = read_snapshot(sources[0], progress).engine, sources[0], {}
            risk = "a backup lacks every write that was committed after it"
        if engine.held:
            raise ConversionError(
                f"{selected} holds an unfinished migration; use its source's data"
            )
        znodes, zxid = int(engine.metrics()["znode_count"]), f"0x{engine.last_zxid:x}"
        check_disk(to, int(engine.metrics()["approximate_data_size"]))
        exported = write_zookeeper(engine, to, progress)
    warnings = [f"WARNING: {risk}"] if risk else []
    lines = [
        *describe_positions(positions, str(selected)),
        f"{exported.path}: {znodes:,} znodes, up to zxid {zxid}",
        *warnings,
    ]
    if selected.is_file():
        lines.append(
            f"A backup does not record whether the ensemble had auth.applications_file. {_UNCONFINED}."
        )
    if exported.has_ttl_znodes:
        lines.append("The tree has TTL znodes, which require extendedTypesEnabled=true in zoo.cfg.")
    if maxbuffer := exported.maxbuffer_bytes:
        lines.append(
            "The largest znode exceeds ZooKeeper's default limit. Start every ZooKeeper server and Java"
            f" client with -Djute.maxbuffer={maxbuffer} or more. The setting has no effect in zoo.cfg."
        )
    if overflowed := exported.overflowed_counters:
        lines.append(
            "ZooKeeper's sequence numbers end at 2,147,483,647. Under these znodes, it will give new sequential"
            f" children negative or earlier numbers: {', '.join(overflowed)}"
        )
    if owner := explain_root_files(to):
        lines.append(owner)
    properties = {"jute.maxbuffer": maxbuffer} if maxbuffer else {}
    result = {
        "file": str(exported.path),
        "znodes": znodes,
        "zxid": zxid,
        "members": positions,
        "selected": str(selected),
        "warnings": warnings,
        "java_properties": properties,
        "overflowed_counters": overflowed,
    }
    print_result(result, "\n".join(lines), as_json=as_json)


def _read_own_members(
    directories: list[Path], progress: Progress
) -> tuple[Engine, Path, dict[str, str], str]:
    """Return the most recent state, its directory, all positions, and why writes may be missing, or ''."""
    members: list[Inspection] = []

    def read(directory: Path) -> tuple[Position, Inspection]:
        members.append(found := Inspector(directory, progress).run())
        if found.errors or found.diverged or found.membership is None:
            problem = "; ".join(found.errors) or found.diverged or "it contains no data"
            raise ConversionError(f"cannot export {directory}: {problem}")
        term, index = found.last_term, found.last_index
        return Position((term, index), f"term {term}, index {index}"), found

    selected, newest, positions = select_most_recent(directories, read)
    risk = explain_missing_quorum(newest, members)
    return load_member(newest, members, progress), selected, positions, risk


def _pair_directories(sources: list[Path], logs: list[Path]) -> list[tuple[Path, Path | None]]:
    if logs and len(logs) != len(sources):
        raise ConfigError(
            [
                f"expected one --log-dir for each of the {len(sources)} data directories, got {len(logs)}"
            ]
        )
    return [(source, logs[i] if logs else None) for i, source in enumerate(sources)]


def _check_memory_for(source: Source, progress: Progress) -> None:
    """Raise InsufficientResources if a ZooKeeper snapshot shows that its tree cannot fit in memory."""
    total = source.size
    # Measuring prolongs the outage, and its result is below the size of an uncompressed file.
    if not isinstance(source, ZookeeperSource) or fits_in_memory(total):
        return
    done = 0

    def advance(count: int) -> None:
        nonlocal done
        done += count
        progress("Measuring the tree", done, total)

    check_memory(source.measure_tree(advance))


def _read_members(
    members: list[tuple[Path, Source]], progress: Progress, *, verify_digest: bool, dry_run: bool
) -> tuple[Report, Loaded, list[Standing]]:
    if len({source.server for _, source in members}) > 1:
        kinds = ", ".join(f"{directory} is {source.server}" for directory, source in members)
        raise ConversionError(f"the directories are not from the same ensemble: {kinds}")
    standings: list[Standing] = []
    done, total = 0, sum(source.size for _, source in members)

    def advance(count: int) -> None:
        nonlocal done
        done += count
        progress("Reading", done, total)

    def read(directory: Path) -> tuple[Position, Loaded]:
        source = dict(members)[directory]
        loaded = source.load(advance, verify_digest=verify_digest, dry_run=dry_run)
        standings.append(loaded.standing)
        return loaded.position, loaded

    selected, loaded, positions = select_most_recent([path for path, _ in members], read)
    report = Report.of(members[0][1].server, loaded)
    return replace(report, members=positions, selected=str(selected)), loaded, standings

"""`raftkeeper convert` and `raftkeeper export`: the data of other servers become ours, and ours become a ZooKeeper's.

For people and scripts. The work is `raftkeeper.migration.offline`'s.
"""

import json
import os
import sys
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Any

import typer

from raftkeeper._engine import Engine
from raftkeeper.backup.inspection import InspectionError, Inspector
from raftkeeper.backup.operations import read_snapshot
from raftkeeper.backup.repository import BackupError
from raftkeeper.cli.output import check_address
from raftkeeper.server.node_error import EXIT_FAILED, EXIT_USAGE
from raftkeeper.server.settings.sources import ConfigError

if TYPE_CHECKING:
    from raftkeeper.migration.offline.report import Report
    from raftkeeper.migration.offline.source import Loaded, Source

JsonOption = Annotated[bool, typer.Option("--json", help="The report as JSON.")]


def convert(
    sources: Annotated[
        list[Path],
        typer.Argument(
            help="Data directories of the stopped members. The most recent one is converted."
        ),
    ],
    *,
    to: Annotated[Path | None, typer.Option(help="The empty folder of the new member.")] = None,
    log_dir: Annotated[
        list[Path] | None,
        typer.Option(
            help="Separate log directory. Give one for each data directory, in the same order."
        ),
    ] = None,
    address: Annotated[
        str, typer.Option(help="host:port at which other members will reach the new one.")
    ] = "",
    dry_run: Annotated[
        bool, typer.Option("--dry-run", help="Read everything, write nothing.")
    ] = False,
    ignore_digest: Annotated[
        bool,
        typer.Option(
            "--ignore-digest",
            help="Take the tree as the files have it, also if the server noted another digest.",
        ),
    ] = False,
    as_json: JsonOption = False,
) -> None:
    """Make the data of another server the data of a first member.

    It may be a ZooKeeper 3.4 to 3.9, a ClickHouse Keeper, or a RaftKeeper 2.x (C++); the files tell which.
    Then start it: raftkeeper server --storage-data-dir FOLDER. The source is only read. Stop all members and pass
    all their directories: the most recent is selected by term and log index (epoch and zxid for ZooKeeper).
    """
    from raftkeeper.migration.offline.content import ConversionError
    from raftkeeper.migration.offline.recognition import recognise
    from raftkeeper.migration.offline.targets import REMAINS, check_empty, write_first_member

    with _failures():
        if to is None and not dry_run:
            raise ConfigError(["name the new member's folder with --to, or add --dry-run"])
        check_address(address)
        directories = _pair_directories(sources, log_dir or [])
        if to is not None:
            if to.resolve() in {path.resolve() for path in (*sources, *(log_dir or []))}:
                raise ConversionError("the new member needs a folder of its own: name it with --to")
            check_empty(to, *REMAINS)
        members = [(data, recognise(data, logs)) for data, logs in directories]
        report, loaded = _read_members(members, dry_run=dry_run, verify_digest=not ignore_digest)
        answer: dict[str, Any] = {"converted": False, **report.as_json()}
        next_step = "Nothing was written."
        if to is not None and not dry_run:
            identity, snapshot = write_first_member(loaded.state, to, address)
            answer |= {"converted": True, "cluster_id": identity.cluster_id.hex()}
            answer["snapshot"] = str(snapshot)
            next_step = f"Start the first member with: raftkeeper server --storage-data-dir {to}"
        print(json.dumps(answer) if as_json else f"{report.as_text()}\n{next_step}")


def export(
    source: Annotated[
        Path, typer.Argument(help="The data folder of a stopped node, or a backup's .snap file.")
    ],
    *,
    to: Annotated[Path, typer.Option(help="An empty folder: the dataDir of a ZooKeeper.")],
    as_json: JsonOption = False,
) -> None:
    """Write the data of a node as a snapshot that ZooKeeper 3.9 starts from.

    For an ensemble, give each member a copy. Sessions are in it, and time out there.
    """
    from raftkeeper.migration.offline.targets import check_empty, write_zookeeper

    with _failures():
        check_empty(to)
        engine = _load(source)
        metrics, (path, maxbuffer) = engine.metrics(), write_zookeeper(engine, to)
        znodes, zxid = int(metrics["znode_count"]), f"0x{engine.last_zxid:x}"
        if as_json:
            required = {"jute.maxbuffer": maxbuffer} if maxbuffer else {}
            print(
                json.dumps(
                    {"file": str(path), "znodes": znodes, "zxid": zxid, "java_properties": required}
                )
            )
        else:
            print(f"{path}: {znodes:,} znodes, up to transaction {zxid}")
            print("Znodes with a time to live need extendedTypesEnabled=true in zoo.cfg.")
            if maxbuffer:
                print(
                    "The largest znode exceeds ZooKeeper's default limit. Start every ZooKeeper server and Java"
                    f" client with -Djute.maxbuffer={maxbuffer} or more. The setting has no effect in zoo.cfg."
                )


def _pair_directories(sources: list[Path], logs: list[Path]) -> list[tuple[Path, Path | None]]:
    if logs and len(logs) != len(sources):
        raise ConfigError(
            [
                f"expected one --log-dir for each of the {len(sources)} data directories, got {len(logs)}"
            ]
        )
    return [(source, logs[at] if logs else None) for at, source in enumerate(sources)]


def _read_members(
    members: "list[tuple[Path, Source]]", *, dry_run: bool, verify_digest: bool
) -> "tuple[Report, Loaded]":
    from raftkeeper.migration.offline.recognition import check_stopped, load_most_recent
    from raftkeeper.migration.offline.report import Report

    sources = [source for _, source in members]
    if not dry_run:
        for source in sources:
            check_stopped(source)
    with _progress(sum(source.size for source in sources)) as progress:
        selected, loaded, positions = load_most_recent(
            members, progress, verify_digest=verify_digest
        )
    report = Report.of(sources[0].server, loaded)
    return replace(report, members=positions, selected=str(selected)), loaded


def _load(source: Path) -> Engine:
    from raftkeeper.migration.offline.content import ConversionError

    if source.is_file():
        return read_snapshot(source).engine
    inspector = Inspector(source)
    found = inspector.run()
    engine = inspector.try_state(found)
    if found.errors or engine is None:
        raise ConversionError("; ".join(found.errors) or f"{source} holds no state")
    return engine


@contextmanager
def _failures() -> Iterator[None]:
    """A sentence and an exit code."""
    from raftkeeper.migration.offline.content import ConversionError

    try:
        yield
    except (ConfigError, ConversionError, BackupError, InspectionError) as error:
        print(f"raftkeeper: {error}", file=sys.stderr)
        code = EXIT_USAGE if isinstance(error, ConfigError) else EXIT_FAILED
        raise typer.Exit(code) from error
    except OSError as error:
        print(f"raftkeeper: {error.filename or 'output'}: {error.strerror}", file=sys.stderr)
        raise typer.Exit(EXIT_FAILED) from error


@contextmanager
def _progress(size: int) -> Iterator[Callable[[int], None]]:
    """A bar for a person who waits; nothing in a script."""
    from rich.console import Console
    from rich.progress import BarColumn, DownloadColumn, TimeRemainingColumn
    from rich.progress import Progress as Bar

    console = Console(stderr=True)
    columns = (BarColumn(), DownloadColumn(), TimeRemainingColumn())
    with Bar(*columns, console=console, disable=not os.isatty(2), transient=True) as bar:
        task = bar.add_task("", total=size)
        yield lambda count: bar.advance(task, count)

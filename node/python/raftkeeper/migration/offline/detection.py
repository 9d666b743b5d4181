"""Detects which server a data directory belongs to, and rejects incomplete data."""

import glob
import os
import sys
from collections.abc import Sequence
from pathlib import Path

from raftkeeper.migration.offline.content import ConversionError, Progress
from raftkeeper.migration.offline.keeper_source import KeeperSource
from raftkeeper.migration.offline.source import Loaded, Source
from raftkeeper.migration.offline.zookeeper_source import ZookeeperSource

FDINFO_FLAGS = 3
"""Index of the `flags` value when /proc/PID/fdinfo/FD is split on whitespace, as in `pos: 0 flags: 0100001`."""


def detect_source(directory: Path, log_directory: Path | None = None) -> Source:
    """Detect the server whose data is in `directory`. `log_directory` is its log directory, if separate.

    Raises:
        ConversionError: The format is not recognized, or the log is missing.
    """
    for path in (directory, log_directory):
        if path is not None and not path.is_dir():
            raise ConversionError(f"{path} does not exist or is not a directory")
    source = ZookeeperSource.find(directory, log_directory) or KeeperSource.find(
        directory, log_directory
    )
    if source is None:
        raise ConversionError(
            f"no supported data found in {directory}. For ZooKeeper, pass its dataDir. For "
            "ClickHouse Keeper and RaftKeeper 2.x, pass the snapshot directory. If the "
            "transaction log is stored elsewhere, pass its directory with --log-dir"
        )
    if log_directory != directory and not source.has_log:
        raise ConversionError(
            f"{directory} has {source.server} snapshots, but no log that reaches the newest "
            "snapshot, so later writes would be lost. Pass the log directory with --log-dir. If the "
            "log is lost, pass the snapshot directory as --log-dir"
        )
    return source


def load_most_recent(
    members: Sequence[tuple[Path, Source]],
    progress: Progress,
    *,
    verify_digest: bool,
    dry_run: bool,
) -> tuple[Path, Loaded, dict[str, str]]:
    """Load every member's data, and select the member with the most recent data.

    Each member's data is read in full so that corruption is detected. Otherwise a member with a corrupt log would
    merely appear to be behind.

    Returns:
        The directory and state of the selected member, and every member's position by directory.

    Raises:
        ConversionError: The members are of different products, or one of them cannot be converted.
    """
    if len({source.server for _, source in members}) > 1:
        kinds = ", ".join(f"{directory} is {source.server}" for directory, source in members)
        raise ConversionError(f"the directories are not from the same ensemble: {kinds}")
    positions: dict[str, str] = {}

    def load(directory: Path, source: Source) -> tuple[Path, Loaded]:
        try:
            loaded = source.load(progress, verify_digest=verify_digest, dry_run=dry_run)
        except ConversionError as error:
            if len(members) == 1:
                raise
            raise ConversionError(
                f"{error}. You can omit {directory} if the other directories cover a majority of the voters"
            ) from error
        positions[str(directory)] = loaded.position.text
        return directory, loaded

    selected = max((load(*member) for member in members), key=lambda found: found[1].position)
    return *selected, positions


def check_stopped(source: Source) -> None:
    """Raise ConversionError if a process has a source file open for writing.

    Unless this process runs as root, the check misses the processes of other users.
    """
    if not Path("/proc/self/fd").exists():
        print(
            "raftkeeper: warning: cannot check that the source server is stopped, because this "
            "system has no /proc",
            file=sys.stderr,
        )
        return
    directories = [directory.resolve() for directory in source.directories]
    # Use glob.iglob, because Path.glob raises an exception if a process exits during the scan.
    for link in map(Path, glob.iglob("/proc/[0-9]*/fd/*")):  # noqa: PTH207
        try:
            file = link.readlink()
            if file.parent not in directories:
                continue
            fdinfo = (link.parents[1] / "fdinfo" / link.name).read_text()
        except OSError:  # the process exited or closed the file
            continue
        if int(fdinfo.split()[FDINFO_FLAGS], 8) & os.O_ACCMODE != os.O_RDONLY:
            raise ConversionError(
                f"process {link.parts[2]} is writing to {file}; stop the server first, or its "
                "later writes will be lost. --dry-run works on a running server"
            )

"""Detects which server a data directory belongs to, and rejects incomplete data."""

import glob
import os
import sys
from collections.abc import Callable, Sequence
from pathlib import Path

from raftkeeper.files.local_input import is_directory
from raftkeeper.migration.container.stop_mark import check_not_superseded
from raftkeeper.migration.conversion.content import ConversionError
from raftkeeper.migration.conversion.raftkeeper_cpp_source import RaftkeeperCppSource
from raftkeeper.migration.conversion.source import Position, Source
from raftkeeper.migration.conversion.zookeeper_source import ZookeeperSource
from raftkeeper.storage.foreign_data import describe_keeper_data

FDINFO_FLAGS = 3
"""Index of the `flags` value when /proc/PID/fdinfo/FD is split on whitespace, as in `pos: 0 flags: 0100001`."""


def detect_source(directory: Path, log_directory: Path | None = None) -> Source:
    """Detect the server whose data is in `directory`. `log_directory` is its log directory, if separate.

    Raises:
        ConversionError: The format is not supported, the files are superseded, or the log is missing.
        OSError: A directory cannot be read.
    """
    for path in (directory, log_directory):
        if path is not None and not is_directory(path):
            raise ConversionError(f"{path} does not exist or is not a directory")
    check_not_superseded(directory, log_directory)
    source = ZookeeperSource.find(directory, log_directory) or RaftkeeperCppSource.find(
        directory, log_directory
    )
    if source is None:
        for path in (directory, log_directory or directory):
            if keeper_data := describe_keeper_data(path):
                raise ConversionError(keeper_data)
        raise ConversionError(
            f"no supported data found in {directory}. For ZooKeeper, pass its dataDir. For "
            "RaftKeeper 2.x, pass the snapshot directory. If the "
            "transaction log is stored elsewhere, pass its directory with --log-dir"
        )
    if log_directory != directory and not source.has_log:
        raise ConversionError(
            f"{directory} has {source.server} snapshots, but no log that reaches the newest "
            "snapshot, so later writes would be lost. Pass the log directory with --log-dir (`log` in an import). "
            "If the log is lost, or this member has never written one, pass the snapshot directory as --log-dir"
        )
    if isinstance(source, ZookeeperSource):
        source.check_log_directory()
    return source


def select_most_recent[T](
    directories: Sequence[Path], read: Callable[[Path], tuple[Position, T]]
) -> tuple[Path, T, dict[str, str]]:
    """Read every member's directory, and select the one that would win an election.

    If the members are stopped and include a majority of the voters, it has every acknowledged write. `read` must
    verify all of the data. Otherwise a member with a corrupt log would merely appear to be behind.

    Returns:
        The selected directory, what `read` returned for it, and every member's position by directory.

    Raises:
        ConversionError: A directory is listed twice, or cannot be read.
    """
    positions: dict[str, str] = {}

    def load(directory: Path) -> tuple[Position, Path, T]:
        if any(directory.samefile(other) for other in positions):
            raise ConversionError(f"{directory} is listed twice; pass each member's directory once")
        try:
            position, data = read(directory)
        except ConversionError as error:
            if len(directories) == 1:
                raise
            raise ConversionError(
                f"{error}. You can omit {directory} if the other directories cover a majority of the voters"
            ) from error
        positions[str(directory)] = position.text
        return position, directory, data

    _, selected, data = max(map(load, directories), key=lambda found: found[0])
    return selected, data, positions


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

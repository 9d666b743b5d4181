"""Finds out which server a folder belongs to, and refuses folders that hold only a part of its data."""

import os
from collections.abc import Sequence
from pathlib import Path

from raftkeeper.migration.offline.content import ConversionError, Progress
from raftkeeper.migration.offline.keeper_source import KeeperSource
from raftkeeper.migration.offline.source import Loaded, Source
from raftkeeper.migration.offline.zookeeper_source import ZookeeperSource

FLAGS = 3
"""Where Linux tells how a file was opened: `pos: 0 flags: 0100001`, in octal."""


def recognise(folder: Path, log_folder: Path | None = None) -> Source:
    """The source in a folder. `log_folder`: where the logs are, if not in there."""
    for path in (folder, log_folder):
        if path is not None and not path.is_dir():
            raise ConversionError(f"{path} is no folder, or cannot be read")
    source = ZookeeperSource.find(folder, log_folder) or KeeperSource.find(folder, log_folder)
    if source is None:
        raise ConversionError(
            f"{folder} holds no data that this program knows: name ZooKeeper's dataDir, or the folder with the"
            " snapshots of a ClickHouse Keeper or RaftKeeper 2.x, and with --log-dir that of its log if it has one"
        )
    if log_folder != folder and not source.has_log:
        raise ConversionError(
            f"there are snapshots of {source.server} in {folder}, and no log that reaches the newest."
            " Whatever was written after the last snapshot is in the log: name its folder with --log-dir."
            " If the log is lost, name the folder of the snapshots there too"
        )
    return source


def load_most_recent(
    members: Sequence[tuple[Path, Source]], progress: Progress, *, verify_digest: bool
) -> tuple[Path, Loaded, dict[str, str]]:
    """Read every member, and select the one with the most recent data.

    Each is read in full, because a corrupt log would otherwise make a member look stale.

    Returns:
        The directory and state of the selected member, and every member's position by directory.

    Raises:
        ConversionError: The members are of different products, or one of them cannot be converted.
    """
    if len({source.server for _, source in members}) > 1:
        kinds = ", ".join(f"{directory} is {source.server}" for directory, source in members)
        raise ConversionError(f"expected the members of one ensemble, but {kinds}")
    positions: dict[str, str] = {}

    def load(directory: Path, source: Source) -> tuple[Path, Loaded]:
        try:
            loaded = source.load(progress, verify_digest=verify_digest)
        except ConversionError as error:
            if len(members) == 1:
                raise
            raise ConversionError(
                f"{error}. You can omit {directory} if the other directories are a majority of the voters"
            ) from error
        positions[str(directory)] = loaded.position.text
        return directory, loaded

    selected = max((load(*member) for member in members), key=lambda found: found[1].position)
    return *selected, positions


def check_stopped(source: Source) -> None:
    """Refuses a source to which a process writes. Only root sees the files of other users' processes."""
    folders = [folder.resolve() for folder in source.folders]
    for link in Path("/proc").glob("[0-9]*/fd/*"):
        try:
            file = link.readlink()
            if file.parent not in folders:
                continue
            described = (link.parents[1] / "fdinfo" / link.name).read_text()
        except OSError:  # the process has ended, or has closed the file
            continue
        if int(described.split()[FLAGS], 8) & os.O_ACCMODE != os.O_RDONLY:
            raise ConversionError(
                f"process {link.parts[2]} writes to {file}: stop the server first, or what it writes from now on is"
                " lost. With --dry-run a running server is read too"
            )

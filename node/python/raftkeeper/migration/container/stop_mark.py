"""The file that keeps ZooKeeper from starting on a volume whose data RaftKeeper has superseded.

ZooKeeper takes the file for its newest transaction log, cannot read it, and exits. Since 3.4.11, it also refuses a log
in its snapshot directory if it has a separate log directory, so the mark works even if the log volume is new.
"""

import os
from pathlib import Path

from raftkeeper.migration.conversion.zookeeper_source import VERSION_DIRECTORY
from raftkeeper.storage.files import RealFiles, replace_file

STOP_MARK = "log.7FFFFFFFFFFFFFFF"
"""The name of a log at the highest zxid. ZooKeeper 3.4 would skip a name with a descriptive suffix.

ZooKeeper writes only lowercase digits, and every release of RaftKeeper reads only such names, so ours ignore the mark.
"""

_EXPLANATION = b"""\
RaftKeeper has newer data on this volume, and this file keeps ZooKeeper from serving the old data.
To return to ZooKeeper with the current data, see "The way back" in docs/migrating/container-images.md.
To return to the old data and lose every later write, delete this file from the data and log directories.
"""


def mark_superseded(data_dir: Path, log_dir: Path | None) -> None:
    """Durably mark ZooKeeper's dataDir and dataLogDir, or raise OSError. ZooKeeper's own files are not changed."""
    directories = [data_dir / VERSION_DIRECTORY]
    # Never create this one. Its absence is how a conversion notices that the log volume is not mounted.
    if log_dir is not None and (log_dir / VERSION_DIRECTORY).is_dir():
        directories.append(log_dir / VERSION_DIRECTORY)
    files = RealFiles()
    for directory in directories:
        if not ((directory / STOP_MARK).exists() or _is_read_only(directory)):
            files.make_directory(directory)
            replace_file(files, directory / STOP_MARK, _EXPLANATION)


def _is_read_only(directory: Path) -> bool:
    """Return whether the directory is on a read-only mount, on which ZooKeeper cannot start either."""
    existing = next(path for path in (directory, *directory.parents) if path.exists())
    return bool(os.statvfs(existing).f_flag & os.ST_RDONLY)

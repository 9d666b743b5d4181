"""Recovery from corruption in a part of the log that a snapshot already covers.

The scan resumes after the corruption, as if the earlier log had been purged. If that leaves a gap between the
snapshot and the remaining log, the original error is raised. Corrupt segments are renamed, never deleted.
"""

import logging
from collections.abc import Callable
from pathlib import Path

from raftkeeper.storage.files import Files
from raftkeeper.storage.hard_state import UNKNOWN_END, LogEnd, LogMark
from raftkeeper.storage.layout import quarantine_path, segment_sequence
from raftkeeper.storage.log_scan import LogImage, LogScan
from raftkeeper.storage.storage_errors import StorageError

_log = logging.getLogger("raftkeeper.storage")


def read_needed(
    scan_from: Callable[[LogEnd], LogScan],
    snapshot_index: int,
    mark: LogMark,
) -> tuple[LogImage, StorageError | None, LogEnd]:
    """Scan the log, skipping corruption in entries that the snapshot covers.

    `snapshot_index` is the last index in the snapshot, or 0 if there is no snapshot.

    Returns:
        The log, the first error that was skipped (or None), and the position at which the usable
        log begins.

    Raises:
        StorageError: The snapshot does not cover the corruption.
    """
    begin, first = UNKNOWN_END, None
    while True:
        scan = scan_from(begin)
        try:
            image = scan.run()
        except StorageError as corruption:
            first = first or corruption
            if not corruption.is_corruption or not snapshot_index:
                raise first from None
            begin = scan.find_next(corruption)
            continue
        if first is not None and not _reaches(image, snapshot_index, mark):
            raise first
        return image, first, begin


def _reaches(image: LogImage, snapshot_index: int, mark: LogMark) -> bool:
    """Return whether the snapshot and the log together hold every entry that was ever durable."""
    if image.index.is_empty:
        return mark.closed and 0 < mark.last.index <= snapshot_index
    return image.index.first_index <= snapshot_index + 1


def quarantine_segments(
    files: Files, directory: Path, corruption: StorageError, begin: LogEnd
) -> None:
    """Rename the segments before `begin` to `*.corrupt`.

    The oldest is renamed first, so that a crash cannot leave a gap in the log.
    """
    old = [
        name
        for name in files.names(directory)
        if (segment_sequence(name) or begin.segment) < begin.segment
    ]
    for name in old:
        files.rename(directory / name, quarantine_path(directory / name))
        files.sync_directory(directory)
    _log.warning(
        "%s. The newest snapshot covers this part of the log, so no data is lost. Check the disk%s",
        corruption.finding,
        f". These segments were renamed to *.corrupt and can be deleted: {' '.join(old)}"
        if old
        else "",
    )

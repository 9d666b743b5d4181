"""Recovery from corruption in a part of the log that a snapshot already covers.

The scan resumes after the corruption, as if the earlier log had been purged. If that leaves a gap between the
snapshot and the remaining log, the original error is raised. Corrupt segments are renamed, never deleted.

The remaining log must also end where the whole log did. A disk can put a copy of an old block in the wrong place. The
copy is valid, so the scan resumes at it, and it would pass for a complete log:

    snapshot   1 … 7
    log        … 7 │ 8 │ 9 │ 10 │ copy of 8
"""

import logging
from collections.abc import Callable
from pathlib import Path

from raftkeeper.storage.files import Files
from raftkeeper.storage.hard_state import EMPTY_LOG, UNKNOWN_END, LogEnd, LogMark, LogPosition
from raftkeeper.storage.layout import quarantine_path, segment_sequence
from raftkeeper.storage.log_scan import LogImage, LogScan
from raftkeeper.storage.storage_errors import StorageError

_log = logging.getLogger("raftkeeper.storage")


def read_needed(
    scan_from: Callable[[LogEnd], LogScan],
    snapshot: LogPosition,
    mark: LogMark,
) -> tuple[LogImage, StorageError | None, LogEnd]:
    """Scan the log, skipping corruption in entries that the snapshot covers.

    `snapshot` is the last entry in the snapshot, or EMPTY_LOG if there is no snapshot.

    Returns:
        The log, the first error that was skipped (or None), and the position at which the usable
        log begins.

    Raises:
        StorageError: The snapshot does not cover the corruption.
    """
    begin, first, skipped_last = UNKNOWN_END, None, EMPTY_LOG
    while True:
        scan = scan_from(begin)
        try:
            image = scan.run()
        except StorageError as corruption:
            first = first or corruption
            if not corruption.is_corruption or not snapshot.index:
                raise first from None
            skipped_last = max(skipped_last, scan.image.last)
            begin = scan.find_next(corruption)
            continue
        if first is not None and not _is_complete(image, snapshot, mark, skipped_last):
            raise first
        return image, first, begin


def _is_complete(
    image: LogImage, snapshot: LogPosition, mark: LogMark, skipped_last: LogPosition
) -> bool:
    """Return whether the snapshot and the remaining log make up for everything that was skipped.

    `skipped_last` is the most recent valid entry in the skipped part of the log.
    """
    last = max(image.last, snapshot)
    if last < skipped_last:
        return False  # Skipping would discard entries that are still readable.
    if image.index.is_empty:
        # No block shows where the log ended. Only the mark of a clean shutdown does.
        return mark.closed and 0 < mark.last.index <= snapshot.index
    if last < mark.last and image.ends_early is None:
        return False  # An old block is in the place of the last one, so nothing else would report that loss.
    return image.index.first_index <= snapshot.index + 1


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

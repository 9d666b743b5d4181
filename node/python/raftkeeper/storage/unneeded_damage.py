"""Damage in log that a start does not need: a snapshot stands in for it, so it is set aside.

The log is read once more from behind the damage, as if everything before had been purged. It has to
reach back to the snapshot from there; otherwise the damage stands. Nothing is deleted here.
"""

import logging
from collections.abc import Callable
from pathlib import Path

from raftkeeper.storage.files import Files
from raftkeeper.storage.hard_state import UNKNOWN_END, LogEnd, LogMark
from raftkeeper.storage.layout import damaged, segment_sequence
from raftkeeper.storage.log_scan import LogImage, LogScan
from raftkeeper.storage.storage_errors import StorageError

_log = logging.getLogger("raftkeeper.storage")


def read_needed(
    scan_from: Callable[[LogEnd], LogScan],
    snapshot_index: int,
    mark: LogMark,
) -> tuple[LogImage, StorageError | None, LogEnd]:
    """Returns the log, the first damage that was passed over, and where the log begins behind it.

    Raises StorageError on damage that the snapshot (of index 0: none) does not cover.
    """
    begin, first = UNKNOWN_END, None
    while True:
        scan = scan_from(begin)
        try:
            image = scan.run()
        except StorageError as damage:
            first = first or damage
            if not damage.is_damage or not snapshot_index:
                raise first from None
            begin = scan.find_next(damage)
            continue
        if first is not None and not _reaches(image, snapshot_index, mark):
            raise first
        return image, first, begin


def _reaches(image: LogImage, snapshot_index: int, mark: LogMark) -> bool:
    """Whether snapshot and log together hold everything. An empty log is enough where the snapshot is of
    the last entry that was ever durable.
    """
    if image.index.is_empty:
        return mark.closed and 0 < mark.last.index <= snapshot_index
    return image.index.first_index <= snapshot_index + 1


def set_aside(files: Files, directory: Path, damage: StorageError, begin: LogEnd) -> None:
    """Gives the segments before `begin` another name, the oldest first: a crash leaves no gap."""
    old = [
        name
        for name in files.names(directory)
        if (segment_sequence(name) or begin.segment) < begin.segment
    ]
    for name in old:
        files.rename(directory / name, damaged(directory / name))
        files.sync_directory(directory)
    _log.warning(
        "%s. No start needs that part of the log: the newest snapshot and the log behind it are whole, and"
        " nothing is lost. Check the disk%s",
        damage.finding,
        f". Kept under other names, to be removed by hand: {' '.join(old)}" if old else "",
    )

"""What a data directory remembers, put together: hard state, newest good snapshot, log.

Reads everything once, repairs only what a crash can leave behind, and raises StorageError where the
pieces do not fit: it is never guessed what was lost.
"""

import logging
from dataclasses import dataclass
from pathlib import Path

from raftkeeper._engine import encode_mark
from raftkeeper.storage.files import Files
from raftkeeper.storage.hard_state import (
    MARK_OFFSET,
    NOTHING,
    HardStateFile,
    LogEnd,
    LogMark,
    LogPosition,
)
from raftkeeper.storage.layout import HARD_STATE, LOG, SNAPSHOTS
from raftkeeper.storage.log_scan import LogImage, LogScan, cut_torn
from raftkeeper.storage.segments import Segment, SegmentMaker, remove_segments
from raftkeeper.storage.snapshot_file import SnapshotMeta
from raftkeeper.storage.snapshots import SnapshotStore
from raftkeeper.storage.storage_errors import DAMAGE_WAY_OUT, StorageError
from raftkeeper.storage.unneeded_damage import read_needed, set_aside

_log = logging.getLogger("raftkeeper.storage")

_NOBODY = 0
"""The vote of a member that has not voted."""


@dataclass(frozen=True, slots=True)
class Recovered:
    """What was durable. The last three fields are for the writer.

    `lost` says that some of it is missing. A caller that goes on nevertheless, with `start_writer`, has to respect
    `lost_end`.
    """

    term: int
    vote: int
    snapshot: SnapshotMeta | None
    first_index: int
    """The first entry of the log. If the log is empty, the one behind `last_index`."""
    last_index: int
    """The last entry of the log. If the log is empty, that of the snapshot."""
    term_starts: tuple[tuple[int, int], ...]
    """(first index, term) of each run of entries of one term in the log."""
    configs: tuple[tuple[int, bytes], ...]
    """(index, payload) of the log's records of the kind that carries memberships."""
    lost: StorageError | None
    """Why entries that were acknowledged are missing at the end; None when none are known to be."""
    lost_end: LogPosition
    """The end of the log that this member had acknowledged and has lost, now or before, until it has as
    much again: up to there it must vote as if it had it."""
    hard_state_file: HardStateFile
    log: LogImage
    restart: tuple[int, int] | None
    """(index, term) of the snapshot, if the log has to begin anew behind it."""


def recover(
    files: Files,
    root: Path,
    *,
    cluster_id: bytes,
    snapshots: SnapshotStore,
    maker: SegmentMaker,
    config_kind: int,
) -> Recovered:
    """Returns everything that was durable, and nothing else."""
    snapshots.remove_unfinished()
    snapshot, damage = snapshots.newest_good(cluster_id)
    snapshot_index = snapshot.index if snapshot else 0
    hard_state = _find_hard_state(files, root)
    mark = hard_state.mark if hard_state else LogMark()

    def scan_from(begin: LogEnd) -> LogScan:
        return LogScan(
            files,
            root / LOG,
            cluster_id=cluster_id,
            collect_kind=config_kind,
            durable_end=mark.end,
            begin=begin,
        )

    image, passed_over, begin = read_needed(scan_from, snapshot_index, mark)
    if hard_state is None:
        hard_state = _make_hard_state(files, root, is_new=not image.segments and snapshot is None)
    if not image.segments:
        if passed_over is None and (snapshot is not None or hard_state.state.term > 0):
            raise StorageError(root / LOG, "the log is missing", DAMAGE_WAY_OUT)
        image.segments.append(maker.make(max(1, begin.segment)))
    if damage is not None:
        _check_reach(damage, image, snapshot_index)
    is_short = image.ends_early is not None or passed_over is not None
    if snapshot is not None and mark.last == (snapshot.term, snapshot.index):
        # An earlier start found the log short, and a crash came before the log was restarted.
        is_short = True
    fits = _check_fit(root, image, snapshot, hard_state.state.term, is_short=is_short)
    if passed_over is not None:
        set_aside(files, root / LOG, passed_over, begin)
    if snapshot is not None and snapshot.installed and snapshot.term > hard_state.state.term:
        _take_over_term(files, root, hard_state, snapshot)
    _settle(files, root, image, hard_state)
    recovered = _sum_up(hard_state, snapshot, image, fits=fits)
    said = {
        "directory": str(root),
        "term": recovered.term,
        "snapshot_index": snapshot_index,
        "last_index": recovered.last_index,
    }
    _log.info("storage.recovered", extra=said)
    return recovered


def _sum_up(
    hard_state: HardStateFile, snapshot: SnapshotMeta | None, image: LogImage, *, fits: bool
) -> Recovered:
    index, mark = image.index, hard_state.mark
    snapshot_index = snapshot.index if snapshot else 0
    # A power cut may have brought back an older mark. Then there may have been entries behind it, which are lost too.
    # A mark that is `closed` is the newest one.
    is_all_there = mark.closed and mark.last <= _find_last(image, snapshot)
    lost = None if is_all_there else image.ends_early
    return Recovered(
        term=hard_state.state.term,
        vote=hard_state.state.vote,
        snapshot=snapshot,
        first_index=snapshot_index + 1 if index.is_empty else index.first_index,
        last_index=snapshot_index if index.is_empty else index.last_index,
        term_starts=index.term_starts,
        configs=tuple(image.configs),
        lost=lost,
        lost_end=max(mark.lost_end, mark.last) if lost is not None else mark.lost_end,
        hard_state_file=hard_state,
        log=image,
        restart=(snapshot.index, snapshot.term) if snapshot and not fits else None,
    )


def go_on_with_what_is_left(files: Files, recovered: Recovered) -> None:
    """Prepares the log to be written again. If it ends before the mark, the mark moves back to the end of the log,
    and remembers what was lost.
    """
    image, hard_state = recovered.log, recovered.hard_state_file
    mark = hard_state.mark._replace(closed=False)
    if image.ends_early is not None:
        end = image.segments[-1]
        last = _find_last(image, recovered.snapshot)
        mark = LogMark(LogEnd(end.sequence, end.end), last, recovered.lost_end)
    if mark != hard_state.mark:
        files.write(hard_state.fd, encode_mark(mark), MARK_OFFSET)
        files.sync(hard_state.fd)
        hard_state.mark = mark
    if image.ends_early is not None:
        cut_torn(files, image)


def remove_outdated_spares(files: Files, spares: list[Segment], segment_bytes: int) -> None:
    """Removes the empty segments at the end of the log, if `segment_bytes` has changed since they were made. The
    longest record might not fit into them, and then nothing could be written any more.
    """
    if any(spare.size != segment_bytes for spare in spares):
        spares.reverse()  # the last one goes first, so a crash leaves no gap in the numbers
        remove_segments(files, spares[0].path.parent, spares)


def _find_last(image: LogImage, snapshot: SnapshotMeta | None) -> LogPosition:
    """The last entry that snapshot and log hold."""
    index = image.index
    in_snapshot = LogPosition(snapshot.term, snapshot.index) if snapshot else NOTHING
    in_log = NOTHING if index.is_empty else LogPosition(index.last_term, index.last_index)
    return max(in_log, in_snapshot)


def _settle(files: Files, root: Path, image: LogImage, hard_state: HardStateFile) -> None:
    """Makes durable what was read. A process that is killed between write and fsync leaves bytes that can be read and
    are not on disk. From here on they count as durable.
    """
    files.sync(image.segments[-1].fd)
    files.sync(hard_state.fd)
    for directory in (root / LOG, root / SNAPSHOTS, root):
        files.sync_directory(directory)


def _find_hard_state(files: Files, root: Path) -> HardStateFile | None:
    try:
        return HardStateFile.open(files, root / HARD_STATE)
    except FileNotFoundError:
        return None


def _make_hard_state(files: Files, root: Path, *, is_new: bool) -> HardStateFile:
    path = root / HARD_STATE
    if not is_new:
        raise StorageError(path, "term and vote are missing", DAMAGE_WAY_OUT)
    HardStateFile.create(files, path)
    return HardStateFile.open(files, path)


def _check_reach(damage: StorageError, image: LogImage, snapshot_index: int) -> None:
    """The newest snapshot is damaged. Raises StorageError if the log does not reach back far enough."""
    index = image.index
    begins = image.restart_index + 1 if index.is_empty else index.first_index
    reaches = begins <= snapshot_index + 1 and image.restart_index <= snapshot_index
    if index.is_empty or not reaches:
        older = (
            f"the one before it ends at entry {snapshot_index}"
            if snapshot_index
            else "there is no older one"
        )
        raise StorageError(
            damage.path,
            f"this snapshot is damaged, {older}, and the log begins at entry {begins}",
            DAMAGE_WAY_OUT,
            offset=damage.offset,
        ) from damage
    _log.warning(
        "%s: this snapshot is damaged; the log reaches back behind it, so nothing is lost. The next"
        " snapshot takes its place",
        damage.path,
    )


def _take_over_term(
    files: Files, root: Path, hard_state: HardStateFile, snapshot: SnapshotMeta
) -> None:
    """Another member's snapshot is of a newer term than the hard state. The snapshot became durable first, and a
    crash came before the term did.

    No vote is forgotten that could count. A member sends a vote or an acknowledgement only when its term is durable.
    So it has said nothing in the newer term yet, and is free to vote. The vote that is overwritten belongs to an
    older term, in which this member answers nobody any more. Any message of the newer term would have the same
    effect.
    """
    _log.warning(
        "%s: taking over term %d of the received snapshot of entry %d; the crash came before it",
        root / HARD_STATE,
        snapshot.term,
        snapshot.index,
    )
    for offset, data in hard_state.writes(snapshot.term, _NOBODY):
        files.write(hard_state.fd, data, offset)
        files.sync(hard_state.fd)


def _check_fit(
    root: Path, image: LogImage, snapshot: SnapshotMeta | None, term: int, *, is_short: bool
) -> bool:
    """Raises StorageError if snapshot, log and hard state do not belong together.

    Returns False if the log has to be restarted behind the snapshot. That is so if the snapshot came from another
    member or a backup, and a crash came before the record that restarts the log. It is also so if the log `is_short`:
    it has lost entries that are in the snapshot.
    """
    index = image.index
    snapshot_index = snapshot.index if snapshot else 0
    if image.restart_index > snapshot_index:
        # This member has told its leader that it has all of that snapshot.
        what = f"the snapshot of entry {image.restart_index} or of a later one is missing"
        raise StorageError(root / SNAPSHOTS, what, DAMAGE_WAY_OUT)
    if index.is_empty:
        if snapshot is not None and not (snapshot.installed or is_short):
            raise StorageError(
                root / LOG, f"the log up to entry {snapshot.index} is missing", DAMAGE_WAY_OUT
            )
        return image.restart_index == snapshot_index
    last_term = index.term_at(index.last_index)
    if last_term is not None and last_term > term:
        raise StorageError(
            root / HARD_STATE, f"term {term} is older than the log's {last_term}", DAMAGE_WAY_OUT
        )
    if index.first_index > snapshot_index + 1:
        raise StorageError(
            root / LOG,
            f"entries {snapshot_index + 1} to {index.first_index - 1} are neither in a snapshot"
            " nor in the log",
            DAMAGE_WAY_OUT,
        )
    if snapshot is None:
        return True
    ends_before = index.last_index < snapshot.index
    differs = index.term_at(snapshot.index) not in {None, snapshot.term}
    if (ends_before or differs) and (snapshot.installed or (ends_before and is_short)):
        image.index.forget()
        image.configs.clear()
        return False
    if ends_before or differs:
        raise StorageError(
            root / LOG,
            f"the log does not hold the last entry of the snapshot, {snapshot.index} of term"
            f" {snapshot.term}",
            DAMAGE_WAY_OUT,
        )
    return True

"""Finds and loads the snapshot and log of RaftKeeper 2.x (C++).

The server lets users rename the snapshot and log directories, so the search covers the given directories and all
their immediate subdirectories.
"""

import filecmp
import math
from collections import deque
from collections.abc import Iterable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

from raftkeeper._engine import EngineError, StateImport
from raftkeeper.migration.conversion.content import ConversionError, CorruptData, Progress
from raftkeeper.migration.conversion.raftkeeper_cpp_log import (
    read_last_committed,
    read_log,
    read_positions,
)
from raftkeeper.migration.conversion.raftkeeper_cpp_replay import Replay
from raftkeeper.migration.conversion.raftkeeper_cpp_snapshot import read_snapshot
from raftkeeper.migration.conversion.records import LogRequest, SnapshotHeader, Znode
from raftkeeper.migration.conversion.source import (
    ChangeDetector,
    Loaded,
    Position,
    new_state,
    reject_reserved,
)
from raftkeeper.protocol.system_paths import CONFIG, VIRTUAL
from raftkeeper.storage.foreign_data import CPP_OBJECT, CPP_SEGMENT, LOST_FOUND

_CPP_COMMITTED = "last_committed_index.bin"

_EMPTY_HEADER = SnapshotHeader(log_index=0, term=0, zxid=-1, next_session=1)
"""The counters of a new server, whose first transaction gets zxid 0."""

_EMPTY_ROOT = Znode("/", b"", 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0)


@dataclass(frozen=True, slots=True)
class SnapshotFiles:
    """The files of one snapshot."""

    index: int
    term: int
    files: tuple[Path, ...]


@dataclass(frozen=True, slots=True)
class ServerFiles:
    """The snapshots and logs of one server."""

    snapshots: tuple[SnapshotFiles, ...]
    """The snapshots, newest first."""
    logs: tuple[Path, ...]
    """The logs, ordered by first index."""
    first_entry: int
    """The lowest log index, according to the file names."""
    committed: Path | None = None
    """The file in which RaftKeeper 2.x records its commit index."""

    @property
    def needed(self) -> int:
        """The log index of the newest snapshot.

        If that snapshot is corrupt, an older one is used, and the log must reach this index to avoid losing data.
        """
        return self.snapshots[0].index if self.snapshots else 0


class RaftkeeperCppSource:
    """A conversion source that reads the snapshots and logs of RaftKeeper 2.x."""

    server = "RaftKeeper 2.x (C++)"

    def __init__(self, files: ServerFiles) -> None:
        self._files = files
        directories = {path.parent for path in files.logs}
        directories |= {path.parent for snapshot in files.snapshots for path in snapshot.files}
        self.directories = tuple(sorted(directories))
        self._change_detector = ChangeDetector(self.directories)

    @classmethod
    def find(cls, directory: Path, log_directory: Path | None = None) -> RaftkeeperCppSource | None:
        """Return the source in these directories, or None if they contain no matching files."""
        files = find_raftkeeper_files(directory, log_directory or directory)
        return cls(files) if files else None

    @property
    def size(self) -> int:
        newest = [path for snapshot in self._files.snapshots[:1] for path in snapshot.files]
        return sum(path.stat().st_size for path in [*newest, *self._files.logs])

    @property
    def has_log(self) -> bool:
        """Whether the log extends at least to the last entry of the newest snapshot.

        The mere presence of log files proves nothing, because a directory that is no longer used may still hold
        stale logs.
        """
        logs, needed = self._files.logs, self._files.needed
        return bool(logs) and (not needed or _find_last_position(logs)[1] >= needed)

    def load(self, progress: Progress, *, verify_digest: bool, dry_run: bool = False) -> Loaded:
        """Load the snapshot and replay the log. Raise CorruptData if the files are incomplete or corrupt.

        `verify_digest` is ignored, because no digest is verified for this format.
        """
        warnings: list[str] = []
        state, replay, snapshot = self._load_snapshot(warnings, progress)
        after = snapshot.index if snapshot else 0
        requests = self._read_log(after, warnings, progress)
        with _translate_engine_errors():
            replay.apply_log(requests)
        # Clamp the zxid at 0, because a RaftKeeper 2.x server that has never had a client stores -1.
        state.zxid = max(state.zxid, 0)
        files = [*(snapshot.files if snapshot else ()), *self._files.logs]
        reject_reserved(state, (CONFIG, *VIRTUAL))
        try:
            state.finish()
        except EngineError as error:
            raise CorruptData(f"{files[0]}: {error}") from error
        if not dry_run:
            self._change_detector.check()
        return Loaded(
            state,
            files,
            warnings,
            keeps_sessions=False,
            position=self._find_position(replay),
            skipped=replay.skipped,
        )

    def _find_position(self, replay: Replay) -> Position:
        """Return the term and index of the last entry in the converted state.

        Members are compared by this position because their zxids can diverge. In RaftKeeper 2.x, each getACL or
        multiRead consumes a zxid only on the member that serves it.
        """
        files = self._files
        written = replayed = _find_last_position(files.logs)
        if files.committed:
            committed = max(read_last_committed(files.committed), files.needed)
            if committed < written[1]:
                replayed = _find_last_position(files.logs, committed)
        term, index = max(replayed, replay.snapshot_position, key=lambda position: position[1])
        # The member with the highest position is the one to convert. Break ties by the last written entry, so that
        # the conversion report lists as many uncommitted entries as possible.
        return Position((term, index, *written), f"term {term}, log index {index}")

    def _read_log(
        self, after: int, warnings: list[str], progress: Progress
    ) -> Iterator[LogRequest]:
        """Yield the committed requests after the log index `after`, and warn about uncommitted ones."""
        files = self._files
        last = read_last_committed(files.committed) if files.committed else None
        yield from read_log(files.logs, after, last, needed=files.needed, progress=progress)
        if last is None:
            return
        replayed_index = max(last, files.needed)
        _, written = _find_last_position(files.logs)
        if written > replayed_index:
            warnings.append(
                f"skipped entries {replayed_index + 1} to {written}, which {files.committed} "
                "does not mark as committed. They may have been acknowledged to clients; to "
                "keep them, start the old servers, stop them cleanly, and convert again"
            )

    def _load_snapshot(
        self, warnings: list[str], progress: Progress
    ) -> tuple[StateImport, Replay, SnapshotFiles | None]:
        """Load the newest valid snapshot, falling back to older ones."""
        errors: list[str] = []
        for snapshot in self._files.snapshots:
            state = new_state("keeper", verify_digest=False)
            replay = Replay(state)
            records = read_snapshot(
                snapshot.files, snapshot.index, snapshot.term, warnings, progress
            )
            try:
                with _translate_engine_errors():
                    replay.apply_snapshot(records)
            except CorruptData as error:
                errors.append(str(error))
                warnings.append(f"{error}; falling back to the previous snapshot and the log")
                continue
            return state, replay, snapshot
        if errors:
            raise CorruptData("no valid snapshot: " + "; ".join(errors))
        if self._files.first_entry > 1:
            raise ConversionError(
                f"there is no snapshot, and {self._files.logs[0]} does not start at the first "
                "entry. If the snapshots are in another directory, pass the snapshot directory "
                "as the source and the log directory as --log-dir"
            )
        state = new_state("keeper", verify_digest=False)
        replay = Replay(state)
        replay.apply_snapshot([_EMPTY_HEADER, _EMPTY_ROOT])
        return state, replay, None


def _find_last_position(logs: Sequence[Path], index_max: float = math.inf) -> tuple[int, int]:
    """Return (term, index) of the last entry written, up to `index_max`; (0, 0) if there is none."""
    for log in reversed(logs):
        if last := deque((pos for pos in read_positions(log) if pos[1] <= index_max), maxlen=1):
            return last[0]
    return 0, 0


@contextmanager
def _translate_engine_errors() -> Iterator[None]:
    try:
        yield
    except EngineError as error:
        raise CorruptData(str(error)) from error
    except OverflowError as error:
        raise ConversionError(
            f"a value in the source data is out of range for ZooKeeper: {error}"
        ) from error


def find_raftkeeper_files(*directories: Path) -> ServerFiles | None:
    """Return RaftKeeper 2.x's files, or None. A snapshot with a gap in its object numbers is ignored."""
    found = _list_files(directories)
    objects: dict[tuple[int, int], dict[int, tuple[str, Path]]] = {}
    for path in found:
        if match := CPP_OBJECT.fullmatch(path.name):
            known = objects.setdefault((int(match[3]), int(match[2] or 0)), {})
            newest = max((match[1], path), known.get(int(match[4]), ("", path)))
            known[int(match[4])] = newest
    snapshots = [
        SnapshotFiles(index, term, tuple(parts[number][1] for number in sorted(parts)))
        for (index, term), parts in objects.items()
        if sorted(parts) == list(range(1, len(parts) + 1))
    ]
    logs = [(int(match[1]), path) for path in found if (match := CPP_SEGMENT.fullmatch(path.name))]
    markers = [path for path in found if path.name == _CPP_COMMITTED]
    committed = max(markers, key=lambda marker: marker.read_bytes()[::-1], default=None)
    return _group_files(snapshots, logs, committed)


def _list_files(directories: Iterable[Path]) -> list[Path]:
    paths = {path for directory in directories for path in directory.iterdir()}
    # The root of a volume has a lost+found, which only root can read.
    inner = [path.iterdir() for path in paths if path.is_dir() and path.name != LOST_FOUND]
    return sorted(filter(Path.is_file, paths.union(*inner)))


def _group_files(
    snapshots: list[SnapshotFiles], logs: list[tuple[int, Path]], committed: Path | None
) -> ServerFiles | None:
    if not snapshots and not logs:
        return None
    by_first: dict[int, Path] = {}
    for first, path in sorted(logs):
        other = by_first.setdefault(first, path)
        if not filecmp.cmp(other, path, shallow=False):
            raise ConversionError(
                f"{other} and {path} start at the same entry but differ; move the stale copy elsewhere"
            )
    newest_first = sorted(snapshots, key=lambda snapshot: snapshot.index, reverse=True)
    return ServerFiles(
        tuple(newest_first), tuple(by_first.values()), min(by_first, default=0), committed
    )

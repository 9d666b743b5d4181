"""The data of ClickHouse Keeper and of RaftKeeper 2.x (C++): the newest whole snapshot, and the log behind it.

Both keep snapshots and logs in folders whose names are configured, mostly side by side. So they are looked for in the
given folders and in those that are directly in them.
"""

import filecmp
import math
from collections import deque
from collections.abc import Iterable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Protocol

from raftkeeper._engine import EngineError, StateImport
from raftkeeper.migration.offline import (
    clickhouse_changelog,
    clickhouse_snapshot,
    raftkeeper_cpp_log,
    raftkeeper_cpp_snapshot,
)
from raftkeeper.migration.offline.clickhouse_changelog import read_changelogs
from raftkeeper.migration.offline.content import ConversionError, Damaged, Progress
from raftkeeper.migration.offline.keeper_replay import Replay
from raftkeeper.migration.offline.raftkeeper_cpp_log import read_last_committed, read_log
from raftkeeper.migration.offline.records import LogRequest, Record, SnapshotHeader, Znode
from raftkeeper.migration.offline.source import (
    Loaded,
    Position,
    Unchanged,
    new_state,
    reject_reserved,
)
from raftkeeper.server.system_paths import CONFIG, VIRTUAL
from raftkeeper.storage.foreign_data import (
    CLICKHOUSE_LOG,
    CLICKHOUSE_SNAPSHOT,
    CPP_OBJECT,
    CPP_SEGMENT,
)

_CPP_COMMITTED = "last_committed_index.bin"

_EMPTY_ROOT = Znode("/", b"", 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0)


@dataclass(frozen=True, slots=True)
class SnapshotFiles:
    """One snapshot. ClickHouse Keeper's is one file, and says its term inside."""

    index: int
    term: int
    files: tuple[Path, ...]


@dataclass(frozen=True, slots=True)
class ServerFiles:
    """What belongs together."""

    snapshots: tuple[SnapshotFiles, ...]
    """The newest first."""
    logs: tuple[Path, ...]
    """By their first entry."""
    first_entry: int
    """Of all logs, by their names."""
    committed: Path | None = None
    """RaftKeeper's note of the last entry that was committed."""

    @property
    def needed(self) -> int:
        """The entry of the newest snapshot. If that one is damaged, the log must reach it."""
        return self.snapshots[0].index if self.snapshots else 0


class _Reader(Protocol):
    """What differs between the two servers."""

    server: str
    first_zxid: int

    def snapshot(
        self, files: SnapshotFiles, remarks: list[str], progress: Progress
    ) -> Iterator[Record]: ...

    def positions(self, log: Path) -> Iterator[tuple[int, int]]: ...

    def log(
        self, files: ServerFiles, after: int, remarks: list[str], progress: Progress
    ) -> Iterator[LogRequest]: ...


class _ClickhouseReader:
    server = "ClickHouse Keeper"
    first_zxid = 1

    def snapshot(
        self, files: SnapshotFiles, remarks: list[str], progress: Progress
    ) -> Iterator[Record]:
        return clickhouse_snapshot.read_snapshot(files.files[0], progress)

    def positions(self, log: Path) -> Iterator[tuple[int, int]]:
        return clickhouse_changelog.read_positions(log)

    def log(
        self, files: ServerFiles, after: int, remarks: list[str], progress: Progress
    ) -> Iterator[LogRequest]:
        return read_changelogs(files.logs, after, remarks, needed=files.needed, progress=progress)


class _RaftkeeperReader:
    server = "RaftKeeper 2.x (C++)"
    first_zxid = 0

    def snapshot(
        self, files: SnapshotFiles, remarks: list[str], progress: Progress
    ) -> Iterator[Record]:
        yield from raftkeeper_cpp_snapshot.read_snapshot(
            files.files, files.index, files.term, progress
        )
        if not raftkeeper_cpp_snapshot.counts_its_objects(files.files[0]):
            remarks.append(
                f"{files.files[0]} does not say how many files its snapshot has, as before release 2.2: compare the"
                " number of znodes with that of the old server"
            )

    def positions(self, log: Path) -> Iterator[tuple[int, int]]:
        return raftkeeper_cpp_log.read_positions(log)

    def log(
        self, files: ServerFiles, after: int, remarks: list[str], progress: Progress
    ) -> Iterator[LogRequest]:
        last = read_last_committed(files.committed) if files.committed else None
        yield from read_log(files.logs, after, last, needed=files.needed, progress=progress)
        if last is None:
            return
        taken = max(last, files.needed)
        _, written = _find_last_position(self, files.logs)
        if written > taken:
            remarks.append(
                f"entries {taken + 1} to {written} are left out: {files.committed} does not call them committed."
                " Clients may have been told that they are; to keep them, start the old servers, stop them cleanly,"
                " and convert again"
            )


class KeeperSource:
    """One of the two, found in a folder."""

    def __init__(self, files: ServerFiles, reader: _Reader) -> None:
        self._files = files
        self._reader = reader
        folders = {path.parent for path in files.logs}
        folders |= {path.parent for snapshot in files.snapshots for path in snapshot.files}
        self.folders = tuple(sorted(folders))
        self._unchanged = Unchanged(self.folders)

    @classmethod
    def find(cls, folder: Path, log_folder: Path | None = None) -> "KeeperSource | None":
        """None where there are no such files."""
        folders = (folder, log_folder or folder)
        if clickhouse := find_clickhouse_files(*folders):
            return cls(clickhouse, _ClickhouseReader())
        raftkeeper = find_raftkeeper_files(*folders)
        return cls(raftkeeper, _RaftkeeperReader()) if raftkeeper else None

    @property
    def server(self) -> str:
        return self._reader.server

    @property
    def size(self) -> int:
        newest = [path for snapshot in self._files.snapshots[:1] for path in snapshot.files]
        return sum(path.stat().st_size for path in [*newest, *self._files.logs])

    @property
    def has_log(self) -> bool:
        """Whether it reaches the newest snapshot. Old logs may be left where the log was before."""
        logs, needed = self._files.logs, self._files.needed
        return bool(logs) and (not needed or _find_last_position(self._reader, logs)[1] >= needed)

    def load(self, progress: Progress, *, verify_digest: bool) -> Loaded:
        """Raises Damaged where the files do not make a whole state. Their digests are not compared."""
        remarks: list[str] = []
        state, replay, snapshot = self._load_snapshot(remarks, progress)
        after = snapshot.index if snapshot else 0
        requests = self._reader.log(self._files, after, remarks, progress)
        with _translated():
            replay.take_log(requests)
        state.zxid = max(state.zxid, 0)  # of a RaftKeeper that never had a client
        files = [*(snapshot.files if snapshot else ()), *self._files.logs]
        reject_reserved(state, (CONFIG, *VIRTUAL))
        try:
            state.finish()
        except EngineError as error:
            raise Damaged(f"{files[0]}: {error}") from error
        self._unchanged.check()
        return Loaded(
            state,
            files,
            remarks,
            keeps_sessions=False,
            position=self._find_position(replay),
            skipped=replay.skipped,
        )

    def _find_position(self, replay: Replay) -> Position:
        """Return the term and index of the last entry in the converted state.

        Zxids cannot be compared: RaftKeeper 2.x consumes one for each getACL or multiRead, on that member only.
        """
        files = self._files
        written = replayed = _find_last_position(self._reader, files.logs)
        if files.committed:
            committed = max(read_last_committed(files.committed), files.needed)
            if committed < written[1]:
                replayed = _find_last_position(self._reader, files.logs, committed)
        term, index = max(replayed, replay.snapshot_position, key=lambda position: position[1])
        # On a tie the longer log wins, so that its report lists the entries that were left out.
        return Position((term, index, *written), f"term {term}, log index {index}")

    def _new_replay(self, state: StateImport) -> Replay:
        return Replay(state, is_clickhouse=isinstance(self._reader, _ClickhouseReader))

    def _load_snapshot(
        self, remarks: list[str], progress: Progress
    ) -> tuple[StateImport, Replay, SnapshotFiles | None]:
        """The newest that is whole. The log may reach back to the one before."""
        for snapshot in self._files.snapshots:
            state = new_state("keeper", verify_digest=False)
            replay = self._new_replay(state)
            try:
                with _translated():
                    replay.take_snapshot(self._reader.snapshot(snapshot, remarks, progress))
            except Damaged as error:
                remarks.append(f"{error}; the snapshot before it and the log are used")
                continue
            return state, replay, snapshot
        if remarks:
            raise Damaged("no snapshot is whole: " + "; ".join(remarks))
        if self._files.first_entry > 1:
            raise ConversionError(
                f"{self._files.logs[0]} does not begin with the first entry, and there is no snapshot; if snapshots are"
                " in another folder, name that one, and this one with --log-dir"
            )
        state = new_state("keeper", verify_digest=False)
        replay = self._new_replay(state)
        replay.take_snapshot([SnapshotHeader(0, 0, self._reader.first_zxid - 1, 1), _EMPTY_ROOT])
        return state, replay, None


def _find_last_position(
    reader: _Reader, logs: Sequence[Path], index_max: float = math.inf
) -> tuple[int, int]:
    """Return (term, index) of the last entry written, up to `index_max`; (0, 0) if there is none."""
    for log in reversed(logs):
        if last := deque((at for at in reader.positions(log) if at[1] <= index_max), maxlen=1):
            return last[0]
    return 0, 0


@contextmanager
def _translated() -> Iterator[None]:
    """What the engine complains of, for whoever converts."""
    try:
        yield
    except EngineError as error:
        raise Damaged(str(error)) from error
    except OverflowError as error:
        raise ConversionError(f"a number is larger than ZooKeeper allows: {error}") from error


def find_clickhouse_files(*folders: Path) -> ServerFiles | None:
    """None where there are none. An empty file `tmp_NAME` says that the snapshot NAME is not finished."""
    found = _list_files(folders)
    snapshots = [
        SnapshotFiles(int(match[1]), 0, (path,))
        for path in found
        if (match := CLICKHOUSE_SNAPSHOT.fullmatch(path.name)) and not _is_unfinished(path)
    ]
    logs = [
        (int(match[1]), path)
        for path in found
        if (match := CLICKHOUSE_LOG.fullmatch(path.name)) and path.stat().st_size
    ]
    return _together(snapshots, logs, None)


def find_raftkeeper_files(*folders: Path) -> ServerFiles | None:
    """None where there are none. A snapshot without its first object, or with a gap, is left out."""
    found = _list_files(folders)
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
    notes = [path for path in found if path.name == _CPP_COMMITTED]
    committed = max(notes, key=lambda note: note.read_bytes()[::-1], default=None)
    return _together(snapshots, logs, committed)


def _list_files(folders: Iterable[Path]) -> list[Path]:
    def walk() -> Iterator[Path]:
        for path in (path for folder in folders for path in folder.iterdir()):
            if path.is_dir():
                yield from path.iterdir()
            else:
                yield path

    return sorted({path for path in walk() if path.is_file()})


def _is_unfinished(snapshot: Path) -> bool:
    marker = snapshot.with_name(f"tmp_{snapshot.name}")
    return marker.is_file() and marker.stat().st_size == 0


def _together(
    snapshots: list[SnapshotFiles], logs: list[tuple[int, Path]], committed: Path | None
) -> ServerFiles | None:
    if not snapshots and not logs:
        return None
    by_first: dict[int, Path] = {}
    for first, path in sorted(logs):
        other = by_first.setdefault(first, path)
        if not filecmp.cmp(other, path, shallow=False):
            raise ConversionError(
                f"{other} and {path} begin with the same entry and differ: one of them is a copy. Move the older away"
            )
    newest_first = sorted(snapshots, key=lambda snapshot: snapshot.index, reverse=True)
    return ServerFiles(
        tuple(newest_first), tuple(by_first.values()), min(by_first, default=0), committed
    )

"""Loads the znodes that a restore writes into a running ensemble: from a point in history, a deletion or a backup."""

from collections import defaultdict
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

from raftkeeper._engine import Replay
from raftkeeper.backup.loading import fetch_backup, read_snapshot
from raftkeeper.backup.local_engine import EngineClient
from raftkeeper.backup.repository import BackupError, Repository
from raftkeeper.backup.selection import time_taken
from raftkeeper.history.changes import replay_changes
from raftkeeper.history.deletions import DeletionFinder
from raftkeeper.history.model import Change, HistoryError, Point, ZxidRange, format_time
from raftkeeper.history.replay import Replayer, bases_until, rebuild, try_covering, work_directory
from raftkeeper.history.sources import MemberHistory, Source
from raftkeeper.progress import Progress, no_progress
from raftkeeper.protocol import wire
from raftkeeper.protocol.paths import ancestors_of, is_within, parent_of
from raftkeeper.protocol.plans import EnsembleRef
from raftkeeper.protocol.wire import ZnodeMetadata
from raftkeeper.transfer.findings import PathReport
from raftkeeper.transfer.reading import Dialect, TreeReader
from raftkeeper.transfer.subtree_merge import EarlierTree


@dataclass(frozen=True, slots=True)
class Earlier:
    """An earlier state of a subtree, and where it comes from."""

    path: str
    tree: EarlierTree
    origin: EnsembleRef
    zxid: int
    time_ms: int
    description: str
    """Completes the words "Restore PATH"."""


@contextmanager
def load_point(
    source: Source,
    path: str,
    point: Point | ZxidRange,
    work_dir: Path | None = None,
    progress: Progress = no_progress,
) -> Iterator[Earlier]:
    """Load a subtree as of a point, or only the znodes that the deletion in a range of zxids removed.

    Raises:
        OutsideWindow: No member retains `point`.
        HistoryError: The history cannot be read, or does not have the subtree or the deletion.
    """
    if isinstance(point, ZxidRange):
        with work_directory(work_dir) as directory:
            deleted = try_covering(
                source,
                [Point(zxid=point.before), Point(zxid=point.last)],
                lambda member: _load_deletion(member, path, point, directory, progress),
            )
        yield deleted
        return
    later = _LaterChanges()

    def follow(replayer: Replayer) -> None:
        later.clear()
        replayer.state.record_sequence_counters()
        for change in replay_changes(replayer, path):
            later.add(change)
        later.counters = replayer.state.take_sequence_counters()

    with work_directory(work_dir) as directory:
        state = rebuild(source, point, directory, progress, follow)
        try:
            client = EngineClient(read_snapshot(state.file, progress).engine)
        except BackupError as error:
            raise HistoryError(str(error)) from error
    _check_existed(client, path, f"at {point}")
    tree = EarlierTree(_read(client), None, later.modified, later.acls, later.counters)
    description = f"as of zxid {state.zxid:#x} ({format_time(state.time_ms)})"
    yield Earlier(path, tree, state.origin, state.zxid, state.time_ms, description)


@contextmanager
def load_backup(
    repository: Repository,
    name: str,
    path: str,
    work_dir: Path | None = None,
    progress: Progress = no_progress,
    *,
    sha256: str = "",
) -> Iterator[Earlier]:
    """Load a subtree from a backup. Raise BackupError or HistoryError if it is corrupt or lacks the subtree."""
    record = repository.record(name)
    with work_directory(work_dir) as directory:
        snapshot = fetch_backup(
            repository, name, directory / "snapshot", read_snapshot, progress, sha256=sha256
        )
    meta = snapshot.meta
    if not is_within(path, meta.subtree):
        raise HistoryError(f"backup {name} contains only the subtree {meta.subtree}, not {path}")
    taken = time_taken(record) if record else None
    time_ms = round(taken.timestamp() * 1000) if taken else meta.time_ms
    origin = EnsembleRef(meta.cluster_id.hex(), f"{repository.url}/{name}.snap")
    description = f"from the backup of {format_time(time_ms)} (zxid {meta.zxid:#x})"
    if record is not None and record.without_quorum:
        description += ", which was taken without a quorum"
    client = EngineClient(snapshot.engine)
    _check_existed(client, path, f"when backup {name} was taken")
    yield Earlier(path, EarlierTree(_read(client)), origin, meta.zxid, time_ms, description)


class _LaterChanges:
    """What happened to the znodes of an earlier state afterward."""

    def __init__(self) -> None:
        self.clear()

    def clear(self) -> None:
        self.modified: set[str] = set()
        self.acls: dict[str, set[bytes]] = defaultdict(set)
        self.counters: dict[str, int] = {}
        self._new: set[str] = set()
        """Live znodes that the earlier state lacks. They are ignored, so that a busy queue uses no memory."""

    def add(self, change: Change) -> None:
        path = change.path
        if change.operation == "create":
            if parent_of(path) not in self._new:
                self.modified.add(parent_of(path))
            (self.modified if path in self.acls else self._new).add(path)
        elif path in self._new:
            if change.operation == "delete":
                self._new.remove(path)
        elif change.operation == "delete":
            self.acls[path].add(change.deleted_acl)
        else:
            self.modified.add(path)

    def forget(self, path: str) -> None:
        self.modified.discard(path)
        self._new.discard(path)
        self.acls.pop(path, None)


class _SavedZnodes:
    """Znodes that were read at different times, as a `Reader`."""

    def __init__(self) -> None:
        self._saved: dict[str, tuple[ZnodeMetadata, bytes]] = {}
        self._children: dict[str, list[str]] = defaultdict(list)

    def __contains__(self, path: str) -> bool:
        return path in self._saved

    def save(self, state: Replay, path: str) -> bool:
        """Save a znode's current state. Return False if it does not exist."""
        if (found := state.read(path)) is None:
            return False
        data, acl, stat, owner, counter = found
        if path not in self._saved and path != "/":
            self._children[parent_of(path)].append(path.rpartition("/")[2])
        head = ZnodeMetadata(acl, wire.parse_stat(stat)._replace(owner=owner), counter)
        self._saved[path] = head, (b"\xff" * 4 if data is None else wire.buffer(data)) + stat
        return True

    async def heads(self, paths: Sequence[str]) -> list[ZnodeMetadata | int]:
        return [self._saved[path][0] for path in paths]

    async def contents(self, paths: Sequence[str], unreadable: PathReport) -> dict[str, bytes]:
        return {path: self._saved[path][1] for path in paths}

    async def names(self, paths: Sequence[str], unreadable: PathReport) -> dict[str, list[str]]:
        return {path: list(self._children.get(path, ())) for path in paths}


def _load_deletion(
    member: MemberHistory, path: str, zxids: ZxidRange, directory: Path, progress: Progress
) -> Earlier:
    """Find the deletes in one replay. In a second one, stop before each of them and save its znode."""
    finder = DeletionFinder(
        path, lambda group: (group.path, group.last.zxid) == (path, zxids.last), keeps_deletes=True
    )
    replayer = Replayer(member, member.bases[0], directory, progress)
    for change in replay_changes(replayer, path, Point(zxid=zxids.last)):
        finder.add(change)
    del replayer  # free the tree before the next one is loaded
    deletes = [one for group in finder.finish() for one in group.deletes if one.zxid > zxids.before]
    if not deletes:
        raise HistoryError(
            f"the history has no deletion of {path} at {zxids}, so nothing was changed",
            hint="use the command that `raftkeeper history PATH` prints",
        )
    base = bases_until(member, Point(zxid=zxids.before))[-1]
    replayer = Replayer(member, base, directory, progress)
    state, saved, later, selected = replayer.state, _SavedZnodes(), _LaterChanges(), set[str]()
    replayer.run(Point(zxid=zxids.before))
    state.record_sequence_counters()
    for delete in sorted(deletes, key=lambda one: one.zxid):
        for change in replay_changes(replayer, path, Point(zxid=delete.previous_zxid)):
            later.add(change)
        # A znode can be deleted twice, if an application recreates it meanwhile. Only the first had the lost data.
        if delete.path not in selected and saved.save(state, delete.path):
            selected.add(delete.path)
            later.forget(delete.path)
            for ancestor in ancestors_of(delete.path):
                if ancestor not in saved and saved.save(state, ancestor):
                    later.forget(ancestor)
    if not selected:
        raise HistoryError(f"{path} was created and deleted in one multi, so it cannot be restored")
    for change in replay_changes(replayer, path):
        later.add(change)
    tree = EarlierTree(saved, selected, later.modified, later.acls, state.take_sequence_counters())
    time_ms = min(one.time_ms for one in deletes)
    description = f"by undoing the deletion of {format_time(time_ms)} (zxids {zxids})"
    return Earlier(path, tree, member.origin, zxids.before, time_ms, description)


def _read(client: EngineClient) -> TreeReader:
    return TreeReader(client, Dialect(reveals_types=True))


def _check_existed(client: EngineClient, path: str, when: str) -> None:
    reply = client.call(wire.read_request(wire.EXISTS, path))
    if reply.error != wire.OK:
        raise HistoryError(
            f"{path} did not exist {when}, so nothing was changed",
            hint="`raftkeeper history PATH` shows when it was created and deleted",
        )
    if wire.parse_stat(reply.body).is_ephemeral:
        raise HistoryError(
            f"{path} was an ephemeral znode {when}, and ephemeral znodes cannot be restored"
        )

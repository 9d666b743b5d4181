"""Loads the znodes that a restore writes into a running ensemble: from a point in history, a deletion or a backup."""

from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path
from tempfile import TemporaryFile

from raftkeeper.backup.loading import fetch_backup, read_snapshot
from raftkeeper.backup.local_engine import EngineClient
from raftkeeper.backup.repository import BackupError, Repository
from raftkeeper.backup.selection import time_taken
from raftkeeper.history.changes import replay_changes
from raftkeeper.history.deleted_znodes import read_deleted
from raftkeeper.history.later_changes import LaterChanges
from raftkeeper.history.model import Earlier, HistoryError, Point, ZxidRange, format_time
from raftkeeper.history.replay import Replayer, rebuild, try_covering, work_directory
from raftkeeper.history.sources import MemberHistory, Source
from raftkeeper.process.progress import Progress, no_progress
from raftkeeper.protocol import wire
from raftkeeper.protocol.paths import is_within
from raftkeeper.protocol.plans import EnsembleRef
from raftkeeper.server.memory.system import release_free_memory
from raftkeeper.transfer.reading import Dialect, TreeReader
from raftkeeper.transfer.subtree_merge import EarlierTree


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
        with _load_deletion(source, path, point, work_dir, progress) as deleted:
            yield deleted
        return
    later, counters = LaterChanges(), dict[str, int]()

    def follow(replayer: Replayer) -> None:
        nonlocal later, counters
        later = LaterChanges()
        replayer.state.record_sequence_counters()
        for change in replay_changes(replayer, path):
            later.add(change)
        counters = replayer.state.take_sequence_counters()

    with work_directory(work_dir) as directory:
        state = rebuild(source, point, directory, progress, follow)
        try:
            client = EngineClient(read_snapshot(state.file, progress).engine)
        except BackupError as error:
            raise HistoryError(str(error)) from error
    _check_existed(client, path, f"at {point}")
    tree = EarlierTree(_read(client), None, later.modified, later.acls, counters)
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


@contextmanager
def _load_deletion(
    source: Source, path: str, zxids: ZxidRange, work_dir: Path | None, progress: Progress
) -> Iterator[Earlier]:
    def read_from(member: MemberHistory) -> Earlier:
        return read_deleted(member, path, zxids, file=file, directory=directory, progress=progress)

    with ExitStack() as opened:
        with work_directory(work_dir) as directory:
            # The file has no name, so it never outlives the process.
            file = opened.enter_context(TemporaryFile(dir=work_dir))
            points = [Point(zxid=zxids.before), Point(zxid=zxids.last)]
            earlier = try_covering(source, points, read_from)
            file.flush()
        release_free_memory()
        yield earlier


def _read(client: EngineClient) -> TreeReader:
    return TreeReader(client, Dialect(reveals_types=True))


def _check_existed(client: EngineClient, path: str, when: str) -> None:
    reply = client.call(wire.read_request(wire.EXISTS, path))
    if reply.error != wire.OK:
        raise HistoryError(
            f"{path} did not exist {when}",
            hint="`raftkeeper history PATH` shows when it was created and deleted",
        )
    if wire.parse_stat(reply.body).is_ephemeral:
        raise HistoryError(
            f"{path} was an ephemeral znode {when}, and ephemeral znodes cannot be restored"
        )

"""Subtree backups: extracting a subtree from a snapshot."""

import itertools
from collections.abc import Callable
from dataclasses import replace
from pathlib import Path

from raftkeeper._engine import Engine, Replay
from raftkeeper.backup.local_engine import EngineClient
from raftkeeper.backup.repository import BackupError
from raftkeeper.client.errors import ClientError
from raftkeeper.progress import Progress, no_progress
from raftkeeper.protocol import wire
from raftkeeper.protocol.system_paths import CONFIG, QUOTA, ZOOKEEPER
from raftkeeper.server.basics import limits
from raftkeeper.storage import SnapshotMeta
from raftkeeper.storage.files import RealFiles
from raftkeeper.storage.snapshots import SnapshotStore
from raftkeeper.transfer.preparation import check_path


def extract_subtree(
    engine: Engine, meta: SnapshotMeta, root: str, directory: Path, progress: Progress = no_progress
) -> Path:
    """Write a snapshot that contains only the subtree at `root` and its ancestors, and return its path.

    The other znodes are removed with ordinary delete requests, which advance the snapshot's index. That index no
    longer matches the ensemble's log. The result can be used as a backup, but not as the snapshot of an existing
    member.
    """
    try:
        check_path(root)
    except ClientError as error:
        raise BackupError(str(error)) from error
    client = EngineClient(engine)
    if client.call(wire.read_request(wire.EXISTS, root)).error != wire.OK:
        raise BackupError(f"znode {root} does not exist")
    deleted = itertools.count(1)
    parent = ""
    for name in root.split("/")[1:]:
        for other in _children(client, parent or "/"):
            path = f"{parent}/{other}"
            if other != name:
                _delete(client, path, lambda: progress("Excluding other znodes", next(deleted), 0))
        parent = f"{parent}/{name}"
    client.call(wire.request(wire.CLOSE_SESSION, b""))
    return write_snapshot(engine, replace(meta, subtree=root), directory, progress)


def write_snapshot(
    state: Engine | Replay, meta: SnapshotMeta, directory: Path, progress: Progress = no_progress
) -> Path:
    """Write a snapshot into a new directory and return its path. The index and zxid come from `state`."""
    index, zxid = state.snapshot_begin()
    meta = replace(meta, index=index, zxid=zxid)
    directory.mkdir()
    pieces = iter(lambda: state.snapshot_next(limits.SNAPSHOT_PIECE_BYTES), b"")
    SnapshotStore(RealFiles(), directory).begin(meta).write_all(pieces, progress)
    (file,) = directory.iterdir()
    return file


def _children(client: EngineClient, path: str) -> list[str]:
    return wire.parse_names(client.call(wire.read_request(wire.GET_CHILDREN, path)).body)


def _delete(client: EngineClient, root: str, on_deleted: Callable[[], None]) -> None:
    """Delete a subtree, children first, except for the built-in system znodes."""
    roots = [f"{root}/{name}" for name in _children(client, root)] if root == ZOOKEEPER else [root]
    pending = [path for path in roots if path not in {CONFIG, QUOTA}]
    while pending:
        path = pending[-1]
        error = client.call(wire.delete_request(path)).error
        if error == wire.NOT_EMPTY:
            pending += [f"{path}/{name}" for name in _children(client, path)]
        elif error in (wire.OK, wire.NO_NODE):
            pending.pop()
            on_deleted()
        else:
            raise BackupError(
                f"cannot exclude {path} from the backup: {wire.describe_error(error)}"
            )

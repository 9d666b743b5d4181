"""A part of a backup: a snapshot that is cut down to some znode, and a copy of that part into a running ensemble."""

import asyncio
from dataclasses import replace
from pathlib import Path
from typing import Any

from raftkeeper._engine import Engine
from raftkeeper.backup.local_engine import EngineClient
from raftkeeper.backup.repository import BackupError
from raftkeeper.client import wire
from raftkeeper.client.session import ConnectionLost, MigrationError, Server
from raftkeeper.migration.live.importer import connected_as_superuser
from raftkeeper.migration.live.preparation import check_path, copy_once
from raftkeeper.server import limits
from raftkeeper.server.system_paths import CONFIG, QUOTA, ZOOKEEPER
from raftkeeper.storage import SnapshotMeta, StorageOptions
from raftkeeper.storage.files import RealFiles
from raftkeeper.storage.snapshots import SnapshotStore

REACH_S = 30.0
"""How long the ensemble may take to give a session."""


def extract_subtree(engine: Engine, meta: SnapshotMeta, top: str, folder: Path) -> Path:
    """Writes a snapshot without the znodes beside `top` and its parents. All fields of the others stay.

    The engine deletes them as for a client, so entries are counted that no log has: the result is a backup, and
    nothing that a member could go on from.
    """
    try:
        check_path(top)
    except MigrationError as error:
        raise BackupError(str(error)) from error
    client = EngineClient(engine)
    if client.call(wire.read_request(wire.EXISTS, top)).error != wire.OK:
        raise BackupError(f"the ensemble has no znode {top}")
    parent = ""
    for name in top.split("/")[1:]:
        for other in _children(client, parent or "/"):
            path = f"{parent}/{other}"
            if other != name:
                _delete(client, path)
        parent = f"{parent}/{name}"
    client.call(wire.request(wire.CLOSE_SESSION, b""))
    index, zxid = engine.snapshot_begin()
    meta = replace(meta, index=index, zxid=zxid)
    folder.mkdir()
    job = SnapshotStore(RealFiles(), folder, StorageOptions()).begin(meta)
    while piece := engine.snapshot_next(limits.SNAPSHOT_PIECE_BYTES):
        job.add(piece)
    job.finish()
    (file,) = folder.iterdir()
    return file


def _children(client: EngineClient, path: str) -> list[str]:
    return wire.parse_names(client.call(wire.read_request(wire.GET_CHILDREN, path)).body)


def _delete(client: EngineClient, top: str) -> None:
    """Delete a subtree, children first, except for the znodes that every server has."""
    roots = [f"{top}/{name}" for name in _children(client, top)] if top == ZOOKEEPER else [top]
    waiting = [path for path in roots if path not in {CONFIG, QUOTA}]
    while waiting:
        path = waiting[-1]
        error = client.call(wire.delete_request(path)).error
        if error == wire.NOT_EMPTY:
            waiting += [f"{path}/{name}" for name in _children(client, path)]
        elif error in (wire.OK, wire.NO_NODE):
            waiting.pop()
        else:
            raise BackupError(f"{path} cannot be left out: {wire.explain(error)}")


def copy_into(engine: Engine, target: Server, top: str, *, overwrite: bool) -> dict[str, Any]:
    """The znodes of a backup into a running ensemble. BackupError when not all of them are there."""

    async def copy() -> dict[str, Any]:
        async with connected_as_superuser(target, REACH_S) as session:
            option = "" if overwrite else "--replace"
            findings = await copy_once(EngineClient(engine), session, top, option)
        if findings.unwritten:
            lines = findings.unwritten.lines()
            raise BackupError("not everything could be written:\n" + "\n".join(lines))
        return {
            "created": findings.created,
            "changed": findings.changed,
            "deleted": findings.deleted,
            "ephemerals_left_out": len(findings.ephemerals),
        }

    try:
        return asyncio.run(copy())
    except ConnectionLost as error:
        # No word of --replace: the next try asks for it, if this one has written something.
        raise BackupError("the connection was lost; begin again with the same command") from error
    except MigrationError as error:
        raise BackupError(str(error)) from error

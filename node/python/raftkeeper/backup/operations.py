"""Takes a backup, and restores one.

Taking: a consistent snapshot of one member is read whole before it counts, and is put in its place. Any member will do,
because a snapshot is the state at one zxid. A follower is asked first, so that the leader's disk is left alone.

Restoring: an empty folder becomes the first member of a new ensemble with that state. Everything is checked before the
folder is touched. The data lie beside it until they are whole: the identity comes last, so a node never starts on half
of it, and a second try begins anew.
"""

import hashlib
import os
import shutil
import time
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from datetime import UTC, datetime
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

from raftkeeper._engine import Engine, EngineError
from raftkeeper.backup.local_engine import empty_engine
from raftkeeper.backup.repository import (
    BackupError,
    BackupRecord,
    Repository,
    open_repository,
    read_records,
)
from raftkeeper.backup.subtree import copy_into, extract_subtree
from raftkeeper.client.admin import AdminClient, AdminError
from raftkeeper.client.session import Server
from raftkeeper.migration.offline.content import ConversionError
from raftkeeper.migration.offline.targets import REMAINS, check_empty
from raftkeeper.raft import Member, Membership
from raftkeeper.server.ensemble.bootstrap import FIRST_MEMBER_ID
from raftkeeper.server.state.forced_recovery import begin_in
from raftkeeper.server.state.recovered_state import load_state
from raftkeeper.storage import Identity, SnapshotMeta, StorageError
from raftkeeper.storage.files import RealFiles, opened
from raftkeeper.storage.identity import read_identity
from raftkeeper.storage.layout import IDENTITY
from raftkeeper.storage.snapshot_file import read_chunks

RETRY_S = 0.5
"""Between two rounds over the members, while none of them can give a snapshot."""

WORK_PREFIX = ".restore-"


@dataclass(frozen=True, slots=True)
class LoadedSnapshot:
    """What a snapshot's file holds, by reading all of it."""

    meta: SnapshotMeta
    engine: Engine
    """Holds the whole state of the snapshot."""

    @property
    def znodes(self) -> int:
        return int(self.engine.metrics()["znode_count"])


def create_backup(
    client: AdminClient,
    endpoints: tuple[str, ...],
    repository: Repository,
    *,
    name: str = "",
    timeout_s: float,
    work: Path | None = None,
    path: str = "/",
) -> BackupRecord:
    """Of this znode and all below it. Raises BackupError or AdminError; then the place has no new backup."""
    if name and repository.record(name) is not None:
        raise BackupError(f"there is a backup {name} at {repository.url} already")
    try:
        with TemporaryDirectory(prefix="raftkeeper-backup-", dir=work) as folder:
            file = Path(folder) / "snapshot"
            deadline = time.monotonic() + timeout_s
            while True:
                try:
                    status, fetched = _fetch_from_any(client, endpoints, file)
                    break
                except AdminError:
                    if time.monotonic() > deadline:
                        raise
                time.sleep(RETRY_S)
            content = read_snapshot(file)
            if path != "/":
                file = extract_subtree(content.engine, content.meta, path, Path(folder) / "part")
                content = read_snapshot(file)
                fetched = {"bytes": file.stat().st_size, "sha256": _sha256(file)}
            record = _describe(name, status, fetched, content, path)
            repository.store(record, file)
    except OSError as error:
        raise BackupError(
            f"{error.filename}: {error.strerror}; the snapshot is kept in --work-dir meanwhile"
        ) from error
    return record


def read_snapshot(file: Path) -> LoadedSnapshot:
    """Every checksum, and then every znode: the engine restores it as a node would."""
    files = RealFiles()
    engine = empty_engine()
    try:
        with opened(files, files.open(file)) as fd:
            parts = read_chunks(files, fd, file)
            meta = next(parts)
            assert isinstance(meta, SnapshotMeta)
            load_state(engine, _decompressed(parts))
    except OSError as error:
        raise BackupError(f"{file} cannot be read: {error.strerror}") from error
    except (StorageError, EngineError) as error:
        raise BackupError(f"this is no backup that could be restored: {error}") from error
    if (engine.applied_index, engine.last_zxid) != (meta.index, meta.zxid):
        raise BackupError(f"{file}: its head is of entry {meta.index}, its content of another")
    return LoadedSnapshot(meta, engine)


def _decompressed(parts: Iterator[SnapshotMeta | tuple[bytes, int]]) -> Iterator[bytes]:
    import zstandard

    decompressor = zstandard.ZstdDecompressor()
    for part in parts:
        assert not isinstance(part, SnapshotMeta)
        compressed, raw_length = part
        try:
            yield decompressor.decompress(compressed, max_output_size=raw_length)
        except zstandard.ZstdError as error:
            raise BackupError(f"a chunk of the snapshot does not decompress: {error}") from error


def _fetch_from_any(
    client: AdminClient, endpoints: tuple[str, ...], file: Path
) -> tuple[dict[str, Any], dict[str, Any]]:
    """The status of whoever gave it, and what was downloaded."""
    statuses = client.statuses()
    problems = {e: s for e, s in statuses.items() if isinstance(s, AdminError)}
    ready = {e: s for e, s in statuses.items() if isinstance(s, dict) and s["ready"]}
    # A follower first, and of those the one that knows most.
    for endpoint in sorted(ready, key=lambda e: (_leads(ready[e]), -ready[e]["applied_index"])):
        try:
            taken = client.take_snapshot(endpoint)
            return ready[endpoint], client.download(endpoint, str(taken["id"]), file)
        except AdminError as error:
            problems[endpoint] = error
    reasons = [f"{endpoint}: {problem}" for endpoint, problem in problems.items()]
    reasons += [f"{e} does not serve" for e in endpoints if e not in {*problems, *ready}]
    raise AdminError("no member gave a snapshot: " + "; ".join(reasons))


def _leads(status: dict[str, Any]) -> bool:
    return bool(status["leader_id"] == status["identity"]["member_id"])


def _describe(
    name: str, status: dict[str, Any], fetched: dict[str, Any], content: LoadedSnapshot, path: str
) -> BackupRecord:
    meta, now = content.meta, datetime.now(UTC)
    return BackupRecord(
        name=name or f"{now:%Y%m%dT%H%M%SZ}-{meta.index}-{meta.term}",
        index=meta.index,
        term=meta.term,
        zxid=meta.zxid,
        znodes=content.znodes,
        file_bytes=int(fetched["bytes"]),
        sha256=str(fetched["sha256"]),
        cluster_id=meta.cluster_id.hex(),
        taken_at=f"{now:%Y-%m-%dT%H:%M:%SZ}",
        member_id=int(status["identity"]["member_id"]),
        version=str(status["version"]),
        path=path,
    )


@dataclass(frozen=True, slots=True)
class RestoreTarget:
    """The member to be."""

    data_dir: Path
    address: str
    """host:port; '' for a node that will be alone."""
    zone: str = ""
    priority: int = 1


def restore_member(
    target: RestoreTarget,
    source: str,
    environment: Mapping[str, str],
    *,
    skip_if_used: bool = False,
) -> dict[str, Any]:
    """What was restored. BackupError when it was not; then there is no new member."""
    used = _identity_of(target.data_dir)
    if used is not None and skip_if_used and not used.is_waiting:
        return {"restored": False, "reason": f"{target.data_dir} holds data already"}
    if used is not None:
        raise BackupError(
            f"{target.data_dir} belongs to a member already; restore into an empty folder"
        )
    _check_free(target.data_dir)
    repository, name = find_backup(source, environment)
    with _work_folder(target.data_dir) as work:
        file = Path(work) / "snapshot"
        content = _fetch(repository, name, file)
        identity = Identity(os.urandom(16), FIRST_MEMBER_ID, os.urandom(16))
        znodes = content.znodes
        try:
            membership = _membership(content, identity, target)
            begin_in(target.data_dir, content.engine, identity, membership, content.meta.term)
        except (StorageError, EngineError) as error:
            raise BackupError(str(error)) from error
    return {
        "restored": True,
        "name": name,
        "index": content.meta.index,
        "term": content.meta.term,
        "zxid": content.meta.zxid,
        "znodes": znodes,
        "cluster_id": identity.cluster_id.hex(),
        "member_id": identity.member_id,
        "from_cluster_id": content.meta.cluster_id.hex(),
    }


def find_backup(
    source: str, environment: Mapping[str, str], *, strict: bool = False
) -> tuple[Repository, str]:
    """The one that is named, or the newest of a place that holds a whole tree. `strict`: as in `read_records`."""
    repository, name = open_repository(source, environment)
    if name:
        return repository, name
    part = ""
    for found, record in reversed(read_records(repository, strict=strict).items()):
        if record.path == "/":
            return repository, found
        if not part:
            part = f" of a whole ensemble; the newest of a part, {record.path}, is {repository.url}/{found}.snap"
    raise BackupError(f"there is no backup at {repository.url}{part}")


def restore_subtree(
    source: str, environment: Mapping[str, str], target: Server, path: str, *, overwrite: bool
) -> dict[str, Any]:
    """Copies a znode and all below it into a running ensemble. '' for all that the backup holds.

    BackupError when it is not all there.
    """
    repository, name = find_backup(source, environment, strict=overwrite)
    record = repository.record(name)
    held = record.path if record is not None else "/"
    path = path or held
    if not f"{path}/".startswith(f"{held.rstrip('/')}/"):
        raise BackupError(f"{name} holds only {held} and what is below it")
    with TemporaryDirectory(prefix="raftkeeper-restore-") as folder:
        content = _fetch(repository, name, Path(folder) / "snapshot")
        copied = copy_into(content.engine, target, path, overwrite=overwrite)
    return {"restored": True, "name": name, "path": path, **copied}


def _identity_of(data_dir: Path) -> Identity | None:
    try:
        return read_identity(RealFiles(), data_dir / IDENTITY)
    except StorageError as error:
        raise BackupError(str(error)) from error
    except OSError as error:
        raise BackupError(f"{data_dir} cannot be read: {error.strerror}") from error


def _check_free(data_dir: Path) -> None:
    """As for a conversion: nothing may be there but what a try has left that was cut short."""
    try:
        check_empty(data_dir, *REMAINS, *(path.name for path in data_dir.glob(f"{WORK_PREFIX}*")))
    except ConversionError as error:
        raise BackupError(str(error)) from error


def _work_folder(data_dir: Path) -> "TemporaryDirectory[str]":
    """On the same volume: it is the one that has room. Those of tries that were killed are removed, or
    an init container that is killed again and again would fill it.
    """
    try:
        data_dir.mkdir(mode=0o700, parents=True, exist_ok=True)
        for left in data_dir.glob(f"{WORK_PREFIX}*"):
            shutil.rmtree(left)
        return TemporaryDirectory(prefix=WORK_PREFIX, dir=data_dir)
    except OSError as error:
        raise BackupError(f"{data_dir} cannot be written: {error.strerror}") from error


def _fetch(repository: Repository, name: str, file: Path) -> LoadedSnapshot:
    """Into a file, checked against its record and by reading it whole."""
    record = repository.record(name)
    repository.fetch(name, file)
    if record is not None and _sha256(file) != record.sha256:
        raise BackupError(
            f"{repository.url}/{name}.snap is not what was backed up: its SHA-256 differs from the record"
        )
    content = read_snapshot(file)
    if record is not None and (record.index, record.znodes) != (content.meta.index, content.znodes):
        raise BackupError(f"{repository.url}/{name}.snap and its record do not belong together")
    return content


def _membership(content: LoadedSnapshot, identity: Identity, target: RestoreTarget) -> Membership:
    """This member alone. Ids that the backup's ensemble has given out are not given out again."""
    before = Membership.decode(content.meta.membership)
    me = Member(
        identity.member_id, identity.incarnation, target.address, target.zone, target.priority
    )
    return Membership.of([me.id], details=[me], next_id=before.next_id, level=before.level)


def _sha256(file: Path) -> str:
    with file.open("rb") as source:
        return hashlib.file_digest(source, "sha256").hexdigest()

"""Creating and restoring backups.

A backup is a snapshot from one member, fully verified before it is stored. Any member can provide
it, because a snapshot is the state at a single zxid. Followers are preferred, to keep the load off
the leader's disk.

A restore turns an empty directory into the first member of a new ensemble. It verifies the backup first, and writes
the identity file last. A node therefore never starts from a partial restore, and an interrupted restore can be
rerun.
"""

import errno
import itertools
import os
import shutil
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, replace
from datetime import UTC, datetime
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any, Self, TypeVar

from raftkeeper._engine import Engine, EngineError
from raftkeeper.backup.local_engine import empty_engine
from raftkeeper.backup.repository import BackupError, BackupRecord, Repository
from raftkeeper.backup.selection import find_backup
from raftkeeper.backup.subtree import extract_subtree
from raftkeeper.backup.verification import (
    BYTES_PER_ZNODE,
    VerifiedSnapshot,
    check_header,
    copy_without_secret,
    open_snapshot,
    verify_snapshot,
)
from raftkeeper.client.admin import AdminClient, AdminError
from raftkeeper.diagnostics.fanout import ACCESS_DENIED, probe
from raftkeeper.headroom.resource_checks import check_disk, check_memory, check_work_directory
from raftkeeper.progress import Progress, no_progress
from raftkeeper.protocol import admin_routes as routes
from raftkeeper.protocol.admin_models.ensemble import Status
from raftkeeper.protocol.admin_models.route import NoParameters
from raftkeeper.protocol.serving_state import Service, ServingState
from raftkeeper.raft import Member, Membership, MembershipTooNew
from raftkeeper.server.lifecycle.bootstrap import FIRST_MEMBER_ID
from raftkeeper.server.settings.config import Config
from raftkeeper.server.state.forced_recovery import begin_in
from raftkeeper.server.state.recovered_state import load_state
from raftkeeper.storage import Identity, SnapshotMeta, StorageError
from raftkeeper.storage.files import RealFiles, opened
from raftkeeper.storage.foreign_data import LEFTOVERS, check_empty
from raftkeeper.storage.identity import read_identity
from raftkeeper.storage.layout import IDENTITY
from raftkeeper.storage.snapshot_file import LOADING, compute_sha256, read_raw_bytes

_SOURCES = {state for state in ServingState if state.service > Service.NONE} | {
    ServingState.NO_QUORUM,
    ServingState.NO_LEASE,
    ServingState.DISK_STALLED,
}
"""The states in which a member's data can be backed up. A backup must remain possible without a quorum."""

_DISK_ERRORS = frozenset({errno.ENOSPC, errno.EDQUOT, errno.EFBIG, errno.EIO, errno.EROFS})
"""The errors of a download that cannot come from its socket."""

RETRY_S = 0.5
"""Delay before retrying when no member could provide a snapshot."""

STALLED_MS = 2_000
"""Time without progress in a member's snapshot, after which a new backup prefers the other members."""

WORK_PREFIX = ".restore-"


@dataclass(frozen=True, slots=True)
class LoadedSnapshot:
    """A snapshot that has been verified and loaded into memory."""

    meta: SnapshotMeta
    engine: Engine

    @property
    def znodes(self) -> int:
        return int(self.engine.metrics()["znode_count"])


SnapshotT = TypeVar("SnapshotT", LoadedSnapshot, VerifiedSnapshot)


def create_backup(
    client: AdminClient,
    repository: Repository,
    *,
    name: str = "",
    work_dir: Path | None = None,
    path: str = "/",
    progress: Progress = no_progress,
    warn: Callable[[str], None] = lambda _: None,
) -> BackupRecord:
    """Take a snapshot of the ensemble, verify it and store it.

    Args:
        client: The admin client. Failed snapshot requests are retried until its timeout expires.
        repository: Where to store the backup.
        name: The backup name. If empty, it is generated from the time, log index and term.
        work_dir: Where to keep the snapshot during verification. Defaults to the system's temporary directory.
        path: Root of the subtree to back up.
        progress: Receives progress reports.
        warn: Receives the reason for the first retry.

    Raises:
        AdminError: No member provided a snapshot.
        BackupError: The snapshot stalled, is corrupt or could not be stored. No backup was added.
        InsufficientResources: There is too little memory or disk space.
    """
    if name:
        repository.check_absent(name)
    with _temporary_snapshot(work_dir) as file:

        def check_room(size_bytes: int) -> None:
            check_work_directory(file.parent, 2 * size_bytes)  # the download and its copy
            if path == "/":  # The size of a subtree is unknown.
                repository.check_room(size_bytes)

        deadline = time.monotonic() + client.access.timeout_s
        for attempt in itertools.count():
            try:
                status = _fetch_from_any(client, file, path, check_room, progress)
                break
            except AdminError as error:
                if error.code in ACCESS_DENIED or time.monotonic() > deadline:
                    raise
                if attempt == 0:
                    # A wrong address or certificate authority would otherwise look like a slow snapshot.
                    warn(f"{error}; retrying for up to {client.access.timeout_s:g} s")
            time.sleep(RETRY_S)
        backup, record = prepare_backup(file, path, name, progress=progress)
        member_id = status["identity"]["member_id"]
        record = replace(record, member_id=member_id, version=status["version"])
        repository.store(record, backup, progress)
    return record


def reuse_backup(
    client: AdminClient,
    repository: Repository,
    name: str,
    *,
    path: str,
    work_dir: Path | None,
    progress: Progress = no_progress,
) -> BackupRecord | None:
    """Verify and return the backup `name`. Return None unless it exists, and is of this ensemble and `path`.

    Raises:
        BackupError: The backup is unreadable or corrupt.
    """
    record = repository.record(name)
    if record is None or record.path != path or not repository.has_snapshot(name):
        return None
    statuses = [
        one for one in probe(client.access, routes.STATUS).values() if isinstance(one, dict)
    ]
    if record.cluster_id not in {status["identity"]["cluster_id"] for status in statuses}:
        return None
    check_memory(record.znodes * BYTES_PER_ZNODE)
    with _temporary_snapshot(work_dir) as file:
        fetch_backup(repository, name, file, verify_snapshot, progress)
    return record


def prepare_backup(
    file: Path,
    path: str,
    name: str,
    *,
    taken_ms: int | None = None,
    progress: Progress = no_progress,
) -> tuple[Path, BackupRecord]:
    """Verify a snapshot in a temporary directory, remove its session secret, and reduce it to the subtree at `path`.

    The backup is dated `taken_ms`, or now by default.

    Returns:
        The file to store, and its record without the member's ID and version.

    Raises:
        BackupError: The snapshot is corrupt, or `path` does not exist in it.
    """

    def preparing(stage: str, done: int, total: int) -> None:
        # The member has reported stages of the same names, and a repeated stage would not count as progress.
        progress(f"Backup: {stage.lower()}", done, total)

    original = file
    check_work_directory(original.parent, original.stat().st_size)
    file = copy_without_secret(original, original.parent / "backup", preparing)
    original.unlink()
    if path != "/":
        file = _reduce_to_subtree(file, path, progress)
    snapshot = verify_snapshot(file, preparing)
    meta = snapshot.meta
    taken = datetime.now(UTC) if taken_ms is None else datetime.fromtimestamp(taken_ms / 1000, UTC)
    return file, BackupRecord(
        name=name or f"{taken:%Y%m%dT%H%M%SZ}-{meta.index}-{meta.term}",
        index=meta.index,
        term=meta.term,
        zxid=meta.zxid,
        znodes=snapshot.znodes,
        file_bytes=file.stat().st_size,
        sha256=_sha256(file, preparing),
        cluster_id=meta.cluster_id.hex(),
        taken_at=f"{taken:%Y-%m-%dT%H:%M:%SZ}",
        path=path,
    )


def _reduce_to_subtree(file: Path, path: str, progress: Progress) -> Path:
    """Replace a snapshot with one of the subtree at `path`, and return its path. This loads the whole tree."""
    snapshot = read_snapshot(file, progress)
    file.unlink()  # make room for the result
    try:
        return extract_subtree(
            snapshot.engine, snapshot.meta, path, file.parent / "subtree", progress
        )
    except StorageError as error:
        raise BackupError(str(error)) from error


def read_snapshot(file: Path, progress: Progress = no_progress) -> LoadedSnapshot:
    """Verify a snapshot's checksums and load it into an engine, as a node would.

    Raises:
        BackupError: The file is unreadable or corrupt.
        InsufficientResources: The tree does not fit in memory.
    """
    files = RealFiles()
    engine = empty_engine()
    with open_snapshot(file, progress, LOADING) as (meta, chunks):
        with opened(files, files.open(file)) as fd:
            check_memory(read_raw_bytes(files, fd))
        load_state(engine, chunks, progress=progress)
    check_header(file, meta, engine.applied_index, engine.last_zxid)
    return LoadedSnapshot(meta, engine)


@contextmanager
def _temporary_snapshot(work_dir: Path | None) -> Iterator[Path]:
    try:
        with TemporaryDirectory(prefix="raftkeeper-backup-", dir=work_dir) as directory:
            yield Path(directory) / "snapshot"
    except OSError as error:
        raise BackupError(
            f"{error.filename or 'temporary file'}: {error.strerror or error}; use --work-dir to choose "
            "another directory for the temporary snapshot"
        ) from error


def _fetch_from_any(
    client: AdminClient,
    file: Path,
    path: str,
    check_room: Callable[[int], None],
    progress: Progress,
) -> Status:
    """Download a new snapshot from the best member that has one. Return that member's status."""
    progress("Requesting a snapshot", 0, 0)
    statuses = probe(client.access, routes.STATUS)
    problems = {e: s for e, s in statuses.items() if isinstance(s, AdminError)}
    ready = {e: s for e, s in statuses.items() if isinstance(s, dict) and is_source(s)}
    for endpoint in sorted(ready, key=lambda e: _rank_as_source(ready[e])):
        try:
            memory = ready[endpoint]["memory"]
            tree_bytes = memory["tree_bytes"]
            # Only the extraction of a subtree loads the tree.
            check_memory(memory["znodes"] * BYTES_PER_ZNODE if path == "/" else tree_bytes)
            if earlier := client.call(endpoint, routes.SNAPSHOTS, NoParameters())["snapshots"]:
                check_room(min(earlier[0]["bytes"], tree_bytes))  # The tree may have shrunk.
            _fetch_new_snapshot(client, endpoint, file, check_room, progress)
            return ready[endpoint]
        except AdminError as error:
            if error.code in ACCESS_DENIED:
                raise  # A reader's token may ask for the status, but not for a snapshot.
            if isinstance(cause := error.__cause__, OSError) and cause.errno in _DISK_ERRORS:
                # The fault is on this host, so another member's snapshot would be wasted too.
                raise BackupError(
                    f"cannot write to {file.parent}: {cause.strerror}; choose another directory with --work-dir"
                ) from error
            problems[endpoint] = error
    reasons = [f"{endpoint}: {problem}" for endpoint, problem in problems.items()]
    reasons += [f"{e} is not ready" for e in statuses if e not in {*problems, *ready}]
    hint = next((problem.hint for problem in problems.values() if problem.hint), "")
    raise AdminError("no member provided a snapshot: " + "; ".join(reasons), hint=hint)


def _fetch_new_snapshot(
    client: AdminClient,
    endpoint: str,
    file: Path,
    check_room: Callable[[int], None],
    progress: Progress,
) -> None:
    """Take and download a snapshot. Raise AdminError if another member may be asked, and otherwise BackupError."""
    try:
        taken = client.take_snapshot(endpoint, progress)
        check_room(taken["bytes"])
        client.download(endpoint, taken["id"], file, progress)
    except AdminError as error:
        if not error.is_stall:
            raise
        # The work continues. If overload has stalled it, snapshots on the other members could stall a majority.
        raise BackupError(
            f"stopped waiting for {endpoint}: {error}; check that member's disk and CPU. No other member was "
            "asked for a snapshot; the next backup prefers them while this one's snapshot is stalled"
        ) from error


def is_source(status: Status) -> bool:
    """Return whether a member's data may be backed up."""
    # Under overload, every member may be behind, and a backup must remain possible. One that is catching up after a
    # start or with a snapshot is left out, because its state may be much older than one that it has already served.
    return status["state"] in _SOURCES or status["fallen_behind"]


def _rank_as_source(status: Status) -> tuple[bool, bool, bool, int]:
    """Return a sort key that prefers serving members, which are current.

    It then prefers those without a stalled snapshot, then serving followers, then newer state.
    """
    is_leader = status["leader_id"] == status["identity"]["member_id"]
    snapshot = status["snapshot"]
    is_stalled = snapshot["running"] and snapshot["progress"]["idle_ms"] >= STALLED_MS
    return not status["ready"], is_stalled, status["ready"] and is_leader, -status["applied_index"]


@dataclass(frozen=True, slots=True)
class RestoreTarget:
    """The data directory and settings of the first member of the new ensemble that a restore creates."""

    data_dir: Path
    address: str
    """The peer address as host:port, or '' for a standalone node."""
    zone: str = ""
    priority: int = 1

    @classmethod
    def of(cls, settings: Config, data_dir: Path, address: str) -> Self:
        """Build a restore target from `settings`. If set, `address` overrides the settings."""
        return cls(
            data_dir,
            address or (settings.peer_address if settings.has_peer_port else ""),
            settings.ensemble.zone,
            settings.ensemble.priority,
        )


def restore_member(
    target: RestoreTarget,
    source: str,
    *,
    skip_if_used: bool = False,
    cluster_id: str = "",
    sha256: str = "",
    dry_run: bool = False,
    work_dir: Path | None = None,
    progress: Progress = no_progress,
) -> dict[str, Any]:
    """Restore a backup into an empty data directory, as the first member of a new ensemble.

    Args:
        target: The member to create.
        source: URL of a backup, or of a repository to use its newest full backup.
        skip_if_used: Do nothing, instead of failing, if the directory already belongs to a member.
        cluster_id: The ensemble whose newest backup to use, if the repository has several.
        sha256: The checksum that the backup must have, or ''.
        dry_run: Only select the backup, and check its cluster ID and checksum.
        work_dir: Where a dry run reads a backup that has no metadata record.
        progress: Receives progress reports.

    Returns:
        A JSON-serializable summary. Its `restored` key is False if the restore was skipped.

    Raises:
        BackupError: The restore failed, and no member was created.
    """
    existing = _read_identity(target.data_dir)
    if existing is not None and skip_if_used and not existing.is_waiting:
        return {"restored": False, "reason": f"{target.data_dir} already contains data"}
    check_unused(target.data_dir)
    repository, name = find_backup(source, cluster_id=cluster_id)
    selected = {"name": name, "location": f"{repository.url}/{name}.snap"}

    def check_origin(found: str, znodes: int) -> dict[str, Any]:
        if not found.startswith(cluster_id.lower()):
            raise BackupError(f"backup {name} is of ensemble {found}, not {cluster_id}")
        return {"from_cluster_id": found, "znodes": znodes}

    if dry_run:
        if (record := repository.record(name)) and repository.has_snapshot(name):
            _check_sha256(selected["location"], record.sha256, sha256)
            origin = check_origin(record.cluster_id, record.znodes)
        else:
            with _temporary_snapshot(work_dir) as file:
                snapshot = fetch_backup(
                    repository, name, file, read_snapshot, progress, sha256=sha256
                )
            origin = check_origin(snapshot.meta.cluster_id.hex(), snapshot.znodes)
        return {"restored": False, **selected, **origin, "reason": "dry run"}
    with _work_directory(target.data_dir) as work:
        # The download is kept until the member's own snapshot is written.
        check_disk(target.data_dir, 2 * repository.size(name))
        snapshot = fetch_backup(
            repository, name, Path(work) / "snapshot", read_snapshot, progress, sha256=sha256
        )
        check_origin(snapshot.meta.cluster_id.hex(), snapshot.znodes)
        created = create_member(target, snapshot, progress) | {"path": snapshot.meta.subtree}
    return {"restored": True, **selected, **created}


def check_unused(data_dir: Path) -> None:
    """Raise BackupError unless a member can be restored into the directory."""
    if _read_identity(data_dir) is not None:
        raise BackupError(
            f"{data_dir} already belongs to a member; restore into an empty directory"
        )
    try:
        check_empty(data_dir, *LEFTOVERS, *(path.name for path in data_dir.glob(f"{WORK_PREFIX}*")))
    except StorageError as error:
        raise BackupError(str(error)) from error


def create_member(
    target: RestoreTarget, snapshot: LoadedSnapshot, progress: Progress
) -> dict[str, Any]:
    """Write a snapshot into an unused directory as the first member of a new ensemble, and return a summary.

    Raises:
        BackupError: The directory cannot be written.
    """
    identity = Identity(os.urandom(16), FIRST_MEMBER_ID, os.urandom(16))
    znodes = snapshot.znodes
    try:
        membership = _membership(snapshot, identity, target)
        begin_in(
            target.data_dir,
            snapshot.engine,
            identity,
            membership,
            snapshot.meta.term,
            progress=progress,
        )
    except (StorageError, EngineError) as error:
        raise BackupError(str(error)) from error
    return {
        "index": snapshot.meta.index,
        "term": snapshot.meta.term,
        "zxid": snapshot.meta.zxid,
        "znodes": znodes,
        "cluster_id": identity.cluster_id.hex(),
        "member_id": identity.member_id,
        "from_cluster_id": snapshot.meta.cluster_id.hex(),
    }


def _read_identity(data_dir: Path) -> Identity | None:
    try:
        return read_identity(RealFiles(), data_dir / IDENTITY)
    except StorageError as error:
        raise BackupError(str(error)) from error
    except OSError as error:
        raise BackupError(f"cannot read {data_dir}: {error.strerror}") from error


def _work_directory(data_dir: Path) -> "TemporaryDirectory[str]":
    """Create a temporary directory on the data volume, which must have room for the snapshot anyway.

    Leftovers of interrupted restores are removed first, so that a crash-looping init container
    cannot fill the volume.
    """
    try:
        data_dir.mkdir(mode=0o700, parents=True, exist_ok=True)
        for leftover in data_dir.glob(f"{WORK_PREFIX}*"):
            shutil.rmtree(leftover)
        return TemporaryDirectory(prefix=WORK_PREFIX, dir=data_dir)
    except OSError as error:
        raise BackupError(f"cannot write to {data_dir}: {error.strerror}") from error


def fetch_backup(
    repository: Repository,
    name: str,
    file: Path,
    read: Callable[[Path, Progress], SnapshotT],
    progress: Progress,
    *,
    sha256: str = "",
) -> SnapshotT:
    """Download a backup to `file`, verify it against its metadata record and any `sha256`, and pass it to `read`."""
    record = repository.record(name)
    check_work_directory(file.parent, repository.size(name))
    repository.fetch(name, file, progress)
    _check_sha256(f"{repository.url}/{name}.snap", found := _sha256(file, progress), sha256)
    if record is not None and found != record.sha256:
        raise BackupError(
            f"corrupt backup: the SHA-256 of {repository.url}/{name}.snap does not match its metadata file: "
            f"found {found}, expected {record.sha256}"
        )
    snapshot = read(file, progress)
    if record is not None and (record.index, record.znodes) != (
        snapshot.meta.index,
        snapshot.znodes,
    ):
        raise BackupError(
            f"{repository.url}/{name}.snap does not match its metadata file: "
            f"found index {snapshot.meta.index} and {snapshot.znodes} znodes, "
            f"expected index {record.index} and {record.znodes} znodes"
        )
    return snapshot


def _membership(snapshot: LoadedSnapshot, identity: Identity, target: RestoreTarget) -> Membership:
    """Build the restored member's single-voter membership, keeping the backup's next member ID and feature level."""
    me = Member(
        identity.member_id, identity.incarnation, target.address, target.zone, target.priority
    )
    try:
        before = Membership.decode(snapshot.meta.membership)
        return Membership.of([me.id], details=[me], next_id=before.next_id, level=before.level)
    except (ValueError, TypeError, RecursionError, MembershipTooNew) as error:
        raise BackupError(f"cannot use the membership in the backup's header: {error}") from error


def _check_sha256(url: str, found: str, expected: str) -> None:
    if expected.lower() not in {"", found}:
        raise BackupError(
            f"{url} was replaced or is corrupt: its SHA-256 is {found}, expected {expected}"
        )


def _sha256(file: Path, progress: Progress) -> str:
    with file.open("rb") as source:
        return compute_sha256(source, progress)

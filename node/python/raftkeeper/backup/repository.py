"""Backup repositories: a directory, or a prefix in an object store.

A backup consists of two files:

    20261123T190000Z-42-3.snap        the snapshot
    20261123T190000Z-42-3.snap.json   the record, which holds its metadata

The record is written first and deleted last. It reserves the name for one ensemble, which the snapshot cannot do,
because a large upload is not conditional. A backup is listed only if it has both files. Backups are
ordered by the time in their records, not by name. A backup's name is that of its files, which users may rename.
"""

import io
import json
import re
import secrets
import sys
from collections.abc import Iterable, Iterator
from contextlib import contextmanager, suppress
from dataclasses import asdict, dataclass
from functools import partial
from pathlib import Path
from typing import Any, BinaryIO, Protocol
from urllib.parse import unquote, urlsplit

from raftkeeper.backup.object_store import SCHEMES, Bucket, ObjectStoreError
from raftkeeper.headroom.resource_checks import check_disk
from raftkeeper.private_files import create_private
from raftkeeper.progress import Progress, no_progress
from raftkeeper.storage.files import RealFiles, UnsupportedFileSystem, sync_to_disk
from raftkeeper.writeback import write_paced

SNAPSHOT, RECORD = ".snap", ".snap.json"

RECORD_VERSION = 1

COPY_BUFFER_BYTES = 1024 * 1024

FILE_MODE = 0o640
"""The group may read a backup, because a restore pod can have another UID than the Job that wrote it."""

_NAME = re.compile(r"[A-Za-z0-9][A-Za-z0-9._-]{0,200}")


class BackupError(Exception):
    """A backup operation failed. The message is written for the user."""


class CorruptRecord(BackupError):
    """A backup's metadata record cannot be parsed. Retrying does not help."""


@dataclass(frozen=True, slots=True)
class BackupRecord:
    """The metadata of a backup."""

    name: str
    index: int
    """Index of the last log entry that the backup includes."""
    term: int
    zxid: int
    znodes: int
    file_bytes: int
    sha256: str
    cluster_id: str
    taken_at: str
    """Creation time in UTC, such as 2026-11-23T19:00:00Z."""
    member_id: int = 0
    """The member that took the snapshot."""
    version: str = ""
    """The RaftKeeper version of the member that took the snapshot."""
    path: str = "/"
    """Root of the subtree that the backup contains."""

    def as_json(self) -> dict[str, Any]:
        fields = asdict(self)
        file_bytes = fields.pop("file_bytes")
        return {"record": RECORD_VERSION, **fields, "bytes": file_bytes}

    def encode(self) -> bytes:
        return json.dumps(self.as_json(), indent=2).encode() + b"\n"

    @classmethod
    def decode(cls, data: bytes, name: str, location: str) -> "BackupRecord":
        """Parse the record file of the backup `name`, which is at `location`.

        Raises:
            CorruptRecord: The file is malformed.
            BackupError: The record has an unsupported version.
        """
        try:
            fields = json.loads(data)
            if (version := fields.pop("record")) != RECORD_VERSION:
                raise BackupError(
                    f"{location} has unsupported record version {version}, expected {RECORD_VERSION}; "
                    "use a newer RaftKeeper release"
                )
            record = cls(file_bytes=fields.pop("bytes"), **{**fields, "name": name})
            for field, kind in cls.__annotations__.items():
                if not isinstance(getattr(record, field), kind):
                    raise TypeError(f"{field} must have the type {kind.__name__}")
        except (ValueError, TypeError, KeyError, AttributeError) as error:
            problem = f"the field {error} is missing" if isinstance(error, KeyError) else error
            raise CorruptRecord(
                f"{location} is not a valid backup record: {problem}. To restore this backup, "
                "move this metadata file elsewhere and pass the path of the .snap file"
            ) from error
        return record


class Repository(Protocol):
    """A location that stores backups. Every method raises BackupError on failure."""

    url: str

    def names(self) -> list[str]:
        """Return the names of the complete backups, sorted alphabetically."""

    def record(self, name: str) -> BackupRecord | None:
        """Return a backup's metadata record, or None if it does not exist."""

    def size(self, name: str) -> int:
        """Return the number of bytes in a backup's snapshot file."""

    def fetch(self, name: str, target: Path, progress: Progress = no_progress) -> None:
        """Copy a backup's snapshot to `target` without verifying it."""

    def has_snapshot(self, name: str) -> bool:
        """Return whether a backup's snapshot file exists."""

    def delete(self, name: str) -> None:
        """Delete a backup if it exists."""

    def _write_record(self, record: BackupRecord, *, overwrite: bool) -> bool:
        """Write a record atomically. Return False if it exists and must not be overwritten."""

    def _create_snapshot(self, name: str, file: Path, progress: Progress) -> bool:
        """Write a snapshot file atomically. Return False if it exists."""

    def check_room(self, size_bytes: int) -> None:
        """Raise InsufficientResources if the location is known to have no room for a backup of this size."""
        return

    def check_absent(self, name: str) -> None:
        """Fail if a backup of this name exists."""
        self.record(name)  # unlike the HEAD request below, this reports why a store denies access
        if self.has_snapshot(name):
            raise BackupError(f"backup {name} already exists in {self.url}")

    def store(self, record: BackupRecord, file: Path, progress: Progress = no_progress) -> None:
        """Store a backup durably under an unused name, or the name of the same ensemble's interrupted attempt."""
        name, other = record.name, None
        self.check_absent(name)
        if not self._write_record(record, overwrite=False):
            other = self.record(name)
            self.check_absent(name)
            if other is None or other.cluster_id != record.cluster_id:
                raise BackupError(
                    f"another ensemble has already started backup {name} in {self.url}; choose another name"
                )
            self._write_record(record, overwrite=True)
        if not self._create_snapshot(name, file, progress):
            if other is not None and self.record(name) == record:  # it was not interrupted
                self._write_record(other, overwrite=True)
            raise BackupError(f"another process has already stored backup {name} in {self.url}")
        if self.record(name) != record:  # a concurrent attempt took this one for interrupted
            self._write_record(record, overwrite=True)


def open_repository(url: str) -> tuple[Repository, str]:
    """Open the repository that a URL or local path refers to.

    Returns:
        The repository, and the backup name if the URL ends in NAME.snap (otherwise '').

    Raises:
        BackupError: The URL is invalid, or the object store is misconfigured.
    """
    parts = urlsplit(url)
    if parts.scheme in SCHEMES:
        bucket, _, path = url.partition("://")[2].partition("/")
        if not bucket:
            raise BackupError(f"{url!r} has no bucket; expected {parts.scheme}://bucket/prefix")
        if "@" in bucket:
            raise BackupError("a backup location cannot contain credentials; use the environment")
        prefix, name = _split_name(path.strip("/"))
        with _object_store_errors():
            return ObjectStoreRepository(Bucket(parts.scheme, bucket), prefix.strip("/")), name
    if parts.scheme not in {"", "file"} or (parts.scheme == "file" and parts.netloc):
        raise BackupError(
            f"unsupported backup location {url!r}; expected a directory, file:///directory, "
            "s3://bucket/prefix, gs://bucket/prefix or az://container/prefix"
        )
    directory, name = _split_name(unquote(parts.path) if parts.scheme else url)
    return DirectoryRepository(Path(directory or ".").absolute()), name


def read_records(repository: Repository, *, strict: bool = False) -> dict[str, BackupRecord]:
    """Return the records of all complete backups by name, oldest first.

    Args:
        repository: The repository to list.
        strict: Raise CorruptRecord for a corrupt record, instead of skipping it with a warning. Use this when falling
            back to an older backup would overwrite live data.
    """
    records = []
    for name in repository.names():
        try:
            if record := repository.record(name):
                records.append((name, record))
        except CorruptRecord as error:
            if strict:
                raise
            print(
                f"raftkeeper: skipping {name}, which may be the newest backup: {error}",
                file=sys.stderr,
            )
    return dict(sorted(records, key=lambda pair: (pair[1].taken_at, pair[1].index)))


def check_name(name: str) -> str:
    """Return `name`, or raise BackupError if it is not a valid backup name."""
    if not _NAME.fullmatch(name):
        raise BackupError(
            f"invalid backup name {name!r}: use letters, digits, '.', '-' and '_', starting with a letter or digit"
        )
    return name


class DirectoryRepository(Repository):
    """A repository in a local directory, which is created by the first backup."""

    def __init__(self, directory: Path) -> None:
        self._has_warned = False
        self._directory = directory
        self.url = directory.as_uri()

    def check_room(self, size_bytes: int) -> None:
        check_disk(
            self._directory, size_bytes, "enlarge the volume, or run `raftkeeper backup prune`"
        )

    def names(self) -> list[str]:
        try:
            return _complete_backups(path.name for path in self._directory.iterdir())
        except FileNotFoundError:
            return []
        except OSError as error:
            raise BackupError(f"cannot read {self._directory}: {error.strerror}") from error

    def record(self, name: str) -> BackupRecord | None:
        path = self._directory / f"{name}{RECORD}"
        try:
            return BackupRecord.decode(path.read_bytes(), name, str(path))
        except FileNotFoundError:
            return None
        except OSError as error:
            raise BackupError(f"cannot read {path}: {error.strerror}") from error

    def size(self, name: str) -> int:
        try:
            return (self._directory / f"{name}{SNAPSHOT}").stat().st_size
        except OSError as error:
            raise BackupError(f"cannot read {error.filename}: {error.strerror}") from error

    def fetch(self, name: str, target: Path, progress: Progress = no_progress) -> None:
        path = self._directory / f"{name}{SNAPSHOT}"
        try:
            with path.open("rb") as source, target.open("wb") as copy:
                _copy(source, copy, progress)
        except OSError as error:
            raise BackupError(f"cannot copy {path} to {target}: {error.strerror}") from error

    def has_snapshot(self, name: str) -> bool:
        with self._translate_errors():
            return (self._directory / f"{name}{SNAPSHOT}").exists()

    def delete(self, name: str) -> None:
        with self._translate_errors(), suppress(FileNotFoundError):  # there may be no directory
            for suffix in (SNAPSHOT, RECORD):
                (self._directory / f"{name}{suffix}").unlink(missing_ok=True)
                self._sync_directory(self._directory)

    def _write_record(self, record: BackupRecord, *, overwrite: bool) -> bool:
        with self._translate_errors():
            for directory in (*reversed(self._directory.parents), self._directory):
                if not directory.exists():
                    directory.mkdir(exist_ok=True)
                    self._sync_directory(directory.parent)
            content = io.BytesIO(record.encode())
            return self._write_atomically(record.name + RECORD, content, overwrite=overwrite)

    def _create_snapshot(self, name: str, file: Path, progress: Progress) -> bool:
        with self._translate_errors(), file.open("rb") as source:
            for leftover in self._directory.glob(f"{name}{SNAPSHOT}~*"):
                leftover.unlink(missing_ok=True)
            return self._write_atomically(
                name + SNAPSHOT, source, overwrite=False, progress=progress
            )

    def _write_atomically(
        self, file_name: str, source: BinaryIO, *, overwrite: bool, progress: Progress = no_progress
    ) -> bool:
        path = self._directory / file_name
        temporary = path.with_name(f"{file_name}~{secrets.token_hex(8)}")
        try:
            with create_private(temporary, FILE_MODE) as copy:
                _copy(source, copy, progress)
                copy.flush()
                sync_to_disk(copy.fileno())
            try:
                path.hardlink_to(temporary)
            except OSError as error:  # the file exists, or the file system has no hard links
                if not overwrite and (isinstance(error, FileExistsError) or path.exists()):
                    return False
                temporary.replace(path)
        finally:
            temporary.unlink(missing_ok=True)
        self._sync_directory(self._directory)
        return True

    @contextmanager
    def _translate_errors(self) -> Iterator[None]:
        try:
            yield
        except OSError as error:
            raise BackupError(f"{error.filename or self._directory}: {error.strerror}") from error

    def _sync_directory(self, directory: Path) -> None:
        try:
            RealFiles().sync_directory(directory)
        except UnsupportedFileSystem as error:
            # Network shares are a common place for backups, and a backup with this risk is better than none.
            if not self._has_warned:
                self._has_warned = True
                print(f"raftkeeper: warning: {self._directory}: {error.strerror}", file=sys.stderr)


@contextmanager
def _object_store_errors() -> Iterator[None]:
    try:
        yield
    except ObjectStoreError as error:
        raise BackupError(str(error)) from error


class ObjectStoreRepository(Repository):
    """A repository under a prefix in a bucket."""

    def __init__(self, bucket: Bucket, prefix: str) -> None:
        self._bucket = bucket
        self._prefix = f"{prefix}/" if prefix else ""
        self.url = f"{bucket.url}/{prefix}".rstrip("/")

    @_object_store_errors()
    def names(self) -> list[str]:
        return _complete_backups(key.rpartition("/")[2] for key in self._bucket.keys(self._prefix))

    @_object_store_errors()
    def record(self, name: str) -> BackupRecord | None:
        data = self._bucket.get(self._key(name, RECORD))
        return (
            None if data is None else BackupRecord.decode(data, name, f"{self.url}/{name}{RECORD}")
        )

    @_object_store_errors()
    def size(self, name: str) -> int:
        return self._bucket.size(self._key(name, SNAPSHOT))

    @_object_store_errors()
    def fetch(self, name: str, target: Path, progress: Progress = no_progress) -> None:
        self._bucket.download(self._key(name, SNAPSHOT), target, partial(progress, "Downloading"))

    @_object_store_errors()
    def has_snapshot(self, name: str) -> bool:
        return self._bucket.exists(self._key(name, SNAPSHOT))

    @_object_store_errors()
    def delete(self, name: str) -> None:
        for suffix in (SNAPSHOT, RECORD):
            self._bucket.delete(self._key(name, suffix))

    @_object_store_errors()
    def _write_record(self, record: BackupRecord, *, overwrite: bool) -> bool:
        key = self._key(record.name, RECORD)
        if not overwrite:
            return self._bucket.create(key, record.encode())
        self._bucket.put(key, record.encode())
        return True

    @_object_store_errors()
    def _create_snapshot(self, name: str, file: Path, progress: Progress) -> bool:
        return self._bucket.upload(self._key(name, SNAPSHOT), file, partial(progress, "Uploading"))

    def _key(self, name: str, suffix: str) -> str:
        return f"{self._prefix}{name}{suffix}"


def _copy(source: BinaryIO, target: BinaryIO, progress: Progress) -> None:
    size = source.seek(0, io.SEEK_END)
    source.seek(0)
    while data := source.read(COPY_BUFFER_BYTES):
        write_paced(target, data)
        progress("Copying", source.tell(), size)


def _split_name(path: str) -> tuple[str, str]:
    if not path.endswith(SNAPSHOT):
        return path, ""
    directory, slash, name = path.rpartition("/")
    return directory or slash, name.removesuffix(SNAPSHOT)


def _complete_backups(file_names: Iterable[str]) -> list[str]:
    """Return the names of the backups that have both a snapshot file and a metadata record."""
    names = set(file_names)
    return sorted(
        name.removesuffix(RECORD)
        for name in names
        if name.endswith(RECORD) and name.removesuffix(RECORD) + SNAPSHOT in names
    )

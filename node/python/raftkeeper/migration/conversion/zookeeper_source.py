"""Finds and loads ZooKeeper's data: the newest valid snapshot and the logs after it.

    dataDir/version-2/snapshot.<hex zxid>[.gz|.snappy]
    dataLogDir/version-2/log.<hex zxid of its first transaction>

A server that is killed while writing a snapshot leaves the snapshot incomplete. Like ZooKeeper, the loader then
falls back to the previous snapshot. The fallback is allowed only if the logs reach the zxid of the incomplete
snapshot.
"""

import os
import re
import struct
import zlib
from collections.abc import Iterable, Iterator
from functools import cached_property
from pathlib import Path

from raftkeeper._engine import EngineError, uncompress_snappy
from raftkeeper.migration.config.zookeeper_members import read_own_number
from raftkeeper.migration.conversion.content import (
    CHUNK_BYTES,
    Content,
    ConversionError,
    CorruptData,
    Progress,
    read_chunks,
)
from raftkeeper.migration.conversion.majority import Standing, find_standing
from raftkeeper.migration.conversion.source import (
    ChangeDetector,
    Loaded,
    Position,
    load_file,
    new_state,
    reject_reserved,
)
from raftkeeper.migration.conversion.zookeeper_size import measure_tree
from raftkeeper.protocol.system_paths import CONFIG, VIRTUAL

VERSION_DIRECTORY = "version-2"
SNAPSHOT, LOG = "snapshot.", "log."

FIRST_ZXIDS = (0x1, 0x1_0000_0001)
"""The first zxid of a standalone server, and of an ensemble."""

ZXIDS_PER_EPOCH = 1 << 32

LOG_HEADER_BYTES, ENTRY_HEADER_BYTES = 16, 12
_ENTRY = struct.Struct(">8xi12xq")
"""The transaction length and zxid in a log entry's header."""

GZIP = 16 + zlib.MAX_WBITS
_SNAPPY_MAGIC = b"\x82SNAPPY\0"
_SNAPPY_HEADER_BYTES = 16
SNAPPY_BLOCK_BYTES_MAX = 1 << 26
"""Upper bound on a Snappy block. ZooKeeper writes blocks of 32 KiB, so a larger one indicates corruption."""


class ZookeeperSource:
    """A conversion source that reads the snapshots and transaction logs of ZooKeeper 3.4 to 3.10."""

    server = "ZooKeeper"

    def __init__(self, directory: Path, log_directory: Path | None) -> None:
        """Without `log_directory`, the logs are expected beside the snapshots."""
        self._is_log_directory_named = log_directory is not None
        log_directory = log_directory or directory
        self.directories = (directory, log_directory)
        self._change_detector = ChangeDetector(self.directories)
        self._snapshots = _numbered(directory, SNAPSHOT)
        self._logs = _numbered(log_directory, LOG)
        self._epoch_file = directory / "currentEpoch"

    @classmethod
    def find(cls, directory: Path, log_directory: Path | None = None) -> ZookeeperSource | None:
        """Return the source in these directories, or None if they contain no ZooKeeper files."""
        snapshots, logs = (
            _version_directory(directory),
            _version_directory(log_directory or directory),
        )
        if _numbered(snapshots, SNAPSHOT) or _numbered(logs, LOG):
            return cls(snapshots, logs if log_directory else None)
        return None

    @property
    def size(self) -> int:
        newest = self._snapshots[-1:]
        first = newest[0][0] if newest else 0
        return sum(path.stat().st_size for _, path in [*newest, *self._logs_from(first)])

    @property
    def newest_snapshot_zxid(self) -> int:
        return self._snapshots[-1][0] if self._snapshots else 0

    def describe_log_end(self) -> str:
        """Return the newest log's name and last zxid, or '' if there is no log.

        The result changes with every transaction that ZooKeeper logs.
        """
        if not self._logs:
            return ""
        path = self._logs[-1][1]
        return f"{path.name} up to zxid 0x{_find_end(path)[0]:x}"

    @property
    def has_log(self) -> bool:
        """Whether the log is complete: it reaches the newest snapshot, or that snapshot came from a leader sync."""
        return self._log_reaches_snapshot or self._ends_with_synchronization()

    def check_log_directory(self) -> None:
        """Raise ConversionError if a separate log directory has no log, and no sign that ZooKeeper has used it.

        Such a directory looks like that of a member that has logged nothing since it synchronized with a leader.
        """
        snapshots, logs = self.directories
        if self._logs or logs.samefile(snapshots):
            return
        if _numbered(snapshots, LOG):
            problem = f"it has no transaction log, but {snapshots} has"
        elif VERSION_DIRECTORY not in {logs.name, logs.resolve().name}:
            problem = f"it has no transaction log, and no {VERSION_DIRECTORY}, which ZooKeeper creates when it starts"
        else:
            return
        raise ConversionError(
            f"{logs} is not this member's log directory: {problem}. Later writes would be lost. Pass the dataLogDir "
            "of zoo.cfg as --log-dir (`log` in an import), or omit that if zoo.cfg has none"
        )

    def _ends_with_synchronization(self) -> bool:
        """Return whether this member logged no transaction after it last synchronized with a leader.

        In that case the log may legitimately end before the newest snapshot: a new leader consumes a zxid without
        logging it, and a snapshot from the leader comes without a log. However, the files look the same if the user
        forgot to pass the dataLogDir. Return False if there is any sign of a separate log directory.
        """
        if not self._snapshots or self._has_log_nearby():
            return False
        zxid, path = self._snapshots[-1]
        # A snapshot with a zxid of at most 0x100000000 (the start of epoch 1) did not come from a leader. Either a
        # standalone server wrote it, or it holds the empty tree that was saved at the first election.
        if zxid <= ZXIDS_PER_EPOCH:
            return False
        # A new member has no log at all, but neither has a dataDir whose logs are on another disk.
        if not self._logs and not self._is_log_directory_named:
            return False
        if zxid % ZXIDS_PER_EPOCH == 0 or zxid // ZXIDS_PER_EPOCH < self._read_epoch():
            return True
        # A follower rewrites its currentEpoch file after it stores a snapshot from the leader. If that file is
        # newer than the snapshot, the snapshot therefore came from the leader.
        epoch_file = self._epoch_file
        return epoch_file.exists() and epoch_file.stat().st_mtime_ns > path.stat().st_mtime_ns

    def _has_log_nearby(self) -> bool:
        """Return whether a directory in or next to dataDir has logs but no snapshots, as a dataLogDir does."""
        snapshots, logs = (directory.resolve() for directory in self.directories)
        nearby = {
            path.parent
            for base in snapshots.parents[:2]
            for path in base.glob(f"*/{VERSION_DIRECTORY}/{LOG}*")
        }
        return any(
            _numbered(other, LOG) and not _numbered(other, SNAPSHOT) for other in nearby - {logs}
        )

    def _read_epoch(self) -> int:
        """Return the epoch of the last leader that this member synchronized with; 0 for a standalone server."""
        try:
            return int(self._epoch_file.read_bytes())
        except FileNotFoundError:
            return 0
        except ValueError:
            raise CorruptData(
                f"{self._epoch_file} is corrupt: expected a number. Convert another member's data instead"
            ) from None

    @cached_property
    def _log_reaches_snapshot(self) -> bool:
        """Whether the transaction log extends at least to the zxid of the newest snapshot.

        The mere presence of log files proves nothing, because a directory that is no longer used may still hold
        stale logs.
        """
        if not self._logs or not self._snapshots:
            return bool(self._logs)
        (first, path), newest = self._logs[-1], self._snapshots[-1][0]
        return first >= newest or _find_end(path)[0] >= newest

    def measure_tree(self, progress: Progress) -> int:
        """Read the newest snapshot, and return the least memory in bytes that it needs, or 0 if that is unknown."""
        if not self._snapshots:
            return 0
        _, path = self._snapshots[-1]
        try:
            return measure_tree(Content(path, _content(path, progress)))
        except CorruptData:
            return 0  # The load falls back to an older snapshot, or reports the error.

    def load(self, progress: Progress, *, verify_digest: bool, dry_run: bool = False) -> Loaded:
        """Load the snapshot and replay the logs. Raise CorruptData if the files are incomplete or corrupt."""
        loaded = self._load_snapshot(progress, verify_digest=verify_digest)
        state = loaded.state
        for _, path in self._logs_from(state.zxid):
            chunks = read_chunks(path, progress)
            if dry_run and path == self._logs[-1][1]:
                # A running server overwrites the zero padding while it is read, which would look like corruption.
                chunks = _first_bytes(chunks, _find_end(path)[1])
            warning = load_file(state, "zookeeper log", path, chunks)
            loaded.files.append(path)
            if warning:
                loaded.warnings.append(f"{path}: {warning}")
        reject_reserved(state, VIRTUAL)
        epoch = max(self._read_epoch(), state.zxid // ZXIDS_PER_EPOCH)
        state.set_election_zxid(epoch * ZXIDS_PER_EPOCH)
        loaded.standing = self._find_standing(
            state.data(CONFIG), epoch
        )  # `finish` clears that znode
        try:
            state.finish()
        except EngineError as error:
            raise CorruptData(f"{loaded.files[-1]}: {error}") from error
        if not dry_run:
            self._change_detector.check()
        loaded.position = Position((epoch, state.zxid), f"epoch {epoch}, zxid 0x{state.zxid:x}")
        if not self._log_reaches_snapshot:
            loaded.warnings.append(
                f"WARNING: no transaction log in {self.directories[1]} reaches the newest snapshot. This is normal if"
                " nothing was written after the member last synchronized with a leader. If zoo.cfg sets a different"
                " dataLogDir, later writes are MISSING: convert again with --log-dir"
            )
        return loaded

    def _find_standing(self, membership: bytes, epoch: int) -> Standing:
        snapshots = self.directories[0]
        data_dir = snapshots.parent if snapshots.name == VERSION_DIRECTORY else snapshots
        member = read_own_number(data_dir)
        # A standalone server that started from an export has a high epoch, but no epoch file. Images give it a myid.
        is_standalone = not (epoch and self._epoch_file.exists())
        text = membership.decode(errors="replace")
        return find_standing(text, member, is_standalone=is_standalone)

    def _load_snapshot(self, progress: Progress, *, verify_digest: bool) -> Loaded:
        errors: list[str] = []
        for zxid, path in reversed(self._snapshots):
            state = new_state("zookeeper", verify_digest=verify_digest)
            state.zxid = zxid
            state.require_zxid(self._snapshots[-1][0])
            try:
                load_file(state, "zookeeper snapshot", path, _content(path, progress))
            except CorruptData as error:
                errors.append(str(error))
                continue
            warnings = [
                f"{one}; falling back to the previous snapshot and the logs" for one in errors
            ]
            return Loaded(state, [path], warnings)
        if errors:
            raise CorruptData("no valid snapshot: " + "; ".join(errors))
        if self._logs[0][0] not in FIRST_ZXIDS:
            raise ConversionError(
                f"{self._logs[0][1].parent} has no snapshot, and the logs do not start at the "
                "first transaction. If the snapshots are in another directory, pass the snapshot "
                "directory as the source and the log directory as --log-dir"
            )
        state = new_state("zookeeper", verify_digest=verify_digest)
        state.begin_empty()
        return Loaded(state)

    def _logs_from(self, zxid: int) -> list[tuple[int, Path]]:
        """Return the log that contains `zxid`, and all later logs."""
        before = [first for first, _ in self._logs if first <= zxid]
        start = before[-1] if before else 0
        return [(first, path) for first, path in self._logs if first >= start]


def _first_bytes(chunks: Iterator[bytes], count: int) -> Iterator[bytes]:
    while count > 0 and (chunk := next(chunks, b"")):
        yield chunk[:count]
        count -= len(chunk)


def _find_end(log: Path) -> tuple[int, int]:
    """Return the highest zxid in a log and the offset after its last entry. Checksums are verified later."""
    last, end = 0, LOG_HEADER_BYTES
    with log.open("rb") as file:
        file.seek(LOG_HEADER_BYTES)
        while len(head := file.read(_ENTRY.size)) == _ENTRY.size:
            length, zxid = _ENTRY.unpack(head)
            if length < _ENTRY.size:
                break
            last = max(last, zxid)
            end = file.seek(ENTRY_HEADER_BYTES + length + 1 - _ENTRY.size, os.SEEK_CUR)
    return last, end


def _version_directory(directory: Path) -> Path:
    inner = directory / VERSION_DIRECTORY
    return inner if inner.is_dir() else directory


def _numbered(directory: Path, prefix: str) -> list[tuple[int, Path]]:
    """Return (zxid, path) for each file whose name is `prefix` followed by a zxid, sorted by zxid."""
    # Accept only lowercase digits, as ZooKeeper writes them. The mark of the image variants has uppercase ones.
    name = re.compile(rf"{re.escape(prefix)}([0-7]?[0-9a-f]{{1,15}})(\.gz|\.snappy)?")
    return sorted(
        (int(match[1], 16), path)
        for path in directory.iterdir()
        if (match := name.fullmatch(path.name))
    )


def _content(path: Path, progress: Progress) -> Iterator[bytes]:
    chunks = read_chunks(path, progress)
    unpack = {".gz": _gunzip, ".snappy": _unsnappy}.get(path.suffix)
    try:
        yield from unpack(chunks) if unpack else chunks
    except ValueError as error:
        raise CorruptData(f"cannot decompress {path}: {error}") from error


def _gunzip(chunks: Iterable[bytes]) -> Iterator[bytes]:
    decompressor, offset = zlib.decompressobj(GZIP), 0
    for chunk in chunks:
        rest, is_full = chunk, False
        while (rest or is_full) and not decompressor.eof:
            try:
                plain = decompressor.decompress(rest, CHUNK_BYTES)
            except zlib.error as error:
                raise ValueError(f"at or after byte {offset}: {error}") from error
            yield plain
            rest, is_full = decompressor.unconsumed_tail, len(plain) == CHUNK_BYTES
        offset += len(chunk)
        if decompressor.unused_data:
            raise ValueError(f"before byte {offset}: unexpected data after the end of the stream")
    if not decompressor.eof:
        raise ValueError(f"at byte {offset}: the file is truncated")


def _unsnappy(chunks: Iterable[bytes]) -> Iterator[bytes]:
    """Decompress snappy-java's stream format: a header, which may repeat, and length-prefixed blocks."""
    pending, offset = b"", 0
    for chunk in chunks:
        pending += chunk
        pos = 0
        while True:
            start = pending[pos : pos + _SNAPPY_HEADER_BYTES]
            if start.startswith(_SNAPPY_MAGIC):
                if len(start) < _SNAPPY_HEADER_BYTES:
                    break
                pos += _SNAPPY_HEADER_BYTES
                continue
            if len(start) < len(_SNAPPY_MAGIC):
                break
            (length,) = struct.unpack_from(">I", start)
            if length > SNAPPY_BLOCK_BYTES_MAX or (offset + pos == 0):
                raise ValueError(f"at byte {offset + pos}: invalid Snappy block")
            if len(pending) < pos + 4 + length:
                break
            try:
                yield uncompress_snappy(pending[pos + 4 : pos + 4 + length])
            except ValueError as error:
                raise ValueError(f"at byte {offset + pos}: {error}") from error
            pos += 4 + length
        pending, offset = pending[pos:], offset + pos
    if pending:
        raise ValueError(f"at byte {offset}: the file is truncated")

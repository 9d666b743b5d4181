"""Records how much of the log is known to be committed, for tools that read a stopped member's data.

    file = index u64, term u64, crc32c u32 of the cluster ID, index and term

Raft does not persist the commit index, so without this file a tool could not tell whether the last entries were
committed. The node uses the file only to take a snapshot on a full disk, and never syncs it. An outdated value is still
a valid lower bound, and a torn file is ignored.
"""

import os
import struct
from pathlib import Path

from raftkeeper._engine import crc32c
from raftkeeper.storage.hard_state import LogPosition
from raftkeeper.storage.layout import COMMIT_MARKER

_POSITION = struct.Struct("<QQ")


def write_commit_marker(directory: Path, cluster_id: bytes, committed: LogPosition) -> None:
    """Record that the log is committed up to `committed`. Raise OSError if the write fails."""
    # This file does not need to be flushed to disk, but ext4 would flush it if it were truncated or replaced.
    # Overwrite it in place to avoid that cost.
    fd = os.open(directory / COMMIT_MARKER, os.O_WRONLY | os.O_CREAT | os.O_CLOEXEC, 0o600)
    try:
        os.pwrite(fd, _encode(cluster_id, committed), 0)
    finally:
        os.close(fd)


def read_commit_marker(directory: Path, cluster_id: bytes) -> LogPosition | None:
    """Return the recorded position, or None if the file is missing, corrupt or from another cluster."""
    try:
        data = (directory / COMMIT_MARKER).read_bytes()
        index, term = _POSITION.unpack_from(data)
    except FileNotFoundError, struct.error:
        return None
    committed = LogPosition(term, index)
    return committed if data == _encode(cluster_id, committed) else None


def _encode(cluster_id: bytes, committed: LogPosition) -> bytes:
    body = _POSITION.pack(committed.index, committed.term)
    return body + crc32c(cluster_id + body).to_bytes(4, "little")

"""Tests for loading a backup's snapshot file."""

from compression import zstd
from pathlib import Path

import pytest

from raftkeeper.backup.loading import read_snapshot
from raftkeeper.backup.repository import BackupError
from raftkeeper.storage import SnapshotMeta
from raftkeeper.storage.snapshot_file import encode_chunk, encode_header

FRAME = zstd.compress(bytes(1000))
_stream = zstd.ZstdCompressor()
FRAME_WITHOUT_SIZE = _stream.compress(bytes(1000)) + _stream.flush()


@pytest.mark.parametrize(
    ("frame", "raw_length", "problem"),
    [
        pytest.param(FRAME, 10, "declares 1000 bytes, but the limit is 10", id="declares too much"),
        pytest.param(
            FRAME_WITHOUT_SIZE, 999, "beyond the limit of 999 bytes", id="expands too far"
        ),
        pytest.param(FRAME[:-1], 1000, "frame is truncated", id="truncated"),
    ],
)
def test_invalid_chunk_with_a_valid_checksum_is_rejected(
    tmp_path: Path, frame: bytes, raw_length: int, problem: str
) -> None:
    file = tmp_path / "backup.snap"
    header = encode_header(SnapshotMeta(1, 1, 0, b"{}", bytes(16)))
    file.write_bytes(header + encode_chunk(frame, raw_length))
    with pytest.raises(BackupError, match=problem):
        read_snapshot(file)

"""Tests for loading a backup's snapshot file."""

from pathlib import Path

import pytest
import zstandard

from raftkeeper.backup.loading import read_snapshot
from raftkeeper.backup.repository import BackupError
from raftkeeper.storage import SnapshotMeta
from raftkeeper.storage.snapshot_file import encode_chunk, encode_header


def test_chunk_that_decompresses_to_more_than_its_stated_size_is_rejected(tmp_path: Path) -> None:
    file = tmp_path / "backup.snap"
    header = encode_header(SnapshotMeta(1, 1, 0, b"{}", bytes(16)))
    file.write_bytes(header + encode_chunk(zstandard.compress(bytes(1000)), raw_length=10))
    with pytest.raises(BackupError, match="declares 1000 bytes, but the limit is 10"):
        read_snapshot(file)

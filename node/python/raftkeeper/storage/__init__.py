"""Durable storage for one member: identity, term and vote, the log, and snapshots. Independent of the Raft core.

A node calls `DataDirectory.open`, `create` (first start only), `recover` and `start_writer`, in that order. It then
appends with `Writer.write` and `Writer.poll`, and periodically calls `SnapshotStore.begin` and `Writer.purge`. `layout`
lists the files. A failed write or fsync is fatal; a full disk is recoverable.

Each format is documented at the top of the module that writes it: `segments`, `hard_state`, `snapshot_file`, and the
engine's `wal/frame.rs` and `wal/mark.rs`.

At startup, the node loads the newest valid snapshot and replays the log in slices, so that health probes respond. It
truncates a torn tail, and sets aside corrupt files that the snapshot covers. An ensemble member fetches a lost log tail
from the leader. Any other corruption is reported with the file, offset and remedy.
"""

from raftkeeper.storage.data_directory import DataDirectory
from raftkeeper.storage.data_faults import DataFault
from raftkeeper.storage.directory_swap import discard_data
from raftkeeper.storage.identity import Identity
from raftkeeper.storage.recovery import Recovered
from raftkeeper.storage.snapshot_file import SnapshotMeta
from raftkeeper.storage.snapshot_transfer import IncomingSnapshot, SnapshotFile
from raftkeeper.storage.snapshots import SnapshotJob, SnapshotStore
from raftkeeper.storage.storage_errors import (
    CORRUPTION_HINT,
    StorageError,
    StorageFailed,
    StorageFull,
)
from raftkeeper.storage.storage_options import StorageOptions
from raftkeeper.storage.wal import Record
from raftkeeper.storage.writer import Writer

__all__ = [
    "CORRUPTION_HINT",
    "DataDirectory",
    "DataFault",
    "Identity",
    "IncomingSnapshot",
    "Record",
    "Recovered",
    "SnapshotFile",
    "SnapshotJob",
    "SnapshotMeta",
    "SnapshotStore",
    "StorageError",
    "StorageFailed",
    "StorageFull",
    "StorageOptions",
    "Writer",
    "discard_data",
]

"""Snapshot transfer without a network, shared by core-only and full-node simulations."""

from raftkeeper.storage import SnapshotMeta, SnapshotStore, StorageError, StorageFailed


def receive_snapshot(
    store: SnapshotStore, index: int, term: int, data: bytes, *, whole: bool = True
) -> SnapshotMeta | None:
    """Store a received snapshot and return its metadata, or None if it is corrupt or the disk is too full.

    If `whole` is False, simulate an interrupted transfer and return None. Only half of the snapshot is stored, and
    the next attempt can resume from there.
    """
    try:
        incoming = store.receive(index, term, len(data))
        try:
            incoming.add(data[incoming.offset : len(data) if whole else len(data) // 2])
            if whole:
                return incoming.finish()
            incoming.close()
            return None
        except StorageError:
            incoming.abandon()
            raise
    except StorageFailed:
        raise
    except StorageError:
        return None

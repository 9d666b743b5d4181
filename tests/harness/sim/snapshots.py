"""Taking in another member's snapshot, in one step and without a network: what both levels do alike."""

from raftkeeper.storage import SnapshotMeta, SnapshotStore, StorageError, StorageFailed


def receive_snapshot(
    store: SnapshotStore, index: int, term: int, data: bytes, *, whole: bool = True
) -> SnapshotMeta | None:
    """None when it is damaged, there is no room for it, or it is not `whole`: then half of it is left for the next."""
    try:
        receipt = store.receive(index, term, len(data))
        try:
            receipt.add(data[receipt.offset : len(data) if whole else len(data) // 2])
            if whole:
                return receipt.finish()
            receipt.close()
            return None
        except StorageError:
            receipt.abandon()
            raise
    except StorageFailed:
        raise
    except StorageError:
        return None

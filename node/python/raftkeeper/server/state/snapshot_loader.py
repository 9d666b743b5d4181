"""Loads the snapshot at startup, while other threads read ahead and verify the data directory.

The engine builds its tree on one core. Everything else runs concurrently: reading and decompressing the snapshot, and
the recovery that scans the log. The load therefore starts before recovery has chosen a snapshot, with the newest one.
It is repeated if recovery finds that snapshot corrupt.
"""

import asyncio
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from typing import Final

from raftkeeper._engine import Engine, EngineError
from raftkeeper.server.logs import get_logger
from raftkeeper.server.memory.system import release_free_memory
from raftkeeper.server.node_error import CorruptData
from raftkeeper.server.state.recovered_state import restore_in_steps
from raftkeeper.storage import DataDirectory, Recovered, SnapshotMeta, SnapshotStore, StorageError

log = get_logger(__name__)

READ_AHEAD_BYTES: Final = 1024 * 1024
"""Amount of decompressed data that the reader thread prepares while the engine restores the previous data."""


async def recover_and_load(
    directory: DataDirectory, new_engine: Callable[[], Engine]
) -> tuple[Recovered, Engine]:
    """Recover the data directory, and return the result and a new engine that holds the recovered snapshot.

    Raises:
        StorageError: A file is corrupt, missing or inconsistent with the others.
        CorruptData: The snapshot has valid checksums, but its content is inconsistent.
    """
    recovery = asyncio.create_task(asyncio.to_thread(directory.recover))
    engine, loaded = new_engine(), None
    try:
        # To save time, load the newest snapshot while recovery is still verifying the directory. Ignore errors for
        # now: recovery either reports them or selects a snapshot, which is then loaded below.
        with suppress(OSError, StorageError, CorruptData):
            if newest := directory.snapshots.newest_unverified():
                await _load(engine, directory.snapshots, newest)
            loaded = newest
        recovered = await recovery
    finally:
        recovery.cancel()
    if loaded is None or loaded != recovered.snapshot:
        engine = new_engine()
        if recovered.snapshot is not None:
            await _load(engine, directory.snapshots, recovered.snapshot)
    release_free_memory()
    return recovered, engine


async def _load(engine: Engine, snapshots: SnapshotStore, snapshot: SnapshotMeta) -> None:
    log.info("snapshot.restore", index=snapshot.index, zxid=f"0x{snapshot.zxid:x}")
    try:
        for _ in restore_in_steps(engine, _read_ahead(snapshots.read(snapshot))):
            await asyncio.sleep(0)
    except EngineError as error:
        raise CorruptData(
            f"snapshot {snapshot.index} is inconsistent: {error}; move it out of the snapshots "
            "directory to start from the previous snapshot"
        ) from error


def _read_ahead(chunks: Iterator[bytes]) -> Iterator[bytes]:
    """Yield the chunks in order, while another thread produces the next ones."""

    def read_batch() -> list[bytes]:
        batch, size = [], 0
        while size < READ_AHEAD_BYTES and (chunk := next(chunks, None)) is not None:
            batch.append(chunk)
            size += len(chunk)
        return batch

    with ThreadPoolExecutor(1, thread_name_prefix="snapshot-reader") as reader:
        pending = reader.submit(read_batch)
        while batch := pending.result():
            pending = reader.submit(read_batch)
            yield from batch

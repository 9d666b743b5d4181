"""Loads the snapshot at startup, while other threads read ahead and verify the data directory.

The engine builds its tree on one core. Everything else runs concurrently: reading and decompressing the snapshot, and
the recovery that scans the log. The load therefore starts before recovery has chosen a snapshot, with the newest one.
It is repeated if recovery finds that snapshot corrupt.
"""

import asyncio
from collections.abc import Callable, Iterator
from contextlib import suppress
from typing import NamedTuple

from raftkeeper._engine import Engine, EngineError
from raftkeeper.server.basics.node_error import CorruptData
from raftkeeper.server.basics.threads import finish_in_thread, read_ahead
from raftkeeper.server.logs.logger import get_logger
from raftkeeper.server.memory.system import release_free_memory, tune_allocator
from raftkeeper.server.state.recovered_state import restore_in_steps
from raftkeeper.storage import DataDirectory, Recovered, SnapshotMeta, SnapshotStore, StorageError

log = get_logger(__name__)


class LoadedState(NamedTuple):
    """A recovered data directory, and a new engine that holds its snapshot."""

    recovered: Recovered
    engine: Engine
    snapshot_load_us: int
    """The time spent loading the recovered snapshot, or 0 if there is none."""


async def recover_and_load(
    directory: DataDirectory, new_engine: Callable[[], Engine], now_us: Callable[[], int]
) -> LoadedState:
    """Recover the data directory and load its snapshot. If cancelled, wait until recovery has stopped writing.

    Raises:
        StorageError: A file is corrupt, missing or inconsistent with the others.
        CorruptData: The snapshot has valid checksums, but its content is inconsistent.
    """
    engine, newest, load_us = new_engine(), None, None
    recovery = asyncio.create_task(finish_in_thread(directory.recover))

    async def load(snapshot: SnapshotMeta) -> int | None:
        """Return the load time, or None as soon as recovery has failed or selected another snapshot."""
        began_us = now_us()
        for _ in _restore(engine, directory.snapshots, snapshot):
            await asyncio.sleep(0)
            if recovery.done() and (recovery.exception() or recovery.result().snapshot != snapshot):
                return None
        return now_us() - began_us

    tune_allocator(is_loading=True)
    try:
        # To save time, load the newest snapshot while recovery is still verifying the directory. Ignore read errors
        # for now: recovery either reports them or selects a snapshot, which is then loaded below.
        try:
            with suppress(OSError, StorageError):
                if newest := directory.snapshots.newest_unverified():
                    load_us = await load(newest)
        except CorruptData:
            if (await recovery).snapshot == newest:
                raise
        recovered = await recovery
    finally:
        tune_allocator()
        recovery.cancel()
        await asyncio.gather(recovery, return_exceptions=True)
    if load_us is None or newest != recovered.snapshot:
        engine = new_engine()
        load_us = await load(recovered.snapshot) if recovered.snapshot else None
    release_free_memory()
    return LoadedState(recovered, engine, load_us or 0)


def _restore(engine: Engine, snapshots: SnapshotStore, snapshot: SnapshotMeta) -> Iterator[None]:
    log.info("snapshot.restore", index=snapshot.index, zxid=f"0x{snapshot.zxid:x}")
    try:
        yield from restore_in_steps(
            engine, read_ahead(snapshots.read(snapshot)), snapshots.progress
        )
    except EngineError as error:
        raise CorruptData(
            f"snapshot {snapshot.index} is inconsistent: {error}; move it out of the snapshots "
            "directory to start from the previous snapshot"
        ) from error

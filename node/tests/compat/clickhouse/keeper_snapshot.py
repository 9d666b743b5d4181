"""Edits the cversions in a ClickHouse Keeper's snapshot. chDB does not include clickhouse-keeper-converter."""

import shutil
import struct
from collections.abc import Mapping
from compression import zstd

from kazoo.client import KazooClient

from harness.cluster import Keeper
from harness.kazoo_client import kazoo_client
from raftkeeper.protocol.paths import child_path
from raftkeeper.protocol.system_paths import KEEPER

STAT_START = struct.Struct("<qqqqii")
"""The fields of a Stat up to the cversion, as a snapshot stores them after the znode's path and data."""


def list_persistent(client: KazooClient) -> list[str]:
    """Return the paths of all znodes under which a client can create children."""
    paths = ["/"]
    for parent in paths:
        for name in client.get_children(parent):
            path = child_path(parent, name)
            stat = client.exists(path)
            if path != KEEPER and stat and not stat.ephemeralOwner:
                paths.append(path)
    return paths


def take_numbers(client: KazooClient, parents: list[str]) -> dict[str, int]:
    """Create and delete a sequential znode under each parent, and return the numbers."""
    creations = [client.create_async(child_path(path, "probe-"), sequence=True) for path in parents]
    paths = [creation.get() for creation in creations]
    for deletion in [client.delete_async(path) for path in paths]:
        deletion.get()
    return {
        parent: int(path.rpartition("probe-")[2])
        for parent, path in zip(parents, paths, strict=True)
    }


def imitate_conversion(keeper: Keeper) -> None:
    """Restart Keeper with each cversion equal to the sequence counter, as the converter leaves them."""
    keeper.stop()
    # Reading a counter advances it, so read those of a clone.
    clone = Keeper()
    shutil.copytree(keeper.data_directory, clone.data_directory, dirs_exist_ok=True)
    with clone, kazoo_client(clone.address) as client:
        counters = take_numbers(client, list_persistent(client))
    keeper.start()
    # The embedded Keeper's own engine writes to other subtrees whenever it starts.
    set_cversions(keeper, {path: n for path, n in counters.items() if path.startswith("/test")})


def set_cversions(keeper: Keeper, cversions: Mapping[str, int]) -> None:
    """Restart Keeper with these cversions. The sequence counters do not change."""
    with kazoo_client(keeper.address) as client:
        stats = {path: client.exists(path) for path in cversions}
    keeper.stop()
    file = max(keeper.snapshot_directory.iterdir(), key=lambda file: file.stat().st_mtime_ns)
    with zstd.open(file, "rb") as compressed:
        snapshot = bytearray(compressed.read())
    for path, stat in stats.items():
        if stat.cversion != cversions[path]:
            assert len(path) < 128, "a longer path has a length prefix of two bytes"
            znode_at = snapshot.index(bytes([len(path)]) + path.encode())
            stat_at = snapshot.index(STAT_START.pack(*stat[:6]), znode_at)
            STAT_START.pack_into(snapshot, stat_at, *stat[:5], cversions[path])
    file.write_bytes(zstd.compress(snapshot))
    with kazoo_client(keeper.start().address) as client:
        assert {path: client.exists(path).cversion for path in cversions} == cversions

"""Writes the data directories of an empty ensemble whose log index and zxid are already high."""

import os
import struct
from collections.abc import Mapping
from contextlib import closing, suppress
from dataclasses import replace

from harness.engines import engine_with
from raftkeeper._engine import EngineError
from raftkeeper.cli.server import parse_flags
from raftkeeper.raft import Member, Membership
from raftkeeper.server.basics.clock import SystemClock
from raftkeeper.server.basics.feature_level import FEATURE_LEVEL
from raftkeeper.server.lifecycle.bootstrap import describe_self, parse_members
from raftkeeper.server.settings.config import Config
from raftkeeper.server.settings.sources import load_config
from raftkeeper.server.state.recovered_state import load_state
from raftkeeper.storage import DataDirectory, Identity, SnapshotMeta, StorageOptions

from .node import Node

TERM = 1

# The layout is in node/crates/engine/src/machine/snapshot.rs.
POSITION = struct.Struct(">Qq")
POSITION_OFFSET = 7
DIGEST = struct.Struct(">Q")


def seed_members(nodes: Mapping[int, Node], start_index: int) -> None:
    """Give each node an identity, and a snapshot of an empty tree whose index and zxid are `start_index`.

    This replaces the members' discovery of each other. The first leader still initializes the state.
    """
    cluster_id = os.urandom(16)
    configs = {number: _config_of(node) for number, node in nodes.items()}
    identities = {number: Identity(cluster_id, number, os.urandom(16)) for number in nodes}
    members = [_describe(configs[number], identities[number]) for number in nodes]
    meta = SnapshotMeta(
        index=start_index,
        term=TERM,
        zxid=start_index,
        membership=Membership.initial(members, FEATURE_LEVEL).encode(),
        cluster_id=cluster_id,
        installed=True,
        config_index=start_index,
        time_ms=SystemClock.wall_ms(),
    )
    content = _empty_snapshot_at(start_index)
    for number, config in configs.items():
        options = StorageOptions(segment_bytes=config.storage.segment_bytes)
        with closing(DataDirectory.open(config.storage.data_dir, options)) as directory:
            swap = directory.prepare_swap()
            swap.snapshots.begin(meta).write_all([content], directory.snapshots.progress)
            directory.replace(swap, identities[number], TERM)


def _config_of(node: Node) -> Config:
    file, flags = parse_flags(node.flags())
    return load_config(file, node.environment, flags)


def _describe(config: Config, identity: Identity) -> Member:
    listed = parse_members(config.ensemble.members)
    return replace(describe_self(config, identity), address=listed[identity.member_id])


def _empty_snapshot_at(index: int) -> bytes:
    engine = engine_with()
    engine.snapshot_begin()
    content = bytearray().join(iter(lambda: engine.snapshot_next(1 << 20), b""))
    POSITION.pack_into(content, POSITION_OFFSET, index, index)
    # The digest in the trailer covers the zxid. The engine rejects the old one, but has then computed the new one.
    with suppress(EngineError):
        load_state(engine, [bytes(content)])
    _, _, digest = engine.digest()
    DIGEST.pack_into(content, len(content) - DIGEST.size, digest)
    return bytes(content)

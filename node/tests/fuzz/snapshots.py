"""Fuzz targets for snapshot readers.

Each target adds valid checksums to its input. Otherwise the checksum check would reject almost every mutation
before it reached the parser. Targets for container formats also parse the raw input.
"""

import os
import random
import struct
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

from tests.fuzz.frames import SEPARATOR, populated_node
from tests.unit.migration.conversion import raftkeeper_cpp_writer, zookeeper_files
from tests.unit.migration.conversion.test_raftkeeper_cpp import ACL, SESSIONS, ZNODES
from tests.unit.migration.conversion.test_zookeeper_source import random_transaction

from raftkeeper._engine import (
    EngineError,
    SnapshotVerifier,
    StateImport,
    ZookeeperSnapshot,
    crc32c,
    replace_snapshot_secret,
    uncompress_snappy,
)
from raftkeeper.backup.local_engine import empty_engine
from raftkeeper.migration.conversion import raftkeeper_cpp_snapshot
from raftkeeper.migration.conversion.content import ConversionError
from raftkeeper.migration.conversion.raftkeeper_cpp_replay import Replay
from raftkeeper.migration.conversion.raftkeeper_cpp_source import _translate_engine_errors
from raftkeeper.migration.conversion.records import Record
from raftkeeper.server.state.recovered_state import load_state
from raftkeeper.storage import StorageError, snapshot_file
from raftkeeper.storage.files import RealFiles

FILE_HEAD = snapshot_file.encode_header(snapshot_file.SnapshotMeta(1, 1, 1, b"{}", bytes(16)))


@contextmanager
def memory_file(content: bytes) -> Iterator[Path]:
    """Provide the content as a file, without touching the disk if the system has /dev/shm."""
    directory = "/dev/shm" if os.access("/dev/shm", os.W_OK) else None
    with tempfile.NamedTemporaryFile(buffering=0, dir=directory) as file:
        file.write(content)
        yield Path(file.name)


def run_file(data: bytes) -> None:
    """Read the input as a RaftKeeper snapshot file: the metadata followed by chunks."""

    def read(content: bytes) -> None:
        with memory_file(content) as path, path.open("rb") as file:
            list(snapshot_file.read_chunks(RealFiles(), file.fileno(), path)[1])

    for unwrapped in data, FILE_HEAD + data:
        with suppress(StorageError):
            read(unwrapped)
    meta, *chunks = data.split(SEPARATOR)
    content = FILE_HEAD[:8] + struct.pack("<II", len(meta), crc32c(meta)) + meta
    content += b"".join(snapshot_file.encode_chunk(chunk, 1) for chunk in chunks)
    summary = snapshot_file.Summary()
    summary.add(content)
    summary.chunks = summary.raw_bytes = len(chunks)
    read(content + summary.trailer())


def file_seeds() -> Iterator[bytes]:
    yield SEPARATOR.join([FILE_HEAD[16:], b"first", b"second"])


def run_state(data: bytes) -> None:
    """Restore an engine from the fuzzer's input and walk its tree.

    The fuzzer cannot produce a valid state digest. All parsing code still runs, because the digest
    is checked last.
    """
    with suppress(EngineError):
        verifier = SnapshotVerifier(seed=1)
        verifier.scan(replace_snapshot_secret(data, bytes(32)))
        verifier.check(data)
        verifier.finish()
    engine = empty_engine()
    load_state(engine, iter([data[: len(data) // 2], data[len(data) // 2 :]]))
    list(ZookeeperSnapshot(engine))


def state_seeds() -> Iterator[bytes]:
    engine = populated_node().engine
    engine.snapshot_begin()
    yield b"".join(iter(lambda: engine.snapshot_next(1000), b""))


def run_zookeeper(data: bytes) -> None:
    """Import a ZooKeeper snapshot followed by log transactions."""
    with suppress(ValueError, EngineError):
        uncompress_snappy(data)
    snapshot, *transactions = data.split(SEPARATOR)
    state = StateImport("zookeeper", seed=1, verify_digest=False)
    for kind, content in (
        ("zookeeper snapshot", zookeeper_files.with_checksum(snapshot)),
        ("zookeeper log", zookeeper_files.log(transactions)),
    ):
        state.open(kind)
        state.feed(content)
        state.end()
    state.finish()


def zookeeper_seeds() -> Iterator[bytes]:
    def snapshot(server: zookeeper_files.Server) -> bytes:
        whole = zookeeper_files.snapshot(server.tree.items(), server.sessions, server.acls)
        return whole[: -len(zookeeper_files.with_checksum(b""))]

    for seed in range(10):
        server, randomness = zookeeper_files.Server(), random.Random(seed)
        empty = snapshot(server)
        for _ in range(12):
            random_transaction(server, randomness)
        yield SEPARATOR.join([empty, *server.transactions])
        yield SEPARATOR.join([snapshot(server), *server.transactions])


def import_records(records: Iterator[Record]) -> None:
    """Build a state machine from snapshot records, as `raftkeeper data convert` does."""
    state = StateImport("keeper", seed=1, verify_digest=False)
    with _translate_engine_errors():
        Replay(state).apply_snapshot(records)
        state.finish()


def run_cpp(data: bytes) -> None:
    """Import a RaftKeeper 2.x snapshot. The input is a version byte followed by batches."""
    reader = raftkeeper_cpp_snapshot

    def read(content: bytes) -> None:
        with memory_file(content) as path:
            import_records(reader.read_snapshot([path], 1, 1, []))

    with suppress(ConversionError):
        read(data)
    version, content, checksum = data[:1], b"", 0
    for batch in data[1:].split(SEPARATOR):
        crc = reader.compute_crc(batch)
        content += struct.pack("<II", len(batch), crc) + batch
        checksum = reader.compute_crc(struct.pack("<II", checksum, crc))
    if version != b"\0":
        content = reader.HEAD + version + content + reader.TAIL + struct.pack("<I", checksum)
    read(content)


def cpp_seeds() -> Iterator[bytes]:
    writer = raftkeeper_cpp_writer
    for version in range(raftkeeper_cpp_snapshot.VERSION_MAX + 1):
        tables = {
            "numbers": [writer.number("ZXID", 1000), writer.number("SESSIONID", 8)],
            "sessions": [writer.session(session, version) for session in SESSIONS],
            "acls": [writer.acl(ACL)],
            "znodes": [writer.znode(znode, version) for znode in ZNODES],
        }
        batches = (writer.body(version, writer.KINDS[kind], rows) for kind, rows in tables.items())
        yield bytes([version]) + SEPARATOR.join(batches)

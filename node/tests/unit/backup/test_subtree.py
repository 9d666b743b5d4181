"""Tests for subtree backups, using in-process engines instead of an ensemble."""

from collections.abc import Sequence
from pathlib import Path

import pytest
from tests.unit.migration.fake_server import (
    bootstrapped_engine,
    create_typed,
    dump,
    read,
    superuser,
)

from raftkeeper._engine import Engine
from raftkeeper.backup import subtree
from raftkeeper.backup.loading import read_snapshot
from raftkeeper.backup.local_engine import EngineClient
from raftkeeper.backup.repository import BackupError
from raftkeeper.backup.subtree import extract_subtree
from raftkeeper.client.errors import ClientError
from raftkeeper.protocol import wire
from raftkeeper.protocol.wire import OPEN_ACL, Stat, Znode
from raftkeeper.storage import SnapshotMeta
from raftkeeper.transfer.import_format import Result
from raftkeeper.transfer.importer import Importer, Write
from raftkeeper.transfer.preparation import check_is_empty, copy_once


def create(client: EngineClient, *paths: str, data: bytes = b"1") -> None:
    for path in paths:
        assert client.call(wire.create_request(path, Znode(data, OPEN_ACL))).error == wire.OK


def names(client: EngineClient, path: str) -> list[str]:
    reply = client.call(wire.read_request(wire.GET_CHILDREN, path))
    return sorted(wire.parse_names(reply.body))


def stat(client: EngineClient, path: str) -> Stat:
    return wire.parse_stat(client.call(wire.path_request(wire.GET_ACL, path)).body)


@pytest.fixture
def populated() -> Engine:
    """Return an engine in which `/app/queue` has had five children, of which only the last remains."""
    engine = bootstrapped_engine()
    client = EngineClient(engine)
    create(client, "/app", "/app/queue", "/app-two", "/app-two/below", "/other")
    for number in range(5):
        create(client, f"/app/queue/{number}")
    for number in range(4):
        client.call(wire.delete_request(f"/app/queue/{number}"))
    return engine


def test_extracted_subtree_preserves_stat_fields(populated: Engine, tmp_path: Path) -> None:
    before = stat(EngineClient(populated), "/app/queue")
    user_data = wire.create_request("/zookeeper/db", wire.Znode(b"", wire.OPEN_ACL))
    assert EngineClient(populated).call(user_data).error == wire.OK
    meta = SnapshotMeta(populated.applied_index, 1, populated.last_zxid, b"{}", bytes(16))
    part = EngineClient(
        read_snapshot(extract_subtree(populated, meta, "/app", tmp_path / "part")).engine
    )
    assert names(part, "/") == ["app", "zookeeper"]
    assert names(part, "/zookeeper") == ["config", "quota"]
    assert names(part, "/app/queue") == ["4"]
    assert stat(part, "/app/queue") == before


def test_subtrees_that_exceed_one_request_are_excluded_in_parts(
    populated: Engine, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(subtree, "SUBTREE_ZNODES_MAX", 2)
    monkeypatch.setattr(subtree, "BATCH_SUBTREES", 2)
    client = EngineClient(populated)
    for path in ("/x", "/x/a", "/x/a/1", "/x/a/2", "/x/b", "/x/c", "/y", "/z"):
        assert not client.call(wire.create_request(path, wire.Znode(b"", wire.OPEN_ACL))).error
    meta = SnapshotMeta(populated.applied_index, 1, populated.last_zxid, b"{}", bytes(16))
    part = read_snapshot(extract_subtree(populated, meta, "/app", tmp_path / "part"))
    assert names(EngineClient(part.engine), "/") == ["app", "zookeeper"]


@pytest.mark.parametrize("path", ["/none", "/zookeeper/quota", "app", "/app/"])
def test_invalid_or_missing_subtree_is_rejected(
    populated: Engine, tmp_path: Path, path: str
) -> None:
    meta = SnapshotMeta(populated.applied_index, 1, populated.last_zxid, b"{}", bytes(16))
    with pytest.raises(BackupError, match=path):
        extract_subtree(populated, meta, path, tmp_path / "part")
    assert not list(tmp_path.iterdir())


async def test_root_with_different_data_is_not_empty(
    populated: Engine,
) -> None:
    source, target = EngineClient(populated), superuser(bootstrapped_engine())
    create(target, "/other", data=b"2")
    create(target, "/app-two", data=b"")
    with pytest.raises(ClientError, match="already has /other with different data"):
        await check_is_empty(source, target, "/other", "")
    assert (await copy_once(source, target, "/other")).changed == 1
    for path in ("/other", "/app-two"):
        await check_is_empty(source, target, path, "")
    assert (await copy_once(source, target, "/other")).changed == 0
    assert (await copy_once(source, target, "/app-two")).changed == 1


async def test_subtree_restore_preserves_znode_metadata(
    populated: Engine,
) -> None:
    source, target = EngineClient(populated), superuser(bootstrapped_engine())
    create_typed(source, "/app/container")
    create_typed(source, "/app/ttl", ttl_ms=5000)
    root = stat(target, "/")
    await copy_once(source, target, "/app")
    assert dump(target, "/app") == dump(source, "/app")
    assert stat(target, "/").cversion == root.cversion + 1
    create(target, "/app/queue/5")
    findings = await copy_once(source, target, "/app")
    assert (findings.deleted, len(findings.unwritten)) == (1, 0)
    queue = stat(target, "/app/queue")
    assert wire.count_creations(queue.cversion, queue.children) == 6


async def test_copy_changes_only_the_target_subtree(
    populated: Engine,
) -> None:
    source, target = EngineClient(populated), superuser(bootstrapped_engine())
    create(target, "/own", "/app", "/app/other", "/app/other/below", data=b"2")
    with pytest.raises(ClientError, match="znodes under /app, such as other"):
        await check_is_empty(source, target, "/app", "")
    findings = await copy_once(source, target, "/app")
    assert (findings.created, findings.changed, findings.deleted) == (2, 1, 2)
    assert names(target, "/") == ["app", "own", "zookeeper"]
    assert names(target, "/app") == ["queue"]
    assert dump(target, "/app/queue") == dump(source, "/app/queue")
    assert (await copy_once(source, target, "/app")).created == 0


async def test_subtree_copy_keeps_a_concurrently_created_ancestor(
    populated: Engine, monkeypatch: pytest.MonkeyPatch
) -> None:
    source, target = EngineClient(populated), superuser(bootstrapped_engine())
    write = Importer.write

    async def write_after_client(importer: Importer, writes: Sequence[Write]) -> list[Result]:
        monkeypatch.undo()
        create(target, "/app", data=b"live")
        return await write(importer, writes)

    monkeypatch.setattr(Importer, "write", write_after_client)
    await copy_once(source, target, "/app/queue")
    assert read(target, "/app") == b"live"
    assert dump(target, "/app/queue") == dump(source, "/app/queue")


def test_in_process_client_does_not_truncate_long_child_lists() -> None:
    client = EngineClient(bootstrapped_engine())
    expected = [f"{number:0100d}" for number in range(40_000)]
    create(client, "/wide")
    header = wire.MULTI_HEADER.pack(wire.CREATE, False, -1)
    body = b"".join(header + wire.create_body(f"/wide/{name}", b"") for name in expected)
    assert client.call(wire.request(wire.MULTI, body + wire.MULTI_END)).error == wire.OK
    assert names(client, "/wide") == expected
    assert names(client, "/wide") == expected


def test_subtree_is_extracted_beside_a_list_that_a_member_would_not_send(tmp_path: Path) -> None:
    engine = bootstrapped_engine()
    # The names exceed the default of `client.unsent_bytes_max`, which is 64 MiB.
    wide = [f"/wide/{number:065536}" for number in range(1_100)]
    create(EngineClient(engine), "/app", "/wide", *wide)
    meta = SnapshotMeta(engine.applied_index, 1, engine.last_zxid, b"{}", bytes(16))
    part = read_snapshot(extract_subtree(engine, meta, "/app", tmp_path / "part"))
    assert names(EngineClient(part.engine), "/") == ["app", "zookeeper"]

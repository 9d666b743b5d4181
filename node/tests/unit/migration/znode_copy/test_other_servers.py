"""Tests for sources that behave differently from ZooKeeper: ClickHouse Keeper and RaftKeeper 2.x (C++)."""

import asyncio
from collections.abc import Callable

import pytest
from tests.unit.migration.fake_server import FakeServer, create, dump, read, write

from raftkeeper._engine import next_import_epoch
from raftkeeper.backup.local_engine import EngineClient
from raftkeeper.client.session import Reply
from raftkeeper.migration.znode_copy.phases import MigrationOptions, ZnodeCopy
from raftkeeper.protocol import wire
from raftkeeper.transfer import import_format
from raftkeeper.transfer.findings import Outcome


def alter_get_acl(server: FakeServer, change: Callable[[bytes, bytes], bytes]) -> None:
    """Replace each getACL response with `change(acl, stat)`."""

    def call(request: bytes) -> Reply:
        error, body = server.client.call(request)
        if error == wire.OK and request.startswith(wire.request(wire.GET_ACL, b"")):
            body = change(body[: -wire.STAT_BYTES], body[-wire.STAT_BYTES :])
        return Reply(error, body)

    server.call = call


async def migrate(
    source: FakeServer, target: FakeServer, before_cutover: Callable[[], object] = lambda: None
) -> Outcome:
    """Run a migration, calling `before_cutover` once the initial copy is complete."""

    def notify(line: str) -> None:
        if "following changes" in line:
            before_cutover()
            migration.changes.cut_over()

    migration = ZnodeCopy(MigrationOptions(source.server, target.server), notify)
    return await migration.run()


async def test_empty_acl_is_copied_as_open_acl(source: FakeServer, target: FakeServer) -> None:
    """ClickHouse Keeper returns an empty ACL for most znodes, but RaftKeeper rejects empty ACLs."""
    alter_get_acl(source, lambda _, stat: bytes(4) + stat)
    assert (await migrate(source, target)).is_done
    assert read(target.client, "/a") == b"1"


async def test_deletion_without_pzxid_change_is_copied(
    source: FakeServer, target: FakeServer
) -> None:
    """ClickHouse Keeper does not update a parent's pzxid when a child is deleted."""
    alter_get_acl(source, lambda acl, stat: acl + stat[:-8] + (1).to_bytes(8))
    create(source.client, "/a/b", b"")
    outcome = await migrate(source, target, lambda: source.client.call(wire.delete_request("/a/b")))
    assert outcome.is_done
    assert target.client.call(wire.read_request(wire.EXISTS, "/a/b")).error == wire.NO_NODE


@pytest.mark.parametrize("deleted", [1, 10])
async def test_cversion_from_the_get_acl_response_is_ignored(
    source: FakeServer, target: FakeServer, deleted: int
) -> None:
    """In getACL responses only, RaftKeeper 2.x (C++) returns a cversion that omits child deletions."""

    def without_deletions(acl: bytes, stat: bytes) -> bytes:
        parsed = wire.parse_stat(stat)
        creations = wire.count_creations(parsed.cversion, parsed.children)
        return acl + wire.STAT.pack(*parsed._replace(cversion=creations))

    alter_get_acl(source, without_deletions)
    for _ in range(deleted):
        create(source.client, "/a/item", b"")
        source.client.call(wire.delete_request("/a/item"))
    assert (await migrate(source, target)).is_done
    found = target.client.call(wire.read_request(wire.EXISTS, "/a"))
    assert wire.parse_stat(found.body).cversion == 2 * deleted


async def test_migration_works_if_the_source_ignores_watches(
    source: FakeServer, target: FakeServer
) -> None:
    """RaftKeeper 2.x (C++) ignores unknown requests and keeps the connection open."""
    source.ignored = {wire.ADD_WATCH}
    async with asyncio.timeout(20):
        assert (await migrate(source, target)).is_done


@pytest.mark.parametrize("has_watches", [False, True])
async def test_data_is_recopied_after_the_target_loses_it(
    source: FakeServer, target: FakeServer, *, has_watches: bool
) -> None:
    source.watches = lambda: has_watches
    create(source.client, "/a/b", b"2")
    create(source.client, "/c", b"3")

    def lose_data() -> None:
        target.disconnect_all()
        target.client.call(wire.delete_request("/a/b"))
        write(target.client, "/c", b"other")

    assert (await migrate(source, target, lose_data)).is_done
    assert dump(target.client) == dump(source.client)


async def test_cversion_change_is_copied_even_if_no_watch_event_reports_it(
    source: FakeServer, target: FakeServer
) -> None:
    """ZooKeeper 3.9 sends no events for znodes that the watcher may not read."""
    source.watches = lambda: True

    def lock_and_unlock() -> None:
        create(source.client, "/a/lock", b"")
        source.client.call(wire.delete_request("/a/lock"))

    assert (await migrate(source, target, lock_and_unlock)).is_done
    assert dump(target.client) == dump(source.client)


async def test_migration_tolerates_a_lower_source_zxid_after_reconnecting(
    source: FakeServer, target: FakeServer
) -> None:
    """In RaftKeeper 2.x (C++), each getACL increments the local zxid, so a restart can lower the zxid."""
    source.zxids_ahead = 1000

    def restart() -> None:
        source.disconnect_all()
        source.zxids_ahead = 0
        write(source.client, "/a", b"2")

    cutover = (await migrate(source, target, restart)).cutover
    assert cutover is not None
    assert (cutover.amended, read(target.client, "/a")) == (0, b"2")


def set_counter(client: EngineClient, path: str, counter: int) -> None:
    """Raise a znode's sequence counter. The client must be a superuser."""
    content = client.call(wire.read_request(wire.GET_DATA, path)).body
    head = wire.ZnodeMetadata(wire.OPEN_ACL, wire.parse_stat(content))
    record = import_format.encode_znode(path, head, content, counter)
    epoch = next_import_epoch(client.zxid, now_ms=0)
    reply = client.call(wire.request(wire.IMPORT, epoch.to_bytes(8) + b"\0" + record.body))
    assert import_format.parse_results(reply.body)[0][0] == wire.OK


@pytest.mark.parametrize("counter", [(1 << 31) - 2, 9_000_000_000])
@pytest.mark.parametrize("is_raftkeeper", [False, True])
async def test_sequence_counter_beyond_31_bits_is_copied(
    source: FakeServer, target: FakeServer, counter: int, *, is_raftkeeper: bool
) -> None:
    """RaftKeeper reveals the counter. From a server like ZooKeeper, only the names of the children do."""
    source.is_raftkeeper, source.watches = is_raftkeeper, lambda: True
    create(source.client, "/jobs", b"")
    create(source.client, "/jobs/at-1766740000123", b"")
    set_counter(source.client, "/a", counter)
    create(source.client, "/a/other" if is_raftkeeper else f"/a/log-{counter}", b"")

    def advance() -> None:
        for _ in range(3):
            create(source.client, "/a/short-lived", b"")
            source.client.call(wire.delete_request("/a/short-lived"))

    assert (await migrate(source, target, advance)).is_done
    assert dump(target.client) == dump(source.client)
    assert int.from_bytes(dump(target.client)["/a"][1][:8]) == counter + 4

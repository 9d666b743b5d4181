"""Tests that a migration preserves and verifies metadata, and can be resumed after any request."""

import struct
from contextlib import suppress

import pytest
from tests.unit.migration.fake_server import (
    FakeServer,
    alter_imports,
    bootstrapped_engine,
    create,
    create_typed,
    dump,
    read,
    superuser,
    write,
)
from tests.unit.migration.znode_copy.test_other_servers import migrate
from tests.unit.migration.znode_copy.test_source import record_requests

from raftkeeper.backup.local_engine import EngineClient
from raftkeeper.client.errors import ClientError
from raftkeeper.client.session import Reply
from raftkeeper.migration.znode_copy.phases import MigrationOptions, ZnodeCopy
from raftkeeper.protocol import wire
from raftkeeper.server.basics.clock import SystemClock
from raftkeeper.transfer import import_format
from raftkeeper.transfer.findings import Findings
from raftkeeper.transfer.importer import Importer
from raftkeeper.transfer.ledger import Ledger
from raftkeeper.transfer.reading import TreeReader
from raftkeeper.transfer.tree_copy import TreeCopy

READ_ONLY = wire.OPEN_ACL.replace((31).to_bytes(4), (1).to_bytes(4))
READS = {
    wire.EXISTS,
    wire.GET_DATA,
    wire.GET_ACL,
    wire.GET_CHILDREN,
    wire.MULTI_READ,
    wire.GET_ACL_AND_TYPE,
    wire.IMPORT_STATUS,
}


def set_acl(client: EngineClient, path: str, acl: bytes) -> None:
    request = wire.path_request(7, path) + acl + struct.pack(">i", -1)
    assert client.call(request).error == wire.OK


def populate(client: EngineClient) -> None:
    """Create znodes with nonzero versions, a sequence counter, null and large values, and a read-only parent."""
    for path in ("/a/empty", "/a/gone", "/a/null", "/a/null/below", "/zookeeper/db"):
        create(client, path, b"")
    create(client, "/large", bytes(300_000))
    client.call(wire.delete_request("/a/gone"))
    client.call(wire.path_request(wire.SET_DATA, "/a/null") + struct.pack(">ii", -1, -1))
    write(client, "/a", b"2")
    set_acl(client, "/a", READ_ONLY)


@pytest.mark.parametrize("is_raftkeeper", [False, True])
async def test_migration_preserves_all_znode_fields(
    source: FakeServer, target: FakeServer, *, is_raftkeeper: bool
) -> None:
    populate(source.client)
    source.is_raftkeeper, source.watches = is_raftkeeper, lambda: is_raftkeeper
    source.zxids_ahead = 0x7000_0000 << 32  # beyond the clock's epoch
    if is_raftkeeper:
        create_typed(source.client, "/container")
        create_typed(source.client, "/ttl", ttl_ms=7)
    requests = record_requests(source)
    assert (await migrate(source, target)).is_done
    assert dump(target.client) == dump(source.client)
    assert target.engine.last_zxid > source.engine.last_zxid + source.zxids_ahead
    operations = {int.from_bytes(request[:4]) for request in requests}
    assert operations <= READS
    assert (wire.MULTI_READ in operations) == is_raftkeeper


@pytest.mark.parametrize("path", ["/a/empty", "/large"])
async def test_acl_change_without_watch_event_is_copied(
    source: FakeServer, target: FakeServer, path: str
) -> None:
    """The final scan skips the ACLs of small znodes, so it must detect the change by the ACL version."""
    populate(source.client)
    source.is_raftkeeper, source.watches = True, lambda: True
    outcome = await migrate(source, target, lambda: set_acl(source.client, path, READ_ONLY))
    assert outcome.is_done
    assert dump(target.client) == dump(source.client)


@pytest.mark.parametrize("offset", [7, 15, 23, 31, 35, 39, 51, 55, 63, 68, 76])
async def test_verification_detects_a_bit_flip_in_any_imported_field(
    source: FakeServer, target: FakeServer, offset: int
) -> None:
    """Each case flips one bit of an import request: in a Stat field, in the data or in the ACL."""

    def corrupt(body: bytes) -> bytes:
        before, path, rest = body.partition(wire.buffer(b"/a"))
        return before + path + bytes(byte ^ (at == offset) for at, byte in enumerate(rest))

    alter_imports(target, corrupt)
    outcome = await migrate(source, target)
    assert not outcome.is_done
    assert outcome.findings.unwritten.paths == {
        "/a": "the target stored different values than were sent"
    }


async def test_migration_resumes_after_any_interruption(source: FakeServer) -> None:
    """Drop the target's response to each request in turn, change the source, and resume the migration."""
    populate(source.client)
    source.watches = lambda: True
    for last in range(1, 100):
        async with FakeServer(bootstrapped_engine()).serving() as target:
            target.watches = lambda: True
            remaining = last

            def call(request: bytes, client: EngineClient = target.client) -> Reply:
                nonlocal remaining
                reply = client.call(request)
                if request.startswith(wire.request(wire.IMPORT, b"")):
                    remaining -= 1
                    return reply if remaining > 0 else Reply(wire.SYSTEM_ERROR, b"")
                return reply

            target.call = call
            create(source.client, "/doomed", b"")
            plan = MigrationOptions(source.server, target.server, resume=True, cutover=True)
            with suppress(ClientError):
                await ZnodeCopy(plan, print).run()
            source.client.call(wire.delete_request("/doomed"))
            write(source.client, "/a/empty", b"%d" % last)
            target.call = target.client.call
            assert (await ZnodeCopy(plan, print).run()).is_done
            assert dump(target.client) == dump(source.client)
            if remaining > 0:
                assert last > 5
                return
    pytest.fail("the migration never ran without interruption")


async def test_import_request_from_an_old_connection_is_rejected(
    source: FakeServer, target: FakeServer
) -> None:
    """An import request can arrive late if it was queued on a partitioned follower."""
    requests = record_requests(target)
    assert (await migrate(source, target)).is_done
    delayed = [request for request in requests if wire.buffer(b"/a") in request]
    write(source.client, "/a", b"newer")
    plan = MigrationOptions(source.server, target.server, resume=True, cutover=True)
    assert (await ZnodeCopy(plan, print).run()).is_done
    assert {target.client.call(request).error for request in delayed} == {wire.BAD_VERSION}
    assert read(target.client, "/a") == b"newer"


async def test_concurrent_migrations_do_not_block_each_other() -> None:
    target = superuser(bootstrapped_engine())
    create(target, "/a", b"")
    first = await Importer.begin(target, 0)
    await Importer.begin(target, 9 << 32)
    deletion = (
        import_format.encode_options(import_format.DELETE),
        import_format.encode_deletion("/a"),
    )
    assert await first.write([deletion]) == [(wire.OK, import_format.DELETED, 0, 0)]


async def test_imports_follow_the_clock_and_each_overtakes_it_by_one_second_at_most() -> None:
    """A later restore, which knows only the clock, must start above them."""

    def restored_at(now_ms: int) -> int:
        engine = bootstrapped_engine()
        engine.fork_cluster(cluster_id=bytes(16), secret=bytes(32), now_ms=now_ms)
        return engine.last_zxid

    target, started_ms = superuser(bootstrapped_engine()), SystemClock.wall_ms()
    for _ in range(5):
        await Importer.begin(target, 0)
    assert restored_at(started_ms) < target.zxid < restored_at(SystemClock.wall_ms() + 5000)


async def test_value_near_request_size_limit_is_copied() -> None:
    """Import requests add metadata, so a value that fits in a setData request may not fit in an import."""
    source, target = EngineClient(bootstrapped_engine()), superuser(bootstrapped_engine())
    limit = 1000
    for length in range(limit - 130, limit):
        create(source, f"/{length}", (bytes(range(250)) * 4)[:length])
    sizes, call = [], target.call

    def measure(request: bytes) -> Reply:
        sizes.append(4 + len(request))
        return call(request)

    target.call = measure  # type: ignore[method-assign]
    findings = Findings()
    copy = TreeCopy(
        TreeReader(source), Importer(target, limit, 1), "/", ledger=Ledger(), findings=findings
    )
    await copy.copy_all(0)
    assert (findings.created, dump(target)) == (130, dump(source))
    assert max(sizes) <= limit
    # Copy again, and check that unchanged values are not rewritten. A large value is written in two requests, so
    # rewriting it would leave it truncated between them.
    changed = findings.changed
    await copy.copy_all(0)
    assert (findings.changed, dump(target)) == (changed, dump(source))
    create(source, "/too-long", bytes(3 * limit))
    with pytest.raises(ClientError, match=r"/too-long needs .* client\.frame_bytes_max"):
        await copy.copy(["/too-long"])

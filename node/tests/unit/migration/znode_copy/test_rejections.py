"""Tests that a rejected request is never treated as a successful result."""

import pytest
from tests.unit.migration.fake_server import FakeServer, alter_imports, create

from raftkeeper.client.errors import ClientError
from raftkeeper.client.session import Reply
from raftkeeper.migration.znode_copy.phases import MigrationOptions, ZnodeCopy
from raftkeeper.protocol import wire


def reject(server: FakeServer, prefix: bytes, error: int) -> None:
    """Make the server reject every request that starts with `prefix`."""
    server.call = lambda request: (
        Reply(error, b"") if request.startswith(prefix) else server.client.call(request)
    )


async def test_migration_can_resume_after_the_target_disk_fills(
    source: FakeServer, target: FakeServer
) -> None:
    reject(target, wire.request(wire.IMPORT, b""), -1)
    plan = MigrationOptions(source.server, target.server, resume=True, cutover=True)
    with pytest.raises(ClientError, match=r"cannot be written.*full disk.*--resume to continue"):
        await ZnodeCopy(plan, print).run()
    target.call = target.client.call
    assert (await ZnodeCopy(plan, print).run()).is_done


async def test_failed_deletion_on_the_target_is_reported_and_prevents_the_cutover(
    source: FakeServer, target: FakeServer
) -> None:
    create(target.client, "/left", b"")

    def add_child(body: bytes) -> bytes:
        if b"/left" in body:
            create(target.client, f"/left/{target.engine.last_zxid}", b"")
        return body

    alter_imports(target, add_child)
    messages: list[str] = []
    plan = MigrationOptions(source.server, target.server, resume=True, cutover=True)
    outcome = await ZnodeCopy(plan, messages.append).run()
    assert not outcome.is_done
    assert "/left: deletion failed" in outcome.as_text()
    assert not any("writers may start" in line for line in messages)


async def test_read_timeout_is_not_treated_as_deletion(
    source: FakeServer, target: FakeServer
) -> None:
    """ClickHouse Keeper and RaftKeeper 2.x (C++) return a timeout error instead of disconnecting."""
    reject(source, wire.path_request(wire.GET_ACL, "/a"), -7)
    messages: list[str] = []
    with pytest.raises(ClientError, match="operation timed out"):
        await ZnodeCopy(
            MigrationOptions(source.server, target.server, cutover=True), messages.append
        ).run()
    assert not any("writers may start" in line for line in messages)

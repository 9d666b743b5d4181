"""Claims about a migration whose requests are refused: it never takes that for a result."""

import pytest
from tests.unit.migration.live.old_server import OldServer, alter_imports, create

from raftkeeper.client import wire
from raftkeeper.client.session import MigrationError, Reply
from raftkeeper.migration.live.migration import Migration, Plan


def refuse(server: OldServer, beginning: bytes, error: int) -> None:
    """Every request that begins so."""
    server.call = lambda request: (
        Reply(error, b"") if request.startswith(beginning) else server.client.call(request)
    )


async def test_a_full_disk_ends_it_before_writers_are_stopped(
    source: OldServer, target: OldServer
) -> None:
    """With the way on, which leads to the same tree."""
    refuse(target, wire.request(wire.IMPORT, b""), -1)
    plan = Plan(source.server, target.server, is_resumed=True, cuts_over=True)
    with pytest.raises(MigrationError, match=r"cannot be written.*full disk.*--resume goes on"):
        await Migration(plan, print).run()
    target.call = target.client.call
    assert (await Migration(plan, print).run()).is_done


async def test_a_znode_that_cannot_be_deleted_is_a_difference(
    source: OldServer, target: OldServer
) -> None:
    """A client of the target has just created a child."""
    create(target.client, "/left", b"")

    def add_child(body: bytes) -> bytes:
        if b"/left" in body:
            create(target.client, f"/left/{target.engine.last_zxid}", b"")
        return body

    alter_imports(target, add_child)
    said: list[str] = []
    plan = Plan(source.server, target.server, is_resumed=True, cuts_over=True)
    outcome = await Migration(plan, said.append).run()
    assert not outcome.is_done
    assert "/left: it cannot be deleted" in outcome.as_text()
    assert not any("writers may start" in line for line in said)


async def test_a_read_that_fails_does_not_mean_that_the_znode_is_gone(
    source: OldServer, target: OldServer
) -> None:
    """ClickHouse Keeper and RaftKeeper 2.x (C++) answer with a timeout where ZooKeeper ends the connection."""
    refuse(source, wire.path_request(wire.GET_ACL, "/a"), -7)
    said: list[str] = []
    with pytest.raises(MigrationError, match="not done it in time"):
        await Migration(Plan(source.server, target.server, cuts_over=True), said.append).run()
    assert not any("writers may start" in line for line in said)

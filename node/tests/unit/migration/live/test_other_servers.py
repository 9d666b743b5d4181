"""Claims about sources that answer otherwise than ZooKeeper: ClickHouse Keeper, and RaftKeeper 2.x (C++)."""

import asyncio
from collections.abc import Callable

import pytest
from tests.unit.migration.live.old_server import OldServer, create, dump, read, write

from raftkeeper.client import wire
from raftkeeper.client.session import Reply
from raftkeeper.migration.live.findings import Outcome
from raftkeeper.migration.live.migration import Migration, Plan


def change_heads(server: OldServer, change: Callable[[bytes, bytes], bytes]) -> None:
    """Its answers to getACL are made of the true list and Stat."""

    def call(request: bytes) -> Reply:
        error, body = server.client.call(request)
        if error == wire.OK and request.startswith(wire.request(wire.GET_ACL, b"")):
            body = change(body[: -wire.STAT_BYTES], body[-wire.STAT_BYTES :])
        return Reply(error, body)

    server.call = call


async def migrate(
    source: OldServer, target: OldServer, meanwhile: Callable[[], object] = lambda: None
) -> Outcome:
    """`meanwhile` happens when all is copied, before the cut-over."""

    def tell(line: str) -> None:
        if "changes are followed" in line:
            meanwhile()
            migration.changes.cut_over()

    migration = Migration(Plan(source.server, target.server), tell)
    return await migration.run()


async def test_an_empty_acl_is_open_to_everybody(source: OldServer, target: OldServer) -> None:
    """ClickHouse Keeper shows it for nearly every znode, and nothing can be created with it here."""
    change_heads(source, lambda _, stat: bytes(4) + stat)
    assert (await migrate(source, target)).is_done
    assert read(target.client, "/a") == b"1"


async def test_a_deletion_that_leaves_no_zxid_is_followed(
    source: OldServer, target: OldServer
) -> None:
    """In ClickHouse Keeper the parent's pzxid stays as it was."""
    change_heads(source, lambda acl, stat: acl + stat[:-8] + (1).to_bytes(8))
    create(source.client, "/a/b", b"")
    outcome = await migrate(source, target, lambda: source.client.call(wire.delete_request("/a/b")))
    assert outcome.is_done
    assert target.client.call(wire.read_request(wire.EXISTS, "/a/b")).error == wire.NO_NODE


@pytest.mark.parametrize("deleted", [1, 10])
async def test_counters_are_not_taken_from_the_answer_to_get_acl(
    source: OldServer, target: OldServer, deleted: int
) -> None:
    """There, and only there, RaftKeeper 2.x (C++) leaves deletions out of the version of the children."""

    def without_deletions(acl: bytes, stat: bytes) -> bytes:
        parsed = wire.parse_stat(stat)
        creations = wire.count_creations(parsed.cversion, parsed.children)
        return acl + wire.STAT.pack(*parsed._replace(cversion=creations))

    change_heads(source, without_deletions)
    for _ in range(deleted):
        create(source.client, "/a/item", b"")
        source.client.call(wire.delete_request("/a/item"))
    assert (await migrate(source, target)).is_done
    found = target.client.call(wire.read_request(wire.EXISTS, "/a"))
    assert wire.parse_stat(found.body).cversion == 2 * deleted


async def test_a_request_for_a_watch_that_gets_no_answer_is_not_waited_for(
    source: OldServer, target: OldServer
) -> None:
    """RaftKeeper 2.x (C++) drops what it does not know, and keeps the connection."""
    source.ignores_watches = True
    async with asyncio.timeout(20):
        assert (await migrate(source, target)).is_done


@pytest.mark.parametrize("has_watches", [False, True])
async def test_a_target_that_lost_znodes_while_disconnected_is_copied_again(
    source: OldServer, target: OldServer, *, has_watches: bool
) -> None:
    """For example, it restarted with an empty volume."""
    source.watches = lambda: has_watches
    create(source.client, "/a/b", b"2")
    create(source.client, "/c", b"3")

    def damage() -> None:
        target.hang_up()
        target.client.call(wire.delete_request("/a/b"))
        write(target.client, "/c", b"other")

    assert (await migrate(source, target, damage)).is_done
    assert dump(target.client) == dump(source.client)


async def test_children_that_no_event_reported_advance_the_counter(
    source: OldServer, target: OldServer
) -> None:
    """ZooKeeper 3.9 sends no events for znodes that the watcher may not read."""
    source.watches = lambda: True

    def lock_and_unlock() -> None:
        create(source.client, "/a/lock", b"")
        source.client.call(wire.delete_request("/a/lock"))

    assert (await migrate(source, target, lock_and_unlock)).is_done
    assert dump(target.client) == dump(source.client)


async def test_zxids_of_an_earlier_connection_are_not_relied_on(
    source: OldServer, target: OldServer
) -> None:
    """RaftKeeper 2.x (C++) gives one to each getACL. Its other members do not know that, nor it after a restart."""
    source.zxids_ahead = 1000

    def restart() -> None:
        source.hang_up()
        source.zxids_ahead = 0
        write(source.client, "/a", b"2")

    verdict = (await migrate(source, target, restart)).verdict
    assert verdict is not None
    assert (verdict.amended, read(target.client, "/a")) == (0, b"2")

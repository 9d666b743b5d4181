"""Tests that a znode copy never lowers a sequence counter. `test_keeper_copy.py` does so with a real Keeper."""

import pytest
from tests.unit.migration.fake_server import FakeServer, create
from tests.unit.migration.znode_copy.test_other_servers import migrate, set_counter

from raftkeeper.client.errors import ClientError
from raftkeeper.client.session import Reply
from raftkeeper.migration.znode_copy.phases import MigrationOptions, ZnodeCopy
from raftkeeper.protocol import wire
from raftkeeper.transfer.counters import CVERSION_LIMIT, RECOUNTED_MAX, bound_counter
from raftkeeper.transfer.findings import BLOCK_NUMBER_LIMIT, COUNTERS_RAISED

KEEPER = "ClickHouse Keeper version: v26.12.1.1\nConnections: 1\n"


def imitate_keeper(server: FakeServer, path: str, fields: dict[str, int]) -> None:
    """Identify as ClickHouse Keeper, and report these fields in the Stat of `path`."""
    reads = (wire.path_request(wire.GET_ACL, path), wire.read_request(wire.GET_DATA, path))

    def call(request: bytes) -> Reply:
        error, body = server.client.call(request)
        if request in reads:
            stat = wire.parse_stat(body)._replace(**fields)
            body = body[: -wire.STAT_BYTES] + wire.STAT.pack(*stat)
        return Reply(error, body)

    server.call = call
    server.commands[b"srvr"] = KEEPER


def take_number(server: FakeServer, parent: str) -> int:
    """Create and delete a sequential child, and return its number."""
    request = wire.request(wire.CREATE, wire.create_body(f"{parent}/n-", b"", wire.SEQUENTIAL))
    path = wire.take_buffer(server.client.call(request).body, 0)[0].decode()
    server.client.call(wire.delete_request(path))
    return int(path[-10:])


def stat_with(cversion: int, children: int, czxid: int = 1) -> wire.Stat:
    empty = wire.parse_stat(bytes(wire.STAT_BYTES))
    return empty._replace(czxid=czxid, cversion=cversion, children=children)


@pytest.mark.parametrize("status", [KEEPER, "", "srvr is not in the whitelist"])
async def test_converted_counter_is_not_lowered(
    source: FakeServer, target: FakeServer, status: str
) -> None:
    set_counter(source.client, "/a", 60)
    imitate_keeper(source, "/a", {"cversion": 60})
    source.commands[b"srvr"] = status
    outcome = await migrate(source, target)
    assert outcome.is_done
    assert take_number(target, "/a") >= take_number(source, "/a")
    assert COUNTERS_RAISED in outcome.as_text()


@pytest.mark.parametrize("status", ["Zookeeper version: 3.9.3", "RaftKeeper version: v2.3.0", ""])
async def test_revealed_counter_is_exact(
    source: FakeServer, target: FakeServer, status: str
) -> None:
    source.commands[b"srvr"], source.is_raftkeeper = status, not status
    set_counter(source.client, "/a", CVERSION_LIMIT)
    assert (await migrate(source, target)).as_json()["exact_counters"]
    assert take_number(target, "/a") == take_number(source, "/a")


@pytest.mark.parametrize(
    ("child", "expected"),
    [
        ("log-0000000003", 19),
        ("log-0000000032", 33),
        ("0000000032", 33),
        ("at-1766740000", 19),
        ("at-1766740000123", 19),
        ("4000000000", 19),
        ("202601-3000000000", 19),
        ("202601--2000000000", 19),
        (f"patch-{'0b' * 16}-3000000000", 19),
        (f"patch-{'0b' * 16}--2000000000", 19),
        ("5f0c7a1e-3b2d-4c6f-9a8b-ea0987654321", 19),
        ("all_17_5550123456789", 19),
    ],
)
async def test_counter_exceeds_the_sequence_numbers_of_the_children(
    source: FakeServer, target: FakeServer, child: str, expected: int
) -> None:
    create(source.client, f"/a/{child}", b"")
    imitate_keeper(source, "/a", {"cversion": 10})
    assert (await migrate(source, target)).is_done
    assert take_number(target, "/a") == expected


async def test_ancestor_of_a_subtree_gets_a_safe_counter(
    source: FakeServer, target: FakeServer
) -> None:
    create(source.client, "/a/b", b"")
    create(source.client, "/a/n-0000000032", b"")
    source.commands[b"srvr"] = KEEPER
    options = MigrationOptions(source.server, target.server, "/a/b", cutover=True)
    assert (await ZnodeCopy(options, lambda _: None).run()).is_done
    assert take_number(target, "/a") > 32


async def test_negative_counter_of_zookeeper_is_exact(
    source: FakeServer, target: FakeServer
) -> None:
    set_counter(source.client, "/a", (1 << 32) - 2_000_000_000)
    create(source.client, "/a/n--2000000000", b"")
    assert (await migrate(source, target)).is_done
    assert take_number(target, "/a") == take_number(source, "/a")


@pytest.mark.parametrize(
    ("cversion", "children", "bound"), [(5, 5, 5), (60, 10, 110), (9_000_000, 0, 10_000_000)]
)
def test_bound_allows_for_deleted_children_that_were_counted_twice(
    cversion: int, children: int, bound: int
) -> None:
    assert bound_counter("/a", stat_with(cversion, children), []) == bound


@pytest.mark.parametrize(("cversion", "children"), [(0, 3), (-1, 1), (-2, 2)])
def test_built_in_znode_may_have_uncounted_children(cversion: int, children: int) -> None:
    assert bound_counter("/", stat_with(cversion, children, czxid=0), []) == children


@pytest.mark.parametrize("dry_run", [False, True])
@pytest.mark.parametrize(
    ("cversion", "child"),
    [
        (-5, "b"),
        (0, "b"),
        (CVERSION_LIMIT, "b"),
        (9, "log-2147483652"),
        (9, "log--2147483644"),
        (9, "patch-2147483652"),
    ],
)
async def test_znode_without_a_safe_counter_is_refused(
    source: FakeServer, target: FakeServer, cversion: int, child: str, *, dry_run: bool
) -> None:
    create(source.client, f"/a/{child}", b"")
    imitate_keeper(source, "/a", {"cversion": cversion})
    options = MigrationOptions(
        source.server, target.server, dry_run=dry_run, cutover=True, verify_source=False
    )
    migration = ZnodeCopy(options, lambda _: None)
    with pytest.raises(ClientError, match="no safe sequence counter is known for '/a'"):
        await migration.run()
    assert migration.outcome.cutover is None


async def test_cutover_does_not_rely_on_the_watches_of_keeper(
    source: FakeServer, target: FakeServer
) -> None:
    source.watches = lambda: True
    fields = {"cversion": CVERSION_LIMIT - 1}
    imitate_keeper(source, "/a", fields)
    with pytest.raises(ClientError, match="no safe sequence counter"):
        await migrate(source, target, lambda: fields.update(cversion=CVERSION_LIMIT))


async def test_counter_that_advances_after_the_cutover_is_raised(
    source: FakeServer, target: FakeServer
) -> None:
    set_counter(source.client, "/a", 120)
    fields = {"cversion": 60}
    imitate_keeper(source, "/a", fields)

    def notify(line: str) -> None:
        if "writers may start" in line:
            for _ in range(2):
                take_number(source, "/a")
                fields["cversion"] += 2

    await ZnodeCopy(MigrationOptions(source.server, target.server, cutover=True), notify).run()
    assert take_number(target, "/a") >= take_number(source, "/a")


async def test_deletion_below_a_converted_root_is_copied(
    source: FakeServer, target: FakeServer
) -> None:
    fields = {"cversion": 0, "pzxid": 0}
    imitate_keeper(source, "/", fields)

    def delete() -> None:
        source.client.call(wire.delete_request("/a"))
        fields["cversion"] += 1

    assert (await migrate(source, target, delete)).is_done
    assert target.client.call(wire.read_request(wire.EXISTS, "/a")).error == wire.NO_NODE


@pytest.mark.parametrize("dry_run", [False, True])
@pytest.mark.parametrize(
    ("parent", "bound", "is_reported"),
    [
        ("block_numbers", BLOCK_NUMBER_LIMIT - 1, False),
        ("block_numbers", BLOCK_NUMBER_LIMIT, True),
        ("replicas", BLOCK_NUMBER_LIMIT, False),
    ],
)
async def test_partition_beyond_the_limit_of_older_clickhouse_gets_a_warning(
    source: FakeServer,
    target: FakeServer,
    parent: str,
    bound: int,
    *,
    is_reported: bool,
    dry_run: bool,
) -> None:
    partition = f"/a/{parent}/202601"
    create(source.client, f"/a/{parent}", b"")
    create(source.client, partition, b"")
    imitate_keeper(source, partition, {"cversion": bound - RECOUNTED_MAX})
    options = MigrationOptions(source.server, target.server, dry_run=dry_run, cutover=True)
    outcome = await ZnodeCopy(options, lambda _: None).run()
    assert dry_run or outcome.is_done
    assert (f"{partition}: continues at {bound:,}" in outcome.as_text()) == is_reported
    assert ("26.3.17" in outcome.as_text()) == is_reported

"""Tests of names that ClickHouse Keeper and RaftKeeper 2.x accept, but RaftKeeper rejects."""

import sys

import pytest
from tests.unit.migration.fake_server import FakeServer, bootstrapped_engine, create, superuser
from tests.unit.migration.znode_copy.test_counters import KEEPER
from tests.unit.migration.znode_copy.test_other_servers import migrate

from raftkeeper.client.errors import ClientError
from raftkeeper.client.session import Reply
from raftkeeper.migration.znode_copy.phases import MigrationOptions, ZnodeCopy
from raftkeeper.protocol import wire
from raftkeeper.protocol.paths import why_invalid


def disguise(source: FakeServer, name: bytes, flags: int = wire.PERSISTENT) -> str:
    """Create a child of /a that is served under `name`, which the engine would reject. Return its real path."""
    real = b"Z" * len(name)
    path = f"/a/{real.decode()}"
    request = wire.request(wire.CREATE, wire.create_body(path, b"", flags))
    assert source.client.call(request).error == wire.OK

    def call(request: bytes) -> Reply:
        error, body = source.client.call(request.replace(b"/a/" + name, b"/a/" + real))
        if request == wire.read_request(wire.GET_CHILDREN, "/a"):
            body = body.replace(real, name)
        return Reply(error, body)

    source.call = call
    source.commands[b"srvr"] = KEEPER
    return path


def test_paths_are_judged_as_the_engine_does() -> None:
    client = superuser(bootstrapped_engine())
    limits = (0x20, 0x7F, 0xA0, 0xD800, 0xE000, 0xF900, 0xFFF0, 0x10000, sys.maxunicode)
    names = [chr(limit + step) for limit in limits for step in (-1, 0)]
    names += ["\0", "\udcff", "é", ".", "..", "...", ".a", "a/./b", "a/", "/a", ""]
    for path in ("", "a", *(f"/{name}" for name in names)):
        body = wire.buffer(path.encode(errors="surrogatepass")) + wire.buffer(b"") + bytes(4)
        error = client.call(wire.request(wire.SET_DATA, body)).error
        assert bool(why_invalid(path)) == (error not in {wire.OK, wire.NO_NODE}), ascii(path)


@pytest.mark.parametrize("dry_run", [False, True])
@pytest.mark.parametrize(
    ("name", "shown", "reason"),
    [
        ("😀".encode(), "/a/😀", "it has the character U+1F600"),
        (b"b\nc", "/a/b\nc", "it has the character U+000A"),
        (b"..", "/a/..", "it has a name that is empty, `.` or `..`"),
        (b"b\xff", r"/a/b\xff", "it is not UTF-8"),
    ],
)
async def test_invalid_name_is_reported_without_its_descendants(
    source: FakeServer, target: FakeServer, name: bytes, shown: str, reason: str, *, dry_run: bool
) -> None:
    create(source.client, f"{disguise(source, name)}/child", b"")
    options = MigrationOptions(source.server, target.server, dry_run=dry_run, cutover=True)
    messages: list[str] = []
    outcome = await ZnodeCopy(options, messages.append).run()
    assert outcome.findings.first_problem() == f"{shown} is not a valid path"
    assert outcome.as_json()["invalid"] == {"count": 1, "first": {shown: reason}}
    assert outcome.as_text().encode().splitlines()[-1].startswith(b"FAILED")
    assert not any("writers may start" in line for line in messages)


async def test_ephemeral_znode_with_an_invalid_name_is_skipped(
    source: FakeServer, target: FakeServer
) -> None:
    disguise(source, b"b\xff", wire.EPHEMERAL)
    outcome = await migrate(source, target)
    assert outcome.is_done
    assert r"/a/b\xff" in outcome.as_text()


async def test_invalid_name_may_be_deleted_before_the_cutover(
    source: FakeServer, target: FakeServer
) -> None:
    request = wire.delete_request(disguise(source, b"b\xff"))
    assert (await migrate(source, target, lambda: source.client.call(request))).is_done


async def test_subtree_below_an_invalid_name_is_refused(
    source: FakeServer, target: FakeServer
) -> None:
    with pytest.raises(ClientError, match=r"U\+1F600"):
        ZnodeCopy(MigrationOptions(source.server, target.server, "/😀/a"), print)

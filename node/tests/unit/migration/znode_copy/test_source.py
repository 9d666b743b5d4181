"""Tests that a migration copies or reports every source znode, and reads the source safely."""

import asyncio
import socket

import pytest
from tests.unit.migration.fake_server import FakeServer, alter_imports, create, read, write
from tests.unit.migration.znode_copy.test_other_servers import migrate

from raftkeeper.client.errors import ClientError
from raftkeeper.client.session import Reply, Server
from raftkeeper.migration.supervision.preflight import Preflight
from raftkeeper.migration.znode_copy import supervised
from raftkeeper.migration.znode_copy.phases import Changes, MigrationOptions, ZnodeCopy
from raftkeeper.protocol import wire


def record_requests(server: FakeServer) -> list[bytes]:
    requests = []

    def call(request: bytes) -> Reply:
        requests.append(request)
        return server.client.call(request)

    server.call = call
    return requests


def imitate_raftkeeper(server: FakeServer, mode: str, clients: int) -> None:
    server.ignored = {wire.ADD_WATCH}
    shown = "standalone" if mode == "learner" else mode
    server.commands = {
        b"srvr": mode
        and f"RaftKeeper version: v2.3.0\nConnections: {clients + 1}\nMode: {shown}\n",
        b"mntr": f"zk_is_leader\t{int(mode in {'leader', 'standalone'})}\n",
    }


async def test_user_data_in_system_subtrees_is_copied(
    source: FakeServer, target: FakeServer
) -> None:
    paths = ["/zookeeper/db", "/zookeeper/db/t", "/keeper", "/keeper/config"]
    for path in (*paths, "/zookeeper/gone"):
        create(source.client, path, b"mine")
    create(source.client, "/zookeeper/quota/a", b"")
    outcome = await migrate(
        source, target, lambda: source.client.call(wire.delete_request("/zookeeper/gone"))
    )
    assert outcome.is_done
    assert {read(target.client, path) for path in paths} == {b"mine"}
    assert not read(target.client, "/zookeeper/gone")
    assert source.engine.metrics()["znode_count"] == 10
    assert "10 znodes in the source = 7 copied + 3 skipped" in outcome.as_text()


async def test_changes_in_system_subtrees_are_copied_on_watch_events() -> None:
    changes = Changes()
    for path in ("/zookeeper/config", "/zookeeper/quota/a", "/zookeeper/db", "/keeper/mine"):
        changes.on_event(1, path)
    assert changes.take() == ["/keeper/mine", "/zookeeper/db"]


@pytest.mark.parametrize("path", ["/keeper/api_version", "/zookeeper/quota/mine"])
async def test_user_data_at_a_reserved_path_fails_the_migration(
    source: FakeServer, target: FakeServer, path: str
) -> None:
    create(source.client, "/keeper", b"")
    create(source.client, path, b"mine")
    outcome = await migrate(source, target)
    assert not outcome.is_done
    assert f"  {path}\n" in outcome.as_text()


async def test_report_counts_descendants_of_a_rejected_znode_as_skipped(
    source: FakeServer, target: FakeServer
) -> None:
    create(source.client, "/a/b", b"")
    alter_imports(target, lambda body: body.replace(wire.buffer(b"/a"), wire.buffer(b"/.")))
    assert (
        "6 znodes in the source = 2 copied + 4 skipped" in (await migrate(source, target)).as_text()
    )


async def test_source_without_the_zookeeper_znode_is_migrated(
    source: FakeServer, target: FakeServer
) -> None:
    listing, names = wire.read_request(wire.GET_CHILDREN, "/"), (1).to_bytes(4) + wire.buffer(b"a")
    source.call = lambda request: (
        Reply(wire.OK, names) if request == listing else source.client.call(request)
    )
    create(target.client, "/zookeeper/old", b"old")
    plan = MigrationOptions(source.server, target.server, cutover=True)
    with pytest.raises(ClientError, match="such as zookeeper/old"):
        await supervised.run_copy(ZnodeCopy(plan, print), Preflight(target.server, print))
    assert (await ZnodeCopy(plan, print).run()).is_done
    assert not read(target.client, "/zookeeper/old")


@pytest.mark.parametrize("dry_run", [False, True])
@pytest.mark.parametrize(
    ("mode", "clients", "addresses"),
    [("follower", 1, 1), ("learner", 1, 1), ("leader", 0, 2), ("", 0, 1)],
)
async def test_raftkeeper_v2_source_must_be_a_single_member_without_clients(
    source: FakeServer,
    target: FakeServer,
    *,
    mode: str,
    clients: int,
    addresses: int,
    dry_run: bool,
) -> None:
    """On RaftKeeper 2.x, a getACL request increments the zxid only on the member that serves it.

    A migration would push that member's zxid ahead of the others, so its clients could no longer fail over.
    """
    imitate_raftkeeper(source, mode, clients)
    requests = record_requests(source)
    plan = MigrationOptions(
        Server(",".join([source.server.addresses] * addresses)),
        target.server,
        dry_run=dry_run,
        cutover=True,
    )
    with pytest.raises(ClientError, match="could no longer fail over"):
        await ZnodeCopy(plan, print).run()
    assert {int.from_bytes(request[:4]) for request in requests} <= {wire.EXISTS}


@pytest.mark.parametrize(("second", "is_one_host"), [("127.0.0.2", False), ("::1", True)])
async def test_raftkeeper_v2_source_must_resolve_to_one_member(
    source: FakeServer,
    target: FakeServer,
    monkeypatch: pytest.MonkeyPatch,
    *,
    second: str,
    is_one_host: bool,
) -> None:
    """With several members behind one host name, the migration could read from a member that has clients."""
    imitate_raftkeeper(source, "follower", 0)
    ((host, port),), resolve = source.server.endpoints(), socket.getaddrinfo
    monkeypatch.setattr(
        socket,
        "getaddrinfo",
        lambda _, *rest: resolve(host, *rest) + resolve(second, *rest),
    )
    migration = ZnodeCopy(
        MigrationOptions(Server(f"keepers:{port}"), target.server, cutover=True), print
    )
    if is_one_host:
        assert (await migration.run()).is_done
    else:
        with pytest.raises(ClientError, match="expected the address of one member"):
            await migration.run()


@pytest.mark.parametrize(
    ("mode", "clients", "checks"),
    [("follower", 0, True), ("standalone", 5, True), ("leader", 5, False)],
)
async def test_raftkeeper_v2_source_is_accepted_if_safe_or_checks_are_disabled(
    source: FakeServer, target: FakeServer, *, mode: str, clients: int, checks: bool
) -> None:
    """Reading a standalone server is harmless, because its clients have no other member to fail over to."""
    imitate_raftkeeper(source, mode, clients)
    plan = MigrationOptions(source.server, target.server, cutover=True, verify_source=checks)
    assert (await ZnodeCopy(plan, print).run()).is_done


@pytest.mark.parametrize("moment", ["start", "idle", "scanning"])
async def test_cutover_scans_the_source_exactly_once(
    source: FakeServer, target: FakeServer, monkeypatch: pytest.MonkeyPatch, moment: str
) -> None:
    """The cutover cancels any scan in progress, but still copies the last write made before the cutover."""
    monkeypatch.setattr(
        "raftkeeper.migration.znode_copy.phases.SCAN_INTERVAL_S", 0 if moment == "scanning" else 60
    )
    create(source.client, "/a/leaf", b"")
    messages: list[str] = []
    scans = 0

    def stop_writers() -> None:
        write(source.client, "/a", b"last")
        migration.changes.cut_over()

    def call(request: bytes) -> Reply:
        nonlocal scans
        reply = source.client.call(request)
        if migration.changes.writers_stopped:
            scans += not migration.outcome.cutover and request == wire.path_request(
                wire.GET_ACL, "/a/leaf"
            )
        elif (
            messages
            and "type cutover" in messages[-1]
            and request == wire.path_request(wire.GET_ACL, "/a")
        ):
            stop_writers()
        return reply

    def notify(line: str) -> None:
        messages.append(line)
        if moment == "idle" and "type cutover" in line:
            asyncio.get_running_loop().call_soon(stop_writers)

    source.call = call
    migration = ZnodeCopy(MigrationOptions(source.server, target.server), notify)
    if moment == "start":
        stop_writers()
    assert (await migration.run()).is_done
    assert migration.outcome.cutover is not None
    assert (scans, migration.outcome.cutover.amended, read(target.client, "/a")) == (1, 0, b"last")
    assert any("expected write pause" in line for line in messages) == (moment != "start")

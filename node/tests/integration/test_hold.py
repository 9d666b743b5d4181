"""Migrations into real members that are held, also while they fail or require TLS and SASL."""

import asyncio
from contextlib import ExitStack
from dataclasses import replace
from pathlib import Path

import pytest
from tests.unit.migration.conversion.test_members import write_zookeeper
from tests.unit.migration.conversion.zookeeper_files import zookeeper_password
from tests.unit.migration.takeover.test_mirror import SESSION, with_a_lock
from typer.testing import CliRunner

from harness.cluster import Node
from harness.cluster.admin import AdminEnsemble
from harness.polling import wait_until
from harness.raw_client import RawClient
from raftkeeper.cli.app import app
from raftkeeper.client.errors import ConnectionLost
from raftkeeper.client.health import Health, assess_reports
from raftkeeper.client.probes import probe_ensemble
from raftkeeper.client.session import Server, Session, connected
from raftkeeper.migration.takeover.mirror import mirroring
from raftkeeper.protocol import admin_routes as routes
from raftkeeper.protocol import wire
from raftkeeper.protocol.admin_models import ensemble as models

pytestmark = pytest.mark.slow

LARGEST = bytes(range(256)) * 4095 + bytes(200)
"""Data that ZooKeeper accepts, but that does not fit into one import request."""


async def resume(server: Server, node: Node, zxid: int) -> Session:
    session = Session()
    granted = wire.ConnectResponse(30_000, SESSION, zookeeper_password(SESSION))
    await session.connect(server, (node.host, node.tls_port), granted, zxid)
    return session


def ready_state(node: Node) -> str:
    """Return the state in which a node is next ready. An election can interrupt readiness at any time."""
    _, body = wait_until(lambda: probe if (probe := node.readiness())[0] == 200 else None)
    return str(body["state"])


def is_reported_as_held(node: Node) -> bool:
    health = assess_reports(probe_ensemble([node.address], 60))
    assert health.health is Health.UNAVAILABLE
    return "held" in health.reason


async def test_session_arrives_despite_a_leader_change_and_restarts(tmp_path: Path) -> None:
    (users := tmp_path / "users").write_text("ann:secret\n")
    ensemble = AdminEnsemble(
        tmp_path, tls=True, auth_sasl_users_file=users, auth_required_schemes="sasl"
    )
    source = with_a_lock()
    source.add("/large", LARGEST, owner=SESSION)
    source.send_transactions()
    with ensemble:
        number = ensemble.leader()
        leader, other = ensemble.nodes[number], ensemble.nodes[number % 3 + 1]
        addresses = ",".join(f"{node.host}:{node.tls_port}" for node in (leader, other))
        server = Server(addresses, (("sasl", "ann:secret"),), ensemble.authority.client_context())
        async with connected(server, 60) as early, mirroring(server, print, resume=False) as mirror:
            await mirror.push(source.shadow)
            with pytest.raises(ConnectionLost):
                await early.send_batch([wire.read_request(wire.EXISTS, "/lock")])
            ensemble.client().ask(ensemble.endpoint(number), "POST", "/v1/snapshot")
            leader.kill()
            source.add("/later")
            source.send_transactions()
            await mirror.push(source.shadow)
            await asyncio.to_thread(leader.start)
            assert ready_state(leader) == "held"
            assert ensemble.status(number)["held"]
            for node in ensemble.members:
                with pytest.raises(ConnectionLost):
                    await resume(server, node, source.zxid)
            async with connected(replace(server, passes_hold=True), 60) as ordinary:
                with pytest.raises(ConnectionLost):
                    await ordinary.send_batch([wire.read_request(wire.EXISTS, "/lock")])
            wait_until(lambda: is_reported_as_held(other))
            await mirror.release(source.shadow, "done")
        wait_until(lambda: leader.readiness()[1]["state"] == "serving")
        assert not ensemble.status(number)["held"]
        session = await resume(server, leader, source.zxid)
        large, later = await session.send_batch(
            [wire.read_request(wire.GET_DATA, path) for path in ("/large", "/later")]
        )
        await session.close()
        assert (wire.parse_data(large.body), wire.parse_stat(large.body).owner) == (
            LARGEST,
            SESSION,
        )
        assert wire.parse_stat(later.body).czxid == source.zxid


async def test_session_arrives_at_an_observer_despite_a_rolling_restart(tmp_path: Path) -> None:
    source = with_a_lock()
    with AdminEnsemble(tmp_path, tls=True) as ensemble:
        joining = models.AddMember(address=ensemble.start_waiting(4))
        ensemble.client().change(routes.ADD_MEMBER, joining, None)
        wait_until(lambda: ensemble.mode(4) == "observer")
        server = Server(ensemble.hosts(4, 1, 2, 3))
        async with mirroring(server, print, resume=False) as mirror:
            for number, node in ensemble.nodes.items():
                await asyncio.to_thread(node.stop)
                source.add(f"/without-{number}")
                source.send_transactions()
                await mirror.push(source.shadow)
                await asyncio.to_thread(node.start)
                assert ready_state(node) == "held"
            await mirror.release(source.shadow, "done")
        server = replace(server, tls=ensemble.authority.client_context())
        reads = [wire.read_request(wire.EXISTS, f"/without-{number}") for number in ensemble.nodes]
        for node in ensemble.members:
            wait_until(node.mode)
            session = await resume(server, node, source.zxid)
            assert {reply.error for reply in await session.send_batch(reads)} == {wire.OK}
            session.abort()


@pytest.mark.parametrize("method", ["directory", "client"])
def test_every_kind_of_import_releases_an_ensemble_that_starts_held(
    tmp_path: Path, method: str
) -> None:
    with ExitStack() as stack:
        target = stack.enter_context(Node(tmp_path / "target", ensemble_hold="true"))
        if method == "directory":
            write_zookeeper(tmp_path / "old", writes=1, epoch=1)
            command = ["import", "directory", str(tmp_path / "old"), target.address]
        else:
            source = stack.enter_context(Node(tmp_path / "source"))
            with RawClient(source.port, 60).handshake() as client:
                client.create("/0")
            command = ["migrate", source.address, target.address, "--cutover"]
        with RawClient(target.port, 60) as client, pytest.raises((EOFError, ConnectionResetError)):
            client.handshake()
        assert CliRunner().invoke(app, command, catch_exceptions=False).exit_code == 0
        target.restart()
        with RawClient(target.port, 60).handshake() as client:
            assert client.exists("/0").error == wire.OK

"""Tests for the verification of a takeover's switch, against real targets."""

import asyncio
import ssl
from collections.abc import AsyncIterator, Iterator
from dataclasses import replace
from pathlib import Path

import pytest
from kazoo.security import make_digest_acl_credential
from tests.unit.migration.takeover.test_mirror import SESSION, Source, is_release

from harness.cluster import Node
from harness.cluster.certificates import CertificateAuthority
from harness.cluster.ports import free_port
from harness.polling import async_wait_until
from harness.tcp_proxy import Direction, TcpProxy
from raftkeeper.client.description import read_status
from raftkeeper.client.errors import ClientError
from raftkeeper.client.session import CONNECT_S, Server
from raftkeeper.migration.config.members import Member
from raftkeeper.migration.supervision.client_settings import SourceSettings
from raftkeeper.migration.supervision.preflight import Preflight
from raftkeeper.migration.takeover import routes as routes_module
from raftkeeper.migration.takeover.clients import SourceClients
from raftkeeper.migration.takeover.control import ShellControl
from raftkeeper.migration.takeover.mirror import mirroring
from raftkeeper.migration.takeover.phases import ClientsMissing, Takeover
from raftkeeper.migration.takeover.routes import ClientRoute, ClientRoutes, probe_routes
from raftkeeper.migration.takeover.source_ensemble import ZooKeeperEnsemble
from raftkeeper.transfer.importer import connected_as_superuser

A, B, BALANCER = ClientRoute("a:2181"), ClientRoute("b:2181"), ClientRoute("balancer:2181")


@pytest.fixture(scope="module")
def node(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Node]:
    """Return a target that requires a SASL login, and a client certificate on its TLS port."""
    directory = tmp_path_factory.mktemp("target")
    authority = CertificateAuthority(directory / "ca")
    (directory / "users").write_text("a:1\n")
    with Node(
        directory,
        tls=authority,
        client_tls_ca=authority.file,
        client_tls_client_auth="need",
        auth_sasl_users_file=str(directory / "users"),
        auth_required_schemes="sasl",
    ) as started:
        yield started


@pytest.fixture
async def target(node: Node) -> AsyncIterator[Server]:
    """Return the address of `node`, which is held."""
    server = Server(node.address, (("sasl", "a:1"),))
    async with mirroring(server, print, resume=True):
        yield server


@pytest.fixture
async def zookeeper() -> AsyncIterator[str]:
    """Return the address of a server that answers `srvr` as a ZooKeeper with two clients does."""

    async def answer(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        await reader.read(4)
        writer.write(b"Zookeeper version: 3.9.7\nConnections: 3\nMode: leader\n")
        writer.close()

    async with await asyncio.start_server(answer, "127.0.0.1") as server:
        yield f"127.0.0.1:{server.sockets[0].getsockname()[1]}"


async def surveyed(address: str, preflight: Preflight, source: Source) -> SourceClients:
    control = ShellControl("", "", "true {to}")
    ensemble = ZooKeeperEnsemble(Server(address), [Member(1, "zk", 2888)], control)
    source.send_snapshot()
    clients = SourceClients(ensemble, preflight, source.shadow, preflight.notify)
    await clients.survey("")
    return clients


async def test_only_a_route_to_the_target_passes(
    node: Node, target: Server, zookeeper: str
) -> None:
    closed = ClientRoute(f"127.0.0.1:{free_port()}")
    with Node() as other:
        async with TcpProxy((node.host, node.port)) as proxy:
            good = ClientRoute(f"127.0.0.1:{proxy.port}")
            routes = [good, closed, ClientRoute(zookeeper), ClientRoute(other.address)]
            assert await probe_routes(target, [], routes) == {
                closed: "Connection refused",
                ClientRoute(zookeeper): "ZooKeeper still answers",
                ClientRoute(other.address): "another ensemble answers",
            }


async def test_route_that_drops_packets_fails(
    node: Node, target: Server, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(routes_module, "PROBE_S", 0.05)
    async with TcpProxy((node.host, node.port)) as proxy:
        proxy.forward.freeze()
        route = ClientRoute(f"127.0.0.1:{proxy.port}")
        assert await probe_routes(target, [], [route]) == {route: "no response within 0.05 s"}


async def test_tls_route_needs_a_certificate_and_the_tls_port(node: Node, target: Server) -> None:
    authority = node.authority
    context = authority.client_context(authority.issue("tool", authority.directory / "tool.pem"))
    secure = ClientRoute(f"127.0.0.1:{node.tls_port}", is_tls=True)
    crossed = [ClientRoute(node.address, is_tls=True), ClientRoute(secure.address)]
    contexts = [authority.client_context(), context]
    assert list(await probe_routes(target, contexts, [secure, *crossed])) == crossed
    assert list(await probe_routes(target, [], [secure])) == [secure]
    assert context.check_hostname


@pytest.mark.parametrize(
    ("named", "failing", "expected"),
    [
        ([], [], ""),
        ([], [B], "target: b:2181: closed. Correct the switch"),
        ([], [A, B], "pass those to --route"),
        ([BALANCER], [], ""),
        ([BALANCER], [A, B], ""),
        ([BALANCER], [B], "target: b:2181: closed. Correct the switch"),
        ([BALANCER], [BALANCER], "target: balancer:2181: closed. Correct the switch"),
        ([BALANCER], [BALANCER, A, B], "target: balancer:2181: closed. Correct the switch"),
    ],
)
def test_partial_switch_is_a_problem(
    named: list[ClientRoute], failing: list[ClientRoute], expected: str
) -> None:
    problem = ClientRoutes(named, [A, B]).problem(dict.fromkeys(failing, "closed"))
    assert expected in problem
    assert bool(problem) == bool(expected)


async def test_switch_that_does_nothing_must_be_accepted(target: Server, zookeeper: str) -> None:
    lines: list[str] = []
    preflight = Preflight(target, lines.append)
    clients = await surveyed(zookeeper, preflight, Source())
    with pytest.raises(ClientError, match=f"{zookeeper}: ZooKeeper still answers"):
        await clients.check_routes(0)
    preflight.accepted = ["route"]
    await clients.check_routes(0)
    assert [line for line in lines if "the switch is not verified" in line] == lines != []


async def test_unlisted_ports_and_observers_are_routes(tmp_path: Path, zookeeper: str) -> None:
    (tmp_path / "zoo.cfg").write_text("clientPort=2181\nsecureClientPort=2281\n")
    settings = SourceSettings.of_file(tmp_path / "zoo.cfg")
    members = [Member(1, "127.0.0.1", 2888), Member(4, "observer", 2888, votes=False)]
    source = ZooKeeperEnsemble(Server(zookeeper), members, ShellControl("", ""))
    assert set(map(str, await source.client_routes("server.1=a:2888:3888;7", settings))) == {
        zookeeper,
        zookeeper.replace("127.0.0.1", "observer"),
        "127.0.0.1:2281 (TLS)",
        "observer:2281 (TLS)",
        "a:7",
    }
    context = CertificateAuthority(tmp_path).client_context()
    secure = replace(source, clients=Server("a:2281", tls=context), members=members[:1])
    assert await secure.client_routes("", settings) == [ClientRoute("a:2281", is_tls=True), A]


@pytest.mark.parametrize("own_tls", ["", "secureClientPort=2281"])
async def test_published_tls_ports_are_routes(tmp_path: Path, own_tls: str) -> None:
    (tmp_path / "zoo.cfg").write_text(f"clientPort=2181\n{own_tls}")
    settings = SourceSettings.of_file(tmp_path / "zoo.cfg")
    source = ZooKeeperEnsemble(Server("b:2182"), [Member(2, "b", 2888)], ShellControl("", ""))
    routes = await source.client_routes("server.2=b:2888:3888;2182;2282", settings)
    assert list(map(str, routes)) == ["b:2182", "b:2282 (TLS)"]


async def test_preflight_requires_the_means_to_probe_a_tls_port(
    tmp_path: Path, zookeeper: str
) -> None:
    (tmp_path / "zoo.cfg").write_text("clientPort=2181\nsecureClientPort=2281\n")
    preflight = Preflight(
        Server("rk"), print, settings=SourceSettings.of_file(tmp_path / "zoo.cfg")
    )
    clients = await surveyed(zookeeper, preflight, Source())
    with pytest.raises(ClientError, match=r"127.0.0.1:2281 needs a client certificate.*\[route\]"):
        preflight.require(clients.objections())
    preflight.target = Server("rk", tls=CertificateAuthority(tmp_path).client_context())
    assert clients.objections() == []


@pytest.mark.parametrize(
    ("event", "expected"), [("", 2), ("opened", 3), ("closed", 1), ("expired", 2)]
)
async def test_expected_clients_follow_the_sessions_during_the_cutover(
    zookeeper: str, event: str, expected: int
) -> None:
    """The source has two clients, and except for an expiry, the session of one that has died."""
    source = Source()
    for number in range(2 if event == "expired" else 3):
        source.begin()
        source.open_session(SESSION + number)
    clients = await surveyed(zookeeper, Preflight(Server("rk"), print), source)
    source.begin()
    if event == "opened":
        source.open_session(SESSION + 9)
    elif event:
        source.close_session(SESSION, xid=0 if event == "expired" else 1)
    source.transactions *= 2  # the observer and a witness both deliver them
    source.send_transactions()
    assert clients.expect(0.5).expected == expected


async def test_highest_count_of_connections_is_expected(zookeeper: str) -> None:
    source = Source()
    for number in range(5):
        source.begin()
        source.open_session(SESSION + number)
    clients = await surveyed(zookeeper, Preflight(Server("rk"), print), source)
    ensemble = clients._source
    # With one server stopped, nobody answers. Under a second name, the server's clients count twice.
    for addresses, expected in (
        (f"127.0.0.1:{free_port()}", 2),
        (f"{zookeeper},{zookeeper.replace('127.0.0.1', 'localhost')}", 4),
    ):
        clients._source = replace(ensemble, clients=Server(addresses))
        await clients.count(stopped=1)
        assert clients.expect(0.5).expected == expected


async def test_switch_without_a_known_effect_is_a_warning_only_while_no_client_is_connected(
    target: Server, zookeeper: str
) -> None:
    source = Source()
    for number in range(2):
        source.begin()
        source.open_session(SESSION + number)
    lines: list[str] = []
    clients = await surveyed(zookeeper, Preflight(target, lines.append), source)
    for number in range(2):
        with pytest.raises(ClientError, match="pass those to --route"):
            await clients.check_routes(0)
        source.begin()
        source.close_session(SESSION + number)
        source.send_transactions()
    await clients.check_routes(0)
    assert "the switch is not verified" in lines[0]


async def test_load_balancer_with_a_stray_backend_fails(node: Node, target: Server) -> None:
    class Balancer(TcpProxy):
        """Sends the third connection, which is the probe's second session, to a closed port."""

        @property
        def target(self) -> tuple[str, int]:
            return node.host, closed if self.connections == 3 else node.port

        @target.setter
        def target(self, _: tuple[str, int]) -> None:
            pass

    closed = free_port()
    async with Balancer((node.host, node.port)) as balancer:
        route = ClientRoute(f"127.0.0.1:{balancer.port}")
        assert list(await probe_routes(target, [], [route])) == [route]


async def test_no_session_is_opened_on_a_zookeeper_whose_certificate_lacks_the_address(
    target: Server, tmp_path: Path
) -> None:
    """No certificate names a Service's IP address. If ZooKeeper requires a login, a session would stay there."""
    authority = CertificateAuthority(tmp_path)
    certificate = authority.issue("zookeeper", tmp_path / "zookeeper.pem", hosts=["zookeeper"])
    tls = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH, cafile=authority.file)
    tls.load_cert_chain(certificate)
    tls.verify_mode = ssl.CERT_REQUIRED
    received = set()

    async def answer(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        received.add(await reader.read(4))
        writer.write(b"Zookeeper version: 3.9.7\nMode: leader\n")
        writer.close()

    async with await asyncio.start_server(answer, "127.0.0.1", ssl=tls) as server:
        route = ClientRoute(f"127.0.0.1:{server.sockets[0].getsockname()[1]}", is_tls=True)
        failures = await probe_routes(target, [authority.client_context(certificate)], [route])
    assert received == {b"srvr"}
    assert failures == {route: "ZooKeeper still answers"}


async def test_silent_route_is_waited_for_only_once(
    node: Node, target: Server, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Clients may be without a server meanwhile, even if none of them uses this route."""
    monkeypatch.setattr(routes_module, "PROBE_S", 0.2)
    contexts = [node.authority.client_context()] * 3
    async with TcpProxy((node.host, node.tls_port)) as proxy:
        proxy.forward.freeze()
        route = ClientRoute(proxy.address, is_tls=True)
        assert await probe_routes(target, contexts, [route]) == {route: "no response within 0.2 s"}
        assert proxy.connections <= 1


async def test_session_that_expires_before_the_release_is_confirmed_has_not_arrived(
    zookeeper: str,
) -> None:
    is_sent = asyncio.Event()

    class Stalling(TcpProxy):
        def on_data(self, connection: object, way: Direction, data: bytes) -> None:
            if way is self.forward and is_release(data[8:]):
                self.reverse.freeze()
                is_sent.set()

    login = (("digest", "super:secret"),)
    source = Source()
    source.begin()
    source.open_session(SESSION, 1000)
    preflight = Preflight(Server("rk"), print)
    clients = await surveyed(zookeeper, preflight, source)
    takeover = Takeover(
        clients._source, preflight, print, shadow=source.shadow, pause_s=0, _clients=clients
    )
    with Node(auth_super_digest=make_digest_acl_credential("super", "secret")) as node:
        async with (
            Stalling((node.host, node.port)) as proxy,
            mirroring(Server(proxy.address, login), print, resume=False) as mirror,
        ):
            release = asyncio.create_task(mirror.release(source.shadow, ""))
            await is_sent.wait()
            async with connected_as_superuser(Server(node.address, login), CONNECT_S) as session:

                async def has_expired() -> bool:
                    return not (await read_status(session, counts_awaited=True)).awaited

                await async_wait_until(has_expired, "the session expires", interval_s=0.05)
            proxy.thaw()
            await release
            with pytest.raises(ClientsMissing, match=r"0 of 1 .* confirmed the release only after"):
                await takeover._await_clients(mirror)

"""Tests of the HTTP listener's connection limit, scheduling and host checks."""

import asyncio
import socket
import ssl
from collections.abc import AsyncIterator
from functools import partial
from pathlib import Path
from unittest.mock import Mock

import pytest
from aiohttp import web
from tests.unit.admin.fake_node import build_view
from tests.unit.server.lifecycle.test_node_settings import make_certificate

from raftkeeper.admin.http_input import ScheduledTransport
from raftkeeper.admin.http_port import HttpPort, protect
from raftkeeper.client.admin import build_client_context
from raftkeeper.server.basics import limits
from raftkeeper.server.basics.scheduler import Lane
from raftkeeper.server.lifecycle.view import NodeView
from raftkeeper.server.settings.config import Config

QUICK, SLOW = (f"GET /{page} HTTP/1.1\r\nHost: localhost\r\n\r\n".encode() for page in ("", "slow"))


class Served:
    """A test HTTP listener with two routes: one responds immediately, and the other blocks."""

    def __init__(self, *, requires_auth: bool = True) -> None:
        self.view: NodeView = build_view()
        self.view.config = Config.model_validate({"http": {"allowed_hosts": "Proxy.example"}})
        self.may_respond = asyncio.Event()
        self.waiting: asyncio.Queue[None] = asyncio.Queue()
        """A queue that receives one item for each request that reaches the blocking route."""
        application = web.Application()
        application.add_routes([web.get("/", self._respond), web.get("/slow", self._wait)])
        self._authenticates = requires_auth
        name = "admin" if requires_auth else "http"
        self.port = HttpPort(self.view, application, name, self.view.config)
        self.sock = socket.create_server(("127.0.0.1", 0))
        self.address = self.sock.getsockname()
        self.clients: list[socket.socket] = []

    async def _respond(self, _request: web.Request) -> web.Response:
        return web.Response(text="ok")

    async def _wait(self, request: web.Request) -> web.Response:
        if self._authenticates:
            protect(request)
        self.waiting.put_nowait(None)
        await self.may_respond.wait()
        return web.Response(text="late")

    async def connect(self, request: bytes = b"", source: str = "127.0.0.1") -> socket.socket:
        """Connect a new client and send `request`."""
        client = socket.create_connection(self.address, source_address=(source, 0))
        client.setblocking(False)
        self.clients.append(client)
        await asyncio.get_running_loop().sock_sendall(client, request)
        return client

    async def stop(self) -> None:
        """Unblock the handlers, then close the listener and the clients."""
        self.may_respond.set()
        await self.port.stop()
        for client in self.clients:
            client.close()


@pytest.fixture
async def served(monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[Served]:
    """Yield a listener that is limited to three connections."""
    monkeypatch.setattr(limits, "HTTP_CONNECTIONS_MAX", 3)
    served = Served()
    await served.port.start(served.sock)
    yield served
    await served.stop()


async def receive(client: socket.socket) -> bytes:
    """Return the last line of the response, or empty bytes if the connection was closed."""
    async with asyncio.timeout(10):
        try:
            return (await asyncio.get_running_loop().sock_recv(client, 4096)).split(b"\n")[-1]
        except ConnectionResetError:
            return b""


async def test_oldest_idle_connection_is_evicted_before_busy_ones(served: Served) -> None:
    busy = await served.connect(SLOW)
    await served.waiting.get()
    idle = [await served.connect() for _ in range(2)]
    assert await receive(await served.connect(QUICK)) == b"ok"
    assert await receive(idle[0]) == b""
    assert served.view.http_connections_evicted == 1
    served.may_respond.set()
    assert await receive(busy) == b"late"


async def test_busy_connections_on_an_authenticated_port_are_not_evicted(
    served: Served,
) -> None:
    busy = [await served.connect(SLOW) for _ in range(3)]
    for _ in busy:
        await served.waiting.get()
    assert await receive(await served.connect()) == b""
    served.may_respond.set()
    assert [await receive(client) for client in busy] == [b"late"] * 3


async def test_unauthenticated_port_evicts_a_busy_connection_when_full(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(limits, "HTTP_CONNECTIONS_MAX", 3)
    served = Served(requires_auth=False)
    await served.port.start(served.sock)
    busy = []
    for _ in range(3):
        busy.append(await served.connect(SLOW))
        await served.waiting.get()
    assert await receive(await served.connect(QUICK)) == b"ok"
    assert await receive(busy[0]) == b""
    served.may_respond.set()
    assert [await receive(client) for client in busy[1:]] == [b"late"] * 2
    await served.stop()


async def test_connection_without_a_complete_request_times_out(
    served: Served, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(limits, "HTTP_IDLE_TIMEOUT_S", 0.1)
    assert await receive(await served.connect()) == b""
    assert await receive(await served.connect(QUICK[:-2])) == b""


async def test_connection_limit_includes_pending_tls_handshakes(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(limits, "HTTP_CONNECTIONS_MAX", 3)
    certificate, key = make_certificate(tmp_path)
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(certificate, key)
    served = Served()
    served.port.tls = lambda: tls
    await served.port.start(served.sock)
    idle = [await served.connect() for _ in range(4)]
    assert await receive(idle[0]) == b""
    client = build_client_context(certificate)
    client.check_hostname = False
    reader, writer = await asyncio.open_connection(*served.address, ssl=client)
    writer.write(QUICK)
    assert (await reader.read(4096)).endswith(b"ok")
    writer.close()
    await served.stop()


async def test_connection_flood_does_not_evict_other_clients(
    served: Served,
) -> None:
    scheduler = served.view.scheduler
    scheduler.pause(Lane.ADMIN)
    other = await served.connect(QUICK, source="127.0.0.2")
    flood = [await served.connect(QUICK) for _ in range(40)]
    assert {await receive(client) for client in flood[:-2]} == {b""}
    assert scheduler.waiting_count <= 2 * limits.HTTP_CONNECTIONS_MAX
    scheduler.resume(Lane.ADMIN)
    assert await receive(other) == b"ok"


async def test_half_closed_client_receives_its_response(served: Served) -> None:
    client = await served.connect(QUICK)
    client.shutdown(socket.SHUT_WR)
    assert [await receive(client), await receive(client)] == [b"ok", b""]


async def test_large_request_is_parsed_incrementally() -> None:
    """Reading from the socket stays paused until all buffered input has been parsed."""
    scheduler, transport = build_view().scheduler, Mock(is_closing=lambda: False)
    parsed: list[bytes] = []
    submit = partial(scheduler.submit, Lane.HTTP_INPUT, "a")
    ScheduledTransport(transport, submit, parsed.append).receive(bytes(3 * limits.HTTP_PARSE_BYTES))
    transport.pause_reading.assert_called_once()
    for count in 1, 2, 3:
        transport.resume_reading.assert_not_called()
        await scheduler.wait_turn(Lane.HTTP_INPUT, "a")
        assert parsed == [bytes(limits.HTTP_PARSE_BYTES)] * count
    transport.resume_reading.assert_called_once()


@pytest.mark.parametrize(
    ("headers", "is_allowed"),
    [
        ("Accept: */*", True),
        ("Host: LocalHost.:9999", True),
        ("Host: [::1]:8080", True),
        ("Host: 10.1.2.3:8080", True),
        ("Host: proxy.example", True),
        ("Host: localhost:1\r\nOrigin: http://localhost:1", True),
        ("Host: evil.example:8080", False),
        ("Host: localhost.evil.example", False),
        ("Host: 127.0.0.1.evil.example", False),
        ("Host: evil.example@localhost", False),
        ("Host: evil.example\r\nOrigin: http://evil.example", False),
        ("Host: 127.0.0.1\r\nOrigin: http://203.0.113.1", False),
        ("Host: 127.0.0.1\r\nOrigin: null", False),
    ],
)
async def test_loopback_listener_rejects_foreign_hosts_and_origins(
    served: Served, headers: str, *, is_allowed: bool
) -> None:
    client = await served.connect(f"GET / HTTP/1.0\r\n{headers}\r\n\r\n".encode())
    response = await asyncio.get_running_loop().sock_recv(client, 4096)
    assert response.split()[1] == (b"200" if is_allowed else b"403")


async def test_wildcard_listener_accepts_any_host() -> None:
    """A wildcard listener must accept any Host header, because clients reach pods through arbitrary Service names."""
    served, sock = Served(), socket.create_server(("", 0))
    served.sock.close()
    served.address = ("127.0.0.1", sock.getsockname()[1])
    await served.port.start(sock)
    assert await receive(await served.connect(QUICK.replace(b"localhost", b"keeper.svc"))) == b"ok"
    await served.stop()


async def test_large_request_does_not_block_a_small_one(served: Served) -> None:
    served.view.scheduler.pause(Lane.HTTP_BULK_INPUT)
    await served.connect(SLOW * 100)
    assert await receive(await served.connect(QUICK)) == b"ok"
    assert served.waiting.empty()
    served.view.scheduler.resume(Lane.HTTP_BULK_INPUT)
    await served.waiting.get()

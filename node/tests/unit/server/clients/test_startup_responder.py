"""Tests of how the client port responds while the node is still starting."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import ExitStack, closing

import pytest

from raftkeeper.protocol.wire import buffer
from raftkeeper.server.basics import limits
from raftkeeper.server.clients.startup_responder import NOT_SERVING, StartupResponder
from raftkeeper.server.ports.listening import bind


@pytest.fixture
async def port() -> AsyncIterator[int]:
    with bind("127.0.0.1", 0, "client")[0] as sock:
        responder = StartupResponder([sock], ["ruok"])
        yield sock.getsockname()[1]
        await responder.stop()


async def exchange(port: int, request: bytes) -> bytes:
    reader, writer = await asyncio.open_connection("127.0.0.1", port)
    with closing(writer):
        writer.write(request)
        return await reader.read()


@pytest.mark.parametrize(
    ("sent", "expected"),
    [
        (b"ruok\n", b"imok"),
        (b"isro", b"null"),
        (b"srvr", NOT_SERVING.encode()),
        (buffer(bytes(44)), b""),
    ],
)
async def test_starting_node_responds_like_zookeeper_without_quorum(
    port: int, sent: bytes, expected: bytes
) -> None:
    assert await exchange(port, sent) == expected


async def test_idle_connections_are_evicted_to_admit_a_health_probe(
    port: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(limits, "STARTUP_COMMAND_TIMEOUT_S", 3600.0)
    with ExitStack() as stack:
        idle = []
        for _ in range(limits.STARTUP_CONNECTIONS_MAX):
            reader, writer = await asyncio.open_connection("127.0.0.1", port)
            stack.callback(writer.close)
            idle.append(reader)
        assert await exchange(port, b"ruok") == b"imok"
        assert await idle[0].read() == b""

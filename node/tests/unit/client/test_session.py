"""Tests for the session's handshake and keep-alive, against a scripted server."""

import asyncio
import struct
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, closing, suppress
from dataclasses import replace

import pytest

from raftkeeper.client.session import (
    SILENT_PINGS_MAX,
    CannotReach,
    Server,
    Session,
    connected,
    reader_pool,
)
from raftkeeper.protocol import wire

HANG_S = 60.0
GRANTED_MS = 5
GRANT = wire.buffer(struct.pack(">iiq", 0, GRANTED_MS, 7) + wire.buffer(wire.NO_PASSWORD))


@asynccontextmanager
async def serving(greeting: bytes, operations: asyncio.Queue[int | None]) -> AsyncIterator[Server]:
    """Run a server that answers the connect request with `greeting`, and after that only auth requests."""

    async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        async def read_frame() -> bytes:
            return await reader.readexactly(int.from_bytes(await reader.readexactly(4)))

        with closing(writer), suppress(OSError, asyncio.IncompleteReadError):
            await read_frame()
            writer.write(greeting)
            while True:
                xid, operation = struct.unpack_from(">ii", await read_frame())
                operations.put_nowait(operation)
                if operation == wire.AUTH:
                    writer.write(wire.buffer(struct.pack(">iqi", xid, 0, wire.OK)))
        operations.put_nowait(None)

    async with await asyncio.start_server(serve, "127.0.0.1", 0) as listener:
        yield Server(f"127.0.0.1:{listener.sockets[0].getsockname()[1]}", (("digest", "a:b"),))


async def test_pings_start_after_all_authentication_and_detect_a_silent_server() -> None:
    async def present_token_late(session: Session) -> None:
        await asyncio.sleep(10 * GRANTED_MS / 1000)
        await session.send_batch([wire.auth_request("token", b"secret")])

    operations: asyncio.Queue[int | None] = asyncio.Queue()
    async with asyncio.timeout(HANG_S), serving(GRANT, operations) as server:
        async with connected(server, HANG_S, check=present_token_late) as session:
            await session.lost.wait()
        expected = [wire.AUTH, wire.AUTH, *[wire.PING] * SILENT_PINGS_MAX, None]
        assert [await operations.get() for _ in expected] == expected


@pytest.mark.parametrize("greeting", [b"HTTP/1.1 400 Bad Request\r\n\r\n", wire.buffer(b"short")])
async def test_server_with_another_protocol_is_reported(greeting: bytes) -> None:
    async with serving(greeting, asyncio.Queue()) as server:
        with pytest.raises(CannotReach, match=r"closed the connection|malformed response"):
            async with connected(server, -1):
                pass


async def test_member_that_is_down_does_not_hide_one_that_accepts_no_session() -> None:
    async with serving(wire.buffer(b"short"), asyncio.Queue()) as server:
        both = replace(server, addresses=f"{server.addresses},127.0.0.1:1")
        with pytest.raises(CannotReach, match=f"{server.addresses} is up") as raised:
            async with connected(both, -1):
                pass
    assert "127.0.0.1:1: Connection refused" in str(raised.value)
    assert f"`raftkeeper status --server {both.addresses}`" in raised.value.hint


async def test_reader_pool_does_not_retry_the_addresses_that_have_failed() -> None:
    attempts: list[object] = []

    def refuse(_reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        attempts.append(writer)
        writer.close()

    async with (
        await asyncio.start_server(refuse, "127.0.0.1", 0) as broken,
        serving(GRANT, asyncio.Queue()) as working,
    ):
        port = broken.sockets[0].getsockname()[1]
        server = replace(working, addresses=f"127.0.0.1:{port},{working.addresses}")
        async with connected(server, HANG_S) as first, reader_pool(first, server):
            assert len(attempts) == 1

"""Tests that a client takes a server for ZooKeeper only if that server refuses RaftKeeper's request."""

import asyncio
import socket
from collections.abc import Iterator
from contextlib import closing, suppress
from pathlib import Path
from typing import Literal

import pytest

from harness.cluster import Node
from harness.cluster.node import TOKEN
from harness.polling import wait_until
from raftkeeper.client.admin import Access, AdminClient
from raftkeeper.client.description import OTHER_SERVER, ServerDescription
from raftkeeper.client.session import CannotReach, Server
from raftkeeper.client.znodes.client import Client
from raftkeeper.protocol import wire
from raftkeeper.storage.layout import SUPERUSER_TOKEN

type Fault = Literal["close", "skip", "freeze", "refuse", "restart"]


@pytest.fixture(scope="module")
def node() -> Iterator[Node]:
    with Node() as started:
        yield started


async def describe_through_proxy(node: Node, fault: Fault) -> ServerDescription:
    """Describe a node behind a proxy that disturbs the probe."""
    host, _, port = node.address.rpartition(":")
    connections: list[asyncio.StreamWriter] = []

    async def copy(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with suppress(OSError):
            while data := await reader.read(1 << 16):
                writer.write(data)

    async def serve(reader: asyncio.StreamReader, near: asyncio.StreamWriter) -> None:
        connections.append(near)
        responses, far = await asyncio.open_connection(host, int(port))
        copying = asyncio.create_task(copy(responses, near))
        with closing(near), closing(far), suppress(asyncio.IncompleteReadError, OSError):
            while fault != "refuse" or near is connections[0]:
                length = await reader.readexactly(4)
                frame = await reader.readexactly(int.from_bytes(length))
                if int.from_bytes(frame[4:8]) != wire.IMPORT_STATUS or len(connections) > 2:
                    far.write(length + frame)
                elif fault == "freeze":
                    await reader.read()
                elif fault == "restart":
                    connections[0].close()
                    break
                elif fault == "close":
                    break
        copying.cancel()

    def describe(address: str) -> ServerDescription:
        timeout_s = 3 if fault in {"freeze", "refuse"} else 60
        with closing(Client(Server(address, timeout_s=timeout_s))) as client:
            return client.describe_server()

    async with await asyncio.start_server(serve, "127.0.0.1") as proxy:
        return await asyncio.to_thread(describe, f"127.0.0.1:{proxy.sockets[0].getsockname()[1]}")


def test_silent_address_in_the_connection_string_is_not_asked(node: Node) -> None:
    with socket.create_server(("127.0.0.1", 0)) as silent:
        addresses = f"127.0.0.1:{silent.getsockname()[1]},{node.address}/chroot"
        with closing(Client(Server(addresses, timeout_s=4))) as client:
            description = client.describe_server()
    assert description.is_raftkeeper
    assert description.digest_algorithm == "SHA1"


@pytest.mark.parametrize("fault", ["close", "skip"])
def test_server_that_refuses_the_request_is_another_kind(node: Node, fault: Fault) -> None:
    assert asyncio.run(describe_through_proxy(node, fault)) == OTHER_SERVER


@pytest.mark.parametrize("fault", ["freeze", "refuse"])
def test_silence_or_a_refused_session_is_an_error(node: Node, fault: Fault) -> None:
    with pytest.raises(CannotReach, match="cannot tell whether"):
        asyncio.run(describe_through_proxy(node, fault))


def test_member_that_closes_all_connections_is_asked_again(node: Node) -> None:
    assert asyncio.run(describe_through_proxy(node, "restart")).is_raftkeeper


def test_session_that_outlives_its_superuser_token_is_described(tmp_path: Path) -> None:
    with Node(tmp_path, admin=True) as node:
        endpoint, file = f"{node.host}:{node.admin_port}", node.data_directory / SUPERUSER_TOKEN
        token = AdminClient(Access((endpoint,), TOKEN)).superuser_token(endpoint)
        identities = ((wire.SUPERUSER_SCHEME, token.decode(errors="surrogateescape")),)
        with closing(Client(Server(node.address, identities, timeout_s=60))) as client:
            node.token_file.write_text("another token for tests only")
            wait_until(lambda: token.hex() not in file.read_text())
            assert client.describe_server().is_raftkeeper

"""Tests that a port listens on every local address that `::` or a name stands for."""

import asyncio
import errno
import socket
from typing import Any

import pytest

from harness.cluster.ports import free_port
from harness.polling import TIMEOUT_S
from raftkeeper.server.basics.node_error import NodeError
from raftkeeper.server.ports import listening
from raftkeeper.server.ports.listening import accept, bind, close_all


def is_reachable(sock: socket.socket, address: str) -> bool:
    sock.listen(1)
    try:
        socket.create_connection((address, sock.getsockname()[1]), timeout=TIMEOUT_S).close()
    except OSError:
        return False
    return True


def test_wildcard_listens_on_ipv4_and_ipv6() -> None:
    with bind("::", 0, "client")[0] as sock:
        assert is_reachable(sock, "127.0.0.1")
        if sock.family == socket.AF_INET6:
            assert is_reachable(sock, "::1")


@pytest.mark.parametrize("where", ["socket", "bind"])
def test_wildcard_listener_falls_back_to_ipv4_on_a_host_without_ipv6(
    monkeypatch: pytest.MonkeyPatch, where: str
) -> None:
    """A host booted with ipv6.disable=1 cannot even create IPv6 sockets."""
    real = socket.socket

    class SocketWithoutIpv6(real):
        def __init__(self, family: int = socket.AF_INET, *rest: Any, **named: Any) -> None:
            if family == socket.AF_INET6 and where == "socket":
                raise OSError(errno.EAFNOSUPPORT, "Address family not supported by protocol")
            super().__init__(family, *rest, **named)

        def bind(self, address: Any) -> None:
            if self.family == socket.AF_INET6:
                raise OSError(errno.EADDRNOTAVAIL, "Cannot assign requested address")
            super().bind(address)

    monkeypatch.setattr(listening.socket, "socket", SocketWithoutIpv6)
    with bind("::", 0, "client")[0] as sock:
        assert sock.family == socket.AF_INET
        assert sock.getsockname()[0] == "0.0.0.0"
    with pytest.raises(NodeError, match=r"client\.listen"):
        bind("::1", 0, "client")


NOT_LOCAL = "192.0.2.1"


def resolve_to(monkeypatch: pytest.MonkeyPatch, *addresses: str) -> None:
    def getaddrinfo(_name: str, port: int, **_: int) -> list[Any]:
        return [(socket.AF_INET, socket.SOCK_STREAM, 0, "", (one, port)) for one in addresses]

    monkeypatch.setattr(socket, "getaddrinfo", getaddrinfo)


async def test_name_is_served_on_each_of_its_local_addresses(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    resolve_to(monkeypatch, NOT_LOCAL, "127.0.0.2", "127.0.0.1", "127.0.0.2")
    sockets = bind("keeper", free_port(), "client")
    monkeypatch.undo()
    try:
        assert [sock.getsockname()[0] for sock in sockets] == ["127.0.0.2", "127.0.0.1"]
        for sock in sockets:
            sock.listen(1)
        for sock in sockets:
            with socket.create_connection(sock.getsockname()):
                accepted, _ = await asyncio.wait_for(accept(sockets, "client"), 60)
                with accepted:
                    assert accepted.getsockname() == sock.getsockname()
    finally:
        close_all(sockets)


def test_name_is_rejected_if_one_of_its_addresses_is_in_use(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """Otherwise some clients would reach the other process."""
    with socket.create_server(("127.0.0.2", 0)) as other:
        resolve_to(monkeypatch, "127.0.0.3", "127.0.0.2")
        with pytest.raises(NodeError, match="is in use"):
            bind("keeper", other.getsockname()[1], "client")


def test_name_without_a_local_address_is_rejected(monkeypatch: pytest.MonkeyPatch) -> None:
    resolve_to(monkeypatch, NOT_LOCAL)
    with pytest.raises(NodeError, match="keeper is not an address of this host"):
        bind("keeper", 0, "client")

"""Tests that the blocking clients reach a name whose first IP addresses are unusable."""

import asyncio
import socket
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress

import pytest

from raftkeeper.client.admin import Access, AdminClient, AdminError
from raftkeeper.client.dial import dial
from raftkeeper.client.errors import ConnectionLost
from raftkeeper.client.probes import ProbeError, send_command
from raftkeeper.client.session import Server, Session

HANG_S = 60.0


@pytest.fixture
def silent() -> Iterator[tuple[str, int]]:
    """An address that drops connection attempts, because its backlog is full."""
    with (
        socket.create_server(("127.0.0.1", 0), backlog=0) as listener,
        socket.create_connection(listener.getsockname()),
    ):
        yield listener.getsockname()


@pytest.fixture
def refusing() -> Iterator[tuple[str, int]]:
    with socket.socket() as bound:
        bound.bind(("127.0.0.1", 0))
        yield bound.getsockname()


@pytest.mark.parametrize(
    "use",
    [
        lambda: send_command("keeper:1", "ruok", 2 * HANG_S),
        lambda: asyncio.run(Session().connect(Server("keeper:1"), ("keeper", 1))),
        lambda: AdminClient(Access(("keeper:1",), timeout_s=2 * HANG_S)).ask(
            "keeper:1", "GET", "/"
        ),
    ],
    ids=["four-letter command", "session", "admin API"],
)
def test_client_does_not_wait_for_an_unusable_address(
    use: Callable[[], object],
    silent: tuple[str, int],
    refusing: tuple[str, int],
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    with ThreadPoolExecutor() as pool, socket.create_server(("127.0.0.1", 0)) as listener:
        addresses = silent, refusing, listener.getsockname()
        found = [(socket.AF_INET, socket.SOCK_STREAM, 0, "", one) for one in addresses]
        monkeypatch.setattr(socket, "getaddrinfo", lambda *_, **__: list(found))
        call = pool.submit(use)
        listener.settimeout(HANG_S)
        with listener.accept()[0] as accepted:
            assert accepted.recv(1)
        with suppress(OSError, AdminError, ProbeError, ConnectionLost):  # the server has hung up
            call.result()


def test_failure_names_its_cause(silent: tuple[str, int], refusing: tuple[str, int]) -> None:
    with pytest.raises(ConnectionRefusedError):
        dial(refusing, HANG_S)
    with pytest.raises(TimeoutError):
        dial(silent, 0.05)

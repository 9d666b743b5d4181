"""Tests that third-party clients work over TLS, with a standalone node and with a three-member ensemble."""

import subprocess
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

import pytest
from kazoo.client import KazooClient
from tests.compat.tls import c_client

from harness.cluster import Ensemble, Node, make
from harness.cluster.certificates import CertificateAuthority

pytestmark = [pytest.mark.compat, pytest.mark.timeout(900)]

SESSION_TIMEOUT_S = 40.0
STALL_S = 5.0
"""The response timeout.

A stalled kazoo client recovers at its next ping, after 8 to 13 s. A timeout of 8 s or more could therefore hide the
stall.
"""


@dataclass(frozen=True, slots=True)
class Servers:
    """The addresses of the servers and the certificates needed to connect."""

    hosts: str
    authority: CertificateAuthority
    client: Path
    """The file with the client's certificate and key."""


@pytest.fixture(name="servers", scope="module", params=["alone", "three"])
def _servers(
    request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory
) -> Iterator[Servers]:
    directory = tmp_path_factory.mktemp("tls")
    with (
        Node(directory, tls=True)
        if request.param == "alone"
        else Ensemble(directory, tls=True) as started
    ):
        ports = (
            [started.tls_port]
            if isinstance(started, Node)
            else [node.tls_port for node in started.members]
        )
        client = started.authority.issue("client", directory / "client.pem")
        hosts = ",".join(f"127.0.0.1:{port}" for port in ports)
        yield Servers(hosts, started.authority, client)


@pytest.fixture(name="program", scope="module")
def _program(tmp_path_factory: pytest.TempPathFactory) -> Path:
    if missing := c_client.missing_requirement():
        pytest.skip(missing)
    return c_client.build(tmp_path_factory.mktemp("c"))


@pytest.mark.filterwarnings(
    "ignore:unclosed <ssl.SSLSocket:ResourceWarning",
    "ignore:Exception ignored in. <ssl.SSLSocket:pytest.PytestUnraisableExceptionWarning",
)
def test_kazoo_over_tls_does_not_stall_after_a_watch_event(servers: Servers) -> None:
    """An event and a response can arrive together. Neither may be left unread in kazoo's TLS buffer."""
    client = KazooClient(
        servers.hosts,
        timeout=SESSION_TIMEOUT_S,
        use_ssl=True,
        ca=str(servers.authority.file),
        certfile=str(servers.client),
        keyfile=str(servers.client),
    )
    client.start(timeout=30)
    try:
        client.ensure_path("/watched")
        for value in (b"one", b"two", b"three"):
            seen: list[object] = []
            client.get("/watched", watch=seen.append)
            client.set_async("/watched", value).get(timeout=STALL_S)
        with client.Lock("/lock", "me"):
            assert client.get_async("/watched").get(timeout=STALL_S)[0] == b"three"
    finally:
        client.stop()
        client.close()


def test_c_client_can_pipeline_requests_over_tls(servers: Servers, program: Path) -> None:
    certificates = f"{servers.authority.file},{servers.client},{servers.client},"
    _run_client(program, servers.hosts, certificates)


def test_c_client_can_pipeline_requests_without_tls(program: Path) -> None:
    with make("raftkeeper", nodes=3) as ensemble:
        _run_client(program, ensemble.address)


def _run_client(program: Path, *arguments: str) -> None:
    done = subprocess.run(
        [program, *arguments], capture_output=True, text=True, timeout=120, check=False
    )
    assert done.returncode == 0, done.stdout + done.stderr

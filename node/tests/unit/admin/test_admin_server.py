"""Tests of the admin listener's authentication and certificate reloading."""

import asyncio
import socket
import ssl
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path

import pytest
from tests.unit.admin.admin_node import TOKEN, AdminNode
from tests.unit.admin.fake_ensemble import FakeEnsemble

from harness.cluster.certificates import CertificateAuthority
from harness.polling import TIMEOUT_S
from raftkeeper.admin.admin_server import AdminServer
from raftkeeper.client.admin import Access, AdminClient, AdminError, build_tls
from raftkeeper.server.basics.node_error import NodeError
from raftkeeper.server.settings.sources import ConfigError, load_config


def sign(authority: CertificateAuthority, name: str) -> None:
    """Write <name>.pem with only the certificate, and <name>.key."""
    file = authority.issue(name, authority.directory / f"{name}.pem")
    certificate, footer, key = file.read_text().partition(ssl.PEM_FOOTER)
    file.write_text(certificate + footer)
    file.with_suffix(".key").write_text(key)


@pytest.fixture
def authority(tmp_path: Path) -> CertificateAuthority:
    """Return a CA that has issued certificates for the node and an administrator."""
    authority = CertificateAuthority(tmp_path)
    sign(authority, "node")
    sign(authority, "operator")
    return authority


@asynccontextmanager
async def serving(directory: Path, **settings: str) -> AsyncIterator[str]:
    """Serve the admin API with these settings and yield its address."""
    node = AdminNode(directory, FakeEnsemble())
    node.open()
    flags = {f"--admin-{name.replace('_', '-')}": value for name, value in settings.items()}
    config = load_config(None, {}, {"--storage-data-dir": str(directory), **flags})
    node.view.config = config
    server = AdminServer(node.view)
    with socket.create_server(("127.0.0.1", 0)) as sock:
        sock.setblocking(False)
        await server.start(sock)
        try:
            yield f"127.0.0.1:{sock.getsockname()[1]}"
        finally:
            await server.stop()


async def ask(address: str, tls: ssl.SSLContext | None, token: str = "") -> object:
    """Return the node's status, or raise AdminError."""
    client = AdminClient(Access((address,), token, tls, 5.0))
    return await asyncio.to_thread(client.ask, address, "GET", "/v1/status")


async def test_only_certificates_from_the_client_ca_authenticate(
    authority: CertificateAuthority, tmp_path: Path
) -> None:
    other = CertificateAuthority(tmp_path / "other")
    sign(other, "untrusted")
    ca, path = authority.file, tmp_path.joinpath
    async with serving(
        tmp_path,
        tls_certificate=str(path("node.pem")),
        tls_key=str(path("node.key")),
        tls_client_ca=str(ca),
    ) as address:
        good = build_tls(ca, path("operator.pem"), path("operator.key"))
        assert await ask(address, good)
        with pytest.raises(AdminError) as caught:
            await ask(address, build_tls(ca, None, None))
        assert caught.value.code == "UNAUTHENTICATED"
        for tls in (build_tls(ca, path("other/untrusted.pem"), path("other/untrusted.key")), None):
            with pytest.raises(AdminError) as caught:
                await ask(address, tls)
            assert caught.value.code == "UNREACHABLE"


async def test_renewed_certificate_is_reloaded_and_an_invalid_one_is_ignored(
    authority: CertificateAuthority, tmp_path: Path
) -> None:
    token_file = tmp_path / "tokens"
    token_file.write_text(TOKEN)
    path = tmp_path.joinpath
    async with serving(
        tmp_path,
        tls_certificate=str(path("node.pem")),
        tls_key=str(path("node.key")),
        token_file=str(token_file),
    ) as address:
        tls = build_tls(path("ca.pem"), None, None)
        assert await ask(address, tls, TOKEN)
        before = await asyncio.to_thread(certificate_of, address)
        sign(authority, "node")
        assert await asyncio.to_thread(certificate_of, address) != before
        assert await ask(address, tls, TOKEN)
        path("node.pem").write_text("half a certificate")
        assert await ask(address, tls, TOKEN)
        path("node.pem").unlink()
        assert await ask(address, tls, TOKEN)


def certificate_of(address: str) -> str:
    host, _, port = address.rpartition(":")
    return ssl.get_server_certificate((host, int(port)), timeout=TIMEOUT_S)


async def test_invalid_token_or_certificate_file_fails_startup(tmp_path: Path) -> None:
    short = tmp_path / "short"
    short.write_text("guess me\n")
    empty = tmp_path / "empty"
    empty.write_text("\n")
    for number, (settings, word) in enumerate(
        (
            ({"token_file": str(short)}, "shorter than 16"),
            ({"token_file": str(empty)}, "no token"),
            ({"token_file": str(tmp_path / "none")}, "cannot read"),
            ({"token_file": str(short), "tls_certificate": str(empty)}, "shorter"),
        )
    ):
        directory = tmp_path / str(number)
        directory.mkdir()
        with pytest.raises(NodeError, match=word):
            async with serving(directory, **settings):
                pass
    good = tmp_path / "good"
    good.write_text(TOKEN)
    (tmp_path / "tls").mkdir()
    with pytest.raises(NodeError, match="tls_certificate"):
        async with serving(
            tmp_path / "tls", token_file=str(good), tls_certificate=str(tmp_path / "none")
        ):
            pass


def test_client_ca_requires_a_server_certificate() -> None:
    with pytest.raises(ConfigError, match="tls_certificate"):
        load_config(None, {}, {"--admin-tls-client-ca": "ca.pem"})


def test_admin_port_is_disabled_unless_authentication_is_configured() -> None:
    assert not load_config(None, {}, {}).admin.enabled
    assert load_config(None, {}, {"--admin-token-file": "t"}).admin.enabled


async def test_client_certificate_is_read_only_unless_listed_in_admin_names(
    authority: CertificateAuthority, tmp_path: Path
) -> None:
    sign(authority, "dashboard")
    path = tmp_path.joinpath
    async with serving(
        tmp_path,
        tls_certificate=str(path("node.pem")),
        tls_key=str(path("node.key")),
        tls_client_ca=str(path("ca.pem")),
        tls_admin_names="operator",
    ) as address:

        async def send(name: str, method: str, target: str) -> object:
            tls = build_tls(path("ca.pem"), path(f"{name}.pem"), path(f"{name}.key"))
            client = AdminClient(Access((address,), "", tls, 5.0))
            return await asyncio.to_thread(client.ask, address, method, target)

        assert await send("operator", "DELETE", "/v1/drain")
        assert await send("dashboard", "GET", "/v1/status")
        with pytest.raises(AdminError, match="commonName=dashboard") as caught:
            await send("dashboard", "DELETE", "/v1/drain")
        assert caught.value.code == "FORBIDDEN"


async def test_token_listed_for_both_roles_fails_startup(tmp_path: Path) -> None:
    tokens = tmp_path / "tokens"
    tokens.write_text(TOKEN)
    with pytest.raises(NodeError, match="would not be read-only"):
        async with serving(tmp_path, token_file=str(tokens), reader_token_file=str(tokens)):
            pass


@pytest.mark.parametrize(
    ("listen", "peer", "explicit", "expected"),
    [
        ("127.0.0.1", "127.0.0.1:2888", "", "127.0.0.1:8081"),
        ("::", "keeper-0.example:2888", "", "keeper-0.example:8081"),
        ("::", "[fd00::1]:2888", "", "[fd00::1]:8081"),
        ("10.0.0.1", "keeper-0.example:2888", "", "10.0.0.1:8081"),
        ("127.0.0.1", "keeper-0.example:2888", "", ""),
        ("127.0.0.1", "keeper-0.example:2888", "proxy.example:443", "proxy.example:443"),
    ],
)
def test_admin_address_is_advertised_only_if_other_hosts_can_reach_it(
    listen: str, peer: str, explicit: str, expected: str
) -> None:
    flags = {
        "--admin-token-file": "t",
        "--admin-listen": listen,
        "--admin-address": explicit,
        "--ensemble-join": "true",
        "--peer-address": peer,
    }
    assert load_config(None, {}, flags).admin_address == expected

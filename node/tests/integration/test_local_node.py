"""Tests of the CLI next to a node, with RAFTKEEPER_NODE_CONFIG as its only connection setting."""

import json
from pathlib import Path

import pytest
from typer.testing import CliRunner

from harness.cluster import Node
from harness.cluster.certificates import CertificateAuthority
from raftkeeper.cli.app import app

pytestmark = pytest.mark.slow


def run(node: Node, command: str, **changes: object) -> tuple[int, str]:
    """Run a command with the node's settings, or with some of them changed."""
    settings = ((*name.partition("_"), value) for name, value in (node.settings | changes).items())
    lines = [
        f"{section}.{key} = {json.dumps(str(value))}\n"
        for section, _, key, value in settings
        if section in {"client", "auth", "storage"}
    ]
    (file := node.directory / "node.toml").write_text("".join(lines))
    environment = {
        "RAFTKEEPER_NODE_CONFIG": str(file),
        "RAFTKEEPER_ADMIN_ENDPOINTS": f"{node.host}:{node.admin_port}",
        "RAFTKEEPER_ADMIN_TOKEN_FILE": str(node.token_file),
    }
    result = CliRunner().invoke(app, command.split(), env=environment, catch_exceptions=False)
    return result.exit_code, result.output


@pytest.mark.parametrize("requires", ["tls", "sasl", "tls sasl certificate"])
def test_commands_need_no_flags(tmp_path: Path, requires: str) -> None:
    (users := tmp_path / "users").write_text("ann:secret\n")
    node = Node(tmp_path / "node", tls=True, admin=True, auth_sasl_users_file=users)
    node.settings |= {"client_plaintext": "false"} if "tls" in requires else {}
    node.settings |= {"auth_required_schemes": "sasl"} if "sasl" in requires else {}
    node.settings |= {"client_tls_client_auth": "need"} if "certificate" in requires else {}
    with node:
        assert run(node, "create /app")[0] == 0
        zxid = json.loads(run(node, "stat /app --json")[1])["czxid"]
        for command, text in (
            ("status", "standalone"),
            ("delete /app", ""),
            (f"restore /app --zxid {zxid} --yes", "/app"),
            ("ls /", "app"),
            ("shell -c whoami", "super"),
            ("shell -c whoami --auth sasl:ann:secret", "sasl: ann"),
            ("bench --duration 0.1 --warm-up 0 --connections 1 --znodes 5", "mixed"),
        ):
            code, output = run(node, f"{command} --timeout 60")
            assert code == 0, output
            assert text in output, output


def test_only_the_nodes_own_certificate_is_trusted_whatever_its_names(tmp_path: Path) -> None:
    authority = CertificateAuthority(tmp_path / "ca")
    own, other = (authority.issue(name, tmp_path / name, ["zk.example.com"]) for name in "ab")
    for file in (own, other):
        file.write_text(file.read_text() + authority.file.read_text())
    settings = {"client_tls_certificate": own, "client_tls_ca": "", "client_plaintext": "false"}
    with Node(tmp_path / "node", tls=True, admin=True, **settings) as node:  # type: ignore[arg-type]
        assert run(node, "ls / --timeout 60")[0] == 0
        assert "cannot verify" in run(node, "ls / --timeout 60", client_tls_certificate=other)[1]


def test_bench_trusts_the_ca_beside_the_certificate_and_not_the_clients(tmp_path: Path) -> None:
    clients = CertificateAuthority(tmp_path / "clients")
    with Node(tmp_path / "node", tls=True, admin=True, client_plaintext="false") as node:
        beside = Path(str(node.settings["client_tls_certificate"])).with_name("ca.crt")
        beside.write_text(node.authority.file.read_text())
        bench = "bench --duration 0.1 --warm-up 0 --connections 1 --znodes 5 --timeout 60"
        code, output = run(node, bench, client_tls_ca=clients.file)
        assert code == 0, output


def test_another_server_gets_neither_tls_nor_the_token(tmp_path: Path) -> None:
    (users := tmp_path / "users").write_text("ann:secret\n")
    node = Node(tmp_path / "a", tls=True, admin=True, client_plaintext="false")
    node.settings |= {"auth_sasl_users_file": users, "auth_required_schemes": "sasl"}
    with node, Node(tmp_path / "b") as other:
        assert run(node, f"ls / --timeout 60 --server {other.host}:{other.port}")[0] == 0

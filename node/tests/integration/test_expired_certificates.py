"""Tests that `status` names the runbook page when a certificate of either side has expired."""

from datetime import timedelta
from pathlib import Path

import pytest

from harness.cluster import Node
from harness.cluster.certificates import CertificateAuthority
from harness.cluster.ports import free_port
from harness.command import run_command


@pytest.mark.parametrize(
    ("server_days", "client_days", "message"),
    [(-1, -1, "the certificate of"), (1, -1, "your certificate")],
)
def test_status_names_the_page(
    tmp_path: Path, server_days: int, client_days: int, message: str
) -> None:
    authority, port = CertificateAuthority(tmp_path / "ca"), free_port()
    server = authority.issue("server", tmp_path / "server.pem", validity=timedelta(server_days))
    client = authority.issue("admin", tmp_path / "admin.pem", validity=timedelta(client_days))
    with Node(
        tmp_path / "node",
        client_tls_port=port,
        client_tls_certificate=server,
        client_tls_key=server,
        client_tls_ca=authority.file,
        client_tls_client_auth="need",
    ):
        flags = ["--server", f"127.0.0.1:{port}", "--ca", authority.file, "--timeout", 60]
        done = run_command("status", *flags, "--certificate", client, "--key", client, code=1)
    assert message in done.stderr
    assert "docs/runbook/certificate-expired.md" in done.stderr
    assert "opens its client port" not in done.stderr

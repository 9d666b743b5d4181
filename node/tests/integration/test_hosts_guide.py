"""Follows the guide for hosts, and the example of a kazoo client, on a real node."""

import subprocess
import sys
import tomllib
from pathlib import Path

import pytest

from harness.cluster import Node
from harness.cluster.ports import free_port
from harness.guides import code_blocks, run_script, shell_blocks
from harness.polling import TIMEOUT_S
from raftkeeper.cli.main import main

GUIDE = "getting-started/without-kubernetes.md"
MEMBERS = "keeper-1.example.net:2281,keeper-2.example.net:2281,keeper-3.example.net:2281"


@pytest.mark.slow
def test_kazoo_and_the_administrator_connect_with_the_guides_certificates(tmp_path: Path) -> None:
    script = "".join(shell_blocks(GUIDE, "Make the certificates"))
    script = script.replace('HOSTS="', 'HOSTS="localhost ').replace('CLIENTS="', 'CLIENTS="orders ')
    run_script(f"{script}\ncp localhost/* .", tmp_path, {})
    (tmp_path / "applications").write_text("/orders x509:CN=orders\n")
    (shown,) = code_blocks(GUIDE, "Configure the members", "toml")
    config, port = tomllib.loads(shown.replace("/etc/raftkeeper", str(tmp_path))), free_port()
    settings = {
        f"{section}_{name}": value
        for section in ("client", "auth", "admin")
        for name, value in config[section].items()
        if name.startswith(("tls_", "applications_"))
    }
    (example,) = code_blocks(
        "operating/confining-applications.md", "Connect with a certificate", "python"
    )
    with Node(tmp_path / "node", admin=True, **settings | {"client_tls_port": port}) as node:
        program = example.replace(MEMBERS, f"localhost:{port}") + "client.get('/orders')"
        subprocess.run([sys.executable, "-c", program], cwd=tmp_path, timeout=TIMEOUT_S, check=True)
        admin = [f"--endpoints=localhost:{node.admin_port}", f"--token-file={node.token_file}"]
        assert main(["member", "list", *admin, f"--admin-ca={tmp_path / 'clients-ca.pem'}"]) == 0

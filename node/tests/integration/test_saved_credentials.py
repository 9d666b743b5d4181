"""Tests credential files with the comments, padding and byte order marks that editors and templates add."""

from codecs import BOM_UTF8
from collections.abc import Callable
from pathlib import Path

import pytest

from harness.cluster import Node
from harness.cluster.certificates import CertificateAuthority
from harness.cluster.node import TOKEN
from harness.command import run_command
from raftkeeper.admin.authentication import TokenFile
from raftkeeper.client.admin import AdminError, read_token
from raftkeeper.server.basics.node_error import NodeError
from raftkeeper.server.clients.sasl.digest_md5 import read_users
from raftkeeper.server.peers.authentication import SecretFile

HEADER = "# This file is managed by Puppet: do not edit it"
LINE = "alice:" + "a#1" * 12

READERS: dict[str, Callable[[Path], list[str]]] = {
    "node's tokens": lambda file: [one.decode() for one in TokenFile("t", file).files.newest()],
    "command's token": lambda file: [read_token(file, "")],
    "secrets": lambda file: [one.decode() for one in SecretFile(file).newest()],
    "users": lambda file: [":".join(pair) for pair in read_users(file).items()],
}


@pytest.mark.parametrize("reader", READERS)
@pytest.mark.parametrize(
    "text",
    [
        f"{HEADER}\n{LINE}\n  #former{LINE}\n",
        f"\ufeff{LINE} \r\n\ufeff{HEADER}\r\n",
        f"{HEADER}\r\t{LINE}\r",
    ],
    ids=["comments", "marks", "padding"],
)
def test_only_the_credential_is_read(tmp_path: Path, reader: str, text: str) -> None:
    (tmp_path / "file").write_bytes(text.encode())
    assert READERS[reader](tmp_path / "file") == [LINE]


@pytest.mark.parametrize("reader", READERS)
def test_utf16_is_refused_by_name(tmp_path: Path, reader: str) -> None:
    (tmp_path / "file").write_text(f"{HEADER}\n{LINE}\n", encoding="utf-16")
    with pytest.raises((NodeError, AdminError, ValueError), match=r"file: .*UTF-16"):
        READERS[reader](tmp_path / "file")


def test_every_port_and_client_reads_pem_files_with_byte_order_marks(tmp_path: Path) -> None:
    def marked(name: str, *files: Path) -> Path:
        (tmp_path / name).write_bytes(b"".join(BOM_UTF8 + file.read_bytes() for file in files))
        return tmp_path / name

    servers, first, second, members = (CertificateAuthority(tmp_path / name) for name in "abcd")
    server = marked("server.pem", servers.issue("server", tmp_path / "new"))
    ca = marked("ca.pem", servers.file)
    node = Node(
        tmp_path / "node",
        tls=servers,
        admin=True,
        client_tls_certificate=server,
        client_tls_ca=marked("clients.pem", first.file, second.file),
        client_tls_client_auth="need",
        admin_tls_certificate=server,
        peer_tls_certificate=marked("peer.pem", members.issue("peer", tmp_path / "new")),
        peer_tls_ca=marked("members.pem", members.file),
    )
    node.token_file.write_text(f"{HEADER}\n{TOKEN}\n", encoding="utf-8-sig")
    with node:
        for authority in (first, second):
            own = marked("client.pem", authority.issue("client", tmp_path / "new"))
            address = f"{node.host}:{node.tls_port}"
            run_command("ls", "/", "--server", address, "--ca", ca, "--certificate", own)
        run_command(
            *("backup", "create", tmp_path / "backups", "--admin-ca", ca),
            *("--endpoints", f"{node.host}:{node.admin_port}", "--token-file", node.token_file),
        )

"""Tests that a node that fails to start logs one clear error and exits without a traceback."""

import socket
from pathlib import Path

import pytest

from harness.cluster import Node

pytestmark = pytest.mark.real_command


def fail(node: Node) -> str:
    """Start a node that must exit with code 1, and return the logged reason."""
    assert node.launch().wait() == 1
    (line,) = node.events("node.failed")
    assert "Traceback" not in node.log_path.read_text()
    reason: str = line["reason"]
    return reason


@pytest.mark.parametrize("which", ["client", "http"])
def test_port_in_use_error_names_the_setting(tmp_path: Path, which: str) -> None:
    with socket.socket() as taken:
        taken.bind(("127.0.0.1", 0))
        taken.listen()
        port = taken.getsockname()[1]
        reason = fail(Node(tmp_path, **{f"{which}_port": port}))
    assert f"port {port} on 127.0.0.1 is in use" in reason
    assert f"{which}.port" in reason


def test_second_process_on_the_same_data_directory_fails(tmp_path: Path) -> None:
    (tmp_path / "second").mkdir()
    with Node(tmp_path) as first:
        second = Node(tmp_path / "second", storage_data_dir=tmp_path / "data")
        assert "the data directory is locked by another process" in fail(second)
        assert first.readiness()[0] == 200


def test_startup_fails_if_the_data_directory_is_a_file(tmp_path: Path) -> None:
    (tmp_path / "data").write_text("not a directory")
    assert str(tmp_path / "data") in fail(Node(tmp_path))


def test_startup_fails_if_the_listen_address_does_not_belong_to_this_host(tmp_path: Path) -> None:
    reason = fail(Node(tmp_path, client_listen="203.0.113.1"))
    assert reason == "203.0.113.1 is not an address of this host: correct client.listen"


def test_unknown_flag_exits_with_code_2(tmp_path: Path) -> None:
    node = Node(tmp_path, client_prot=1).launch()
    assert node.wait() == 2
    assert "did you mean --client-port?" in node.log_path.read_text()
    assert not (tmp_path / "data").exists()

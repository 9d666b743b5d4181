"""Tests for `raftkeeper server --console`."""

import re
import signal
import socket
import subprocess
import sys
from pathlib import Path

import pytest

from harness.cluster.ports import free_port
from harness.console import NodeWithConsole
from harness.console_client import ConsoleClient
from harness.polling import wait_until
from raftkeeper.cli.server import run_server

pytestmark = pytest.mark.real_command


def is_listening(port: int) -> bool:
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", port)) == 0


@pytest.mark.slow
def test_console_gets_a_generated_token_and_exits_with_the_node(
    tmp_path: Path,
) -> None:
    port = free_port()
    with NodeWithConsole(tmp_path, admin_port=free_port(), console_port=port) as node:
        link = wait_until(lambda: re.search(r"Console: (\S+)\n", node.log_path.read_text()))
        fetch = ConsoleClient(link[1]).fetch
        wait_until(lambda: "Healthy" in fetch("/"))
        assert "zookeeper" in fetch("/tree?path=/")
        assert (node.data_directory / "admin-token").stat().st_mode & 0o777 == 0o600

        node.process.send_signal(signal.SIGHUP)
        first_event = wait_until(lambda: re.search(r'"(config\.\w+)"', node.log_path.read_text()))
        assert first_event[1] == "config.reloaded"

        node.process.send_signal(signal.SIGUSR1)
        wait_until(lambda: node.log_path.read_text().count("Console: ") == 3)
        assert node.process.poll() is None

        node.kill()
        wait_until(lambda: not is_listening(port))


def test_console_of_an_ensemble_member_requires_a_shared_token(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    flags = ["--storage-data-dir", str(tmp_path / "data"), "--peer-secret-file", "secret"]
    assert run_server(["--console", "--ensemble-join", "true", *flags]) == 2
    assert "give all members the same file" in capsys.readouterr().err
    assert not (tmp_path / "data").exists()


def test_node_that_cannot_start_prints_no_sign_in_link() -> None:
    with socket.create_server(("127.0.0.1", 0)) as taken:
        flags = [
            "--dev",
            "--console",
            "--console-port=0",
            f"--client-port={taken.getsockname()[1]}",
        ]
        # A console would inherit the pipe, so this would also wait for it.
        command = [sys.executable, "-m", "raftkeeper", "server", *flags]
        failed = subprocess.run(command, capture_output=True, text=True, timeout=100, check=False)
    assert (failed.returncode, failed.stdout) == (1, "")
    assert "node.failed" in failed.stderr.splitlines()[-1]

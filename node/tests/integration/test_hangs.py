"""Tests that a node serves and stops while something other than its peers and its disk hangs.

See docs/design/consensus.md#what-a-member-waits-for.
"""

import os
import signal
import subprocess
import sys
from collections.abc import Sequence
from contextlib import closing
from pathlib import Path

import pytest

from harness.cluster import Node
from harness.cluster.process import START_TIMEOUT_S
from harness.full_pipe import fill_pipe
from harness.polling import wait_until
from harness.raw_client import RawClient


class PipedNode(Node):
    """A node that logs to a FIFO."""

    def log_tail(self) -> str:
        return "(the log is a pipe)"


@pytest.mark.slow
@pytest.mark.real_command
def test_node_serves_and_stops_while_nobody_reads_its_log(tmp_path: Path) -> None:
    node = PipedNode(tmp_path, log_audit_file="/dev/stderr")
    os.mkfifo(node.log_path)
    with node.log_path.open("r+b", buffering=0) as pipe:
        fill_pipe(pipe.fileno())
        with node, RawClient(node.port, 60) as client:
            client.handshake()
            assert node.metric("raftkeeper_log_lines_dropped_total") == 0
            assert node.terminate() == 0


class HangingNode(Node):
    """A node in which one library function, when called with `trigger`, reads from a FIFO that stays silent."""

    def __init__(self, directory: Path, function: str, trigger: str, **settings: object) -> None:
        super().__init__(directory, admin=True, **settings)
        self._fifo = directory / "hang"
        self._script = HANG.format(function=function, trigger=trigger, fifo=str(self._fifo))

    def command(self) -> Sequence[str]:
        return [self.python, "-c", self._script, *super().command()[3:]]

    def arm(self) -> None:
        """Make the function hang from now on."""
        os.mkfifo(self._fifo)

    def wait_until_hung(self) -> None:
        wait_until(self._fifo.with_suffix(".reached").exists, timeout_s=START_TIMEOUT_S)


HANG = """
import os, pathlib, socket, sys
from raftkeeper.__main__ import main
real = {function}
def hang(first, *arguments, **options):
    if str(first).endswith({trigger!r}) and os.access({fifo!r}, os.F_OK):
        open({fifo!r} + ".reached", "w").close()
        open({fifo!r}).read()
    return real(first, *arguments, **options)
{function} = hang
sys.exit(main())
"""


@pytest.mark.slow
def test_node_serves_and_stops_while_the_mount_with_its_files_hangs(tmp_path: Path) -> None:
    config = tmp_path / "config.mounted"
    config.touch()
    users = tmp_path / "users.mounted"
    users.write_text("user:a password\n")
    node = HangingNode(
        tmp_path, "pathlib.Path.stat", ".mounted", config=config, auth_sasl_users_file=users
    )
    with node:
        node.arm()
        node.wait_until_hung()
        node.process.send_signal(signal.SIGHUP)
        wait_until(lambda: node.events("files.reload_failed"), timeout_s=START_TIMEOUT_S)
        with RawClient(node.port, 60) as client:
            client.handshake()
        assert node.terminate() == 0


@pytest.mark.slow
def test_sigterm_ends_a_node_that_is_looking_up_its_listen_address(tmp_path: Path) -> None:
    node = HangingNode(tmp_path, "socket.getaddrinfo", "localhost", client_listen="localhost")
    node.arm()
    with closing(node.launch()):
        node.wait_until_hung()
        assert node.terminate() == -signal.SIGTERM


def test_client_times_out_and_exits_while_its_lookup_hangs() -> None:
    script = """
import os, socket
from raftkeeper.client.dial import dial
real = socket.getaddrinfo
socket.getaddrinfo = lambda *given, **named: os.read(os.pipe()[0], 1) if named else real(*given)
dial(("silent.example", 1), 0.01)
"""
    done = subprocess.run(
        [sys.executable, "-c", script], capture_output=True, text=True, timeout=120, check=False
    )
    assert done.stderr.endswith("TimeoutError: timed out\n")

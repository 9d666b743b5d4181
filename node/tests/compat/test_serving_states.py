"""Differential test: a member without a quorum responds to probes and clients as ZooKeeper does."""

import re

import pytest

from harness.cluster import Ensemble, RaftKeeper, Server, ServerProfile, ZooKeeper
from harness.polling import wait_until
from harness.raw_client import RawConnection
from raftkeeper.protocol import wire

pytestmark = pytest.mark.compat

WORDS = "ruok isro srvr stat mntr conf cons dirs dump wchs wchc wchp crst srst envi".split()


@pytest.mark.parametrize("read_only_mode", [False, True], ids=["no_quorum", "read_only"])
def test_member_without_a_quorum_matches_zookeeper(*, read_only_mode: bool) -> None:
    seen = []
    for server in (ZooKeeper, RaftKeeper):
        profile = ServerProfile(read_only_mode=read_only_mode)
        with Ensemble[Server](server=server, size=2, profile=profile) as ensemble:
            survivor, other = ensemble.members
            other.kill()
            seen.append(observe(survivor, "ro" if read_only_mode else "null"))
    assert seen[1] == seen[0]


def observe(server: Server, isro: str) -> dict[str, object]:
    """Wait until the server has noticed the loss of its quorum, and return how it treats commands and clients."""
    wait_until(lambda: server.four_letter("isro") == isro, retry_on=(OSError,))
    if isro == "null":
        # A member lists its connected clients until it disconnects them.
        wait_until(lambda: "not currently" in server.four_letter("cons"), retry_on=(OSError,))
    return {
        **{word: summarize(server.four_letter(word, 60)) for word in WORDS},
        **{f"read_only={flag}": accepts(server, read_only=flag) for flag in (False, True)},
    }


def summarize(output: str) -> list[str]:
    """Return the lines of a command's output that describe the server's state."""
    pattern = r"^(?:imok|null|ro|rw|This ZooKeeper.*|READ-ONLY.*|Mode: .*|zk_server_state\t.*)$"
    return re.findall(pattern, output, re.MULTILINE)


def accepts(server: Server, *, read_only: bool) -> bool:
    with RawConnection(server.port, 60) as connection:
        connection.sock.sendall(wire.connect_frame(10_000, read_only=read_only))
        try:
            return bool(connection.read_frame())
        except EOFError, ConnectionError:
            return False

"""Tests that a write does not take effect long after its connection closed. Sessions outlast the outages."""

import time
from collections.abc import Iterator
from pathlib import Path

import pytest

from harness.cluster import Ensemble, Node
from harness.polling import wait_until
from harness.raw_client import RawClient
from raftkeeper.protocol import wire

pytestmark = pytest.mark.slow

SESSION_MS = 40_000
LEASE_S = 10


@pytest.fixture
def ensemble(tmp_path: Path) -> Iterator[Ensemble[Node]]:
    with Ensemble[Node](tmp_path) as running:
        yield running


def split_roles(ensemble: Ensemble[Node]) -> tuple[Node, Node, Node]:
    """Return the leader and the two followers."""
    leader = ensemble.nodes[ensemble.leader()]
    first, second = (node for node in ensemble.members if node is not leader)
    return leader, first, second


def exists_after_a_later_write(node: Node, path: str) -> bool:
    """Return whether a znode exists after a new write through `node`, which follows any that the node still holds."""

    def look() -> list[bool]:
        with RawClient(node.port) as client:
            assert not client.handshake().set("/", b"later").error
            return [not client.exists(path).error]

    return wait_until(look, "the member serves again", timeout_s=60, retry_on=(OSError, EOFError))[
        0
    ]


def test_write_that_was_forwarded_to_a_paused_leader_is_discarded(ensemble: Ensemble[Node]) -> None:
    """The follower has no quorum meanwhile. The write waits both in its engine and in the leader's socket."""
    leader, follower, other = split_roles(ensemble)
    with RawClient(follower.port, timeout_s=60) as client:
        client.handshake(SESSION_MS)
        other.freeze()
        leader.freeze()
        client.send(wire.CREATE, wire.create_body("/late", b"", wire.PERSISTENT))
        assert client.closed_by_server()
    wait_until(lambda: follower.events("batch.abandoned"), "the follower discards the write")
    leader.thaw()
    other.thaw()
    assert not exists_after_a_later_write(follower, "/late")


def test_write_in_the_client_socket_of_a_paused_member_is_discarded(
    ensemble: Ensemble[Node],
) -> None:
    _, follower, _ = split_roles(ensemble)
    with RawClient(follower.port) as client:
        client.handshake(SESSION_MS)
        follower.freeze()
        client.send(wire.CREATE, wire.create_body("/late", b"", wire.PERSISTENT))
    time.sleep(LEASE_S)  # This is the fault. A longer pause is as good.
    follower.thaw()
    assert not exists_after_a_later_write(follower, "/late")

"""Tests that count the message delays between a client's write and its response."""

from collections import deque

import pytest

from harness.frames import parse_responses
from harness.memory_nodes import Node, Nodes, running_nodes
from raftkeeper.protocol import wire

DELAYS_MAX = 10


def run_without_network(node: Node) -> None:
    """Run a node until it is idle, without delivering the messages in its inbox."""
    in_flight = deque(node.inbox)
    node.inbox.clear()
    while node.wake():
        pass
    node.inbox.extend(in_flight)


def count_delays(nodes: Nodes, node: Node) -> int:
    """Deliver messages one hop at a time until `node` responds to its client, and return the number of hops."""
    run_without_network(node)
    for delays in range(1, DELAYS_MAX):
        arriving = [(receiver, list(receiver.inbox)) for receiver in nodes.all]
        for receiver, _ in arriving:
            receiver.inbox.clear()
        for receiver, messages in arriving:
            for sender, data in messages:
                receiver.links.links[sender].data_received(data)
            run_without_network(receiver)
        if node.responses:
            return delays
    raise AssertionError(f"no response after {DELAYS_MAX} message delays")


@pytest.mark.parametrize(
    ("voters", "client_at", "expected"),
    [(2, 2, 2), (3, 1, 2), (3, 2, 2), (3, 3, 2), (5, 1, 2), (5, 2, 4)],
)
def test_write_takes_the_documented_number_of_message_delays(
    voters: int, client_at: int, expected: int
) -> None:
    """Count the one-way message delays from a write request to its response. Member 1 is the leader."""
    with running_nodes(voters) as nodes:
        node = nodes.all[client_at - 1]
        conn = node.connect()
        nodes.settle()
        for xid in (1, 2, 3):
            for member in nodes.all:
                member.clock.us += 10_000  # skip ahead so that the leader sends at once
            node.responses.clear()
            node.feed(conn, wire.request_frame(xid, wire.CREATE, wire.create_body(f"/n{xid}", b"")))
            assert count_delays(nodes, node) == expected
            assert [reply.error for reply in parse_responses(b"".join(node.responses))] == [0]
            nodes.settle()

"""Measure the CPU cost of a write: `python bench/write_path.py [--nodes 3] [--clients 1] [--calls]`.

The nodes run in memory (`harness.memory_nodes`) in a single thread, and each client has one request in flight. The
script prints the 10th percentile of the nodes' total CPU time, because a low percentile stays stable on a busy
machine. With `--calls`, it counts Python function calls instead.
"""

import argparse
import gc
import logging
import time
from collections import Counter

import machine
import structlog

from harness.memory_nodes import Node, Nodes, running_nodes
from raftkeeper.protocol import wire

SAMPLES = 120
WRITES_PER_SAMPLE = 50
WARM_UP_WRITES = 300


class Clients:
    """A group of clients connected to the leader. Each client updates its own znode."""

    def __init__(self, nodes: Nodes, count: int) -> None:
        self._nodes = nodes
        self._requests: list[tuple[Node, int, bytes]] = []
        for number in range(count):
            node = nodes.leader
            conn = node.connect()
            nodes.settle()
            node.feed(
                conn,
                wire.request_frame(1, wire.CREATE, wire.create_body(f"/n{number}", b"x" * 100)),
            )
            nodes.settle()
            body = wire.set_body(f"/n{number}", b"y" * 100)
            self._requests.append((node, conn, wire.request_frame(2, wire.SET_DATA, body)))

    def write(self) -> None:
        """Complete one write per client."""
        for node, conn, request in self._requests:
            node.feed(conn, request)
        self._nodes.settle()
        responses = self._nodes.leader.responses
        assert responses
        responses.clear()


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--nodes", type=int, default=1)
    parser.add_argument("--clients", type=int, default=1)
    parser.add_argument("--calls", action="store_true")
    options = parser.parse_args()
    if not options.calls:
        machine.require_release_build()
    structlog.configure(wrapper_class=structlog.make_filtering_bound_logger(logging.CRITICAL))
    with running_nodes(options.nodes, segment_bytes=64 << 20) as nodes:
        clients = Clients(nodes, options.clients)
        for _ in range(WARM_UP_WRITES):
            clients.write()
        if options.calls:
            print_calls(nodes, clients)
        else:
            print_cost(clients)


def print_cost(clients: Clients) -> None:
    gc.collect()
    gc.freeze()
    samples = []
    for _ in range(SAMPLES):
        began_ns = time.thread_time_ns()
        for _ in range(WRITES_PER_SAMPLE):
            clients.write()
        samples.append((time.thread_time_ns() - began_ns) / 1000 / WRITES_PER_SAMPLE)
    samples.sort()
    print(f"{samples[SAMPLES // 10]:.1f} µs (median {samples[SAMPLES // 2]:.1f})")


def print_calls(nodes: Nodes, clients: Clients) -> None:
    for member, calls in nodes.trace(clients.write).items():
        print(f"member {member}: {len(calls)} calls of {len(set(calls))} functions")
        for call, number in Counter(calls).items():
            print(f"{number:4} {call}")


if __name__ == "__main__":
    main()

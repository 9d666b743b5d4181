"""Allocation of free ports for test servers.

Binding to port 0 is not safe here. It picks an ephemeral port, which an outgoing connection could take before the
server starts.
"""

import itertools
import random
import socket
from collections.abc import Iterator

HOST = "127.0.0.1"
FIRST, LAST = 10_000, 32_000
"""The bounds of the test port range. It lies below the ephemeral ports, which start at 32,768 on Linux."""


def _ports() -> Iterator[int]:
    everything = range(FIRST, LAST)
    # Start at a random port, so that concurrent test processes are unlikely to pick the same ports.
    start = random.randrange(len(everything))
    return itertools.cycle([*everything[start:], *everything[:start]])


_next_ports = _ports()


def free_port() -> int:
    """Return a free port that this function has not returned recently."""
    for port in itertools.islice(_next_ports, LAST - FIRST):
        with socket.socket() as probe:
            try:
                probe.bind((HOST, port))
            except OSError:
                continue
        return port
    raise OSError(f"no port between {FIRST} and {LAST} is free")


def free_ports(count: int) -> list[int]:
    return [free_port() for _ in range(count)]

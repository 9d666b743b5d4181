"""Allocation of free ports for test servers.

Binding to port 0 is not safe here. It picks an ephemeral port, which an outgoing connection could take before the
server starts. For the same reason, concurrent test processes must not pick the same ports, so each reserves its own
blocks of ports by keeping the first one bound.
"""

import itertools
import os
import random
import socket
import threading
from collections.abc import Iterator

HOST = "127.0.0.1"
FIRST, LAST = 10_000, 32_000
"""The bounds of the test port range. It lies below the ephemeral ports, which start at 32,768 on Linux."""
BLOCK_PORTS = 100
BLOCKS_KEPT = 10
"""How many blocks a process keeps reserved, so that a stopped server can start again on its ports."""


def _bind(port: int) -> int | None:
    """Return the descriptor of a socket that is bound to the port, or None if the port is in use."""
    with socket.socket() as probe:
        try:
            probe.bind((HOST, port))
        except OSError:
            return None
        return probe.detach()


def _ports() -> Iterator[int | None]:
    """Yield the ports of reserved blocks, and None for each block that another process has."""
    blocks = list(range(FIRST, LAST, BLOCK_PORTS))
    random.SystemRandom().shuffle(blocks)
    reservations: list[int] = []
    for first in itertools.cycle(blocks):
        if (reservation := _bind(first)) is None:
            yield None
            continue
        reservations.append(reservation)
        if len(reservations) > BLOCKS_KEPT:
            os.close(reservations.pop(0))
        yield from range(first + 1, first + BLOCK_PORTS)


_next_ports = _ports()
_lock = threading.Lock()


def free_port() -> int:
    """Return a free port that this function has not returned recently, in any running process."""
    with _lock:
        for port in filter(None, itertools.islice(_next_ports, LAST - FIRST)):
            if (probe := _bind(port)) is not None:
                os.close(probe)
                return port
    raise OSError(f"no port between {FIRST} and {LAST} is free")


def free_ports(count: int) -> list[int]:
    return [free_port() for _ in range(count)]

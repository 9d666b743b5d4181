"""Measures the time from starting a server until it serves its first read."""

from __future__ import annotations

import time
from dataclasses import dataclass

import processes
import servers

from harness.polling import wait_until
from harness.raw_client import RawClient
from raftkeeper.protocol import wire

DEADLINE_S = 900.0


@dataclass(frozen=True, slots=True)
class Restart:
    """The duration of one restart, and the CPU time that the server used during it."""

    wall_s: float
    cpu_s: float


def start_until_read(peer: servers.Server, path: str) -> Restart:
    """Start a stopped server, and measure the time until a read of `path` succeeds."""
    started = time.monotonic()
    peer.launch()
    wait_until(peer.check_ready, f"{peer.kind} is ready", timeout_s=DEADLINE_S)
    with RawClient(peer.port, DEADLINE_S, peer.host) as client:
        error = client.handshake().get(path).error
    if error:
        raise LookupError(f"cannot read {path} after the restart: {wire.describe_error(error)}")
    return Restart(time.monotonic() - started, processes.cpu_seconds(peer.pid))

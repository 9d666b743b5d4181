"""Creates real engines for tests that need no node."""

from typing import Any

from raftkeeper._engine import Engine

DEFAULTS: dict[str, Any] = {
    "origin": 77,
    "min_session_timeout_ms": 2000,
    "max_session_timeout_ms": 60_000,
    "frame_bytes_max": 0xFFFFF,
    "batch_bytes_max": 1 << 20,
    "connection_outstanding_max": 1000,
    "outstanding_max": 10_000,
}


def engine_with(**changes: Any) -> Engine:
    """Return an empty engine. `changes` override the default arguments."""
    return Engine(**(DEFAULTS | changes))

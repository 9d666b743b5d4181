"""Tests for the simulator check that an ephemeral znode is not visible after its session expires."""

from typing import Any

import pytest

from harness.sim.checkers.tree import Ephemerals
from harness.sim.failure import SimFailure
from harness.sim.history import ClientEvent, EventKind, Operation

OWNER = 7


def read_ephemeral() -> ClientEvent:
    """Return a read of an ephemeral znode that is owned by OWNER."""
    stat: Any = type("Stat", (), {"owner": OWNER})()
    return ClientEvent(EventKind.RESPONDED, 1, Operation(1, "get", "/e2-1", zxid=9, stat=stat))


def test_checker_detects_ephemeral_read_after_session_expiry() -> None:
    expired = ClientEvent(EventKind.EXPIRED, 2, session_id=OWNER)
    late, early = Ephemerals(), Ephemerals()
    for event in (read_ephemeral(), expired):
        late.client(event)
    late.at_end()
    for event in (expired, read_ephemeral()):
        early.client(event)
    with pytest.raises(SimFailure, match="still exists after its session 7 expired"):
        early.at_end()

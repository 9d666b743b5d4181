"""Checkers must not raise false alarms."""

from typing import Any

import pytest

from harness.sim.checkers.tree import Ephemerals
from harness.sim.failure import SimFailure
from harness.sim.history import Fact, Operation, What

OWNER = 7


def read_ephemeral() -> Fact:
    """Return a read of an ephemeral znode that is owned by OWNER."""
    stat: Any = type("Stat", (), {"owner": OWNER})()
    return Fact(What.ANSWERED, 1, Operation(1, "get", "/e2-1", zxid=9, stat=stat))


def test_ephemeral_is_reported_only_if_read_after_expiry() -> None:
    expired = Fact(What.EXPIRED, 2, session_id=OWNER)
    late, early = Ephemerals(), Ephemerals()
    for fact in (read_ephemeral(), expired):
        late.client(fact)
    late.at_end()
    for fact in (expired, read_ephemeral()):
        early.client(fact)
    with pytest.raises(SimFailure, match="still exists after its session 7 expired"):
        early.at_end()

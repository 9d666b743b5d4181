"""Tests of the simulator's checkers, with handwritten histories."""

from contextlib import nullcontext
from types import SimpleNamespace
from typing import Any

import pytest

from harness.sim.checkers.durability import DiskState, Durability
from harness.sim.checkers.tree import Ephemerals
from harness.sim.failure import SimFailure
from harness.sim.history import ClientEvent, EventKind, Operation
from raftkeeper.raft.messages import Heartbeat, HeartbeatReply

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


@pytest.mark.parametrize(
    ("is_rolled_back", "being_written", "may_follow"),
    [(True, [], False), (True, [2], False), (True, [2, 3], True), (False, [2, 3], False)],
)
def test_member_may_follow_after_a_rollback_only_if_it_has_its_entries_again(
    being_written: list[int], *, is_rolled_back: bool, may_follow: bool
) -> None:
    """The member has acknowledged entry 3, but its disk ends at entry 1. Seed 99864620 had such a history."""
    member: Any = SimpleNamespace(member=2, name="m2", is_rolled_back=is_rolled_back)
    leader: Any = SimpleNamespace(member=1, name="m1")
    checker = Durability()
    disk = checker._disks[2] = DiskState(vote=(2, 1), terms={1: 1}, last=1)
    disk.waiting.extend((index, 2) for index in being_written)
    checker.sent(leader, Heartbeat(sender=1, to=2, term=2, commit=3, sequence=1))
    with nullcontext() if may_follow else pytest.raises(SimFailure, match="m2 still follows"):
        checker.sent(member, HeartbeatReply(sender=2, to=1, term=2, sequence=1))

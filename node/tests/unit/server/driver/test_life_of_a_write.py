"""Tests that the write path works as ARCHITECTURE.md describes it."""

import itertools
import re
from pathlib import Path

import pytest

from harness.frames import parse_responses
from harness.memory_nodes import running_nodes
from raftkeeper.protocol import wire

ARCHITECTURE = Path(__file__).resolve().parents[5] / "ARCHITECTURE.md"
STEP = re.compile(r"^\| \d+ \| (leader|follower) \| `([\w/]+\.py)` \|", re.MULTILINE)


def trace_creates(count: int) -> dict[int, list[str]]:
    """Send pipelined creates to member 1, the leader, and return the functions called on each member.

    Three untraced rounds run first, so that the trace excludes one-time initialization.
    """
    with running_nodes(3) as nodes:
        leader = nodes.all[0]
        conn = leader.connect()
        nodes.settle()
        xids = itertools.count(1)

        def create() -> None:
            leader.responses.clear()
            frames = [
                wire.request_frame(xid, wire.CREATE, wire.create_body(f"/n{xid}", b"x"))
                for xid in itertools.islice(xids, count)
            ]
            leader.feed(conn, b"".join(frames))
            nodes.settle()

        for _ in range(3):
            create()
        calls = nodes.trace(create)
        errors = [reply.error for reply in parse_responses(b"".join(leader.responses))]
        assert errors == [wire.OK] * count
        # The test's own client encodes the requests with `protocol`.
        return {
            member: [call for call in made if not call.startswith("protocol/wire.py")]
            for member, made in calls.items()
        }


@pytest.mark.parametrize(("role", "member"), [("leader", 1), ("follower", 2)])
def test_write_passes_through_the_modules_in_the_documented_order(role: str, member: int) -> None:
    """Only modules are compared, so that adding, renaming or inlining a function does not matter."""
    documented = [path for who, path in STEP.findall(ARCHITECTURE.read_text()) if who == role]
    assert documented
    remaining = (call.partition(":")[0] for call in trace_creates(1)[member])
    for path in documented:
        assert path in remaining, f"{path} does not run in the order that ARCHITECTURE.md lists"


def test_python_does_no_work_for_individual_requests() -> None:
    assert trace_creates(20) == trace_creates(2)

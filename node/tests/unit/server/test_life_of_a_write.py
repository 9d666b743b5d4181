"""Tests that the write path matches the call sequence and function counts in ARCHITECTURE.md."""

import re
from pathlib import Path

import pytest

from harness.frames import parse_responses
from harness.memory_nodes import running_nodes
from raftkeeper.protocol import wire

ARCHITECTURE = Path(__file__).resolve().parents[4] / "ARCHITECTURE.md"
STEP = re.compile(r"^\| \d+ \| (leader|follower) \| `([\w/]+\.py)` `([\w.]+)` \|", re.MULTILINE)


def trace_create(member: int) -> dict[int, list[str]]:
    """Trace a create request sent to `member`, and return the functions called on each member.

    Member 1 is the leader. Three untraced requests run first, so that the trace excludes one-time initialization.
    """
    with running_nodes(3) as nodes:
        node = nodes.all[member - 1]
        conn = node.connect()
        nodes.settle()

        def create(xid: int) -> None:
            node.responses.clear()
            node.feed(
                conn, wire.request_frame(xid, wire.CREATE, wire.create_body(f"/n{xid}", b"x"))
            )
            nodes.settle()
            assert [reply.error for reply in parse_responses(b"".join(node.responses))] == [0]

        for xid in (1, 2, 3):
            create(xid)
        return nodes.trace(lambda: create(4))


def test_write_path_matches_the_architecture_document() -> None:
    calls = trace_create(1)
    steps = STEP.findall(ARCHITECTURE.read_text())
    assert len(steps) > 10
    for member, calls_of_member in ((1, calls[1]), (2, calls[2])):
        rest = iter(calls_of_member)
        for who, path, function in steps:
            if (who == "leader") == (member == 1):
                assert f"{path}:{function}" in rest, (
                    f"{function} is not called in the order that ARCHITECTURE.md lists"
                )


@pytest.mark.parametrize(
    ("row", "client_at", "member"),
    [
        ("the leader, for its own client", 1, 1),
        ("a follower, for that client", 1, 2),
        ("a follower, for its own client", 2, 2),
        ("the leader, for that client", 2, 1),
    ],
)
def test_write_path_function_count_matches_the_docs(row: str, client_at: int, member: int) -> None:
    """Keep the function counts in ARCHITECTURE.md current, because calls dominate the CPU cost of a write."""
    functions = {call for call in trace_create(client_at)[member] if "<locals>" not in call}
    files = {call.partition(":")[0] for call in functions}
    assert f"| {row} | {len(functions)} | {len(files)} |" in ARCHITECTURE.read_text().splitlines()

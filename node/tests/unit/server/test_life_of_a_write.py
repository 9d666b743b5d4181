"""A write goes through the nodes as ARCHITECTURE.md says, and through few functions."""

import re
from pathlib import Path

import pytest

from raftkeeper.testing import client_wire as wire
from raftkeeper.testing.memory_nodes import Nodes, running_nodes

ARCHITECTURE = Path(__file__).resolve().parents[4] / "ARCHITECTURE.md"
STEP = re.compile(r"^\| \d+ \| (leader|follower) \| `([\w/]+\.py)` `([\w.]+)` \|", re.MULTILINE)

LEADER_FUNCTIONS_MAX = 25
FOLLOWER_FUNCTIONS_MAX = 19
"""As many as there are. Whoever takes steps out of the way lowers them."""


@pytest.fixture
def calls() -> dict[int, list[str]]:
    """The functions of each member that a create at the leader calls. The fourth one: by then nothing is done for the
    first time.
    """
    with running_nodes(3) as nodes:
        conn = nodes.leader.connect()
        nodes.settle()
        for number in range(3):
            create(nodes, conn, number)
        return nodes.trace(lambda: create(nodes, conn, 3))


def create(nodes: Nodes, conn: int, number: int) -> None:
    """Creates a znode, and waits for the answer."""
    nodes.leader.answers.clear()
    request = wire.request(number + 1, wire.CREATE, wire.create_body(f"/n{number}", b"x"))
    nodes.leader.feed(conn, request)
    nodes.settle()
    assert [reply.error for reply in wire.parse_replies(b"".join(nodes.leader.answers))] == [0]


def test_architecture_tells_the_life_of_a_write(calls: dict[int, list[str]]) -> None:
    """Each member comes through the functions of the table, in their order."""
    steps = STEP.findall(ARCHITECTURE.read_text())
    assert len(steps) > 10
    for member, calls_of_member in ((1, calls[1]), (2, calls[2])):
        rest = iter(calls_of_member)
        for who, path, function in steps:
            if (who == "leader") == (member == 1):
                assert f"{path}:{function}" in rest, f"{function} is not where the table says"


def test_write_passes_through_few_functions(calls: dict[int, list[str]]) -> None:
    """What a write costs is mostly their number."""
    leader, follower = (
        {call for call in calls[member] if "<locals>" not in call} for member in (1, 2)
    )
    assert len(leader) <= LEADER_FUNCTIONS_MAX
    assert len(follower) <= FOLLOWER_FUNCTIONS_MAX

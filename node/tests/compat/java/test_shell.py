"""ZooKeeper's own shell says the same of a node as of ZooKeeper."""

from __future__ import annotations

import pytest
from tests.compat.java import shell

from harness.cluster import make

COMMANDS = shell.read_commands()

pytestmark = [pytest.mark.compat, pytest.mark.timeout(300)]


@pytest.mark.parametrize("nodes", [1, 3])
def test_the_shell_prints_the_same_for_nodes_as_for_zookeeper(nodes: int) -> None:
    """Every command of shell_session.txt, answers and events; only times, zxids, sessions, ports masked."""
    with make("zookeeper", nodes=nodes) as zookeeper:
        theirs = shell.run(zookeeper.address, COMMANDS)
    with make("raftkeeper", nodes=nodes) as ensemble:
        ours = shell.run(ensemble.address, COMMANDS)
    found = shell.differences(theirs, ours)
    assert not found, "\n".join(found)

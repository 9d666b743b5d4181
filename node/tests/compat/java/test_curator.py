"""Curator works with nodes as it does with ZooKeeper: its recipes, across a restart too, and changes of members."""

from __future__ import annotations

from pathlib import Path

import pytest
from tests.compat.java import curator_client

from harness.cluster import make

pytestmark = [pytest.mark.compat, pytest.mark.timeout(600)]

ATTEMPTS = 5
"""About one in five fails by the race that the test describes."""


@pytest.fixture(scope="module")
def classes(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """The program, compiled once."""
    directory = tmp_path_factory.mktemp("classes")
    curator_client.compile_program(directory)
    return directory


@pytest.mark.parametrize("nodes", [1, 3])
@pytest.mark.parametrize("kind", ["zookeeper", "raftkeeper"])
def test_curators_recipes_hold(kind: str, nodes: int, classes: Path) -> None:
    """Locks, latches, caches, ephemerals, transactions; the program's every line is `ok`."""
    with make(kind, nodes=nodes) as peer:
        outcome = curator_client.run(peer, classes)
    failed = [line for line in outcome.lines if not line.startswith("ok ")][:-1]
    assert outcome.exit_code == 0, "\n".join(failed)
    assert len(outcome.lines) > 10


@pytest.mark.parametrize(
    "method",
    [
        "testBasicGetConfig",
        "testAdd",
        "testAddAsync",
        "testAddWithoutEnsembleTracker",
        "testAddAndRemove",
        "testAddAndRemoveWithEmptyList",
        "testNewMembers",
        "testNewMembersWithEmptyList",
    ],
)
def test_clients_follow_members_that_join_and_leave(
    method: str, classes: Path, tmp_path: Path
) -> None:
    """By Curator's own TestReconfiguration.

    These tests end by comparing the new config with the client's list of addresses. The client's event thread may
    still be changing that list, and nothing waits for it. So each test has to pass once in a few attempts.
    """
    suite = "org.apache.curator.framework.imps.TestReconfiguration"
    for _ in range(ATTEMPTS):
        failures = curator_client.run_own_test(classes, tmp_path, suite, method)
        if not failures:
            break
    assert not failures, failures

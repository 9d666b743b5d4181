"""Tests that `export`, `diff` and `apply` work against a real ZooKeeper."""

from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import pytest
from tests.integration.test_as_text import (
    Subtree,
    check_changes_after_the_plan,
    check_random_tree,
    check_refusals_that_only_the_server_knows,
)

from harness.cluster import make

pytestmark = [pytest.mark.compat, pytest.mark.timeout(600)]


@pytest.fixture(scope="module")
def address() -> Iterator[str]:
    with make("zookeeper") as server:
        yield server.address


@pytest.fixture
def tree(address: str, tmp_path: Path) -> Iterator[Subtree]:
    made = Subtree(address, tmp_path)
    with closing(made.client):
        yield made


@pytest.mark.parametrize("seed", range(3))
def test_random_tree_survives_exactly(tree: Subtree, seed: int) -> None:
    check_random_tree(tree, seed)


def test_znode_that_changes_after_the_plan_stops_everything(
    tree: Subtree, monkeypatch: pytest.MonkeyPatch
) -> None:
    check_changes_after_the_plan(tree, monkeypatch)


def test_acl_that_the_server_cannot_use_is_refused_before_any_change(tree: Subtree) -> None:
    check_refusals_that_only_the_server_knows(tree)


def test_large_file_and_container_are_applied_and_the_export_says_what_is_hidden(
    tree: Subtree,
) -> None:
    tree.describe("c: {value: x, kind: container}", *(f"c/{n}: {'x' * 100}" for n in range(10_000)))
    assert tree.apply().exit_code == 0
    assert tree.run("diff", tree.file).exit_code == 0
    assert "does not reveal containers" in tree.export().stderr

"""Runs the oracle of `apply` against a real ZooKeeper."""

from collections.abc import Iterator
from pathlib import Path

import pytest
from tests.integration.test_apply_oracle import SEEDS, SUPER_DIGEST, Oracle, watching

from harness.cluster import make
from harness.cluster.server import ServerProfile

pytestmark = [pytest.mark.compat, pytest.mark.timeout(600)]


@pytest.fixture(scope="module")
def oracle() -> Iterator[Oracle]:
    profile = ServerProfile(super_digest=SUPER_DIGEST, fsync=False)
    with make("zookeeper", profile=profile) as server, watching(server, 200_000) as made:
        yield made


@pytest.mark.parametrize("seed", SEEDS)
def test_apply_exposes_nothing_and_makes_all_changes_or_none(
    oracle: Oracle, seed: int, tmp_path: Path
) -> None:
    oracle.check(seed, tmp_path / "file.json")

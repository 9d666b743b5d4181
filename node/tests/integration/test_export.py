"""Tests `raftkeeper data export` with the directories of an ensemble whose members stopped at different times."""

import os
from pathlib import Path

import pytest
from tests.unit.migration.conversion.zookeeper_files import read_snapshot

from harness.cluster import Ensemble
from harness.command import run_command
from harness.kazoo_client import kazoo_client

pytestmark = pytest.mark.slow


def test_export_has_the_last_acknowledged_write_or_fails(tmp_path: Path) -> None:
    def export(*directories: Path, code: int = 1) -> str:
        to = tmp_path / f"exported-{code}"
        return run_command("data", "export", *directories, "--to", to, code=code).stderr

    with Ensemble(tmp_path) as ensemble:
        leader = ensemble.nodes[ensemble.leader()]
        early, late = (node for node in ensemble.members if node is not leader)
        followers = early.data_directory, late.data_directory
        early.stop()
        assert "in use by a running node" in export(*followers)
        with kazoo_client(leader.address) as client:
            client.create("/last", b"the last write")
        late.stop()
        leader.kill()

    assert "acknowledged writes may be missing" in export(early.data_directory)
    export(*followers, code=0)
    (snapshot,) = tmp_path.glob("exported-0/version-2/snapshot.*")
    assert "/last" in read_snapshot(snapshot.read_bytes())[0]

    # A member that has lost the end of its log cannot vouch for the others.
    segment = min((late.data_directory / "log").iterdir())
    with segment.open("r+b") as file:
        os.pwrite(file.fileno(), bytes(1 << 16), file.read().index(b"the last write"))
    assert "acknowledged writes may be missing" in export(*followers)

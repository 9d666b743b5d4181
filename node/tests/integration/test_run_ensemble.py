"""Tests that `make run NODES=N` starts only an ensemble that fits its data directory."""

import shutil
import subprocess
import sys
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import pytest
import run_ensemble

from harness.cluster.admin import AdminEnsemble
from harness.command import COMMAND_TIMEOUT_S
from harness.polling import wait_until


@pytest.fixture
def data(tmp_path: Path) -> Path:
    return tmp_path / "data"


@pytest.fixture
def ensemble(tmp_path: Path, data: Path) -> Iterator[AdminEnsemble]:
    """Yield three members that have not started, with their directories where `make run` has them."""
    with closing(AdminEnsemble(tmp_path, start_index=0)) as members:
        for number, node in members.nodes.items():
            node.settings["storage_data_dir"] = data / str(number)
        yield members


def modification_times(data: Path) -> dict[Path, int]:
    return {path: path.stat().st_mtime_ns for path in data.rglob("*")}


def test_other_size_fails_without_a_change_and_names_both_remedies(
    ensemble: AdminEnsemble, data: Path
) -> None:
    ensemble.start().stop()
    before = modification_times(data)
    for nodes in (2, 5):
        # The nodes would reject the last flag, so a failure of this test leaves none running.
        flags = [f"--nodes={nodes}", "--port=12181", "--unknown-flag"]
        done = subprocess.run(
            [sys.executable, run_ensemble.__file__, *flags],
            cwd=data.parent,
            capture_output=True,
            text=True,
            timeout=COMMAND_TIMEOUT_S,
            check=False,
        )
        assert done.returncode == 1
        assert f"NODES is {nodes}, but data holds an ensemble of 3 nodes" in done.stderr
        assert "make run NODES=3 PORT=12181\n" in done.stderr
        assert f"make run NODES={nodes} PORT=12181 DATA=data/{nodes}-nodes\n" in done.stderr
    assert modification_times(data) == before


def test_ensemble_restarts_after_the_check(ensemble: AdminEnsemble, data: Path) -> None:
    ensemble.start().stop()
    run_ensemble.check_size(3, run_ensemble.DEFAULT_PORT, data)
    assert ensemble.start().leader()


def test_size_is_known_while_the_nodes_run(ensemble: AdminEnsemble, data: Path) -> None:
    ensemble.start()
    assert list(run_ensemble.allowed_sizes(data)) == [3]


def test_any_size_may_follow_an_interrupted_first_start(
    ensemble: AdminEnsemble, data: Path
) -> None:
    assert len(run_ensemble.allowed_sizes(data)) == run_ensemble.NODES_MAX
    ensemble.nodes[3].launch()
    wait_until(lambda: ensemble.nodes[3].events("node.waiting"))
    ensemble.nodes[3].kill()
    assert len(run_ensemble.allowed_sizes(data)) == run_ensemble.NODES_MAX


def test_member_without_its_directory_still_gets_a_node(
    ensemble: AdminEnsemble, data: Path
) -> None:
    ensemble.start().stop()
    shutil.rmtree(data / "3")
    assert list(run_ensemble.allowed_sizes(data)) == [2, 3]

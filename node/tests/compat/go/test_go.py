"""Go's client holds locks, sees watches and writes transactions, on a node alone and on three."""

from __future__ import annotations

import shutil
import subprocess
from pathlib import Path

import pytest

from harness.cluster import make

HERE = Path(__file__).resolve().parent
BUILD_DEADLINE_S = 300.0
"""The first time fetches the client and compiles Go's own library."""
RUN_DEADLINE_S = 120.0

pytestmark = [pytest.mark.compat, pytest.mark.timeout(600)]


@pytest.fixture(name="program", scope="module")
def _program(tmp_path_factory: pytest.TempPathFactory) -> Path:
    go = shutil.which("go")
    if not go:
        pytest.skip("no go: `apt-get install golang` brings it")
    program = tmp_path_factory.mktemp("go") / "client"
    subprocess.run(
        [go, "build", "-o", program, "."], cwd=HERE, timeout=BUILD_DEADLINE_S, check=True
    )
    return program


@pytest.mark.parametrize(
    ("kind", "nodes"), [("zookeeper", 1), ("raftkeeper", 1), ("raftkeeper", 3)]
)
def test_gos_client_works(kind: str, nodes: int, program: Path) -> None:
    """Two sessions, spread over the members."""
    with make(kind, nodes=nodes) as peer:
        done = subprocess.run(
            [program, peer.address],
            capture_output=True,
            text=True,
            timeout=RUN_DEADLINE_S,
            check=False,
        )
    assert (done.returncode, done.stdout) == (0, "ok\n"), done.stderr

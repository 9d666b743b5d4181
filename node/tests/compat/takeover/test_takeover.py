"""Tests the documented takeover, rolling restart and way back against ZooKeeper under systemd."""

import subprocess
import sys
from pathlib import Path

import pytest
from tests.compat.java import curator_client

from harness.cluster import zookeeper
from harness.faults.ensemble.testbed import EXIT_UNSUPPORTED

DEADLINE_S = 900.0

pytestmark = [pytest.mark.compat, pytest.mark.timeout(2 * DEADLINE_S)]


@pytest.mark.parametrize("suffix", ["", ";{host}:2181"], ids=["plain", "published"])
def test_guide_loses_no_write_session_or_lock(tmp_path: Path, suffix: str) -> None:
    # The scenario's network cannot download these.
    zookeeper.jars()
    curator_client.jars()
    done = subprocess.run(
        [sys.executable, "-m", "tests.compat.takeover.scenario", tmp_path, suffix],
        cwd=Path(__file__).parents[3],
        capture_output=True,
        text=True,
        timeout=DEADLINE_S,
        check=False,
    )
    if done.returncode == EXIT_UNSUPPORTED:
        pytest.skip(done.stderr.strip())
    print(done.stdout)
    assert done.returncode == 0, done.stderr

"""Tests the documented takeover, rolling restart and way back against ZooKeeper under systemd."""

from pathlib import Path

import pytest
from tests.compat.java import curator_client
from tests.compat.takeover.setups import SETUPS
from tests.faults.testbed_program import run_or_skip

from harness.cluster import zookeeper

DEADLINE_S = 900.0

pytestmark = [pytest.mark.compat, pytest.mark.timeout(2 * DEADLINE_S)]


@pytest.mark.parametrize("setup", SETUPS)
def test_guide_loses_no_write_session_or_lock(tmp_path: Path, setup: str) -> None:
    # The scenario's network cannot download these.
    zookeeper.jars(SETUPS[setup].release)
    curator_client.jars()
    done = run_or_skip("tests.compat.takeover.scenario", tmp_path, setup, timeout_s=DEADLINE_S)
    print(done.stdout)
    assert done.returncode == 0, done.stderr

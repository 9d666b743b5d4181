"""Tests that the ensemble fault test detects real nodes that lose acknowledged writes."""

from __future__ import annotations

import subprocess
import sys
from pathlib import Path

import pytest

from harness.faults.ensemble.testbed import EXIT_UNSUPPORTED

DEADLINE_S = 200.0

pytestmark = pytest.mark.slow


def test_checkers_detect_writes_lost_by_a_majority_of_members(tmp_path: Path) -> None:
    """The checkers must find the lost writes in the history, although the ensemble looks healthy."""
    done = subprocess.run(
        [
            *(sys.executable, "-m", "harness.faults", "ensemble", "--inject-data-loss"),
            *("--minutes", "0.01", "--rate", "600", "--directory", str(tmp_path)),
        ],
        capture_output=True,
        text=True,
        timeout=DEADLINE_S,
        check=False,
    )
    if done.returncode == EXIT_UNSUPPORTED:
        pytest.skip(done.stderr.strip())
    assert done.returncode == 1, done.stdout + done.stderr
    assert "majority loses data" in done.stdout, done.stdout
    assert "although" in done.stdout or "was invoked after" in done.stdout, done.stdout

"""Runs a program that needs the testbed's namespaces, which the test process itself cannot enter."""

import subprocess
import sys
from pathlib import Path

import pytest

from harness.faults.ensemble.testbed import EXIT_UNSUPPORTED


def run_or_skip(
    module: str, *arguments: str | Path, timeout_s: float
) -> subprocess.CompletedProcess[str]:
    """Run a Python module in node/ and capture its output. Skip the test if this machine cannot run it."""
    done = subprocess.run(
        [sys.executable, "-m", module, *arguments],
        cwd=Path(__file__).parents[2],
        capture_output=True,
        text=True,
        timeout=timeout_s,
        check=False,
    )
    if done.returncode == EXIT_UNSUPPORTED:
        pytest.skip(done.stderr.strip())
    return done

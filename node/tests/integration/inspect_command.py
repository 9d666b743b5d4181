"""Run `raftkeeper data inspect` as a subprocess."""

import subprocess
import sys
from pathlib import Path

INSPECT_DEADLINE_S = 30


def run_inspect(directory: Path, *options: str) -> "subprocess.CompletedProcess[str]":
    return subprocess.run(
        [sys.executable, "-m", "raftkeeper", "data", "inspect", str(directory), *options],
        capture_output=True,
        text=True,
        check=False,
        timeout=INSPECT_DEADLINE_S,
    )

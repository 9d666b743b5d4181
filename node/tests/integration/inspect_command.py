"""Run `raftkeeper data inspect` as a subprocess."""

import subprocess
from pathlib import Path

from harness.command import run_command


def run_inspect(directory: Path, *options: str) -> subprocess.CompletedProcess[str]:
    return run_command("data", "inspect", directory, *options, code=None)

"""Runs a `raftkeeper` command in its own process."""

import os
import subprocess
import sys
from collections.abc import Mapping

from harness.cluster.node import TOKEN

COMMAND_TIMEOUT_S = 100.0


def run_command(
    *arguments: object,
    code: int = 0,
    stdin: int = subprocess.DEVNULL,
    variables: Mapping[str, str] | None = None,
) -> "subprocess.CompletedProcess[str]":
    """Run a `raftkeeper` command and check that it exits with `code`.

    The command gets the test nodes' admin token and the environment variables in `variables`.
    """
    inherited = {name: value for name, value in os.environ.items() if "RAFTKEEPER" not in name}
    done = subprocess.run(
        [sys.executable, "-m", "raftkeeper", *map(str, arguments)],
        env={**inherited, "RAFTKEEPER_ADMIN_TOKEN": TOKEN, **(variables or {})},
        stdin=stdin,
        capture_output=True,
        text=True,
        timeout=COMMAND_TIMEOUT_S,
        check=False,
    )
    assert done.returncode == code, done.stderr
    return done

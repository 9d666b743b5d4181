"""Runs a `raftkeeper` command in its own process."""

import os
import subprocess
from collections.abc import Mapping
from contextlib import ExitStack
from pathlib import Path
from tempfile import TemporaryFile

from harness.cluster.forking import RAFTKEEPER, Fork, can_fork
from harness.cluster.node import TOKEN

COMMAND_TIMEOUT_S = 100.0


def run_command(
    *arguments: object,
    code: int | None = 0,
    stdin: bytes | int = b"",
    variables: Mapping[str, str] | None = None,
) -> subprocess.CompletedProcess[str]:
    """Run a `raftkeeper` command and check that it exits with `code`, unless that is None.

    The command gets the test nodes' admin token and the environment variables in `variables`. `stdin` is its input,
    or a file descriptor.
    """
    inherited = {name: value for name, value in os.environ.items() if "RAFTKEEPER" not in name}
    environment = {**inherited, "RAFTKEEPER_ADMIN_TOKEN": TOKEN, **(variables or {})}
    command = [*RAFTKEEPER, *map(str, arguments)]
    with ExitStack() as stack:
        source, out, errors = (stack.enter_context(TemporaryFile(buffering=0)) for _ in range(3))
        if isinstance(stdin, bytes):
            os.pwrite(source.fileno(), stdin, 0)
        else:
            os.dup2(stdin, source.fileno(), inheritable=False)
        process = (
            Fork(command, environment, Path.cwd(), (source, out, errors))
            if can_fork(command, environment)
            else subprocess.Popen(command, env=environment, stdin=source, stdout=out, stderr=errors)
        )
        stack.callback(process.wait, COMMAND_TIMEOUT_S)
        stack.callback(process.kill)
        status = process.wait(COMMAND_TIMEOUT_S)
        printed = [os.pread(file.fileno(), file.tell(), 0).decode() for file in (out, errors)]
    done = subprocess.CompletedProcess(command, status, *printed)
    assert code in {None, status}, f"exited with {status}, expected {code}: {done.stderr}"
    return done

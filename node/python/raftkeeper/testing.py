"""A disposable server for use in application tests. See docs/getting-started/install.md#in-your-applications-tests.

The server is a separate process, so this module imports only the standard library.
"""

import json
import os
import subprocess
import sys
import tempfile
import time
from pathlib import Path
from typing import Self

STOP_TIMEOUT_S = 10
POLL_INTERVAL_S = 0.01


class DevServerError(Exception):
    """The server did not start. The message includes its log."""


class DevServer:
    """A context manager that runs `raftkeeper server --dev` on a free port.

    `RAFTKEEPER__*` environment variables are ignored, so that tests do not depend on the shell.
    """

    host = "127.0.0.1"
    port: int
    """The client port, once the server has started."""

    def __init__(self, *flags: str, start_timeout_s: float = 60) -> None:
        """Configure a server without starting it.

        Args:
            flags: Additional arguments for `raftkeeper server`, such as `--features-ttl-nodes=true`.
            start_timeout_s: How long to wait for the server to accept clients.
        """
        self._flags = flags
        self._start_timeout_s = start_timeout_s

    @property
    def address(self) -> str:
        """The connection string for a ZooKeeper client."""
        return f"{self.host}:{self.port}"

    def read_log(self) -> str:
        """Return the log of the running server, as one JSON object per line."""
        return self._log.read_text(encoding="utf-8", errors="replace")

    def __enter__(self) -> Self:
        """Start the server and wait until it accepts clients, or raise DevServerError."""
        self._directory = tempfile.TemporaryDirectory(prefix="raftkeeper-test-")
        self._log = Path(self._directory.name) / "server.log"
        command = [sys.executable, "-P", "-m", "raftkeeper", "server", "--dev", "--client-port=0"]
        command += [*self._flags, "--log-format=json", "--log-level=info"]
        environment = {
            name: value for name, value in os.environ.items() if not name.startswith("RAFTKEEPER__")
        }
        # Put the server's temporary data in this object's directory, so that the data is removed
        # even if the server is killed.
        environment["TMPDIR"] = self._directory.name
        with self._log.open("wb") as log:
            self._process = subprocess.Popen(
                command, stdin=subprocess.DEVNULL, stdout=log, stderr=log, env=environment
            )
        try:
            self.port = self._wait_for_port()
        except BaseException:
            self.__exit__()
            raise
        return self

    def __exit__(self, *_: object) -> None:
        """Stop the server and delete its data."""
        self._process.terminate()
        try:
            self._process.wait(STOP_TIMEOUT_S)
        except subprocess.TimeoutExpired:
            self._process.kill()
            self._process.wait(STOP_TIMEOUT_S)
        self._directory.cleanup()

    def _wait_for_port(self) -> int:
        deadline = time.monotonic() + self._start_timeout_s
        while True:
            *complete_lines, _ = self.read_log().split("\n")
            for line in complete_lines:
                if '"node.serving"' in line:
                    return int(json.loads(line)["client"].rpartition(":")[2])
            if (status := self._process.poll()) is not None:
                raise DevServerError(f"the server exited with status {status}:\n{self.read_log()}")
            if time.monotonic() > deadline:
                raise DevServerError(
                    f"the server did not start within {self._start_timeout_s:g} s:\n{self.read_log()}"
                )
            time.sleep(POLL_INTERVAL_S)

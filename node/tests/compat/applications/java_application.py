"""Runs HBase or Kafka in one JVM, controlled by the commands in its `Commands.java`."""

from __future__ import annotations

import select
import subprocess
from pathlib import Path
from subprocess import PIPE
from typing import Self

from tests.compat.java.compiler import compile_into

from harness.cluster import PeerError
from harness.cluster.lifetime import Lifetime
from harness.cluster.zookeeper import fetch_jars, java

HERE = Path(__file__).resolve().parent

DEADLINE_S = 300.0
"""For one command or a shutdown. The first command includes the startup."""

LOG_TAIL_CHARACTERS = 6000


class JavaApplication(Lifetime):
    """An application whose data stays in `directory`, so that it can be started again with another ensemble."""

    def __init__(self, name: str, directory: Path, connection_string: str) -> None:
        self._name = name
        self._directory = directory
        self._connection_string = connection_string
        self._log = directory / f"{name}.log"
        self._process: subprocess.Popen[str] | None = None

    def start(self) -> Self:
        jars = fetch_jars(HERE.parent / "sasl" / self._name / "pom.xml", self._name)
        classes = self._directory / "classes"
        if not classes.exists():
            compile_into(classes, HERE / self._name, jars)
        command = [
            *(java(), "-Xmx512m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1"),
            *("-Dorg.slf4j.simpleLogger.defaultLogLevel=warn", "-cp", f"{classes}:{jars}/*"),
            *("raftkeeper.compat.Commands", self._connection_string, str(self._directory)),
        ]
        with self._log.open("a") as log:
            self._process = subprocess.Popen(
                command, stdin=PIPE, stdout=PIPE, stderr=log, text=True
            )
        return self

    def close(self) -> None:
        """Shut the application down cleanly. Raise PeerError if it failed."""
        process, self._process = self._process, None
        if process is None:
            return
        try:
            process.communicate(timeout=DEADLINE_S)
        except subprocess.TimeoutExpired:
            process.kill()
            process.communicate()
        if process.returncode:
            raise self._error(f"exited with code {process.returncode}")

    def run(self, command: str) -> list[str]:
        """Execute a command and return the words of its result."""
        process = self._process
        assert process
        assert process.stdin
        assert process.stdout
        print(command, file=process.stdin, flush=True)
        if not select.select([process.stdout], [], [], DEADLINE_S)[0]:
            process.kill()
        line = process.stdout.readline()
        if not line:
            raise self._error(f"did not complete `{command}`")
        return line.split()

    def _error(self, problem: str) -> PeerError:
        log = self._log.read_text(errors="replace")[-LOG_TAIL_CHARACTERS:]
        return PeerError(f"{self._name} {problem}:\n{log}")

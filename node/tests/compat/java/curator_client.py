"""Compiles the Curator program once and runs it against a server, which it may ask to be restarted."""

from __future__ import annotations

import subprocess
import sys
from collections.abc import Iterable
from dataclasses import dataclass
from pathlib import Path
from threading import Timer

from tests.compat.java.compiler import compile_into

from harness.cluster import Ensemble, Server
from harness.cluster.node import SECRET
from harness.cluster.zookeeper import fetch_jars, java

HERE = Path(__file__).resolve().parent / "curator"
MAIN = "raftkeeper.compat.Recipes"
RUN_DEADLINE_S = 240.0

ASK, DONE = "RESTART", "RESTARTED"
"""What the program prints when it wants the server restarted, and the answer."""


@dataclass(frozen=True, slots=True)
class Outcome:
    exit_code: int
    lines: list[str]


def jars() -> Path:
    """Curator's jars, and those of its tests."""
    return fetch_jars(HERE / "pom.xml", "curator")


def compile_program(directory: Path) -> None:
    """Compiles the program's classes into `directory`."""
    compile_into(directory, HERE, jars())


def run(peer: Server | Ensemble, classes: Path) -> Outcome:
    """Runs all checks; restarts the peer when the program asks for it."""
    process = subprocess.Popen(
        [
            *(java(), "-Dorg.slf4j.simpleLogger.defaultLogLevel=off"),
            *("-cp", f"{classes}:{jars()}/*", MAIN, peer.address),
        ],
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
    )
    late = Timer(RUN_DEADLINE_S, process.kill)
    late.start()
    try:
        assert process.stdin is not None
        assert process.stdout is not None
        lines = []
        for line in _stripped(process.stdout):
            if line == ASK:
                peer.restart()
                process.stdin.write(DONE + "\n")
                process.stdin.flush()
            else:
                lines.append(line)
        return Outcome(process.wait(), lines)
    finally:
        late.cancel()
        process.kill()
        process.wait()
        process.stdin.close()
        process.stdout.close()


def run_own_test(classes: Path, directory: Path, suite: str, method: str) -> str:
    """Runs a method of one of Curator's own test classes on ensembles of this checkout's nodes, which keep
    their data and logs in `directory`. Returns what the launcher printed, '' when it passed.
    """
    secret = directory / "secret"
    secret.write_text(SECRET)
    properties = {
        "org.slf4j.simpleLogger.defaultLogLevel": "off",
        "java.io.tmpdir": directory,
        "raftkeeper.python": sys.executable,
        "raftkeeper.secret": secret,
        "raftkeeper.logs": directory,
    }
    done = subprocess.run(
        [
            *(java(), *(f"-D{name}={value}" for name, value in properties.items())),
            *("-cp", f"{classes}:{jars()}/*", "org.junit.platform.console.ConsoleLauncher"),
            *("execute", "--disable-banner", "--disable-ansi-colors", "--fail-if-no-tests"),
            # Curator has switched one off, which counts as passed.
            "--config=junit.jupiter.conditions.deactivate=org.junit.*DisabledCondition",
            f"--select-method={suite}#{method}",
        ],
        capture_output=True,
        text=True,
        timeout=RUN_DEADLINE_S,
        check=False,
    )
    return done.stdout + done.stderr if done.returncode else ""


def _stripped(lines: Iterable[str]) -> Iterable[str]:
    return (line.strip() for line in lines)

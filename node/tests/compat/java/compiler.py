"""Compiles the few Java classes of a part; a build of Maven's own would need plugins."""

from __future__ import annotations

import shutil
import subprocess
from pathlib import Path

from harness.cluster import ProcessError

COMPILE_DEADLINE_S = 120.0


def compile_into(directory: Path, sources: Path, jars: Path) -> None:
    """Compiles all below `sources` into `directory`. ProcessError with what the compiler says."""
    javac = shutil.which("javac")
    if not javac:
        raise ProcessError("javac is missing; `apt-get install openjdk-17-jdk-headless` brings it")
    files = sorted(str(path) for path in sources.rglob("*.java"))
    done = subprocess.run(
        # What jars name and do not bring says nothing about our sources.
        [
            javac,
            "-Xlint:all,-path,-classfile",
            "-Werror",
            "-cp",
            f"{jars}/*",
            "-d",
            str(directory),
            *files,
        ],
        capture_output=True,
        text=True,
        timeout=COMPILE_DEADLINE_S,
        check=False,
    )
    if done.returncode != 0:
        raise ProcessError(f"{sources} does not compile:\n{done.stderr}")

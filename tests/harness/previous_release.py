"""Builds the earlier commit from which the upgrade tests start, and keeps it in the cache.

The commit is built by its own Makefile, so the tests meet the wheels that its users have.
"""

import os
import shutil
import subprocess
import sys
from functools import cache
from pathlib import Path

from harness.cluster.process import cache_directory

PREVIOUS = "299478896179a28bca5d8b320a21e4871e76531d"
"""The newest commit that counts as released. RAFTKEEPER_PREVIOUS names another."""

REPOSITORY = Path(__file__).resolve().parents[2]
BUILD_TIMEOUT_S = 3600
_MAKE_VARIABLES = frozenset({"MAKEFLAGS", "MFLAGS", "MAKELEVEL", "MAKEOVERRIDES", "VIRTUAL_ENV"})


@cache
def checkout() -> Path:
    """Return the commit's sources, with its wheels in dist/wheels and installed in .venv."""
    commit = _resolve(os.environ.get("RAFTKEEPER_PREVIOUS") or PREVIOUS)
    directory = cache_directory() / "previous" / f"{commit[:12]}-{sys.implementation.cache_tag}"
    built = directory / ".built"
    if not built.exists():
        shutil.rmtree(directory, ignore_errors=True)
        directory.mkdir(parents=True)
        _run("git", "archive", "--output", directory / "sources.tar", commit)
        _run("tar", "--extract", "--file", directory / "sources.tar", "--directory", directory)
        variables = (f"PYTHON={sys.executable}", "VENV=.venv", "PROFILE=wheel")
        _run("make", "--directory", directory, *variables, "engine", "wheels")
        built.touch()
    return directory


def python() -> str:
    """Return an interpreter that runs the commit's node with `-m raftkeeper`."""
    return str(checkout() / ".venv/bin/python")


def _resolve(revision: str) -> str:
    """Return the commit's full name. A shallow clone fetches it first."""
    command = ["git", "rev-parse", "--verify", "--quiet", f"{revision}^{{commit}}"]
    found = subprocess.run(command, cwd=REPOSITORY, capture_output=True, text=True, check=False)
    if found.returncode == 0:
        return found.stdout.strip()
    _run("git", "fetch", "--quiet", "--depth=1", "origin", revision)
    return _resolve("FETCH_HEAD")


def _run(*command: object) -> None:
    # The make that started the tests must not pass its own variables on.
    environment = {name: value for name, value in os.environ.items() if name not in _MAKE_VARIABLES}
    arguments = [str(word) for word in command]
    subprocess.run(arguments, cwd=REPOSITORY, env=environment, check=True, timeout=BUILD_TIMEOUT_S)


if __name__ == "__main__":
    print(checkout())

"""Runs commands with a timeout and includes their output in errors."""

import os
import shutil
import subprocess
from collections.abc import Mapping, Sequence
from pathlib import Path

# Maximum length of the output shown for a failed command. The end of the output is kept.
OUTPUT_CHARACTERS_MAX = 4000


class CommandFailed(Exception):
    """A command exited with an error or timed out."""


class MissingTool(Exception):
    """A prerequisite is missing. The message explains how to install it."""


def run(
    *command: object,
    timeout_s: float = 60,
    environment: Mapping[str, str] | None = None,
    cwd: Path | None = None,
    stdin: str | None = None,
) -> str:
    """Run a command and return its standard output. Raise CommandFailed if it fails."""
    args = [str(word) for word in command]
    try:
        done = subprocess.run(
            args,
            check=False,
            capture_output=True,
            text=True,
            errors="replace",
            timeout=timeout_s,
            env={**os.environ, **(environment or {})},
            cwd=cwd,
            input=stdin,
            stdin=subprocess.DEVNULL if stdin is None else None,
        )
    except FileNotFoundError as error:
        raise MissingTool(f"{args[0]} is not installed") from error
    except subprocess.TimeoutExpired as error:
        raise CommandFailed(f"{_shown(args)} timed out after {timeout_s:g} s") from error
    if done.returncode != 0:
        output = (done.stderr + done.stdout)[-OUTPUT_CHARACTERS_MAX:].strip()
        raise CommandFailed(f"{_shown(args)} exited with status {done.returncode}: {output}")
    return done.stdout


def succeeds(*command: object, timeout_s: float = 60) -> bool:
    """Return whether a command exits with status 0."""
    try:
        run(*command, timeout_s=timeout_s)
    except CommandFailed:
        return False
    return True


def require(programs: Sequence[str], packages: Sequence[str]) -> None:
    """Raise MissingTool if a program is missing, suggesting `packages` to install."""
    missing = [name for name in programs if shutil.which(name, path=search_path()) is None]
    if missing:
        raise MissingTool(
            f"{', '.join(missing)} not found. Install with: apt-get install -y "
            f"--no-install-recommends {' '.join(packages)}"
        )


def search_path() -> str:
    """Return PATH extended with the sbin directories, which a non-root user's PATH often omits."""
    return os.environ.get("PATH", "") + ":/usr/sbin:/sbin"


def _shown(args: Sequence[str]) -> str:
    shown = " ".join(args)
    return shown if len(shown) <= 300 else shown[:297] + "..."

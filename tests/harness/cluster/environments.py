"""Virtual environments of their own for what must not be among the packages of the checkout."""

from __future__ import annotations

import hashlib
import subprocess
import venv
from pathlib import Path

from .process import cache_directory


def environment(name: str, requirements: Path, *options: str) -> Path:
    """The folder of one with these requirements, in the user's cache; made once for each version of the file.

    `options` are those of `pip install`.
    """
    version = hashlib.sha256(requirements.read_bytes()).hexdigest()[:12]
    folder = cache_directory() / f"{name}-{version}"
    ready = folder / "ready"
    if not ready.exists():
        venv.create(folder, with_pip=True, clear=True)
        install = [str(folder / "bin" / "python"), "-m", "pip", "install", "--quiet"]
        subprocess.run(
            [*install, "--require-hashes", *options, "-r", str(requirements)], check=True
        )
        ready.touch()
    return folder

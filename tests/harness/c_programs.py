"""Compiles the harness's C sources."""

import hashlib
import os
import subprocess
from pathlib import Path

from harness.cluster.process import cache_directory

BUILD_DEADLINE_S = 120.0
C_FLAGS = ("-std=c23", "-Wall", "-Wextra")
"""The language standard and the warnings for all of our C sources."""


def compiled(source: Path, *flags: str) -> Path:
    """Return the cached program or library for `source`, compiling it with `flags` if necessary."""
    inputs = source.read_bytes() + " ".join([*C_FLAGS, *flags]).encode()
    version = hashlib.sha256(inputs).hexdigest()[:12]
    target = cache_directory() / f"{source.stem}-{version}"
    if not target.exists():
        target.parent.mkdir(parents=True, exist_ok=True)
        partial = target.with_suffix(f".{os.getpid()}")
        command = ["cc", *C_FLAGS, "-O2", "-o", str(partial), str(source), *flags]
        subprocess.run(command, check=True, timeout=BUILD_DEADLINE_S)
        partial.rename(target)
    return target

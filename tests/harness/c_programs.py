"""Compiles the harness's C sources."""

import hashlib
import os
import subprocess
from pathlib import Path

from harness.cluster.process import cache_directory

BUILD_DEADLINE_S = 120.0


def compiled(source: Path, *flags: str) -> Path:
    """Return the cached program or library for `source`, compiling it with `flags` if necessary."""
    version = hashlib.sha256(source.read_bytes()).hexdigest()[:12]
    target = cache_directory() / f"{source.stem}-{version}"
    if not target.exists():
        target.parent.mkdir(parents=True, exist_ok=True)
        partial = target.with_suffix(f".{os.getpid()}")
        command = ["cc", "-O2", "-o", str(partial), str(source), *flags]
        subprocess.run(command, check=True, timeout=BUILD_DEADLINE_S)
        partial.rename(target)
    return target

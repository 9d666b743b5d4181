"""The Python packages of `requirements.txt`, in a folder for PYTHONPATH. They are compiled, so it is done once."""

from __future__ import annotations

import hashlib
import subprocess
import sys
import tempfile
from pathlib import Path

from harness.cluster.process import cache_directory

REQUIREMENTS = Path(__file__).with_name("requirements.txt")


def packages() -> Path:
    """The folder; it appears whole or not at all."""
    version = hashlib.sha256(REQUIREMENTS.read_bytes()).hexdigest()[:12]
    folder = cache_directory() / f"sasl-{version}"
    if not folder.exists():
        folder.parent.mkdir(parents=True, exist_ok=True)
        with tempfile.TemporaryDirectory(dir=folder.parent) as aside:
            target = Path(aside) / "packages"
            subprocess.run(
                [
                    *(sys.executable, "-m", "pip", "install", "--quiet", "--require-hashes"),
                    *("--target", str(target), "-r", str(REQUIREMENTS)),
                ],
                check=True,
            )
            target.rename(folder)
    return folder

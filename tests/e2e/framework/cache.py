"""The cache of programs, base images and local cluster state, kept outside the checkout.

Cached files are named by a hash of their inputs, so stale ones are never reused.
"""

import hashlib
import os
from collections.abc import Callable
from pathlib import Path

REPOSITORY = Path(__file__).resolve().parents[3]


def home() -> Path:
    """Return the cache directory, creating it if necessary. RAFTKEEPER_E2E_HOME overrides it."""
    named = os.environ.get("RAFTKEEPER_E2E_HOME")
    directory = Path(named) if named else Path.home() / ".cache" / "raftkeeper" / "e2e"
    directory.mkdir(parents=True, exist_ok=True)
    return directory.resolve()


def built_once(directory: str, name: str, inputs: bytes, build: Callable[[Path], None]) -> Path:
    """Return the cached artifact for `inputs`, building it first if necessary.

    `build` writes to a temporary path, so an interrupted build leaves no partial artifact.
    """
    key = hashlib.sha256(inputs).hexdigest()[:12]
    path = home() / directory / f"{name}-{key}"
    if path.exists():
        return path
    path.parent.mkdir(parents=True, exist_ok=True)
    unfinished = path.with_name(f"{path.name}.{os.getpid()}.unfinished")
    build(unfinished)
    unfinished.rename(path)
    return path


def progress(message: str) -> None:
    """Print a progress message."""
    print(f"e2e: {message}", flush=True)

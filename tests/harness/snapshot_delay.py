"""Slows the snapshots that a node writes and loads, so that a small tree takes as long as a large one."""

import os
from dataclasses import dataclass
from pathlib import Path

SITECUSTOMIZE = """
import os, time
from raftkeeper.server.basics import limits
from raftkeeper.server.basics import threads
from raftkeeper.storage import snapshot_file, snapshots

limits.SNAPSHOT_PIECE_BYTES = threads.READ_AHEAD_BYTES = 1
limits.SNAPSHOT_CHUNK_BYTES = 88  # A backup needs the whole header in the first chunk.
limits.STALL_CHECK_S = 0.02
CONTROL = os.path.join(os.path.dirname(__file__), "delay")

def delayed(function):
    def call(*arguments):
        began = time.monotonic()
        while time.monotonic() - began < os.path.getsize(CONTROL) / 1000:
            time.sleep(0.005)
        return function(*arguments)
    return call

snapshots.SnapshotJob.compress = delayed(snapshots.SnapshotJob.compress)
snapshot_file.decompress_frame = delayed(snapshot_file.decompress_frame)
"""
"""A module that makes snapshot chunks as small as possible, and delays their compression and decompression."""


@dataclass(frozen=True, slots=True)
class SnapshotDelay:
    """An adjustable delay for each snapshot chunk, shared by the nodes that were started with `install()`."""

    directory: Path

    def install(self) -> dict[str, str]:
        """Return the environment variables that apply the delay, which is 0 at first, to a node."""
        self.directory.mkdir()
        (self.directory / "sitecustomize.py").write_text(SITECUSTOMIZE)
        self.set(0)
        paths = filter(None, [str(self.directory), os.environ.get("PYTHONPATH")])
        return {"PYTHONPATH": os.pathsep.join(paths)}

    def set(self, delay_ms: int) -> None:
        """Change the delay, also of the chunks that are already waiting."""
        with (self.directory / "delay").open("ab") as file:
            file.truncate(delay_ms)

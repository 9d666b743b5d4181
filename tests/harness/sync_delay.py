"""Stalls the fsync calls of a process with a preloaded library, which needs no root privileges.

This tests how a node reacts to a stall. It does not model a disk's performance; `block_device` does.
"""

from dataclasses import dataclass
from pathlib import Path

from harness.c_programs import compiled


@dataclass(frozen=True, slots=True)
class SyncDelay:
    """An adjustable fsync delay, shared by all processes that were started with `environment`."""

    control_file: Path
    """The file that controls the delay. Each byte of its size adds one millisecond."""

    @property
    def environment(self) -> dict[str, str]:
        """The environment variables that apply the delay to a process."""
        library = compiled(Path(__file__).with_suffix(".c"), "-shared", "-fPIC")
        return {"LD_PRELOAD": str(library), "SYNC_DELAY_FILE": str(self.control_file)}

    def set(self, delay_ms: int) -> None:
        """Change the delay, also of the calls that are already waiting."""
        with self.control_file.open("ab") as file:
            file.truncate(delay_ms)

"""Simulates a slow disk by delaying the fsync calls of a process with a preloaded library."""

import subprocess
from dataclasses import dataclass
from pathlib import Path

SOURCE = Path(__file__).with_suffix(".c")
BUILD_DEADLINE_S = 60.0


@dataclass(frozen=True, slots=True)
class SyncDelay:
    """An adjustable fsync delay, shared by all processes that were started with `environment`."""

    control_file: Path
    """The file that controls the delay. Each byte of its size adds one millisecond."""

    @property
    def environment(self) -> dict[str, str]:
        """The environment variables that apply the delay to a process."""
        return {
            "LD_PRELOAD": str(self._library),
            "SYNC_DELAY_FILE": str(self.control_file),
            "SYNC_SPACING_FILE": str(self._spacing_file),
        }

    def build(self) -> None:
        """Compile the library. Call this before starting a process with `environment`."""
        command = ["cc", "-shared", "-fPIC", "-o", str(self._library), str(SOURCE)]
        subprocess.run(command, check=True, timeout=BUILD_DEADLINE_S)

    def set(self, delay_ms: int, per_second: int = 0) -> None:
        """Change the delay, and the number of calls that each process may start per second (0 for no limit).

        The new delay also applies to fsync calls that are already waiting.
        """
        spacing_us = 1_000_000 // per_second if per_second else 0
        for path, size in ((self.control_file, delay_ms), (self._spacing_file, spacing_us)):
            with path.open("ab") as file:
                file.truncate(size)

    @property
    def _spacing_file(self) -> Path:
        return self.control_file.with_suffix(".spacing")

    @property
    def _library(self) -> Path:
        return self.control_file.with_suffix(".so")

"""The launcher for ClickHouse Keeper. chDB embeds a real one, which has a single node."""

from __future__ import annotations

from collections.abc import Sequence
from pathlib import Path

from .environments import environment
from .process import InteractiveProcess
from .server import Server

REQUIREMENTS = Path(__file__).with_name("keeper-requirements.txt")
PROGRAM = Path(__file__).with_name("keeper_process.py")


class Keeper(Server, InteractiveProcess):
    """A ClickHouse Keeper with chDB's settings, which disable four-letter commands.

    It chooses a new `port` at every start, and continues with the data in its directory. `stop` writes a snapshot.
    """

    kind = "keeper"

    def __init__(self, directory: Path | None = None) -> None:
        super().__init__(directory)
        self.snapshot_directory = self.data_directory / "coordination" / "snapshots"

    def command(self) -> Sequence[str]:
        python = environment("clickhouse-keeper", REQUIREMENTS, "--no-deps") / "bin" / "python"
        return [str(python), "-P", str(PROGRAM), str(self.data_directory)]

    def is_ready(self) -> bool:
        """Wait until Keeper has accepted a session, and update `port`."""
        self.port = int(self.exchange("port"))
        return True

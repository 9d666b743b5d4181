"""The interface and helpers shared by all sources. A source reads one server's files and never modifies them."""

import os
import secrets
from collections.abc import Iterable
from dataclasses import dataclass, field
from pathlib import Path
from typing import NamedTuple, Protocol

from raftkeeper._engine import EngineError, StateImport
from raftkeeper.migration.conversion.content import ConversionError, CorruptData, Progress
from raftkeeper.migration.conversion.majority import Standing


class Position(NamedTuple):
    """The position of the last transaction in a member's data.

    The member with the greatest position has the most recent data.
    """

    order: tuple[int, ...] = ()
    text: str = ""


@dataclass(slots=True)
class Loaded:
    """The state read from another server's snapshot and log, with the details for the conversion report."""

    state: StateImport
    files: list[Path] = field(default_factory=list)
    warnings: list[str] = field(default_factory=list)
    keeps_sessions: bool = True
    """Whether clients can resume their sessions on RaftKeeper."""
    position: Position = field(default_factory=Position)
    standing: Standing = field(default_factory=Standing)
    skipped: list[str] = field(default_factory=list)
    """Paths of the old server's system znodes, which were not converted."""


class Source(Protocol):
    """The data files of one server."""

    @property
    def server(self) -> str:
        """The product name to display."""

    @property
    def directories(self) -> tuple[Path, ...]:
        """The directories that contain the files."""

    @property
    def size(self) -> int:
        """The approximate number of bytes that `load` reads."""

    @property
    def has_log(self) -> bool:
        """Whether the source has a log that extends at least to its newest snapshot."""

    def load(self, progress: Progress, *, verify_digest: bool, dry_run: bool = False) -> Loaded:
        """Load the snapshot and replay the log.

        Raises:
            ConversionError: The data is incomplete or corrupt, or it changed meanwhile and this is not a dry run.
        """


def new_state(server: str, *, verify_digest: bool) -> StateImport:
    return StateImport(server, seed=secrets.randbits(64), verify_digest=verify_digest)


def reject_reserved(state: StateImport, paths: Iterable[str]) -> None:
    """Raise ConversionError if the state has user data at one of these reserved paths."""
    if found := [path for path in paths if state.contains(path)]:
        raise ConversionError(
            f"the source has user data at paths that RaftKeeper reserves: {', '.join(found)}."
            " Move these znodes on the old server, and convert again"
        )


def load_file(state: StateImport, format_name: str, path: Path, chunks: Iterable[bytes]) -> str:
    """Parse a file's content into the state. Return the parser's warning about the file, or '' if there is none."""
    state.open(format_name)
    try:
        for chunk in chunks:
            state.feed(chunk)
        return state.end() or ""
    except EngineError as error:
        raise CorruptData(f"{path} {error}") from error


class ChangeDetector:
    """Detects whether a server is still writing to its directories."""

    def __init__(self, directories: tuple[Path, ...]) -> None:
        self._directories = directories
        self._before = self._scan()

    def check(self) -> None:
        if self._scan() != self._before:
            raise ConversionError(
                f"{self._directories[0]} changed during the conversion; stop the server that "
                "uses it and try again"
            )

    def _scan(self) -> dict[str, tuple[int, int]]:
        entries = [entry for directory in self._directories for entry in os.scandir(directory)]
        return {entry.path: (entry.stat().st_size, entry.stat().st_mtime_ns) for entry in entries}

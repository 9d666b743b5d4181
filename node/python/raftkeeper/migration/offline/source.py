"""What every source of data has in common. A source finds the files of one server, and never writes to them."""

import os
import secrets
from collections.abc import Iterable
from dataclasses import dataclass, field
from pathlib import Path
from typing import NamedTuple, Protocol

from raftkeeper._engine import EngineError, StateImport
from raftkeeper.migration.offline.content import ConversionError, Damaged, Progress


class Position(NamedTuple):
    """How far a member's data reaches. The greatest position in an ensemble is the most recent."""

    order: tuple[int, ...] = ()
    text: str = ""


@dataclass(slots=True)
class Loaded:
    """A whole state, and what a person should know about it."""

    state: StateImport
    files: list[Path] = field(default_factory=list)
    remarks: list[str] = field(default_factory=list)
    keeps_sessions: bool = True
    """Whether clients can prove here that their sessions are theirs."""
    position: Position = field(default_factory=Position)
    skipped: list[str] = field(default_factory=list)
    """Paths of the old server's own znodes, which were not put into the state."""


class Source(Protocol):
    """The data of one server, found in a folder."""

    @property
    def server(self) -> str:
        """Its name, for people."""

    @property
    def folders(self) -> tuple[Path, ...]:
        """In which its files are."""

    @property
    def size(self) -> int:
        """Bytes that will be read, about."""

    @property
    def has_log(self) -> bool:
        """Whether there is a log that reaches the newest snapshot."""

    def load(self, progress: Progress, *, verify_digest: bool) -> Loaded:
        """Reads everything. Raises ConversionError where that does not make a whole state."""


def new_state(server: str, *, verify_digest: bool) -> StateImport:
    return StateImport(server, seed=secrets.randbits(64), verify_digest=verify_digest)


def reject_reserved(state: StateImport, paths: Iterable[str]) -> None:
    """Raise ConversionError if the state has user data at one of these reserved paths."""
    if found := [path for path in paths if state.contains(path)]:
        raise ConversionError(
            f"the source has user data at paths that RaftKeeper reserves: {', '.join(found)}."
            " Move these znodes on the old server, and convert again"
        )


def take_file(state: StateImport, format_name: str, path: Path, pieces: Iterable[bytes]) -> str:
    """Hands the content of a file to the state. Returns a remark about it, or ''."""
    state.open(format_name)
    try:
        for piece in pieces:
            state.feed(piece)
        return state.end() or ""
    except EngineError as error:
        raise Damaged(f"{path} {error}") from error


class Unchanged:
    """Notices that a server still writes to its folders."""

    def __init__(self, folders: tuple[Path, ...]) -> None:
        self._folders = folders
        self._before = self._look()

    def check(self) -> None:
        if self._look() != self._before:
            raise ConversionError(
                f"{self._folders[0]} was written to meanwhile: stop the server that uses it, and try again"
            )

    def _look(self) -> dict[str, tuple[int, int]]:
        entries = [entry for folder in self._folders for entry in os.scandir(folder)]
        return {entry.path: (entry.stat().st_size, entry.stat().st_mtime_ns) for entry in entries}

"""Preserves the event history in the data directory, so that it can explain why a member restarted.

Each line of the file is one event, as the JSON array [Unix time in milliseconds, name, level, fields]. The file is only
a diagnostic aid. It is written in a thread and never synced, so that it cannot delay the log. Invalid lines are
skipped, and a failed write is retried without stopping the node.
"""

import asyncio
import json
import os
from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import Final

from raftkeeper.server.basics.threads import finish_in_thread
from raftkeeper.server.logs.event_history import EventHistory, RecordedEvent
from raftkeeper.server.logs.logger import get_logger
from raftkeeper.storage.layout import EVENTS, temporary_path

log = get_logger(__name__)

SAVE_EVERY_S: Final = 0.25
"""How often new events are saved. A crash loses the events of up to this period."""

RETRY_S: Final = 5.0

APPENDED_BYTES_MAX: Final = 1 << 20
"""How much is appended before the file is rewritten with only the events that the history still holds."""

READ_BYTES_MAX: Final = 32 << 20
"""How much of the file is read. A full history is smaller, even if all of its fields have the maximum length."""


class EventFile:
    """Loads and saves one `EventHistory`. The caller must hold the data directory's lock."""

    def __init__(self, directory: Path, history: EventHistory) -> None:
        self._path = directory / EVENTS
        self._history = history
        self._appended_bytes: int | None = None
        """None if the file must be rewritten, because it may lack events or end with a torn line."""

    def load(self) -> None:
        """Add the saved events to the history, if there are any."""
        with suppress(OSError), self._path.open("rb") as file:
            self._history.restore(_parse(file.read(READ_BYTES_MAX).splitlines()))

    async def run(self, may_write: Callable[[], bool]) -> None:
        """Save new events until canceled, and once more then. Write nothing while `may_write` returns false."""
        delay_s, recorded = SAVE_EVERY_S, asyncio.Event()
        loop = asyncio.get_running_loop()
        self._history.on_unsaved = partial(loop.call_soon_threadsafe, recorded.set)
        try:
            while True:
                try:
                    recorded.clear()
                    if self._appended_bytes is not None and not self._history.unsaved:
                        await recorded.wait()
                    await asyncio.sleep(delay_s)
                finally:
                    if may_write():
                        delay_s = SAVE_EVERY_S if await self.save() else RETRY_S
        finally:
            self._history.on_unsaved = lambda: None

    async def save(self) -> bool:
        """Write the events that the file lacks, and return whether that succeeded."""
        unsaved, size = self._history.unsaved, self._appended_bytes
        events = [unsaved.popleft() for _ in range(len(unsaved))]
        self._appended_bytes = None
        try:
            if size is None or size > APPENDED_BYTES_MAX or len(events) == unsaved.maxlen:
                await finish_in_thread(partial(self._rewrite, self._history.newest()[::-1]))
                size = 0
            elif events:
                size += await finish_in_thread(partial(_append, self._path, events))
        except OSError as error:
            log.warning("events.not_saved", reason=str(error), effect="a restart loses events")
            return False
        self._appended_bytes = size
        return True

    def _rewrite(self, events: Sequence[RecordedEvent]) -> None:
        temporary = temporary_path(self._path)
        try:
            _append(temporary, events, os.O_TRUNC)
            temporary.replace(self._path)
        finally:
            temporary.unlink(missing_ok=True)


def _append(path: Path, events: Sequence[RecordedEvent], flags: int = 0) -> int:
    """Append events to a file, and return the number of bytes written."""
    lines = (json.dumps([one.time_ms, one.name, one.level, one.fields]) for one in events)
    with open(path, "ab", opener=lambda name, mode: os.open(name, mode | flags, 0o600)) as file:
        return sum(file.write(f"{line}\n".encode()) for line in lines)


def _parse(lines: Sequence[bytes]) -> Iterator[RecordedEvent]:
    for line in lines:
        with suppress(ValueError, RecursionError):
            match json.loads(line):
                case [int(time_ms), str(name), str(level), dict(fields)] if all(
                    isinstance(value, (str, int)) for value in fields.values()
                ):
                    yield RecordedEvent(0, time_ms, name, level, fields)
                case _:
                    pass

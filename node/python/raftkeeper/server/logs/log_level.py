"""The log level of a running node, which an administrator can override."""

import asyncio
import logging

from raftkeeper.server.settings.config import Log


class LogLevel:
    """Switches between the configured log level and an override. Use it only on the event loop."""

    def __init__(self, settings: Log) -> None:
        self.current: str = settings.level
        self._settings = settings
        self._timer: asyncio.TimerHandle | None = None

    @property
    def remaining_ms(self) -> int | None:
        """The time until the configured level is restored, or None if that is not scheduled."""
        if self._timer is None:
            return None
        return max(0, int((self._timer.when() - asyncio.get_running_loop().time()) * 1000))

    def override(self, level: str, duration_ms: int = 0) -> None:
        """Use `level` for a duration, or until the next change if the duration is 0."""
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None
        self.current = level
        logging.getLogger().setLevel(level.upper())
        if duration_ms:
            self._timer = asyncio.get_running_loop().call_later(duration_ms / 1000, self.restore)

    def restore(self) -> None:
        """Cancel any override and restore the configured log level."""
        self.override(self._settings.level)

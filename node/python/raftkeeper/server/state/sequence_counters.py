"""Warns before a sequence counter reaches the limit at which names no longer sort in order."""

from raftkeeper._engine import Engine
from raftkeeper.protocol.problems import COUNTER_WARNING_PERCENT
from raftkeeper.server.logs.logger import get_logger

log = get_logger(__name__)


class CounterWarning:
    """Logs a warning whenever the fullest sequence counter has used another percent of its range."""

    def __init__(self, engine: Engine) -> None:
        self._engine = engine
        self._reported = ("", 0)

    def check(self) -> None:
        path, counter, limit = self._engine.fullest_counter() or ("", 0, 1)
        percent = counter * 100 // limit
        if percent < COUNTER_WARNING_PERCENT or (path, percent) == self._reported:
            return
        self._reported = (path, percent)
        log.warning(
            "sequence_counter.near_limit",
            path=path,
            counter=counter,
            limit=limit,
            effect="from the limit on, new sequential children sort before the existing ones",
            hint="stop the application, and recreate this znode or move to another path",
        )


def read_counter_usage(engine: Engine) -> float:
    """Return the fullest sequence counter as a fraction of its limit, or 0 if no counter has been used."""
    _, counter, limit = engine.fullest_counter() or ("", 0, 1)
    return counter / limit

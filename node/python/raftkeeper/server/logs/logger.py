"""Structured logging to standard error, as JSON or console lines.

Event names such as `node.serving` are stable, because users search and alert on them. Records from
standard library loggers use the same format. All lines are rate-limited and truncated (see
`log_limiter`), and a thread writes them (see `background_writer`).
"""

import asyncio
import logging
import re
import sys
import traceback
from collections.abc import Callable, MutableMapping
from functools import partial
from typing import Any

from raftkeeper.server.basics import limits
from raftkeeper.server.basics.clock import SystemClock
from raftkeeper.server.logs.background_writer import queue_standard_error
from raftkeeper.server.logs.event_history import EXEMPT, EventHistory
from raftkeeper.server.logs.log_limiter import LogLimiter, truncate

# structlog imports the rich package if available, which costs 4 MB of memory. Hide rich during the
# import, so that structlog falls back to plain tracebacks.
_rich = sys.modules.get("rich")
sys.modules["rich"] = None  # type: ignore[assignment]
try:
    import structlog
finally:
    del sys.modules["rich"]
    if _rich is not None:
        sys.modules["rich"] = _rich

Fields = MutableMapping[str, Any]
Processor = Callable[[Any, str, Fields], Any]

_STORAGE_LOGGER = "raftkeeper.storage"
"""The standard library logger of `storage`, which cannot import this module."""

limiter = LogLimiter(SystemClock.now_us)
"""The rate limiter shared by all loggers in the process."""

history = EventHistory(SystemClock.wall_ms)
"""The process's history of notable log events, which are recorded regardless of the log level."""


def set_up_logging(level: str, form: str) -> None:
    """Send all logging to standard error with the given level and format."""
    console = form == "console" or (form == "auto" and sys.stderr.isatty())
    shared: list[Processor] = [
        structlog.stdlib.add_log_level,
        structlog.processors.TimeStamper(fmt="iso", utc=True),
        structlog.processors.StackInfoRenderer(),
    ]
    last: list[Processor] = [structlog.processors.format_exc_info, _truncate_fields]
    if console:
        last += [
            structlog.dev.ConsoleRenderer(
                colors=sys.stderr.isatty(), exception_formatter=structlog.dev.plain_traceback
            )
        ]
    else:
        last += [structlog.processors.JSONRenderer()]
    formatter = structlog.stdlib.ProcessorFormatter(
        foreign_pre_chain=[*shared, structlog.stdlib.ExtraAdder()],
        processors=[structlog.stdlib.ProcessorFormatter.remove_processors_meta, *last],
    )
    queue_standard_error(partial(_describe_gap, formatter))
    handler = logging.StreamHandler(sys.stderr)
    handler.setFormatter(formatter)
    handler.addFilter(_limit_record)
    handler.addFilter(_omit_http_input)
    handler.addFilter(_record_library_warning)
    # The filter applies the log level instead, after the history has seen the record.
    storage = logging.getLogger(_STORAGE_LOGGER)
    storage.setLevel(logging.DEBUG)
    storage.addFilter(_record_storage_warning)
    root = logging.getLogger()
    root.handlers[:] = [handler]
    root.setLevel(level.upper())
    logging.getLogger("aiohttp.access").setLevel(logging.WARNING)
    structlog.configure(
        processors=[
            _record_event,
            structlog.stdlib.filter_by_level,
            _limit_event,
            *shared,
            structlog.stdlib.ProcessorFormatter.wrap_for_formatter,
        ],
        logger_factory=structlog.stdlib.LoggerFactory(),
        wrapper_class=structlog.stdlib.BoundLogger,
        cache_logger_on_first_use=True,
    )


def get_logger(name: str) -> structlog.stdlib.BoundLogger:
    """Return the logger for a module."""
    logger: structlog.stdlib.BoundLogger = structlog.stdlib.get_logger(name)
    return logger


async def report_suppressed() -> None:
    """Periodically log how many lines the rate limit has suppressed, and do so once more when canceled."""
    while True:
        try:
            await asyncio.sleep(limits.LOG_REPORT_INTERVAL_S)
        finally:
            if counts := limiter.take_suppressed():
                get_logger(__name__).warning("log.suppressed", counts=counts)


def _describe_gap(formatter: logging.Formatter, count: int) -> str:
    """Format the line that takes the place of dropped lines. It bypasses the log level and the queue."""
    record = logging.LogRecord(__name__, logging.WARNING, __file__, 0, "log.dropped", (), None)
    vars(record).update(lines=count, reason="standard error was blocked or could not be written")
    return formatter.format(record)


def _record_event(_logger: object, level: str, fields: Fields) -> Fields:
    history.record(level, fields)
    return fields


def _record_storage_warning(record: logging.LogRecord) -> bool:
    level = record.levelname.lower()
    history.record(level, {"event": f"storage.{level}", "reason": record.getMessage()})
    return logging.getLogger().isEnabledFor(record.levelno)


def _record_library_warning(record: logging.LogRecord) -> bool:
    """Record that a library has warned, but not its text, which may quote remote input."""
    is_recorded = isinstance(record.msg, dict) or record.name == _STORAGE_LOGGER
    if not is_recorded and str(record.msg) not in EXEMPT:
        level = record.levelname.lower()
        reason = f"see the node's log for a message from {record.name}"
        history.record(level, {"event": f"library.{level}", "reason": reason})
    return True


def _limit_event(_logger: object, level: str, fields: Fields) -> Fields:
    """Apply the rate limit to a RaftKeeper log event, before any time is spent on formatting it."""
    if not limiter.allows(f"{level}:{fields.get('event')}"):
        raise structlog.DropEvent
    return fields


def _limit_record(record: logging.LogRecord) -> bool:
    """Rate-limit standard library log records by call site, because their text may vary with remote input."""
    # A record whose message is a dict comes from structlog and has already been rate-limited.
    if isinstance(record.msg, dict):
        return True
    return limiter.allows(f"{record.name}:{record.filename}:{record.lineno}")


def _omit_http_input(record: logging.LogRecord) -> bool:
    """Remove the arguments and exception messages from aiohttp's records, because they quote the request.

    A malformed request is the client's error, so it is logged without a traceback.
    """
    if record.name.startswith("aiohttp"):
        error = record.exc_info[1] if record.exc_info else None
        record.msg, record.args = re.sub(r"( from)? %[rsd]", "", str(record.msg)), ()
        record.exc_info = None
        if error is not None and type(error).__module__.startswith("aiohttp"):
            record.msg, record.problem = "http.bad_request", type(error).__name__
            record.levelno, record.levelname = logging.WARNING, "WARNING"
        elif error is not None:
            record.exception = format_without_message(error)
    return True


def format_without_message(error: BaseException) -> str:
    """Format an exception's traceback and type, but not its message, which may contain remote input."""
    return "".join(traceback.format_tb(error.__traceback__)) + type(error).__name__


def _truncate_fields(_logger: object, _level: str, fields: Fields) -> Fields:
    for name, value in fields.items():
        text = str(value)
        if name == "exception":
            lines = (truncate(line, limits.LOG_TRACEBACK_LINE_MAX) for line in text.split("\n"))
            fields[name] = truncate("\n".join(lines), limits.LOG_TRACEBACK_MAX)
        elif len(text) > limits.LOG_FIELD_MAX:
            fields[name] = truncate(text, limits.LOG_FIELD_MAX)
    return fields

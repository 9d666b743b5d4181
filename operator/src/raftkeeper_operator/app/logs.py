"""Structured logging to standard error, as JSON or console lines.

Event names such as `lease.lost` are stable. Records from kopf and the standard library use the same
format. A thread writes the lines (see `background_writer`).
"""

import logging
import sys
from functools import partial
from typing import Any

import structlog

from raftkeeper_operator.background_writer import queue_standard_error

QUIET_LOGGERS = ("aiohttp.access", "kopf", "kubernetes", "urllib3")
"""Third-party loggers whose level is set to WARNING, because their info messages repeat what the operator logs."""


def set_up_logging(*, level: str, console: bool) -> None:
    """Configure structlog and the standard library to log to standard error."""
    shared: list[Any] = [
        structlog.stdlib.add_log_level,
        structlog.processors.TimeStamper(fmt="iso", utc=True),
        structlog.processors.StackInfoRenderer(),
    ]
    plain = structlog.dev.plain_traceback
    last: list[Any] = (
        [structlog.dev.ConsoleRenderer(colors=sys.stderr.isatty(), exception_formatter=plain)]
        if console
        else [structlog.processors.format_exc_info, structlog.processors.JSONRenderer()]
    )
    formatter = structlog.stdlib.ProcessorFormatter(
        foreign_pre_chain=[*shared, structlog.stdlib.ExtraAdder()],
        processors=[structlog.stdlib.ProcessorFormatter.remove_processors_meta, *last],
    )
    queue_standard_error(partial(_describe_gap, formatter))
    handler = logging.StreamHandler(sys.stderr)
    handler.setFormatter(formatter)
    root = logging.getLogger()
    root.handlers[:] = [handler]
    root.setLevel(level.upper())
    for name in QUIET_LOGGERS:
        logging.getLogger(name).setLevel(logging.WARNING)
    structlog.configure(
        processors=[
            structlog.stdlib.filter_by_level,
            *shared,
            structlog.stdlib.ProcessorFormatter.wrap_for_formatter,
        ],
        logger_factory=structlog.stdlib.LoggerFactory(),
        wrapper_class=structlog.stdlib.BoundLogger,
        cache_logger_on_first_use=True,
    )


def _describe_gap(formatter: logging.Formatter, count: int) -> str:
    """Format the line that takes the place of dropped lines. It bypasses the log level and the queue."""
    record = logging.LogRecord(__name__, logging.WARNING, __file__, 0, "log.dropped", (), None)
    vars(record).update(lines=count, reason="standard error was blocked or could not be written")
    return formatter.format(record)

"""The audit log: who changed what, a line for each write, in a file as ZooKeeper's.

The engine makes the lines, and keeps them up to a bound. A thread writes them. While the disk is full or slow, new
lines stay with the engine: it drops and counts what is beyond the bound, and nobody waits.
"""

import asyncio
import logging
import os
import pwd
from contextlib import AbstractContextManager, closing, nullcontext
from logging.handlers import RotatingFileHandler
from pathlib import Path
from queue import SimpleQueue
from threading import Event, Thread

from raftkeeper._engine import Engine
from raftkeeper.server import limits
from raftkeeper.server.logs import get_logger
from raftkeeper.server.node_error import NodeError
from raftkeeper.storage.files import NO_SPACE

log = get_logger(__name__)


def open_audit_log(path: str) -> "AbstractContextManager[AuditLog | None]":
    """Nothing without a path. Raises NodeError."""
    return closing(AuditLog(path)) if path else nullcontext()


class AuditLog:
    """One node's. It tells of the node's own start and stop, too."""

    def __init__(self, path: str) -> None:
        self._path = Path(path)
        try:
            self._write(b"")
        except OSError as error:
            # A full disk is no reason not to start: lines wait until there is room.
            if error.errno not in NO_SPACE:
                raise NodeError(
                    f"log.audit_file {path} cannot be written: {error.strerror}; name another file"
                ) from error
        self._user = _name_user()
        self._engine: Engine | None = None
        self._task: asyncio.Task[None] | None = None
        self._texts: SimpleQueue[str] = SimpleQueue()
        self._ending = Event()
        # A disk that hangs must not keep the process from ending.
        self._thread = Thread(target=self._write_all, name="audit", daemon=True)
        self._thread.start()

    def begin(self, engine: Engine) -> None:
        """The node has started, and clients are about to come."""
        engine.set_audit_time(_now(), self._user)
        self._engine = engine
        self._texts.put(self._line("INFO", "serverStart", "success"))
        self._task = asyncio.get_running_loop().create_task(self._follow(engine))

    def close(self) -> None:
        """The node has ended, and so has its loop."""
        if self._engine is None:
            last = self._line("ERROR", "serverStart", "failure")
        else:
            last = self._engine.take_audit_lines() + self._line("INFO", "serverStop", "invoked")
        self._texts.put(last)
        self._texts.put("")
        self._ending.set()
        self._thread.join(limits.AUDIT_CLOSE_S)

    async def _follow(self, engine: Engine) -> None:
        while True:
            await asyncio.sleep(limits.AUDIT_EVERY_S)
            if self._texts.empty() and (lines := engine.take_audit_lines()):
                self._texts.put(lines)
            engine.set_audit_time(_now(), self._user)

    def _line(self, level: str, operation: str, result: str) -> str:
        start = f"{_now()} {level} audit.Slf4jAuditLogger: user={self._user}"
        return f"{start}\toperation={operation}\tresult={result}\n"

    def _write_all(self) -> None:
        """In the thread, until there is an empty text."""
        is_failing = False
        for text in iter(self._texts.get, ""):
            left = text.encode()
            while left:
                try:
                    self._begin_new_file()
                    left = left[self._write(left) :]
                except OSError as error:
                    if not is_failing:
                        is_failing = True
                        log.error("audit.failed", reason=str(error), effect="lines wait")
                    if self._ending.wait(limits.AUDIT_RETRY_S):
                        return
            if is_failing:
                is_failing = False
                log.warning("audit.resumed")

    def _begin_new_file(self) -> None:
        """If this one is long. What /dev/stdout leads to is not ours to rename."""
        if self._path.is_relative_to("/dev") or not self._path.exists():
            return
        if self._path.stat().st_size >= limits.AUDIT_FILE_BYTES_MAX:
            files = RotatingFileHandler(self._path, backupCount=limits.AUDIT_FILES_KEPT, delay=True)
            files.doRollover()

    def _write(self, text: bytes) -> int:
        """Returns how much of it the disk has taken."""
        with self._path.open("ab", buffering=0) as file:
            return file.write(text)


def _now() -> str:
    return logging.Formatter().formatTime(logging.makeLogRecord({}))


def _name_user() -> str:
    """Who this process runs as. In a container that may be a number without a name."""
    try:
        return pwd.getpwuid(os.getuid()).pw_name
    except KeyError:
        return str(os.getuid())

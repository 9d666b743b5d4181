"""Writes logs from a thread, so that a pipe that nobody reads, or a hung file, does not stop the process.

The node and the operator cannot import each other, so each has a copy of this module. A test keeps them identical.

See docs/design/consensus.md#what-a-member-waits-for.
"""

import atexit
import io
import os
import select
import sys
import threading
import time
from collections import deque
from collections.abc import Callable
from typing import Any, Final

LINES_MAX: Final = 4096
"""Number of lines that may wait for standard error: about 1 MB of typical lines."""

LINE_WAIT_S: Final = 0.05
"""How long callers wait for their lines to reach standard error, in total per `WAIT_PERIOD_S`.

Except in a flood, a healthy log therefore has each line before the process acts on it, and SIGKILL or an abort loses
nothing. A limit per line would not do: a slow reader, or a lack of CPU time, could delay every line almost as long.
"""

WAIT_PERIOD_S: Final = 1.0

EXIT_WAIT_S: Final = 3.0
"""How long an exiting process waits for its remaining lines."""

_STANDARD_ERROR: Final = 2


class BackgroundWriter:
    """A bounded queue of texts, and a daemon thread that writes them in order.

    A full queue drops its oldest text. The newest ones are kept because they say why a process exits.
    """

    def __init__(
        self,
        name: str,
        write: Callable[[bytes], None],
        texts_max: int,
        describe_gap: Callable[[int], bytes] | None = None,
    ) -> None:
        """Start the thread.

        Args:
            name: The name of the thread.
            write: Writes a text completely, and may block. If it raises OSError, the text counts as dropped.
            texts_max: The capacity of the queue.
            describe_gap: Returns the text to write in place of a number of dropped ones.
        """
        self._write = write
        self._describe_gap = describe_gap
        self._texts: deque[bytes] = deque(maxlen=texts_max)
        self._changed = threading.Condition()
        self._is_writing = False
        self._is_closed = False
        self.dropped_count = 0
        self._reported_count = 0
        """How many of the dropped texts have been described in the output."""
        threading.Thread(target=self._write_all, name=name, daemon=True).start()

    @property
    def is_idle(self) -> bool:
        """Whether every text has been written or dropped."""
        with self._changed:
            return not self._texts and not self._is_writing

    def put(self, text: bytes, wait_s: float = 0.0) -> None:
        """Queue a text. If the writer was idle, wait up to `wait_s` for the text to be written."""
        with self._changed:
            was_idle = self.is_idle
            if len(self._texts) == self._texts.maxlen:
                self.dropped_count += 1
            self._texts.append(text)
            self._changed.notify_all()
            if was_idle:
                self.flush(wait_s)

    def flush(self, timeout_s: float) -> None:
        """Wait until the writer is idle, for at most `timeout_s`."""
        with self._changed:
            self._changed.wait_for(lambda: self.is_idle, timeout_s)

    def close(self, timeout_s: float) -> None:
        """Let the thread end after the queued texts, and wait up to `timeout_s` for them to be written."""
        with self._changed:
            self._is_closed = True
            self._changed.notify_all()
        self.flush(timeout_s)

    def _write_all(self) -> None:
        while True:
            with self._changed:
                self._is_writing = False
                self._changed.notify_all()
                self._changed.wait_for(lambda: self._texts or self._is_closed)
                if not self._texts:
                    return
                self._is_writing = True
                text = self._texts.popleft()
                dropped_before = self.dropped_count
            try:
                self._report_gap(dropped_before)
                self._write(text)
            except OSError:  # for example, the pipe is closed or the disk is full
                with self._changed:
                    self.dropped_count += 1

    def _report_gap(self, dropped_count: int) -> None:
        if self._describe_gap is not None and dropped_count > self._reported_count:
            self._write(self._describe_gap(dropped_count - self._reported_count))
            self._reported_count = dropped_count


class _QueuedStandardError(io.RawIOBase):
    """The binary stream under the replacement for `sys.stderr`."""

    name = "<stderr>"

    def __init__(self) -> None:
        self.writer: BackgroundWriter | None = None
        self.describe_gap: Callable[[int], str] = str
        self._period_end_s = 0.0
        self._waited_s = 0.0
        """How long callers have waited in the current period."""

    def write(self, data: Any) -> int:
        text = bytes(data)
        # Late in the interpreter's exit, the thread no longer runs, and may have been stopped holding the lock.
        if self.writer is not None and not sys.is_finalizing():
            self._put(self.writer, text)
        return len(text)

    def _put(self, writer: BackgroundWriter, text: bytes) -> None:
        began_s = time.monotonic()
        if began_s >= self._period_end_s:
            self._period_end_s = began_s + WAIT_PERIOD_S
            self._waited_s = 0.0
        writer.put(text, max(LINE_WAIT_S - self._waited_s, 0.0))
        self._waited_s += time.monotonic() - began_s

    def writable(self) -> bool:
        return True

    def fileno(self) -> int:
        return _STANDARD_ERROR

    def isatty(self) -> bool:
        return os.isatty(_STANDARD_ERROR)


_stream = _QueuedStandardError()


def queue_standard_error(describe_gap: Callable[[int], str]) -> None:
    """Replace `sys.stderr` with a stream that does not block, and that is flushed when the interpreter exits.

    Log records, tracebacks, warnings and printed errors then share one queue, which keeps them in order.
    `describe_gap` returns the line, without a line break, that reports a number of dropped lines.
    """
    _stream.describe_gap = describe_gap
    # Leave the stream alone if it is closed, or has been replaced by an earlier call or by an embedding program.
    original = sys.__stderr__
    if original is None or sys.stderr is not original:
        return
    _stream.writer = BackgroundWriter(
        "log", _write_standard_error, LINES_MAX, lambda n: f"{_stream.describe_gap(n)}\n".encode()
    )
    sys.stderr = io.TextIOWrapper(
        _stream, original.encoding, errors="backslashreplace", line_buffering=True
    )
    atexit.register(flush_standard_error)


def flush_standard_error(timeout_s: float = EXIT_WAIT_S) -> None:
    """Wait up to `timeout_s` for the queued lines. Call it before `os._exit`, which skips the flush at exit."""
    if _stream.writer is not None:
        sys.stderr.flush()  # queues an incomplete line
        _stream.writer.flush(timeout_s)


def dropped_line_count() -> int:
    """Return the number of lines that standard error did not accept."""
    return _stream.writer.dropped_count if _stream.writer is not None else 0


def _write_standard_error(text: bytes) -> None:
    # Bypass Python's buffered stream. The interpreter aborts at exit if a blocked thread holds that stream's lock.
    while text:
        try:
            text = text[os.write(_STANDARD_ERROR, text) :]
        except BlockingIOError:  # another process that shares the pipe has made it non-blocking
            select.select([], [_STANDARD_ERROR], [])

"""Tests of logging to a standard error that is blocked or closed. Each runs a process, because the stream is global."""

import json
import os
import signal
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager

import pytest

from harness.full_pipe import fill_pipe

PRELUDE = """
import os, sys
from raftkeeper.server.logs import background_writer
from raftkeeper.server.basics import limits
from raftkeeper.server.logs import logger
background_writer.LINES_MAX = 10
limits.LOG_BURST_LINES = 1000
logger.set_up_logging("info", "json")
def flood():
    for number in range(100):
        logger.get_logger("test").info("flood", number=number)
"""
PATIENT_EXIT = "import atexit; atexit.register(background_writer.flush_standard_error, 60)\n"


@contextmanager
def running(script: str, stderr: int) -> Iterator[subprocess.Popen[str]]:
    command = [sys.executable, "-c", PRELUDE + script]
    with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=stderr, text=True) as process:
        os.close(stderr)
        try:
            yield process
        finally:
            process.kill()


@pytest.mark.parametrize("is_blocking", [True, False])
def test_reason_for_a_crash_follows_the_newest_lines_once_the_pipe_drains(
    is_blocking: bool,
) -> None:
    source, sink = os.pipe()
    fill_pipe(sink)
    os.set_blocking(sink, is_blocking)
    script = """
flood()
print("printed", file=sys.stderr, flush=True)
atexit.register(os.close, 1)
raise ValueError("the reason")
"""
    with os.fdopen(source) as log, running(PATIENT_EXIT + script, sink) as process:
        assert process.stdout is not None
        process.stdout.read()  # ends once the process is exiting
        lines = log.read().strip().splitlines()
    assert lines[-1] == "ValueError: the reason"
    records = [json.loads(line) for line in lines[: lines.index("printed")]]
    gaps = [record for record in records if record["event"] == "log.dropped"]
    numbers = [record["number"] for record in records[records.index(gaps[-1]) + 1 :]]
    assert numbers == list(range(100 - len(numbers), 100))
    assert len(records) - len(gaps) + sum(gap["lines"] for gap in gaps) == 100


def test_process_exits_although_nobody_reads_the_pipe() -> None:
    source, sink = os.pipe()
    fill_pipe(sink)
    script = """
import atexit
flood()
atexit.unregister(background_writer.flush_standard_error)
atexit.register(background_writer.flush_standard_error, 0.1)
sys.exit(7)
"""
    with os.fdopen(source), running(script, sink) as process:
        assert process.wait(60) == 7


def test_lines_for_a_closed_pipe_are_counted() -> None:
    source, sink = os.pipe()
    os.close(source)
    script = """
flood()
background_writer.flush_standard_error(60)
print(background_writer.dropped_line_count())
"""
    with running(script, sink) as process:
        assert process.communicate(timeout=60)[0] == "100\n"
        assert process.returncode == 0


def test_healthy_log_has_each_line_before_the_process_continues() -> None:
    source, sink = os.pipe()
    script = f"""
background_writer.LINE_WAIT_S = 60
flood()
os.kill(os.getpid(), {signal.SIGKILL:d})
"""
    with os.fdopen(source) as log, running(script, sink):
        assert [json.loads(line)["number"] for line in log] == list(range(100))


def test_waits_for_a_slow_reader_are_limited_in_total() -> None:
    """Each line takes less than the limit. The clock is fake, so that a slow machine does not change the result."""
    source, sink = os.pipe()
    script = """
import types
clock = types.SimpleNamespace(now_s=0.0, monotonic=lambda: clock.now_s)
background_writer.time = clock
def put(text, wait_s):
    clock.now_s += min(wait_s, 0.02)
background_writer._stream.writer.put = put
for second in (0, 5):
    clock.now_s = second
    flood()
    print(round(clock.now_s - second, 6))
"""
    with os.fdopen(source), running(script, sink) as process:
        assert process.communicate(timeout=60)[0].split() == ["0.05", "0.05"]


def test_exit_waits_for_a_slow_reader() -> None:
    source, sink = os.pipe()
    script = """
import time
background_writer.LINE_WAIT_S = 0
write = os.write
os.write = lambda *arguments: time.sleep(0.1) or write(*arguments)
sys.stderr.write("an incomplete line")
"""
    with os.fdopen(source) as log, running(script, sink):
        assert log.read() == "an incomplete line"

"""Tests of the rate limiting and truncation of log lines."""

import json
import subprocess
import sys

from harness.memory_nodes import FakeClock
from raftkeeper.server.basics import limits
from raftkeeper.server.logs.log_limiter import LogLimiter

FLOOD = """
import asyncio, logging
from raftkeeper.server.basics import limits
from raftkeeper.server.logs import logger

async def main():
    reporting = asyncio.create_task(logger.report_suppressed())
    await asyncio.sleep(0)
    for n in range(100):
        long = f"{n}" + "x" * 100_000
        logger.get_logger("ours").warning("flood", text=long, nested=[long.encode()])
        logging.getLogger("aiohttp.server").error("failed", exc_info=ValueError(long))
        asyncio.get_running_loop().call_exception_handler({"message": long})
    logger.get_logger("ours").warning("rare", members=[1, 2])

limits.LOG_LINE_INTERVAL_US = 10**12
logger.set_up_logging("info", "json")
asyncio.run(main())
"""


def test_log_limiter_allows_a_burst_and_then_a_steady_rate() -> None:
    clock = FakeClock()
    limiter = LogLimiter(clock.now_us)
    for intervals, expected in (0, limits.LOG_BURST_LINES), (2, 2), (999, limits.LOG_BURST_LINES):
        clock.us += intervals * limits.LOG_LINE_INTERVAL_US
        assert sum(limiter.allows("event") for _ in range(100)) == expected
        assert limiter.take_suppressed() == {"event": 100 - expected}
    assert limiter.take_suppressed() == {}


def test_varying_event_names_do_not_bypass_the_limit() -> None:
    """Once the limiter's table of event names is full, all further names share one token bucket."""
    limiter = LogLimiter(FakeClock().now_us)
    allowed = sum(limiter.allows(str(number)) for number in range(3 * limits.LOG_EVENTS_MAX))
    assert allowed == limits.LOG_EVENTS_MAX + limits.LOG_BURST_LINES


def test_log_limits_apply_to_all_loggers() -> None:
    """This runs in a subprocess, because the logging configuration is global."""
    done = subprocess.run([sys.executable, "-c", FLOOD], capture_output=True, check=True)
    lines = done.stderr.splitlines()
    *flood, rare, report = map(json.loads, lines)
    assert len(flood) == 3 * limits.LOG_BURST_LINES
    assert max(map(len, lines)) < 3 * limits.LOG_FIELD_MAX
    assert rare["members"] == [1, 2]
    assert list(report["counts"].values()) == [100 - limits.LOG_BURST_LINES] * 3

"""Tests that a log pipe that nobody reads does not stop the operator. The node's tests cover the writer itself."""

import os
import subprocess
import sys

from harness.full_pipe import fill_pipe
from raftkeeper_operator.app.lease import EXIT_LOST

SCRIPT = """
import structlog
from raftkeeper_operator import background_writer
from raftkeeper_operator.app import lease, logs
from raftkeeper_operator.report import metrics
background_writer.LINES_MAX = 10
logs.set_up_logging(level="info", console=False)
for _ in range(100):
    structlog.get_logger().info("flood")
print(metrics.Metrics("1").registry.get_sample_value("raftkeeper_operator_log_lines_dropped_total"), flush=True)
lease._exit()
"""


def test_operator_counts_dropped_lines_and_exits_when_it_loses_the_lease() -> None:
    source, sink = os.pipe()
    with os.fdopen(source), os.fdopen(sink, "w") as log:
        fill_pipe(sink)
        command = [sys.executable, "-c", SCRIPT]
        done = subprocess.run(command, stdout=subprocess.PIPE, stderr=log, timeout=120, check=False)
    assert done.returncode == EXIT_LOST
    assert float(done.stdout) >= 89

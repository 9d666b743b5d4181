"""Measure what ClickHouse, HBase and Curator notice of routine operations and failures, on both systems.

The applications run at the same time (`workloads.py`). Before each event, they are moved to the member that it affects
first, and the fault is injected while ClickHouse runs a DDL query (`events.py`). `budget.py` extrapolates to a year.
"""

import sys

from servers import REPOSITORY

# The applications' launchers belong to the compatibility tests, which are not installed.
sys.path.append(str(REPOSITORY / "node"))

"""Measure what a ClickHouse user notices of RaftKeeper and of ZooKeeper, with three zones each.

Each ensemble has its own embedded ClickHouse (`sides.py`). They run the same queries in turns (`measure.py`).
"""

import sys

from servers import REPOSITORY

# ClickHouse's launcher belongs to the compatibility tests, which are not installed.
sys.path.append(str(REPOSITORY / "node"))

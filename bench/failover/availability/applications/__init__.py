"""Measure what ClickHouse, HBase and Curator notice of routine operations and failures, on both systems."""

import sys

from servers import REPOSITORY

# The applications' launchers belong to the compatibility tests, which are not installed.
sys.path.append(str(REPOSITORY / "node"))

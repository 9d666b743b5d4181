"""Builds diagnostic reports by querying the admin APIs of all members and merging the results.

The web console, `raftkeeper top` and the commands' `--json` output share this model. `service` is
the entry point and `reports` defines the results. Only `fanout` and `leader` perform I/O.

Nodes are reached only through the admin API. Queries need no quorum, and `leader` sends changes to the leader.
"""

from raftkeeper.diagnostics.service import Diagnostics

__all__ = ["Diagnostics"]

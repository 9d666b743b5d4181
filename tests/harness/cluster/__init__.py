"""Launchers for the servers that tests and benchmarks run: RaftKeeper nodes, ZooKeeper, and ensembles of either.

`Node` runs `raftkeeper server` with any settings. `RaftKeeper` and `ZooKeeper` are configured from the same
`ServerProfile`, so that the two can be compared. `Keeper` is a single ClickHouse Keeper.

Importing this package must require only the standard library, because kazoo's test suite imports it from a separate
virtual environment.
"""

from .ensemble import Ensemble
from .keeper import Keeper
from .node import Node, RaftKeeper
from .process import ProcessError
from .server import Server, ServerProfile, applied_zxid, four_letter
from .zookeeper import ZooKeeper

SERVERS: dict[str, type[ZooKeeper | RaftKeeper]] = {
    "zookeeper": ZooKeeper,
    "raftkeeper": RaftKeeper,
}


def make(
    kind: str, profile: ServerProfile | None = None, nodes: int = 1
) -> Server | Ensemble[Server]:
    """Create a standalone server, or an ensemble if `nodes` is greater than 1.

    The servers are not started.
    """
    if nodes == 1:
        return SERVERS[kind](profile)
    return Ensemble(server=SERVERS[kind], size=nodes, profile=profile)


__all__ = [
    "SERVERS",
    "Ensemble",
    "Keeper",
    "Node",
    "ProcessError",
    "RaftKeeper",
    "Server",
    "ServerProfile",
    "ZooKeeper",
    "applied_zxid",
    "four_letter",
    "make",
]

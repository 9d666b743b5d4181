"""What monitoring sees of a node, as plain values: shared by four-letter commands, health and HTTP.

The words are ZooKeeper's, which monitoring knows: a learner is an `observer`. Formatting is the callers' business;
nothing here changes anything.
"""

import os
import platform
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from raftkeeper.server.view import NodeParts, NodeView, engine_built_on

NO_LEADER = "no leader is known here: a majority of the voters must run and reach each other"

NO_LEASE = (
    "the leader has not renewed this member's lease: check the network between the members, "
    "in both directions and with large packets"
)

DRAINING = "this node is being drained: clients are sent to the others"

_MODES = {"leader": "leader", "follower": "follower", "learner": "observer"}

Value = int | float | str


def describe_mode(view: NodeView) -> str:
    """ZooKeeper's word for the node's role; a sole voter is `standalone`."""
    parts = view.parts
    if parts is None:
        return "starting"
    if not parts.core.members:
        return "standalone"
    if parts.engine.read_only:
        return "read-only"
    return _MODES.get(parts.driver.status().role, "looking")


def why_not_ready(view: NodeView) -> str:
    """Why new clients should go elsewhere, '' when they need not: it opens sessions, and a quorum is there."""
    reason = view.not_serving()
    if reason or view.parts is None:
        return reason
    if view.parts.driver.draining:
        return DRAINING
    if view.parts.writer.full:
        return f"no session can be opened here: {view.parts.writer.full}"
    if not view.parts.driver.status().leader_id:
        return NO_LEADER
    health = view.parts.driver.storage_health
    return health.stalled or (NO_LEASE if view.parts.engine.read_only else "")


def why_not_live(view: NodeView) -> str:
    """Return why this process should be restarted, or '' if it should not."""
    return view.parts.driver.storage_health.why_restart if view.parts else ""


def describe_readiness(view: NodeView) -> dict[str, Any]:
    """The fields of /health/ready that an ensemble adds."""
    parts = view.parts
    if parts is None:
        return {"leader_id": 0, "has_quorum": False}
    leader_id = parts.driver.status().leader_id
    return {"leader_id": leader_id, "has_quorum": bool(leader_id)}


def describe_version(view: NodeView) -> str:
    """The version line: first the ZooKeeper version whose behaviour this is, then our own.

    Exporters parse `<number>.<number>.<number>-<rest>, built on <date>`.
    """
    return f"3.9.7-raftkeeper-{view.version}, built on {engine_built_on()}"


def is_read_only(parts: NodeParts) -> bool:
    """Writes are refused: for want of disk, or of a leader."""
    return bool(parts.writer.full) or parts.engine.read_only


def read_metrics(parts: NodeParts) -> dict[str, Any]:
    """The engine's gauges and counters by name; connections over a limit count as rejected, too."""
    metrics = parts.engine.metrics()
    refused = int(metrics.get("connection_rejected", 0))
    return {**metrics, "connection_rejected": refused + parts.clients.metrics()["rejected"]}


def server_stats(view: NodeView, parts: NodeParts) -> dict[str, Value]:
    """The metrics of `srvr`."""
    metrics = read_metrics(parts)
    return {
        "version": describe_version(view),
        "min_latency": metrics.get("min_latency", 0),
        "avg_latency": metrics.get("avg_latency", 0.0),
        "max_latency": metrics.get("max_latency", 0),
        "packets_received": metrics.get("packets_received", 0),
        "packets_sent": metrics.get("packets_sent", 0),
        "num_alive_client_connections": parts.clients.connected,
        "outstanding_requests": metrics.get("outstanding_requests", 0),
        "last_processed_zxid": parts.engine.last_zxid,
        "server_state": describe_mode(view),
        "node_count": metrics.get("znode_count", 0),
        "uptime": view.uptime_ms,
    }


def connections(parts: NodeParts) -> Iterator[dict[str, Any]]:
    """The engine's view of every connection, with the peer's port."""
    for row in parts.engine.connections():
        yield {**row, "peer": f"{row['address']}:{row['port']}"}


def configuration(view: NodeView) -> dict[str, Value]:
    """The configuration by ZooKeeper's names. No secret is in it."""
    config = view.config
    data = config.storage.data_dir.absolute()
    return {
        "clientPort": config.client.port if config.client.plaintext else -1,
        "secureClientPort": config.client.tls_port or -1,
        "dataDir": str(data / "snapshots"),
        "dataDirSize": directory_bytes(data / "snapshots"),
        "dataLogDir": str(data / "log"),
        "dataLogSize": directory_bytes(data / "log"),
        "tickTime": config.session.min_timeout_ms // 2,
        "maxClientCnxns": config.client.connections_per_address_max,
        "minSessionTimeout": config.session.min_timeout_ms,
        "maxSessionTimeout": config.session.max_timeout_ms,
        "clientPortListenBacklog": -1,
        "serverId": view.member_id,
    }


def environment(view: NodeView) -> dict[str, str]:
    """Where and on what the node runs, in the order of `envi`."""
    return {
        "zookeeper.version": describe_version(view),
        "raftkeeper.version": view.version,
        "host.name": view.host_name,
        "python.version": platform.python_version(),
        "python.executable": sys.executable,
        "os.name": platform.system(),
        "os.arch": platform.machine(),
        "os.version": platform.release(),
        "user.dir": str(Path.cwd()),
        "process.id": str(view.pid),
    }


def directory_bytes(path: Path) -> int:
    """Bytes of the files in a folder. A file that is removed meanwhile counts nothing."""
    total = 0
    try:
        with os.scandir(path) as entries:
            for entry in entries:
                try:
                    total += entry.stat(follow_symlinks=False).st_size
                except FileNotFoundError:
                    continue
    except FileNotFoundError:
        return 0
    return total

"""Node state as plain values, shared by the four-letter commands and the HTTP endpoints.

The values use ZooKeeper's terms, which monitoring tools expect: a learner is an `observer`.
"""

import json
import platform
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from raftkeeper.admin.problems import find_problems
from raftkeeper.protocol.serving_state import Service
from raftkeeper.server.lifecycle.serving import assess_serving
from raftkeeper.server.lifecycle.view import NodeParts, NodeView, engine_built_on

PROCESS_COMMANDS = frozenset("apiv envi ftfl lgif ruok uptm".split())
"""The commands that describe the process or its log, and therefore work in every state."""

HEALTH_COMMANDS = frozenset("isro mntr srvr stat".split())
"""The commands that probes and exporters use. They take any output as proof that the member accepts clients."""

_MODES = {"leader": "leader", "follower": "follower", "learner": "observer"}

Value = int | float | str


def can_answer(view: NodeView, word: str) -> bool:
    """Return whether a four-letter command, or its HTTP equivalent, has output in the member's current state."""
    needed = Service.READ_ONLY if word in HEALTH_COMMANDS else Service.CONNECTED_CLIENTS
    return word in PROCESS_COMMANDS or assess_serving(view).state.service >= needed


def describe_mode(view: NodeView) -> str:
    """Return the member's state and role in ZooKeeper's terms. The only member of an ensemble is `standalone`."""
    service = assess_serving(view).state.service
    if view.parts is None or service is Service.NONE:
        return "looking"
    if service is Service.READ_ONLY:
        return "read-only"
    if not view.parts.core.members:
        return "standalone"
    return _MODES.get(view.parts.driver.status().role, "looking")


def why_not_live(view: NodeView) -> str:
    """Return why this process should be restarted, or '' if it should not."""
    return view.parts.driver.storage_health.why_restart if view.parts else ""


def describe_version(view: NodeView) -> str:
    """Return the version line: the compatible ZooKeeper version, then RaftKeeper's version.

    Exporters parse `<number>.<number>.<number>-<rest>, built on <date>`.
    """
    return f"3.9.7-raftkeeper-{view.version}, built on {engine_built_on()}"


def is_read_only(view: NodeView) -> bool:
    """Return whether the member serves only read-only clients."""
    return assess_serving(view).state.service is Service.READ_ONLY


def read_metrics(parts: NodeParts) -> dict[str, Any]:
    """Return the engine's metrics, with connection limit rejections added to `connection_rejected`."""
    metrics = parts.engine.metrics()
    rejected = int(metrics.get("connection_rejected", 0))
    return {**metrics, "connection_rejected": rejected + parts.clients.metrics()["rejected"]}


def server_stats(view: NodeView, parts: NodeParts) -> dict[str, Value]:
    """Return the values that `srvr` reports."""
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
    """Yield the statistics of each client connection, with its address as `peer`."""
    for row in parts.engine.connections():
        yield {**row, "peer": f"{row['address']}:{row['port']}"}


def configuration(view: NodeView) -> dict[str, Value]:
    """Return the configuration under ZooKeeper's names, without secrets."""
    config = view.config
    data = config.storage.data_dir.absolute()
    # Use the last measurement, because listing a directory on a stalled volume would block the event loop.
    retention = view.parts.retention if view.parts else None
    return {
        "clientPort": config.client.port if config.client.plaintext else -1,
        "secureClientPort": config.client.tls_port or -1,
        "dataDir": str(data / "snapshots"),
        "dataDirSize": retention.snapshots_directory_bytes if retention else 0,
        "dataLogDir": str(data / "log"),
        "dataLogSize": retention.log_directory_bytes if retention else 0,
        "tickTime": config.session.min_timeout_ms // 2,
        "maxClientCnxns": view.connection_limit.per_address,
        "minSessionTimeout": config.session.min_timeout_ms,
        "maxSessionTimeout": config.session.max_timeout_ms,
        "clientPortListenBacklog": -1,
        "serverId": view.member_id,
    }


def environment(view: NodeView) -> dict[str, str]:
    """Return the runtime environment, in the order that `envi` prints it.

    It includes what `raftkeeper status` needs in every state, because ZooKeeper's "not currently serving" response
    has no room for it. Callers are not authenticated, so the problems have no paths.
    """
    identity = view.identity
    cluster_id = "" if identity is None or identity.is_waiting else identity.cluster_id.hex()
    members = ""
    if view.parts is not None:
        port = view.config.client.port if view.config.client.plaintext else -1
        servers = _server_lines(view, view.parts)
        members = " ".join([f"serverId={view.member_id}", f"clientPort={port}", *servers])
    found = find_problems(view)
    problems = [[one.runbook, one.message, one.member_id] for one in found]
    serving = assess_serving(view)
    return {
        "zookeeper.version": describe_version(view),
        "raftkeeper.version": view.version,
        "raftkeeper.state": serving.state,
        "raftkeeper.reason": " ".join(serving.reason.split()),
        "raftkeeper.cluster_id": cluster_id,
        "raftkeeper.members": members,
        "raftkeeper.problems": json.dumps(problems),
        "raftkeeper.problem_kinds": json.dumps([one.kind for one in found]),
        "raftkeeper.applications": view.applications_fingerprint,
        "host.name": view.host_name,
        "python.version": platform.python_version(),
        "python.executable": sys.executable,
        "os.name": platform.system(),
        "os.arch": platform.machine(),
        "os.version": platform.release(),
        "user.dir": str(Path.cwd()),
        "process.id": str(view.pid),
    }


def _server_lines(view: NodeView, parts: NodeParts) -> list[str]:
    """Return the lines of /zookeeper/config, adding the client addresses that only tools may use."""
    lines = parts.driver.reconfigs.config.decode().split()
    for position, line in enumerate(lines):
        number = line.partition("=")[0].removeprefix("server.")
        if (
            number.isdecimal()
            and ";" not in line
            and (endpoint := view.client_endpoint_of(int(number)))
        ):
            lines[position] = f"{line};{endpoint}"
    return lines

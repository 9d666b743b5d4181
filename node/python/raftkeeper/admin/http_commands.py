"""ZooKeeper's AdminServer commands: their names, aliases and JSON fields.

Only read-only commands are implemented, because the port is unauthenticated. To reset counters or take a snapshot,
use the four-letter commands `crst`, `srst` and `csnp`.

A list can have a million rows. List fields are iterators over JSON fragments, so the whole response
is never held in memory.
"""

import json
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from pathlib import Path
from typing import Any, NamedTuple

from raftkeeper.admin import monitoring, node_metrics
from raftkeeper.admin.monitoring import describe_mode
from raftkeeper.protocol.addresses import host_of
from raftkeeper.server.ensemble.zookeeper_config import election_address
from raftkeeper.server.lifecycle.view import NodeParts, NodeView

Fields = dict[str, Any]
Report = Callable[[NodeView, NodeParts], Fields]


class HttpCommand(NamedTuple):
    """One of ZooKeeper's AdminServer commands, served under /commands on the HTTP port."""

    word: str
    """The four-letter command that reveals the same information.

    The HTTP command is enabled only if this four-letter command is in the whitelist.
    """
    aliases: tuple[str, ...]
    report: Report
    needs_data: bool


def find_command(name: str) -> tuple[str, HttpCommand] | None:
    """Return the full name and definition of the command with this name or alias, or None if there is none."""
    for full_name, command in COMMANDS.items():
        if name == full_name or name in command.aliases:
            return full_name, command
    return None


def encode_pieces(body: Mapping[str, object]) -> Iterator[str]:
    """Yield a JSON object in fragments. A value that is an iterator must yield already encoded JSON."""
    separator = "{\n"
    for name, value in body.items():
        yield f"{separator}  {json.dumps(name)}: "
        if isinstance(value, Iterator):
            yield from value
        else:
            yield json.dumps(value)
        separator = ",\n"
    yield "\n}\n"


def _configuration(view: NodeView, _parts: NodeParts) -> Fields:
    values = monitoring.configuration(view)
    return {
        "client_port": values["clientPort"],
        "data_dir": values["dataDir"],
        "data_log_dir": values["dataLogDir"],
        "tick_time": values["tickTime"],
        "max_client_cnxns": values["maxClientCnxns"],
        "min_session_timeout": values["minSessionTimeout"],
        "max_session_timeout": values["maxSessionTimeout"],
        "server_id": values["serverId"],
        "client_port_listen_backlog": values["clientPortListenBacklog"],
    }


def _connection_summary(row: Fields) -> Fields:
    return {
        "remote_socket_address": row["peer"],
        "interest_ops": 1,
        "outstanding_requests": row["queued"],
        "packets_received": row["received"],
        "packets_sent": row["sent"],
    }


def _connections(_view: NodeView, parts: NodeParts) -> Fields:
    rows = (
        {
            **_connection_summary(row),
            "session_id": row["session"],
            "last_operation": row["last_op"],
            "session_timeout": row["timeout_ms"],
            "last_cxid": row["last_cxid"],
            "last_zxid": row["last_zxid"],
            "last_latency": row["last_latency"],
            "min_latency": row["min_latency"],
            "avg_latency": row["avg_latency"],
            "max_latency": row["max_latency"],
        }
        for row in monitoring.connections(parts)
    )
    return {"connections": _array(rows), "secure_connections": []}


def _directories(view: NodeView, _parts: NodeParts) -> Fields:
    values = monitoring.configuration(view)
    return {"datadir_size": values["dataDirSize"], "logdir_size": values["dataLogSize"]}


def _dump(view: NodeView, parts: NodeParts) -> Fields:
    return {
        "expiry_time_to_session_ids": _expiring(view, parts),
        "session_id_to_ephemeral_paths": _arrays(parts.engine.ephemerals()),
    }


def _expiring(view: NodeView, parts: NodeParts) -> Iterator[str]:
    now_ms = view.clock.wall_ms()
    expiry: dict[int, list[int]] = {}
    for session, _, left_ms in parts.engine.sessions():
        expiry.setdefault(now_ms + left_ms, []).append(session)
        yield ""
    yield from _arrays(expiry.items())


def _environment(view: NodeView, _parts: NodeParts) -> Fields:
    return dict(monitoring.environment(view))


def _read_only(view: NodeView, _parts: NodeParts) -> Fields:
    return {"read_only": monitoring.is_read_only(view)}


def _last_snapshot(_view: NodeView, parts: NodeParts) -> Fields:
    snapshots = parts.snapshotter
    return {"zxid": f"0x{snapshots.last_zxid:x}", "timestamp": snapshots.last_ms // 1000}


def _leader(view: NodeView, parts: NodeParts) -> Fields:
    status = parts.driver.status()
    members = {member.id: member for member in parts.driver.members()}
    leader = members.get(status.leader_id)
    own = status.leader_id == status.member_id
    host = host_of(leader.address) if leader is not None else ""
    return {
        "is_leader": own,
        "leader_id": status.leader_id,
        "leader_ip": host or (view.config.client.listen if own else ""),
    }


def _constant(**fields: object) -> Report:
    return lambda _view, _parts: fields


def _observers(_view: NodeView, parts: NodeParts) -> Fields:
    """List the learners, which ZooKeeper calls observers."""
    learners = [member for member in parts.driver.members() if member.role == "learner"]
    rows = [
        {"sid": member.id, "remote_socket_address": member.address}
        for member in learners
        if member.active
    ]
    return {"synced_observers": sum(bool(row.caught_up) for row in learners), "observers": rows}


def _system_properties(view: NodeView, _parts: NodeParts) -> Fields:
    """Return the ZooKeeper system properties that have an equivalent setting."""
    config = view.config
    return {
        "user.dir": str(Path.cwd()),
        "zookeeper.4lw.commands.whitelist": ",".join(config.four_letter.whitelist),
        "zookeeper.admin.serverPort": str(config.http.port),
    }


def _zab_state(view: NodeView, parts: NodeParts) -> Fields:
    status, mode = parts.driver.status(), describe_mode(view)
    if mode == "standalone":
        return {"voting": False, "zabstate": ""}
    zxid, membership = parts.engine.last_zxid, parts.core.membership
    me = membership.member(view.member_id)
    addresses = [me.address] if me is not None and me.address else []
    return {
        "myid": view.member_id,
        "is_leader": mode == "leader",
        "quorum_address": {"all_addresses": addresses},
        "election_address": {"all_addresses": list(map(election_address, addresses))},
        "client_address": me.client_address if me is not None else "",
        "voting": view.member_id in membership.voters,
        "last_zxid": f"0x{zxid:x}",
        "zab_epoch": zxid >> 32,
        "zab_counter": zxid & 0xFFFF_FFFF,
        "zabstate": "broadcast" if status.leader_id else "election",
    }


def _voting_view(_view: NodeView, parts: NodeParts) -> Fields:
    membership = parts.core.membership
    servers = {
        str(member.id): {
            "server_addresses": [member.address],
            "election_addresses": [election_address(member.address)],
            "client_address": member.client_address,
            "learner_type": "participant",
        }
        for member in membership.members
        if member.id in membership.voters and member.address
    }
    return {"current_config": servers}


def _server_stats(view: NodeView, parts: NodeParts) -> Fields:
    stats = monitoring.server_stats(view, parts)
    metrics = monitoring.read_metrics(parts)
    return {
        "version": stats["version"],
        "read_only": monitoring.is_read_only(view),
        "server_stats": {name: value for name, value in stats.items() if name != "version"},
        "client_response": {
            "last_buffer_size": metrics.get("last_client_response_size", -1),
            "min_buffer_size": metrics.get("min_client_response_size", -1),
            "max_buffer_size": metrics.get("max_client_response_size", -1),
        },
        "node_count": stats["node_count"],
    }


def _stats(view: NodeView, parts: NodeParts) -> Fields:
    """Return the server statistics and connections. Like `stat`, this omits session IDs."""
    rows = map(_connection_summary, monitoring.connections(parts))
    return {**_server_stats(view, parts), "connections": _array(rows), "secure_connections": []}


def _watches(_view: NodeView, parts: NodeParts) -> Fields:
    return {"session_id_to_watched_paths": _arrays(parts.engine.watches())}


def _watches_by_path(_view: NodeView, parts: NodeParts) -> Fields:
    return {"path_to_session_ids": _arrays(parts.engine.watched_paths())}


def _watch_summary(_view: NodeView, parts: NodeParts) -> Fields:
    connections, paths, watches = parts.engine.watch_counts()
    return {"num_connections": connections, "num_paths": paths, "num_total_watches": watches}


COMMANDS: dict[str, HttpCommand] = {
    "configuration": HttpCommand("conf", ("conf", "config"), _configuration, needs_data=False),
    "connections": HttpCommand("cons", ("cons",), _connections, needs_data=True),
    "dirs": HttpCommand("dirs", (), _directories, needs_data=False),
    "dump": HttpCommand("dump", (), _dump, needs_data=True),
    "environment": HttpCommand("envi", ("env", "envi"), _environment, needs_data=False),
    # Request tracing is not supported.
    "get_trace_mask": HttpCommand("conf", ("gtmk",), _constant(tracemask=0), needs_data=False),
    # RaftKeeper's state digests are not comparable with ZooKeeper's.
    "hash": HttpCommand("srvr", (), _constant(digests=[]), needs_data=False),
    # There is no dynamic configuration file.
    "initial_configuration": HttpCommand(
        "conf", ("icfg",), _constant(initial_configuration=None), needs_data=False
    ),
    "is_read_only": HttpCommand("isro", ("isro",), _read_only, needs_data=True),
    "last_snapshot": HttpCommand("srvr", ("lsnp",), _last_snapshot, needs_data=False),
    "leader": HttpCommand("srvr", ("lead",), _leader, needs_data=True),
    "monitor": HttpCommand("mntr", ("mntr",), node_metrics.monitor, needs_data=True),
    "observers": HttpCommand("conf", ("obsr",), _observers, needs_data=True),
    "ruok": HttpCommand("ruok", (), _constant(), needs_data=False),
    "server_stats": HttpCommand("srvr", ("srvr",), _server_stats, needs_data=True),
    "stats": HttpCommand("stat", ("stat",), _stats, needs_data=True),
    "system_properties": HttpCommand("envi", ("sysp",), _system_properties, needs_data=False),
    "voting_view": HttpCommand("conf", (), _voting_view, needs_data=False),
    "watch_summary": HttpCommand("wchs", ("wchs",), _watch_summary, needs_data=True),
    "watches": HttpCommand("wchc", ("wchc",), _watches, needs_data=True),
    "watches_by_path": HttpCommand("wchp", ("wchp",), _watches_by_path, needs_data=True),
    "zabstate": HttpCommand("conf", (), _zab_state, needs_data=False),
}


def _array(rows: Iterable[object]) -> Iterator[str]:
    """Yield a JSON array, one fragment per row."""
    yield "["
    separator = "\n    "
    for row in rows:
        yield separator + json.dumps(row)
        separator = ",\n    "
    yield "]"


def _arrays(rows: Iterable[tuple[object, Sequence[object]]]) -> Iterator[str]:
    """Yield a JSON object of arrays from (name, values) rows.

    Consecutive rows with the same name are merged. Rows without values are omitted.
    """
    last = None
    yield "{"
    for name, values in rows:
        if not values:
            yield ""
            continue
        separator = ", "
        if name != last:
            yield f"{'' if last is None else '],'}\n    {json.dumps(str(name))}: ["
            last, separator = name, ""
        for value in values:
            yield separator + json.dumps(value)
            separator = ", "
    yield "}" if last is None else "]}"

"""Four-letter commands. The output matches ZooKeeper's wherever tools may parse it.

A known command that is disabled or unsupported gets ZooKeeper's "not in the whitelist" response. Any other four
bytes are treated as the start of a client request. Commands never block. Those with long output are generators,
which the caller consumes incrementally.
"""

import gc
from collections.abc import Callable, Iterable, Iterator
from time import gmtime, strftime

from raftkeeper.admin import monitoring, node_metrics
from raftkeeper.admin.access_policy import is_command_enabled
from raftkeeper.admin.monitoring import describe_mode
from raftkeeper.protocol.wire import format_hex
from raftkeeper.raft import NotLeader, Role, TimeoutNow, TransferRejected
from raftkeeper.server.clients.startup_responder import NOT_SERVING
from raftkeeper.server.lifecycle.view import NodeParts, NodeView
from raftkeeper.server.logs.logger import get_logger
from raftkeeper.server.memory.system import release_free_memory

log = get_logger(__name__)

READ_ONLY_MODE = "READ-ONLY mode; serving only read-only clients\n"

UNSUPPORTED = frozenset(
    "gtmk stmk hash orst obsr sysp lead rclc lgrq jmst jmfp jmep jmdp jmpg".split()
)
"""ZooKeeper and ClickHouse Keeper commands that do not apply here, such as those for trace masks and jemalloc.

They get the "not in the whitelist" response instead of being parsed as a frame length.
"""

RECOVER = "rcvr"
NO_RECOVERY = (
    "rcvr is not supported because it can lose acknowledged writes. If a majority of members "
    "is permanently lost, run `raftkeeper data recover --help` on a surviving member.\n"
)

API_VERSION = 2
"""The ClickHouse Keeper API version that `apiv` reports. The engine serves the same value in /keeper/api_version."""

EVENTS = {
    "KeeperPacketsReceived": ("packets_received", "Client requests received."),
    "KeeperPacketsSent": ("packets_sent", "Responses and watch events sent."),
    "KeeperCommits": ("commit_count", "Log entries committed and applied."),
}
"""Supported ClickHouse Keeper profile events, each with its `mntr` metric and description."""

COMMAND_CONNECTIONS = 1
"""Added to the reported connection count for the connection that sent the four-letter command.

ZooKeeper counts that connection, but the engine does not.
"""

Report = Callable[[NodeView, NodeParts], str | Iterator[str]]


class FourLetter:
    """Executes the four-letter commands of one node."""

    def __init__(self, view: NodeView) -> None:
        self._view = view

    def execute(self, word: bytes, peer: str = "") -> str | Iterator[str] | None:
        """Execute a command.

        Args:
            word: The first four bytes that the connection sent.
            peer: The client's address, which `cons` and `stat` list.

        Returns:
            The output, whole or in chunks, or None if `word` is not a command.
        """
        name = word.decode("latin-1")
        if name == RECOVER:
            return NO_RECOVERY
        report = COMMANDS.get(name)
        if report is None and name not in UNSUPPORTED:
            return None
        if report is None or not is_command_enabled(self._view.config.four_letter.whitelist, name):
            return f"{name} is not executed because it is not in the whitelist.\n"
        parts = self._view.parts
        if parts is None or not monitoring.can_answer(self._view, name):
            return "null" if name == "isro" else NOT_SERVING
        if name in LISTS:
            return LISTS[name](self._view, parts, peer)
        return report(self._view, parts)


def _ruok(_view: NodeView, _parts: NodeParts) -> str:
    return "imok"


def _isro(view: NodeView, _parts: NodeParts) -> str:
    return "ro" if monitoring.is_read_only(view) else "rw"


def _srvr(view: NodeView, parts: NodeParts) -> str:
    return f"{_header(view)}{_statistics(view, parts)}"


def _stat(view: NodeView, parts: NodeParts, peer: str = "") -> Iterator[str]:
    yield f"{_header(view)}Clients:\n{_command_connection(peer)}"
    for row in monitoring.connections(parts):
        yield f"{_client(row)},sent={row['sent']})\n"
    yield f"\n{_statistics(view, parts)}"


def _header(view: NodeView) -> str:
    """Return the version line, followed by a notice if the node is in read-only mode."""
    version = f"Zookeeper version: {monitoring.describe_version(view)}\n"
    return version + (READ_ONLY_MODE if monitoring.is_read_only(view) else "")


def _statistics(view: NodeView, parts: NodeParts) -> str:
    stats = monitoring.server_stats(view, parts)
    return (
        f"Latency min/avg/max: {stats['min_latency']}/{_format_number(stats['avg_latency'])}"
        f"/{stats['max_latency']}\n"
        f"Received: {stats['packets_received']}\n"
        f"Sent: {stats['packets_sent']}\n"
        f"Connections: {int(stats['num_alive_client_connections']) + COMMAND_CONNECTIONS}\n"
        f"Outstanding: {stats['outstanding_requests']}\n"
        f"Zxid: 0x{parts.engine.last_zxid:x}\n"
        f"Mode: {stats['server_state']}\n"
        f"Node count: {stats['node_count']}\n"
    ) + _proposal_sizes(view, parts)


def _proposal_sizes(view: NodeView, parts: NodeParts) -> str:
    if describe_mode(view) != "leader":
        return ""
    metrics = parts.driver.metrics
    sizes = (metrics.entry_bytes.last, metrics.entry_bytes.minimum, metrics.entry_bytes.maximum)
    return f"Proposal sizes last/min/max: {'/'.join(map(str, sizes))}\n"


def _mntr(view: NodeView, parts: NodeParts) -> str:
    values = node_metrics.monitor(view, parts)
    # ClickHouse's system.zookeeper_info parses an integer, which ZooKeeper also printed before 3.6.
    values["avg_latency"] = round(float(values["avg_latency"]))
    return "".join(f"zk_{name}\t{_format_number(value)}\n" for name, value in values.items())


def _conf(view: NodeView, parts: NodeParts) -> str:
    lines = "".join(f"{name}={value}\n" for name, value in monitoring.configuration(view).items())
    membership = parts.driver.reconfigs.config.decode()
    return f"{lines}membership: \n{membership}" if membership else lines


def _cons(view: NodeView, parts: NodeParts, peer: str = "") -> Iterator[str]:
    yield _command_connection(peer)
    now_us = view.clock.now_us()
    wall_ms = view.clock.wall_ms()
    for row in monitoring.connections(parts):
        established_ms = wall_ms - (now_us - row["established_us"]) // 1000
        yield (
            f"{_client(row)},sent={row['sent']},sid={format_hex(row['session'])}"
            f",lop={row['last_op']},est={established_ms},to={row['timeout_ms']}"
            f",lcxid={format_hex(row['last_cxid'])}"
            f",lzxid={format_hex(row['last_zxid'])}"
            f",lresp={row['last_response_us'] // 1000},llat={row['last_latency']}"
            f",minlat={row['min_latency']},avglat={int(row['avg_latency'])}"
            f",maxlat={row['max_latency']})\n"
        )
    yield "\n"


def _command_connection(peer: str) -> str:
    """Return the line for the connection that sent the command, which has no session."""
    return f" /{peer}[0](queued=0,recved=1,sent=0)\n"


def _client(row: dict[str, object]) -> str:
    """Return the start of a connection's line in `cons` and `stat`. The `[1]` mimics Java NIO's OP_READ flag."""
    return f" /{row['peer']}[1](queued={row['queued']},recved={row['received']}"


def _crst(_view: NodeView, parts: NodeParts) -> str:
    parts.engine.reset_connection_metrics()
    return "Connection stats reset.\n"


def _srst(_view: NodeView, parts: NodeParts) -> str:
    parts.engine.reset_metrics()
    return "Server stats reset.\n"


def _envi(view: NodeView, _parts: NodeParts) -> str:
    lines = [f"{name}={value}\n" for name, value in monitoring.environment(view).items()]
    return "Environment:\n" + "".join(lines)


def _dirs(view: NodeView, _parts: NodeParts) -> str:
    sizes = monitoring.configuration(view)
    snapshots, logs = sizes["dataDirSize"], sizes["dataLogSize"]
    # ZooKeeper's names come first, and ClickHouse Keeper's follow.
    return (
        f"datadir_size: {snapshots}\nlogdir_size: {logs}\n"
        f"snapshot_dir_size: {snapshots}\nlog_dir_size: {logs}\n"
    )


def _dump(view: NodeView, parts: NodeParts) -> Iterator[str]:
    yield "SessionTracker dump:\n"
    yield from _expiring(view, parts)
    yield "ephemeral nodes dump:\n"
    owners = 0
    last = None
    for session, _ in parts.engine.ephemerals():
        owners += session != last
        last = session
        yield ""
    yield f"Sessions with Ephemerals ({owners}):\n"
    yield from _by_session(parts.engine.ephemerals(), ":\n")
    connected = parts.clients.connected
    yield f"Connections dump:\nConnections Sets (1)/({connected}):\n"
    yield f"{connected} expire at {_date(view.clock.wall_ms())}:\n"
    for row in monitoring.connections(parts):
        yield f"\tip: /{row['peer']} sessionId: {format_hex(row['session'])}\n"


def _expiring(view: NodeView, parts: NodeParts) -> Iterator[str]:
    """Yield the sessions, grouped by the second in which they expire."""
    now_ms = view.clock.wall_ms()
    sets: dict[int, list[int]] = {}
    for session, _, left_ms in parts.engine.sessions():
        sets.setdefault((now_ms + left_ms) // 1000, []).append(session)
        yield ""
    yield f"Session Sets ({len(sets)})/({sum(map(len, sets.values()))}):\n"
    for second in sorted(sets):
        yield f"{len(sets[second])} expire at {_date(second * 1000)}:\n"
        for session in sets[second]:
            yield f"\t{format_hex(session)}\n"


def _wchs(_view: NodeView, parts: NodeParts) -> str:
    connections, paths, watches = parts.engine.watch_counts()
    return f"{connections} connections watching {paths} paths\nTotal watches:{watches}\n"


def _wchc(_view: NodeView, parts: NodeParts) -> Iterator[str]:
    yield from _by_session(parts.engine.watches(), "\n")
    yield "\n"


def _wchp(_view: NodeView, parts: NodeParts) -> Iterator[str]:
    for path, sessions in parts.engine.watched_paths():
        yield f"{path}\n" if sessions else ""
        for session in sessions:
            yield f"\t{format_hex(session)}\n"
    yield "\n"


def _by_session(rows: Iterable[tuple[int, list[str]]], end: str) -> Iterator[str]:
    """Yield each session followed by its paths. Consecutive rows of one session are merged."""
    last = None
    for session, paths in rows:
        yield f"{format_hex(session)}{end}" if paths and session != last else ""
        last = session if paths else last
        for path in paths:
            yield f"\t{path}\n"


def _lgif(_view: NodeView, parts: NodeParts) -> str:
    core = parts.core
    values = {
        "first_log_idx": core.first_index,
        "first_log_term": core.term_at(core.first_index) or 0,
        "last_log_idx": core.last_index,
        "last_log_term": core.term_at(core.last_index) or 0,
        "last_committed_log_idx": core.commit_index,
        "leader_committed_log_idx": core.commit_index,
        "target_committed_log_idx": core.commit_index,
        "last_snapshot_idx": parts.snapshotter.last_index,
    }
    return "".join(f"{name}\t{value}\n" for name, value in values.items())


def _csnp(_view: NodeView, parts: NodeParts) -> str:
    """Start a snapshot and return its log index, or ClickHouse Keeper's failure message."""
    index = parts.snapshotter.start()
    return "Failed to schedule snapshot creation task.\n" if index is None else f"{index}\n"


def _rqld(_view: NodeView, parts: NodeParts) -> str:
    """Request leadership for this member. This fails on a learner, on a lagging voter and when no leader is known."""
    requested = _request_leadership(parts)
    return f"{'Sent' if requested else 'Failed to send'} leadership request to leader.\n"


def _clrs(_view: NodeView, _parts: NodeParts) -> str:
    """Return free memory to the operating system, for example after a large deletion."""
    gc.collect()
    release_free_memory()
    return "ok"


def _ydld(_view: NodeView, parts: NodeParts) -> str:
    """Transfer leadership if possible. As in ClickHouse Keeper, the output does not depend on whether that succeeds."""
    try:
        parts.core.transfer()
    except (NotLeader, TransferRejected) as error:
        log.info("leadership.transfer_skipped", reason=str(error))
    else:
        parts.driver.runner.schedule()
    return "Sent yield leadership request.\n"


def _uptm(view: NodeView, _parts: NodeParts) -> str:
    return f"{view.uptime_ms // 1000}\n"


def _apiv(_view: NodeView, _parts: NodeParts) -> str:
    return f"{API_VERSION}"


def _ftfl(_view: NodeView, parts: NodeParts) -> str:
    features = parts.engine.clickhouse_features()
    return "".join(f"{name}\t{int(is_served)}\n" for name, is_served in features)


def _pfev(view: NodeView, parts: NodeParts) -> str:
    values = node_metrics.monitor(view, parts)
    return "".join(f"{name}\t{values[ours]}\t{what}\n" for name, (ours, what) in EVENTS.items())


def _request_leadership(parts: NodeParts) -> bool:
    """Start an immediate election, as the target of a leadership transfer does.

    Return False if this member is not eligible to become the leader.

    Only a caught-up voter campaigns, because a candidate with an older log would disrupt the leader
    and then lose. Followers forward their uncommitted writes again to the new leader.
    """
    core = parts.core
    me = core.config.member_id
    if core.role is Role.LEADER:
        return True
    is_caught_up = core.persisted_index == core.last_index == core.commit_index
    if not core.leader_id or me not in core.membership.voters or not is_caught_up:
        return False
    log.info("leadership.requested", leader=core.leader_id)
    core.step(TimeoutNow(core.leader_id, me, core.term))
    parts.driver.runner.schedule()
    return True


def _format_number(value: object) -> str:
    """Format a value, rounding floats to at most four decimals: `0.0`, `0.1234`."""
    return str(round(value, 4)) if isinstance(value, float) else str(value)


def _date(wall_ms: int) -> str:
    """Format a timestamp like Java's `Date.toString`, in UTC."""
    return strftime("%a %b %d %H:%M:%S UTC %Y", gmtime(wall_ms // 1000))


COMMANDS: dict[str, Report] = {
    "apiv": _apiv,
    "conf": _conf,
    "cons": _cons,
    "crst": _crst,
    "csnp": _csnp,
    "dirs": _dirs,
    "dump": _dump,
    "envi": _envi,
    "ftfl": _ftfl,
    "isro": _isro,
    "lgif": _lgif,
    "mntr": _mntr,
    "pfev": _pfev,
    "rqld": _rqld,
    "ruok": _ruok,
    "srst": _srst,
    "srvr": _srvr,
    "stat": _stat,
    "uptm": _uptm,
    "wchc": _wchc,
    "wchp": _wchp,
    "wchs": _wchs,
    "ydld": _ydld,
    "clrs": _clrs,
}

LISTS: dict[str, Callable[[NodeView, NodeParts, str], Iterator[str]]] = {
    "cons": _cons,
    "stat": _stat,
}
"""The commands that list connections. Their handlers also take the caller's address."""

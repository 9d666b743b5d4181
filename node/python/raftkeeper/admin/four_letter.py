"""The four-letter commands, in ZooKeeper's text, byte for byte where a tool may parse it.

A command of ZooKeeper's that is not allowed, or that this node does not have, is refused by
ZooKeeper's sentence; any other four bytes are the client protocol's. None of them waits, and those that
list things are generators: whoever sends the text takes some pieces at a time.
"""

import gc
from collections.abc import Callable, Iterable, Iterator
from time import gmtime, strftime

from raftkeeper.admin import monitoring, node_metrics
from raftkeeper.admin.access_policy import is_command_enabled
from raftkeeper.admin.monitoring import describe_mode
from raftkeeper.raft import NotLeader, Role, TimeoutNow, TransferRefused
from raftkeeper.server.logs import get_logger
from raftkeeper.server.memory.system import release_free_memory
from raftkeeper.server.view import NodeParts, NodeView

log = get_logger(__name__)

NOT_SERVING = "This ZooKeeper instance is not currently serving requests\n"

READ_ONLY_MODE = "READ-ONLY mode; serving only read-only clients\n"

KNOWN_ELSEWHERE = frozenset(
    "gtmk stmk hash orst obsr sysp lead rclc lgrq jmst jmfp jmep jmdp jmpg".split()
)
"""Commands of ZooKeeper and ClickHouse Keeper that this node has not: there is no trace mask to get or set, no digest
history, no observer, no jemalloc to be told anything. They are refused like those that are not in the whitelist, not
misread."""

RECOVER = "rcvr"
NO_RECOVERY = (
    "rcvr is not executed: it may lose acknowledged writes. When a majority of members is lost for good, see "
    "`raftkeeper recover --help` on a survivor.\n"
)

API_VERSION = 2
"""As the engine serves it to old clients of ClickHouse in /keeper/api_version."""

EVENTS = {
    "KeeperPacketsReceived": ("packets_received", "Requests of clients."),
    "KeeperPacketsSent": ("packets_sent", "Replies and watch events to clients."),
    "KeeperCommits": ("commit_count", "Log entries that were committed and carried out."),
}
"""ClickHouse Keeper's counters that exist here, with the metric of `mntr` that each is."""

ASKING_CONNECTIONS = 1
"""ZooKeeper counts the connection that asks too; the engine does not know of it."""

Report = Callable[[NodeView, NodeParts], str | Iterator[str]]


class FourLetter:
    """The commands of one node."""

    def __init__(self, view: NodeView) -> None:
        self._view = view

    def answer(self, word: bytes, peer: str = "") -> str | Iterator[str] | None:
        """The text of a command or its pieces, None when these four bytes are none. `peer` asks."""
        name = word.decode("latin-1")
        if name == RECOVER:
            return NO_RECOVERY
        report = COMMANDS.get(name)
        if report is None and name not in KNOWN_ELSEWHERE:
            return None
        if report is None or not is_command_enabled(self._view.config.four_letter.whitelist, name):
            return f"{name} is not executed because it is not in the whitelist.\n"
        parts = self._view.parts
        if parts is None or self._view.not_serving():
            return "null" if name == "isro" else NOT_SERVING
        if name in LISTS:
            return LISTS[name](self._view, parts, peer)
        return report(self._view, parts)


# ---- the reports --------------------------------------------------------------------------------


def _ruok(_view: NodeView, _parts: NodeParts) -> str:
    return "imok"


def _isro(_view: NodeView, parts: NodeParts) -> str:
    return "ro" if monitoring.is_read_only(parts) else "rw"


def _srvr(view: NodeView, parts: NodeParts) -> str:
    return f"{_head(view)}{_statistics(view, parts)}"


def _stat(view: NodeView, parts: NodeParts, peer: str = "") -> Iterator[str]:
    yield f"{_head(view)}Clients:\n{_asking(peer)}"
    for row in monitoring.connections(parts):
        yield f"{_client(row)},sent={row['sent']})\n"
    yield f"\n{_statistics(view, parts)}"


def _head(view: NodeView) -> str:
    """The version, and whether this node serves without a leader."""
    version = f"Zookeeper version: {monitoring.describe_version(view)}\n"
    return version + (READ_ONLY_MODE if describe_mode(view) == "read-only" else "")


def _statistics(view: NodeView, parts: NodeParts) -> str:
    stats = monitoring.server_stats(view, parts)
    return (
        f"Latency min/avg/max: {stats['min_latency']}/{_short(stats['avg_latency'])}"
        f"/{stats['max_latency']}\n"
        f"Received: {stats['packets_received']}\n"
        f"Sent: {stats['packets_sent']}\n"
        f"Connections: {int(stats['num_alive_client_connections']) + ASKING_CONNECTIONS}\n"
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
    return "".join(f"zk_{name}\t{_short(value)}\n" for name, value in values.items())


def _conf(view: NodeView, parts: NodeParts) -> str:
    lines = "".join(f"{name}={value}\n" for name, value in monitoring.configuration(view).items())
    membership = parts.driver.reconfigs.config.decode()
    return f"{lines}membership: \n{membership}" if membership else lines


def _cons(view: NodeView, parts: NodeParts, peer: str = "") -> Iterator[str]:
    yield _asking(peer)
    now_us = view.clock.now_us()
    wall_ms = view.clock.wall_ms()
    for row in monitoring.connections(parts):
        established_ms = wall_ms - (now_us - row["established_us"]) // 1000
        yield (
            f"{_client(row)},sent={row['sent']},sid=0x{row['session'] & 0xFFFF_FFFF_FFFF_FFFF:x}"
            f",lop={row['last_op']},est={established_ms},to={row['timeout_ms']}"
            f",lcxid=0x{row['last_cxid'] & 0xFFFF_FFFF_FFFF_FFFF:x}"
            f",lzxid=0x{row['last_zxid'] & 0xFFFF_FFFF_FFFF_FFFF:x}"
            f",lresp={row['last_response_us'] // 1000},llat={row['last_latency']}"
            f",minlat={row['min_latency']},avglat={int(row['avg_latency'])}"
            f",maxlat={row['max_latency']})\n"
        )
    yield "\n"


def _asking(peer: str) -> str:
    """The line of the connection that asks: ZooKeeper lists it too, without a session."""
    return f" /{peer}[0](queued=0,recved=1,sent=0)\n"


def _client(row: dict[str, object]) -> str:
    """How `cons` and `stat` begin: `[1]` stands for a socket that is read."""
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
    return f"datadir_size: {sizes['dataDirSize']}\nlogdir_size: {sizes['dataLogSize']}\n"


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
        yield f"\tip: /{row['peer']} sessionId: {_hex(row['session'])}\n"


def _expiring(view: NodeView, parts: NodeParts) -> Iterator[str]:
    """Sessions in sets by the second in which they expire."""
    now_ms = view.clock.wall_ms()
    sets: dict[int, list[int]] = {}
    for session, _, left_ms in parts.engine.sessions():
        sets.setdefault((now_ms + left_ms) // 1000, []).append(session)
        yield ""
    yield f"Session Sets ({len(sets)})/({sum(map(len, sets.values()))}):\n"
    for second in sorted(sets):
        yield f"{len(sets[second])} expire at {_date(second * 1000)}:\n"
        for session in sets[second]:
            yield f"\t{_hex(session)}\n"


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
            yield f"\t{_hex(session)}\n"
    yield "\n"


def _by_session(rows: Iterable[tuple[int, list[str]]], end: str) -> Iterator[str]:
    """Each session with its paths below it. A session's paths may come in several rows, one after the other."""
    last = None
    for session, paths in rows:
        yield f"{_hex(session)}{end}" if paths and session != last else ""
        last = session if paths else last
        for path in paths:
            yield f"\t{path}\n"


def _lgif(_view: NodeView, parts: NodeParts) -> str:
    core = parts.core
    values = {
        "first_log_idx": core.first_index,
        "first_log_term": _term(parts, core.first_index),
        "last_log_idx": core.last_index,
        "last_log_term": _term(parts, core.last_index),
        "last_committed_log_idx": core.commit_index,
        "leader_committed_log_idx": core.commit_index,
        "target_committed_log_idx": core.commit_index,
        "last_snapshot_idx": parts.snapshotter.last_index,
    }
    return "".join(f"{name}\t{value}\n" for name, value in values.items())


def _csnp(_view: NodeView, parts: NodeParts) -> str:
    """The index that the snapshot will hold, or that none was begun, in ClickHouse Keeper's words."""
    index = parts.snapshotter.start()
    return "Failed to schedule snapshot creation task.\n" if index is None else f"{index}\n"


def _rqld(_view: NodeView, parts: NodeParts) -> str:
    """Asks for leadership here. A learner, or who does not know a leader, cannot."""
    asked = _request_leadership(parts)
    return f"{'Sent' if asked else 'Failed to send'} leadership request to leader.\n"


def _clrs(_view: NodeView, _parts: NodeParts) -> str:
    """Gives free memory back to the system, as after many znodes were deleted."""
    gc.collect()
    release_free_memory()
    return "ok"


def _ydld(_view: NodeView, parts: NodeParts) -> str:
    """Gives leadership away, if this node has it and somebody can take it. It says the same always,
    as ClickHouse Keeper and RaftKeeper did.
    """
    _yield_leadership(parts)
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
    """Campaigns as if the leader had transferred its leadership. Returns whether that was possible.

    Only a voter that has everything it knows of does: whoever stands with an older log disturbs the
    leader and loses. What the leader had not committed by then its followers send again.
    """
    core = parts.core
    me = core.config.member_id
    if core.role is Role.LEADER:
        return True
    has_all = core.persisted_index == core.last_index == core.commit_index
    if not core.leader_id or me not in core.membership.voters or not has_all:
        return False
    log.info("leadership.requested", leader=core.leader_id)
    core.step(TimeoutNow(core.leader_id, me, core.term))
    parts.driver.schedule()
    return True


def _yield_leadership(parts: NodeParts) -> bool:
    """Begins a handover to the best of the others; whether there is one."""
    try:
        parts.core.transfer()
    except (NotLeader, TransferRefused) as error:
        log.info("leadership.transfer_skipped", reason=str(error))
        return False
    parts.driver.schedule()
    return True


# ---- how values are written ---------------------------------------------------------------------


def _short(value: object) -> str:
    """Averages have up to four decimals and none too many: `0.0`, `0.1234`."""
    return str(round(value, 4)) if isinstance(value, float) else str(value)


def _hex(session: int) -> str:
    return f"0x{session & 0xFFFF_FFFF_FFFF_FFFF:x}"


def _date(wall_ms: int) -> str:
    """As Java prints a date, in the one time zone that needs no explanation."""
    return strftime("%a %b %d %H:%M:%S UTC %Y", gmtime(wall_ms // 1000))


def _term(parts: NodeParts, index: int) -> int:
    return parts.core.term_at(index) or 0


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
"""Commands that list connections. They also get the address of the client that asks."""

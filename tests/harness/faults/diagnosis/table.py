"""What an operator should see in each situation. `Row` explains the columns.

Every fault of the ensemble test needs a row, which `node/tests/faults/test_diagnosis_table.py` enforces.
"""

from harness.faults.ensemble.faults import fill_disk
from harness.faults.ensemble.node import FAULT_TEST_SETTINGS
from harness.faults.ensemble.schedule import ALL_FAULTS
from raftkeeper.client.health import Health

from .client_limits import CLIENT_LIMITS
from .expectations import Alerts, Headline, Row, Situation
from .ordinary_work import ORDINARY_WORK
from .outages import OUTAGES

# The faults need the small segments of the ensemble test, but not its fast timing.
_SMALL_LOG = {key: value for key, value in FAULT_TEST_SETTINGS.items() if key != "ensemble_tick_ms"}

SITUATIONS = (
    *(
        Situation(
            fault, _SMALL_LOG, has_short_log_tail=True, has_large_writes=fault.body is fill_disk
        )
        for fault in ALL_FAULTS
    ),
    *OUTAGES,
    *CLIENT_LIMITS,
    *ORDINARY_WORK,
)

BRIEF = ()
HEALTHY = (Headline(Health.HEALTHY),)
DOWN = (Headline(Health.DEGRADED, "member-down", "is unreachable"),)
CUT_OFF = (Headline(Health.DEGRADED, "no-leader", "has no (leader|lease|link)"),)
LAGGING = (Headline(Health.DEGRADED, "member-lagging", "is not in sync|is catching up"),)
CATCHING_UP = (Headline(Health.DEGRADED, "member-lagging", r"is catching up.*: .*\(\d+%\)"),)
STALLED = (Headline(Health.DEGRADED, "storage-stall", "has a stalled disk"),)
ALL_STALLED = (Headline(Health.UNAVAILABLE, "storage-stall", "stalled disks"),)
FULL_DISK = (Headline(Health.DEGRADED, "writes-rejected", "cannot write to its log"),)
NO_QUORUM = (Headline(Health.UNAVAILABLE, "quorum-lost", "1 of 3 voters", names_victim=False),)
NO_MEMORY = (Headline(Health.DEGRADED, "memory-alarm", "are rejected", names_victim=False),)
LONG_LIST = (
    Headline(Health.DEGRADED, "child-list-near-limit", "unsent_bytes_max", names_victim=False),
)
NO_CONNECTIONS = (Headline(Health.DEGRADED, "connection-limit", "connections"),)


def _both(names: str) -> Alerts:
    return Alerts(names, names)


NOT_SERVING = Alerts("MemberDown", "NotServing")
NO_LEADER = Alerts(hosts="NoLeader")
"""On hosts, the alert is about one member. The operator's is about all."""
LEADERLESS = NOT_SERVING | NO_LEADER
STALL = _both("StorageStalled")
SLOW_FSYNC = _both("SlowFsync")
LONG_STALL = NOT_SERVING | SLOW_FSYNC
"""On a busy machine, the inspection can outlast the 30 s for which a stalled member serves."""
STOPPED = _both("WritesStopped")

TABLE = {
    # Processes
    "leader killed": Row(DOWN, "peer.disconnected", NOT_SERVING),
    "follower killed": Row(DOWN, "peer.disconnected", NOT_SERVING),
    "all killed": Row(BRIEF, "node.serving"),
    "killed while starting": Row(BRIEF, "peer.restarted"),
    "leader frozen": Row(DOWN, "loop.stalled", NOT_SERVING),
    "follower frozen": Row(DOWN, "loop.stalled", NOT_SERVING),
    "restarted one by one": Row(BRIEF, "node.stopping"),
    "majority down for 30 s": Row(
        NO_QUORUM,
        "ensemble.no_leader",
        LEADERLESS | STOPPED | _both("NoLeader"),
    ),
    # The network
    "leader partitioned": Row(CUT_OFF, "ensemble.no_leader", LEADERLESS),
    "follower partitioned": Row(CUT_OFF, "ensemble.no_leader", LEADERLESS),
    "isolated": Row(DOWN, "ensemble.no_leader", NOT_SERVING),
    "tolerance exceeded": Row(DOWN + CUT_OFF, "lease.expired", NOT_SERVING, may_fire=NO_LEADER),
    "one link cut": Row(CUT_OFF, "peer.disconnected", LEADERLESS),
    # Every member still serves. Only the next election may suffer.
    "followers' link cut": Row(CUT_OFF, "peer.disconnected"),
    "inbound packets dropped": Row(CUT_OFF, "ensemble.no_leader", LEADERLESS),
    "outbound packets dropped": Row(CUT_OFF, "ensemble.no_leader", LEADERLESS),
    "slow links": Row(HEALTHY),
    "limited bandwidth": Row(HEALTHY),
    "one-way stall": Row(CUT_OFF, "ensemble.no_leader", LEADERLESS),
    "large packets lost": Row(
        CUT_OFF + LAGGING, "peer.disconnected", NOT_SERVING, may_fire=NO_LEADER
    ),
    # Disks
    "slow leader disk": Row(HEALTHY + STALLED, "storage.slow", SLOW_FSYNC, may_fire=STALL),
    "all disks slow": Row(HEALTHY, "", SLOW_FSYNC, may_fire=STALL),
    "disk full": Row(
        FULL_DISK,
        "storage.full",
        NOT_SERVING | _both("WritesRejected"),
        may_fire=_both("VolumeTooSmall"),
    ),
    "write failed": Row(DOWN, "peer.disconnected", NOT_SERVING),
    "power lost": Row(BRIEF, "node.serving"),
    "disk hung": Row(STALLED, "storage.stalled", STALL, may_fire=LONG_STALL),
    "disk hung until handover": Row(STALLED, "storage.stalled", STALL | NOT_SERVING),
    "power lost in a stall": Row(STALLED, "storage.stalled", STALL, may_fire=LONG_STALL),
    "several disks stalled": Row(
        ALL_STALLED, "storage.stalled", STALL | STOPPED | NOT_SERVING, may_fire=_both("NoLeader")
    ),
    "stalled in a snapshot": Row(STALLED, "storage.stalled", STALL, may_fire=LONG_STALL),
    # If the whole drive hangs, the member's event loop may wait for it, and then the member answers nobody.
    "stalled in an installation": Row(
        STALLED + DOWN, "peer.restarted", NOT_SERVING, may_fire=STALL
    ),
    "all disks hung for 30 s": Row(ALL_STALLED, "storage.stalled", STALL | STOPPED | NOT_SERVING),
    "repeated short stalls": Row(BRIEF, "log.fsync_slow", _both("WritesStalling")),
    # Membership and leadership
    "volume lost": Row(BRIEF, "ensemble.membership"),
    "3 to 5 to 3 members": Row(DOWN, "ensemble.membership", NOT_SERVING),
    "leadership transferred": Row(BRIEF, "ensemble.leader"),
    # Clients
    "memory limit": Row(NO_MEMORY, "memory.alarm", _both("MemoryAlarm MemoryNearlyFull")),
    "watch limit": Row(HEALTHY, "client.limit_reached: client.memory_bytes_max"),
    "list limit": Row(LONG_LIST, "client.limit_reached: client.unsent_bytes_max"),
    "connection limit": Row(NO_CONNECTIONS, "client.limit_reached: client.connections_max"),
    "login backlog": Row(HEALTHY, "client.login_backlog"),
    "TLS on the plaintext port": Row(HEALTHY, "client.wrong_port"),
    "plaintext on the TLS port": Row(HEALTHY, "client.wrong_port"),
    # Ordinary work
    "ClickHouse with 200 tables": Row(BRIEF, is_ordinary=True),
    "large snapshot": Row(BRIEF, is_ordinary=True),
    "backup": Row(BRIEF, is_ordinary=True),
    "saturating client": Row(BRIEF, is_ordinary=True),
    "one leadership transfer": Row(BRIEF, "ensemble.leader", is_ordinary=True),
    "large deletion": Row(BRIEF, is_ordinary=True),
    "long replay": Row(CATCHING_UP, "node.serving", is_transient=True),
    "catch-up from the log": Row(CATCHING_UP, "node.serving", is_transient=True),
    "catch-up from a snapshot": Row(CATCHING_UP, "snapshot.restore", is_transient=True),
}

SAMPLE = ("disk hung",)
"""The rows that run for every change. They must pass on a busy machine."""

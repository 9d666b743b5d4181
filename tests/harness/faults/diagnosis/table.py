"""What an operator should see in each situation. `Row` explains the columns.

Every fault of the ensemble test needs a row, which `node/tests/faults/test_diagnosis_table.py` enforces.
"""

from harness.faults.ensemble.faults import fill_disk
from harness.faults.ensemble.node import FAULT_TEST_SETTINGS
from harness.faults.ensemble.schedule import ALL_FAULTS
from raftkeeper.client.health import Health

from .client_limits import CLIENT_LIMITS
from .expectations import Headline, Row, Situation
from .maintenance import MAINTENANCE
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
    *MAINTENANCE,
)

BRIEF = ()
HEALTHY = (Headline(Health.HEALTHY),)
DOWN = (Headline(Health.DEGRADED, "member-down", "is unreachable"),)
CUT_OFF = (Headline(Health.DEGRADED, "no-leader", "has no (leader|lease|link)"),)
LAGGING = (Headline(Health.DEGRADED, "member-lagging", "is not in sync|is catching up"),)
CATCHING_UP = (Headline(Health.DEGRADED, "member-lagging", r"is catching up.*: .*\(\d+%\)"),)
AWAITED = (Headline(Health.UNAVAILABLE, "member-lagging", r"^writes wait .* catch up: .*\(\d+%\)"),)
STALLED = (Headline(Health.DEGRADED, "storage-stall", "has a stalled disk"),)
ALL_STALLED = (Headline(Health.UNAVAILABLE, "storage-stall", "stalled disks"),)
FULL_DISK = (Headline(Health.DEGRADED, "writes-rejected", "cannot write to its log"),)
NO_QUORUM = (Headline(Health.UNAVAILABLE, "quorum-lost", "1 of 3 voters", names_victim=False),)
NO_MEMORY = (Headline(Health.DEGRADED, "memory-alarm", "are rejected", names_victim=False),)
LONG_LIST = (
    Headline(Health.DEGRADED, "child-list-near-limit", "unsent_bytes_max", names_victim=False),
)
NO_CONNECTIONS = (Headline(Health.DEGRADED, "connection-limit", "connections"),)

TARGET_DOWN = {"MemberDown"}
SILENT_VOTER = {"member-down"}
"""The leader reports a voter that it does not hear from, whether or not Prometheus reaches that voter."""
MEMBER_DOWN = TARGET_DOWN | SILENT_VOTER
LEADERLESS = {"no-leader"}
PARTITIONED = LEADERLESS | SILENT_VOTER
LAG = {"member-lagging"}
"""The leader may still hear from an impaired member at the last scrape, and then reports that it is behind."""
STALL = {"storage-stall"}
SLOW_FSYNC = {"SlowFsync"}
SLOW_DISK_EFFECTS = LAG | {"StorageStalling"}
STALL_EFFECTS = SLOW_DISK_EFFECTS | SLOW_FSYNC | MEMBER_DOWN
"""If the whole drive hangs, the member's event loop may wait for it, and then the member answers nobody."""
STOPPED = {"WritesStopped"}

TABLE = {
    # Processes
    "leader killed": Row(DOWN, "peer.disconnected", MEMBER_DOWN),
    "follower killed": Row(DOWN, "peer.disconnected", MEMBER_DOWN),
    "all killed": Row(BRIEF, "node.serving"),
    "killed while starting": Row(BRIEF, "peer.restarted"),
    "leader frozen": Row(DOWN, "loop.stalled", MEMBER_DOWN),
    "follower frozen": Row(DOWN, "loop.stalled", MEMBER_DOWN),
    "restarted one by one": Row(BRIEF, "node.stopping"),
    "majority down for 30 s": Row(
        NO_QUORUM,
        "ensemble.no_leader",
        TARGET_DOWN | LEADERLESS | STOPPED | {"NoLeader"},
    ),
    "follower killed during a catch-up": Row(
        AWAITED, "ensemble.awaiting_member", LAG | MEMBER_DOWN | STOPPED
    ),
    # The network
    "leader partitioned": Row(CUT_OFF, "ensemble.no_leader", PARTITIONED),
    "follower partitioned": Row(CUT_OFF, "ensemble.no_leader", PARTITIONED),
    "isolated": Row(DOWN, "ensemble.no_leader", MEMBER_DOWN),
    "tolerance exceeded": Row(
        DOWN + CUT_OFF, "lease.expired", SILENT_VOTER, may_fire=TARGET_DOWN | LEADERLESS
    ),
    "one link cut": Row(CUT_OFF, "peer.disconnected", PARTITIONED),
    # Every member still serves. Only the next election may suffer.
    "followers' link cut": Row(CUT_OFF, "peer.disconnected", LEADERLESS),
    "inbound packets dropped": Row(CUT_OFF, "ensemble.no_leader", PARTITIONED, may_fire=LAG),
    "outbound packets dropped": Row(CUT_OFF, "ensemble.no_leader", PARTITIONED, may_fire=LAG),
    "slow links": Row(HEALTHY, may_fire=LAG),
    "limited bandwidth": Row(HEALTHY, may_fire=LAG),
    "one-way stall": Row(CUT_OFF, "ensemble.no_leader", PARTITIONED, may_fire=LAG),
    # The leader still hears from the member for as long as their connection carries only small packets.
    "large packets lost": Row(CUT_OFF + LAGGING, "peer.disconnected", may_fire=PARTITIONED | LAG),
    "bits flipped": Row(BRIEF, "peer.disconnected"),
    # Disks
    "slow leader disk": Row(
        HEALTHY + STALLED, "storage.slow", SLOW_FSYNC, may_fire=STALL | SLOW_DISK_EFFECTS
    ),
    "all disks slow": Row(HEALTHY, "", SLOW_FSYNC, may_fire=STALL | SLOW_DISK_EFFECTS),
    "disk full": Row(
        FULL_DISK,
        "storage.full",
        {"writes-rejected", "volume-nearly-full"},
        may_fire=LAG | {"snapshots-failing"},
    ),
    "write failed": Row(DOWN, "peer.disconnected", MEMBER_DOWN),
    "power lost": Row(BRIEF, "node.serving"),
    "disk hung": Row(STALLED, "storage.stalled", STALL, may_fire=STALL_EFFECTS),
    "disk hung until handover": Row(STALLED, "storage.stalled", STALL, may_fire=STALL_EFFECTS),
    "power lost in a stall": Row(STALLED, "storage.stalled", STALL, may_fire=STALL_EFFECTS),
    "several disks stalled": Row(
        ALL_STALLED,
        "storage.stalled",
        STALL | STOPPED,
        may_fire=STALL_EFFECTS | LEADERLESS | {"NoLeader"},
    ),
    "stalled in a snapshot": Row(STALLED, "storage.stalled", STALL, may_fire=STALL_EFFECTS),
    "stalled in an installation": Row(
        STALLED + DOWN, "peer.restarted", may_fire=STALL | STALL_EFFECTS
    ),
    "all disks hung for 30 s": Row(ALL_STALLED, "storage.stalled", STALL | STOPPED, may_fire=LAG),
    "repeated short stalls": Row(BRIEF, "log.fsync_slow: CPU limit", {"WritesStalling"}),
    # Membership and leadership
    "volume lost": Row(BRIEF, "ensemble.membership"),
    "3 to 5 to 3 members": Row(DOWN, "ensemble.membership", MEMBER_DOWN),
    "leadership transferred": Row(BRIEF, "ensemble.leader"),
    # Clients
    "memory limit": Row(
        NO_MEMORY, "memory.alarm", {"memory-alarm"}, may_fire={"memory-nearly-full"}
    ),
    "watch limit": Row(HEALTHY, "client.limit_reached: client.memory_bytes_max"),
    "list limit": Row(
        LONG_LIST, "client.limit_reached: client.unsent_bytes_max", {"child-list-near-limit"}
    ),
    "connection limit": Row(
        NO_CONNECTIONS, "client.limit_reached: client.connections_max", {"connection-limit"}
    ),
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
    # Maintenance, which may interrupt a member or its links. The inspection follows it.
    "rolling restart": Row(HEALTHY, "node.stopping"),
    "secret rotated": Row(HEALTHY, "peer.revoked"),
    "CA rotated": Row(HEALTHY, "peer.revoked"),
    "24-hour certificates": Row(HEALTHY, is_ordinary=True),
}

SAMPLE = ("disk hung",)
"""The rows that run for every change. They must pass on a busy machine."""

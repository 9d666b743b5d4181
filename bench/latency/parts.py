"""The parts of the latency benchmark: their environments, workloads and durations."""

from __future__ import annotations

from dataclasses import dataclass, replace
from typing import Literal

from harness.block_device import FileSystem, Speed
from raftkeeper.bench.options import Workload

CONNECTIONS = 30
ROUND_TRIPS_MS = (80, 200)
WAN_OUTSTANDING_LIMIT = 10_000
"""ZooKeeper's `globalOutstandingLimit` in the multi-region benchmark.

The default would allow only 500 requests in flight per follower.
"""


LOCAL_DISK = Speed()
CLOUD_DISK, FAST_CLOUD_DISK, SERIAL_DISK = (
    Speed(2, 3_000, 125),
    Speed(1, 3_000, 125),
    Speed(2, 500, 125),
)


@dataclass(frozen=True, slots=True)
class Case:
    """One workload and the conditions under which it runs."""

    workload: Workload
    rate: int | None = None
    """The offered operations per second, or None for a closed loop."""
    disk: Speed = LOCAL_DISK
    rtt_ms: int = 0
    """The round-trip time between members. Clients are never delayed."""
    member: Literal["leader", "follower"] | None = None
    """The member to which all clients connect, or None to spread them over all members."""

    @property
    def title(self) -> str:
        load = "closed loop" if self.rate is None else f"{self.rate:,}/s"
        title = f"{self.workload}, {load}"
        return f"{self.rtt_ms} ms RTT, {self.member}, {title}" if self.rtt_ms else title


@dataclass(frozen=True, slots=True)
class Timing:
    """The number and duration of the samples of a part."""

    samples: int = 15
    """The number of samples per case and system. They are short, so that paired samples meet the same conditions."""
    warm_up_s: float = 0.2
    measured_s: float = 2.0
    drain_s: float = 1.0


@dataclass(frozen=True, slots=True)
class Setup:
    """The configuration of the ensembles. Consecutive parts with the same setup share their ensembles."""

    warm_up: tuple[Case, ...]
    """The workloads that run before the first sample, so that the JVM compiles the code that they use."""
    jvm_warm_up_s: float
    tls: bool = False
    wan: bool = False
    file_system: FileSystem | None = None
    """If set, each server has its own emulated block device with this file system."""


@dataclass(frozen=True, slots=True)
class Part:
    """A group of cases that is measured together and has its own section on the page."""

    name: str
    title: str
    description: str
    setup: Setup
    cases: tuple[Case, ...]
    timing: Timing = Timing()
    znodes: int = 0
    """The number of znodes to add to the tree first. They stay for the later parts with the same setup."""

    def shortened(self) -> Part:
        """Return a version of this part for smoke tests, whose results are too noisy to publish."""
        timing = replace(self.timing, samples=1, measured_s=self.timing.measured_s / 6)
        setup = replace(self.setup, jvm_warm_up_s=3.0)
        return replace(self, setup=setup, timing=timing, znodes=self.znodes // 100)


_SET, _MIXED, _CLICKHOUSE = Workload.SET, Workload.MIXED, Workload.CLICKHOUSE
_LOCAL = Setup((Case(_SET), Case(_MIXED), Case(_CLICKHOUSE), Case(_SET, 2_000)), jvm_warm_up_s=75)
_EXT4 = Setup((Case(_SET), Case(_SET, 2_000)), jvm_warm_up_s=60, file_system="ext4")

PARTS = (
    Part(
        "open",
        "Latency against offered load",
        "Clients send writes at random times (Poisson arrivals), without waiting for earlier responses.",
        _LOCAL,
        tuple(Case(_SET, rate) for rate in (200, 1_000, 2_000, 5_000, 10_000, 20_000)),
    ),
    Part(
        "closed",
        "Closed loop",
        "Each connection starts an operation when its previous one completes. The mixed workload is "
        "45% get, 45% list, 8% set, 1% create and 1% delete.",
        _LOCAL,
        (Case(_SET), Case(_MIXED)),
    ),
    Part(
        "clickhouse",
        "ClickHouse workload",
        "One operation is one insert into a replicated table. Its CPU time includes the requests of the "
        "other replicas and of merges.",
        _LOCAL,
        (Case(_CLICKHOUSE, 100), Case(_CLICKHOUSE, 300), Case(_CLICKHOUSE)),
    ),
    Part(
        "snapshots",
        "Large tree with snapshots",
        "The tree has a million znodes, and the samples are long enough for both systems "
        "to take snapshots with their default settings. RaftKeeper takes them much less often, and so replays "
        "more of its log when it [restarts](measurements.md#large-trees).",
        _LOCAL,
        (Case(_SET),),
        Timing(samples=18, measured_s=10.0),
        znodes=1_000_000,
    ),
    Part(
        "disk",
        "Cloud volume with ext4",
        f"Each server has its own emulated block device. A request takes {CLOUD_DISK.latency_ms} ms, and requests run "
        f"concurrently, up to {CLOUD_DISK.operations_per_s:,} and {CLOUD_DISK.mib_per_s} MiB per second, as on a "
        "default cloud volume. The devices share the machine's CPUs with the servers.",
        _EXT4,
        tuple(Case(_SET, rate, CLOUD_DISK) for rate in (200, 2_000, None)),
    ),
    Part(
        "serial",
        "Serial disk with ext4",
        f"The same devices serve one request at a time, in {SERIAL_DISK.latency_ms} ms.",
        _EXT4,
        tuple(Case(_SET, rate, SERIAL_DISK) for rate in (200, 2_000, None)),
    ),
    Part(
        "xfs",
        "Cloud volume with XFS",
        f"The devices have the limits of the cloud volume above, and a request takes {FAST_CLOUD_DISK.latency_ms} ms.",
        replace(_EXT4, file_system="xfs"),
        tuple(Case(_SET, rate, FAST_CLOUD_DISK) for rate in (200, 2_000, None)),
    ),
    Part(
        "tls",
        "TLS",
        "Clients connect with TLS, without client certificates. Traffic between members is not encrypted. "
        "ZooKeeper uses Netty, which it requires for TLS, and its default TLS provider.",
        Setup((Case(_SET), Case(_MIXED)), jvm_warm_up_s=60, tls=True),
        (Case(_SET, 2_000), Case(_SET), Case(_MIXED)),
    ),
    Part(
        "wan",
        "Members in different regions",
        "A proxy delays all replication traffic between members, with an accuracy of about 1 ms in each "
        "direction. All clients connect to one member, without delay. RaftKeeper's election timeout is ten "
        "times the longest round trip, as [recommended](../operating/sizing.md#network-and-connections). "
        f"ZooKeeper's `globalOutstandingLimit` is {WAN_OUTSTANDING_LIMIT:,}, because the default throttles a follower.",
        Setup((Case(_SET),), jvm_warm_up_s=60, wan=True),
        tuple(
            Case(_SET, rate, rtt_ms=rtt_ms, member=member)
            for rtt_ms in ROUND_TRIPS_MS
            for rate in (200, 2_000)
            for member in ("leader", "follower")
        ),
        Timing(samples=3, warm_up_s=1.5, measured_s=10.0, drain_s=3.0),
    ),
)
"""All parts, in the order in which they run and appear on the page."""

SCENARIOS = {"behind": "Catching up", "idle": "Idle ensembles and sessions"}
"""The titles of the measurements that start their own servers, by name. They follow the parts."""

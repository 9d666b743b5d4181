"""Counters and histograms of the write path."""

from dataclasses import dataclass, field

from raftkeeper._engine import Histogram
from raftkeeper.raft import NO_MEMBER, MemberId
from raftkeeper.server.basics import limits
from raftkeeper.server.logs.logger import get_logger

log = get_logger(__name__)


class ElectionMetrics:
    """Counts elections, and measures how long this member was without a leader during each election."""

    def __init__(self) -> None:
        self.begun = 0
        self.times = Histogram.for_durations()
        self._leader = (NO_MEMBER, 0)
        self._since_us = 0

    def follow(self, leader: MemberId, term: int, now_us: int) -> None:
        """Record the current leader and term. `leader` may be this member or NO_MEMBER.

        A direct change from one leader to another also counts as an election.
        """
        before, self._leader = self._leader, (leader, term)
        if self._leader == before:
            return
        if not self._since_us:
            self.begun += 1
            self._since_us = now_us
        if leader != NO_MEMBER:
            self.times.add(now_us - self._since_us)
            self._since_us = 0


@dataclass(slots=True)
class DriverMetrics:
    """Write path statistics since the process started."""

    batches: int = 0
    replayed: int = 0
    """Number of committed entries that were queued before being applied, such as during replay at startup."""
    late_ticks: int = 0
    fsync: Histogram = field(default_factory=Histogram.for_durations)
    block: Histogram = field(default_factory=Histogram.for_durations)
    """Time from submitting a Ready to the log writer until it is durable."""
    apply: Histogram = field(default_factory=Histogram.for_durations)
    """Time to apply the committed entries of one Ready."""
    commit: Histogram = field(default_factory=Histogram.for_durations)
    """Time from proposing an entry to applying it, on the leader."""
    entry_bytes: Histogram = field(default_factory=lambda: Histogram(()))
    """Sizes of the entries that were applied as soon as they were committed, without being queued."""

    def count_fsyncs(self, durations_us: list[int]) -> None:
        """Record fsync durations, and log a warning for each slow one."""
        for fsync_us in durations_us:
            self.fsync.add(fsync_us)
            if fsync_us > limits.FSYNC_WARNING_MS * 1000:
                log.warning(
                    "log.fsync_slow",
                    duration_ms=fsync_us // 1000,
                    hint="check the disk and the CPU limit",
                )

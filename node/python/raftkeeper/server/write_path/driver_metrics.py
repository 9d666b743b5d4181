"""What the driver counts, for the admin views. Nothing is decided by it."""

from dataclasses import dataclass, field

from raftkeeper._engine import Histogram
from raftkeeper.raft import NO_MEMBER, MemberId
from raftkeeper.server import limits
from raftkeeper.server.logs import get_logger

__all__ = ["DriverMetrics", "ElectionMetrics", "Histogram"]

log = get_logger(__name__)


class ElectionMetrics:
    """Counts elections, and measures how long this member knew no leader in each."""

    def __init__(self) -> None:
        self.begun = 0
        self.times = Histogram.for_durations()
        self._leader = (NO_MEMBER, 0)
        self._since_us = 0

    def follow(self, leader: MemberId, term: int, now_us: int) -> None:
        """Tells the leader and term that this member follows now; the leader may be itself, or NO_MEMBER.

        A change of the leader counts as an election also when there was no time without one in between.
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
    """Since the start of the process."""

    batches: int = 0
    replayed: int = 0
    """Entries that had to wait before they were applied, as the log that is read at a start."""
    bytes_replayed: int = 0
    late_ticks: int = 0
    fsync: Histogram = field(default_factory=Histogram.for_durations)
    block: Histogram = field(default_factory=Histogram.for_durations)
    """From the moment at which the writer gets a Ready until it is durable."""
    apply: Histogram = field(default_factory=Histogram.for_durations)
    """All entries that a Ready has brought to be applied."""
    commit: Histogram = field(default_factory=Histogram.for_durations)
    """From a leader's proposal to the moment it is committed and applied."""
    entry_bytes: Histogram = field(default_factory=lambda: Histogram(()))
    """Of each entry that was applied at once."""

    @property
    def bytes_applied(self) -> int:
        """Of all entries."""
        return self.entry_bytes.total + self.bytes_replayed

    def count_fsyncs(self, durations_us: list[int]) -> None:
        """Takes the durations in; says which were too long."""
        for fsync_us in durations_us:
            self.fsync.add(fsync_us)
            if fsync_us > limits.FSYNC_WARNING_MS * 1000:
                log.warning("log.fsync_slow", duration_ms=fsync_us // 1000)

"""Decides whether this member's disk is persistently much slower than the other voters' disks.

Members exchange their mean fsync times. The comparison is relative, so uniformly slow disks cause no leadership
transfer. `leader_placement` acts on the result.

Followers run the check too. A former leader thus stays ineligible while its disk is slow, and neither its priority
nor the operator moves leadership back to it.
"""

from raftkeeper.raft import MemberId, RaftCore
from raftkeeper.raft.quorum import majority
from raftkeeper.server.basics import limits
from raftkeeper.server.interfaces import DiskReport, PeerLinks
from raftkeeper.server.logs.logger import get_logger

log = get_logger(__name__)


class DiskLatency:
    """Compares this member's mean fsync time with the other voters' once per interval.

    Intervals without an fsync are ignored.
    """

    def __init__(self, core: RaftCore, links: PeerLinks) -> None:
        self.is_slow = False
        self._core = core
        self._links = links
        self._reported_us: dict[MemberId, int] = {}
        self._total_us = 0
        self._count = 0
        self._due_us = 0
        self._contrary_intervals = 0
        """The number of consecutive measurement intervals whose result contradicts the current value of `is_slow`."""

    @property
    def _quorum_us(self) -> int | None:
        """The fsync time that a quorum without this member would achieve, or None if too few voters have reported."""
        voters = self._core.membership.voters
        times = sorted(
            fsync_us
            for member, fsync_us in self._reported_us.items()
            if member in voters and self._links.is_up(member)
        )
        needed = majority(len(voters))
        return times[needed - 1] if len(times) >= needed else None

    def record(self, durations_us: list[int]) -> None:
        """Add the durations of this member's latest fsyncs."""
        self._total_us += sum(durations_us)
        self._count += len(durations_us)

    def on_report(self, sender: MemberId, fsync_us: int) -> None:
        """Store another member's mean fsync time."""
        voters = self._core.membership.voters
        reported = self._reported_us | {sender: fsync_us}
        self._reported_us = {member: us for member, us in reported.items() if member in voters}

    def tick(self, now_us: int) -> None:
        """At the end of each interval, send this member's mean fsync time to its peers and compare it with theirs."""
        if now_us < self._due_us or not self._count:
            return
        self._due_us = now_us + limits.SLOW_DISK_INTERVAL_US
        own_us = self._total_us // self._count
        self._total_us = self._count = 0
        for member in sorted(self._core.members & self._core.membership.voters):
            self._links.send_control(member, DiskReport(own_us))
        self._compare(own_us)

    def _compare(self, own_us: int) -> None:
        quorum_us = self._quorum_us
        threshold_us = limits.SLOW_DISK_FACTOR * (quorum_us or 0) + limits.SLOW_DISK_MARGIN_US
        if self.is_slow:
            is_contrary, needed = own_us <= threshold_us // 2, limits.SLOW_DISK_RECOVERY_INTERVALS
        else:
            is_contrary = quorum_us is not None and own_us > threshold_us
            needed = limits.SLOW_DISK_INTERVALS
        self._contrary_intervals = self._contrary_intervals + 1 if is_contrary else 0
        if self._contrary_intervals < needed:
            return
        self.is_slow, self._contrary_intervals = not self.is_slow, 0
        if self.is_slow:
            effect = "this member avoids leadership; check its volume and its CPU limit"
            log.warning("storage.slow", fsync_us=own_us, quorum_fsync_us=quorum_us, effect=effect)
        else:
            log.info("storage.slow_ended", fsync_us=own_us, effect="this member may lead again")

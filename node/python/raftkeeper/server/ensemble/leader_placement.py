"""Automatic leadership transfers.

A leader transfers leadership to a preferred member, or away from itself when it is draining, is
shutting down, is replaying its log, or has a full or slow disk. The core chooses among eligible
members. Failed transfers are retried. A member that would give up leadership also campaigns last.
"""

from raftkeeper.protocol.member_reports import DRAINED, SLOW_DISK, UNLINKED, describe
from raftkeeper.raft import NO_MEMBER, NotLeader, RaftCore, Role, TransferRejected
from raftkeeper.server.basics import limits
from raftkeeper.server.basics.clock import Clock
from raftkeeper.server.interfaces import PeerLinks
from raftkeeper.server.logs.logger import get_logger

log = get_logger(__name__)


class LeaderPlacement:
    """Starts a leadership transfer when another member should be the leader. It checks four times a second."""

    def __init__(self, core: RaftCore, clock: Clock, links: PeerLinks) -> None:
        self.leaving = False
        """Whether the node is shutting down and should transfer leadership to any voter."""
        self.drained = False
        """Whether an administrator has drained this member and asked it to give up leadership."""
        self.ineligible = ""
        """Why this member should not be the leader, or '' if it is eligible. Updated on each tick."""
        self._core = core
        self._clock = clock
        self._links = links
        self._not_before_us = 0
        self._was_leader = False
        self._leader = (0, NO_MEMBER)
        self._leader_since_us = clock.now_us()

    @property
    def leader_age_ms(self) -> int:
        """The time since the leader or the term last changed, as observed by `tick`."""
        return (self._clock.now_us() - self._leader_since_us) // 1000

    @property
    def has_unseen_leader(self) -> bool:
        """Whether the leader or the term has changed since the last `tick`, so that `leader_age_ms` is out of date."""
        return self._leader != (self._core.term, self._core.leader_id)

    def tick(self, *, ineligible: str, slow_disk: bool = False, can_elect: bool = True) -> None:
        """Start a leadership transfer if one is due.

        Args:
            ineligible: Why this member must give up leadership immediately, such as a full disk; otherwise ''.
            slow_disk: Whether its disk is much slower than the other voters'. These transfers are rate-limited.
            can_elect: Whether a successor could get a quorum of votes. Only a shutdown ignores this.
        """
        stops = "it is shutting down" if self.leaving else ""
        urgent = ineligible or stops or (DRAINED if self.drained else "")
        self.ineligible = urgent or (SLOW_DISK if slow_disk else "")
        self._core.campaigns_last = bool(self.ineligible)
        leader = (self._core.term, self._core.leader_id)
        if leader != self._leader:
            self._leader, self._leader_since_us = leader, self._clock.now_us()
        leads = self._core.role is Role.LEADER
        if leads and not self._was_leader:
            self._pause()
        self._was_leader = leads
        if not leads or self._core.transferee != NO_MEMBER:
            return
        if self.leaving:
            self._move(NO_MEMBER, self.ineligible)
        elif not can_elect:
            # A leader that cannot commit still grants leases, so clients keep their connections and their reads.
            return
        elif urgent:
            # Writes are blocked while a leadership transfer is in progress, even if it eventually fails. Start one
            # only if another member is ready to take over.
            successor = self._core.find_transferee()
            if successor == NO_MEMBER and ineligible:
                # A successor that cuts one voter off is better than a leader that cannot serve.
                successor = self._core.find_transferee(despite=UNLINKED)
            if successor != NO_MEMBER:
                self._move(successor, self.ineligible)
        elif self._clock.now_us() >= self._not_before_us:
            preferred = self._core.find_transferee() if slow_disk else self._core.preferred_leader
            # A member that prefers other zones, as halfway through a rolling change, would hand leadership back.
            if preferred != NO_MEMBER and (slow_disk or self._links.prefers_same_zones(preferred)):
                self._move(preferred, self.ineligible or "it is preferred")
                self._pause()

    def report(self, fault: str, *, draining: bool) -> str:
        """Return the most serious reason why this member should not become the leader, or ''.

        The leader also judges a member's health by it, so a drain or a slow disk must not hide a `fault`.
        """
        if self.ineligible not in {"", DRAINED, SLOW_DISK}:
            return self.ineligible
        return fault or (DRAINED if draining else self.ineligible)

    def _move(self, to: int, reason: str) -> None:
        try:
            self._core.transfer(to)
        except (NotLeader, TransferRejected) as error:
            log.debug("leadership.transfer_skipped", reason=str(error))
        else:
            log.info("leadership.transfer", to=self._core.transferee, reason=describe(reason))

    def _pause(self) -> None:
        self._not_before_us = self._clock.now_us() + int(limits.TRANSFER_PAUSE_S * 1_000_000)

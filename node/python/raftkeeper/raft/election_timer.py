"""When a member campaigns, and who is preferred. No clock, no randomness.

Ticks and timeouts come in: the driver draws each timeout at random, so that members do not all campaign at
the same time.

Priority never decides a vote: a member of lower priority only waits a little longer before it campaigns,
and only once. So an ensemble whose preferred members are away elects another one all the same.

The configured timeout is a minimum. When timeouts end several terms in quick succession, it is too short for this
network or CPU, and `Backoff` multiplies it until a leader lasts. See ADR 14.
"""

from collections.abc import Iterable

from raftkeeper.raft.membership import Member, Membership
from raftkeeper.raft.messages import MemberId, Role

STAGGER_TICKS = 2
"""Between the campaigns of two followers that saw the leader's connection break at the same moment: time
for the first to ask and to be answered."""

ELECTION_PARTS = 5
"""The shortest election timeout has so many parts, and one of them is left for the election itself. So a silent
leader has a successor within two such timeouts."""

PRIORITY_DELAY_PARTS = 4
"""A member waits a quarter of the shortest election timeout longer for each rank of preference
above its own, and for two of them at most: more would cost more than a transfer later."""

BACKOFF_FREE_TERMS = 2
"""Timed-out terms that cause no backoff: a failed leader followed by a split vote is normal on healthy machines."""

BACKOFF_FACTOR_MAX = 32
"""Limits every adaptive timeout, as a multiple of the configured election timeout: 8 seconds by default."""

BACKOFF_DECAY_TIMEOUTS = 8
"""The backoff halves each time a leader lasts for this many current election timeouts."""


class Backoff:
    """The multiplier of the election timeout.

    A term counts only if this member timed out in it and a new term followed. Leadership transfers, closed connections
    and the repeated pre-votes of a partitioned member therefore do not slow down the next failover.
    """

    __slots__ = ("_failed_terms", "_stable_ticks", "timed_out")

    def __init__(self) -> None:
        self.timed_out = False
        self._failed_terms = 0
        self._stable_ticks = 0

    @property
    def factor(self) -> int:
        return 1 << max(0, self._failed_terms - BACKOFF_FREE_TERMS)

    def on_new_term(self) -> None:
        if self.timed_out:
            self.timed_out, self._stable_ticks = False, 0
            if self.factor < BACKOFF_FACTOR_MAX:
                self._failed_terms += 1

    def tick_with_leader(self, election_ticks: int) -> None:
        """Count a tick with a known leader. `election_ticks` is the current timeout, including the backoff."""
        self.timed_out = False
        self._stable_ticks += 1
        if self._failed_terms and self._stable_ticks >= BACKOFF_DECAY_TIMEOUTS * election_ticks:
            self._failed_terms -= 1
            self._stable_ticks = 0


class ElectionTimer:
    """Ticks since the last sign of a leader, or since this member began to campaign."""

    __slots__ = (
        "_backoff",
        "_is_shortened",
        "_member_id",
        "attempts",
        "elapsed_ticks",
        "timeout_ticks",
    )

    def __init__(self, member_id: MemberId, timeout_ticks: int, backoff: Backoff) -> None:
        self._member_id = member_id
        self._backoff = backoff
        self._is_shortened = False
        """`campaign_within` advanced the timer, so its expiry does not mean that the timeout is too short."""
        self.elapsed_ticks = 0
        self.timeout_ticks = timeout_ticks
        self.attempts = 0
        """Campaigns since this member last heard from a leader. After the first it waits for no preferred member."""

    def tick(self, role: Role, membership: Membership, priority_delay_ticks: int = 0) -> bool:
        """One tick went by without a leader. Returns whether it is time to campaign.

        A sole voter has nobody to wait for, so as a follower it campaigns at once. As a candidate it only waits for
        its own disk. If it campaigned again after each timeout, it would never win on a slow disk.
        """
        self.elapsed_ticks += 1
        if membership.is_sole_voter(self._member_id):
            return role is Role.FOLLOWER
        wait_ticks = self.timeout_ticks + (0 if self.attempts else priority_delay_ticks)
        if self.elapsed_ticks == 1:
            self._is_shortened = False  # the timer was restarted
        is_expired = self.elapsed_ticks >= wait_ticks * self._backoff.factor
        if is_expired and not self._is_shortened:
            self._backoff.timed_out = True
        return is_expired

    def hear_leader(self) -> None:
        """The leader lives: the timeout begins anew."""
        self.elapsed_ticks = 0
        self.attempts = 0

    def restart(self) -> None:
        """Somebody else may well win: the timeout begins anew."""
        self.elapsed_ticks = 0

    def begin_campaign(self) -> None:
        """The timeout begins anew, this time for the own election."""
        self.elapsed_ticks = 0
        self.attempts += 1

    def campaign_within(self, ticks: int) -> None:
        """The leader is gone for sure: there is no point in waiting for it to be silent."""
        timeout_ticks = self.timeout_ticks * self._backoff.factor
        self.elapsed_ticks = max(self.elapsed_ticks, timeout_ticks - ticks)
        self._is_shortened = True
        self.attempts = max(self.attempts, 1)


def longest_timeout_ticks(election_ticks: int) -> int:
    """Up to where the driver draws an election timeout; `election_ticks` is the shortest."""
    return 2 * election_ticks - max(1, election_ticks // ELECTION_PARTS)


def decide_preference(member: Member, zones: Iterable[str]) -> tuple[bool, int]:
    """Greater is more preferred: a member of a preferred zone before all others, then by priority."""
    return (member.zone in zones, member.priority)


def decide_priority_delay_ticks(
    member_id: MemberId, membership: Membership, zones: Iterable[str], election_ticks: int
) -> int:
    """How much longer than its timeout this member waits, once, for more preferred ones."""
    own = membership.member(member_id)
    if own is None:
        return 0
    level = decide_preference(own, zones)
    better = {decide_preference(member, zones) for member in _voters(membership)}
    rank = sum(other > level for other in better)
    return min(rank, 2) * (election_ticks // PRIORITY_DELAY_PARTS)


def decide_campaign_order(
    membership: Membership, zones: Iterable[str], without: MemberId
) -> tuple[MemberId, ...]:
    """Who campaigns first, second, … when the leader `without` is known to be gone."""
    candidates = [member for member in _voters(membership) if member.id != without]
    preferred_first = sorted(
        candidates, key=lambda member: (decide_preference(member, zones), -member.id), reverse=True
    )
    return tuple(member.id for member in preferred_first)


def _voters(membership: Membership) -> list[Member]:
    return [member for member in membership.members if membership.may_vote(member.id)]

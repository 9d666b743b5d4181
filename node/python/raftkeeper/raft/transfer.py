"""Transfer of leadership without an election timeout (thesis 3.10): the leader stops taking writes, waits
until the transferee has caught up, and tells it to campaign.

A transfer ends with the end of this leadership, or it is aborted after `CommitLatency.catch_up_ticks` and the
leader goes on as before. Preference (zones, priorities) is acted on here and not in elections.
"""

from collections.abc import Iterator, Mapping

from raftkeeper.raft.election_timer import decide_preference
from raftkeeper.raft.errors import TransferRefused
from raftkeeper.raft.membership import Member
from raftkeeper.raft.messages import NO_MEMBER, MemberId, TimeoutNow
from raftkeeper.raft.progress import REPLICATE, CommitLatency, Progress
from raftkeeper.raft.state import RaftState


class Transfer:
    """To whom this leadership goes, and who could take it."""

    __slots__ = ("_followers", "_latency", "_state", "_ticks", "to")

    def __init__(
        self, state: RaftState, followers: Mapping[MemberId, Progress], latency: CommitLatency
    ) -> None:
        self._latency = latency
        self._state = state
        self._followers = followers
        self._ticks = 0
        self.to: MemberId = NO_MEMBER
        """NO_MEMBER: no transfer is under way."""

    def begin(self, to: MemberId) -> None:
        """From now on nothing is proposed. `NO_MEMBER`: to the best of those that can take over."""
        to = to or self._find_best()
        if to == NO_MEMBER:
            raise TransferRefused("no other voter is in contact")
        if to == self._state.config.member_id or to not in self._state.membership.voters:
            raise TransferRefused(f"member {to} is not another voter")
        if self.to not in (NO_MEMBER, to):
            raise TransferRefused(f"leadership is on its way to member {self.to}")
        if self.to == NO_MEMBER:
            self.to, self._ticks = to, 0
            self._state.allow_proposals(allowed=False)
            self.send_timeout_now()

    def send_timeout_now(self) -> None:
        """Tells the transferee to campaign once it has every entry. Sent again with each tick, because it may
        get lost; a transferee that campaigns already is in a newer term and ignores it.
        """
        state, progress = self._state, self._followers.get(self.to)
        if progress is not None and progress.match_index == state.log.last_index:
            state.messages.append(TimeoutNow(state.config.member_id, self.to, state.term))

    def tick(self) -> None:
        """Abort the transfer if the transferee does not catch up in time: writes are blocked meanwhile."""
        if self.to == NO_MEMBER:
            return
        self._ticks += 1
        if self._ticks >= self._latency.catch_up_ticks:
            self.to = NO_MEMBER
            self._state.allow_proposals(allowed=True)
        else:
            self.send_timeout_now()

    def find_preferred(self) -> MemberId:
        """A voter that is preferred to this leader and could take over at once, or NO_MEMBER."""
        membership, zones = self._state.membership, self._state.config.preferred_zones
        own = membership.member(self._state.config.member_id)
        other = membership.member(self.find_transferee())
        if own is None or other is None:
            return NO_MEMBER
        is_preferred = decide_preference(other, zones) > decide_preference(own, zones)
        return other.id if is_preferred else NO_MEMBER

    def find_transferee(self) -> MemberId:
        """The most preferred of those that are eligible and have caught up, or NO_MEMBER. While a leader waits
        for a member to catch up it takes no writes, so one that lacks entries is left out.
        """
        config = self._state.config
        able = [
            (decide_preference(member, config.preferred_zones), progress.match_index, -member.id)
            for member, progress in self._in_contact()
            if progress.is_caught_up(self._latency.catch_up_ticks) and not progress.ineligible
        ]
        return -max(able)[2] if able else NO_MEMBER

    def _find_best(self) -> MemberId:
        """If nobody is known to have caught up, as under a new leader: the member that lacks the least."""
        zones = self._state.config.preferred_zones
        able = [
            (
                progress.match_index,
                not progress.ineligible,
                decide_preference(member, zones),
                -member.id,
            )
            for member, progress in self._in_contact()
        ]
        return self.find_transferee() or (-max(able)[3] if able else NO_MEMBER)

    def _in_contact(self) -> Iterator[tuple[Member, Progress]]:
        """The other voters that answer and take entries."""
        membership = self._state.membership
        for member in membership.members:
            progress = self._followers.get(member.id)
            if progress is None or member.id not in membership.voters:
                continue
            is_active = progress.ticks_silent <= self._state.election_ticks
            if is_active and progress.state is REPLICATE:
                yield member, progress

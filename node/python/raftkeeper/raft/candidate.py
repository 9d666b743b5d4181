"""One election that this member has begun: whom it asks, and what they have said.

Why a member asks twice: the pre-vote
-------------------------------------
The problem: member 3 is cut off from members 1 and 2. It hears no leader, so it campaigns. Nobody answers, so it
campaigns again after each timeout, and each campaign begins a new term. When the connection is back, member 3 is many
terms ahead. In Raft every member takes over a newer term, so the healthy leader steps down. Nobody can write until
another election is over.

The first simple way: members ignore a request for votes while they hear their leader. `Elections` does that too, but it
is not enough. Member 3 refuses the messages of the leader, because their term is older than its own. Its refusal tells
the leader the newer term, and the leader steps down all the same.

The second simple way: member 3 goes back to the older term. That is not safe. It has voted in the newer terms, and a
member that forgets a vote can vote twice in one term.

So a term must not begin before the election can be won. A member first asks whether the others *would* vote for it.
This pre-vote changes nobody's term, and promises nothing. A member that hears its leader says no.

    FOLLOWER ──timeout──► PRE_CANDIDATE ──a majority would vote for it──► CANDIDATE ──a majority has voted──► LEADER
     term 7                   term 7                                        term 8                            term 8

When a leader hands its leadership over, there is no pre-vote: the others still hear that leader and would say no.

Source: Raft's thesis, section 9.6. `tests/scenarios/scenarios/pre_vote_partition.txt` shows it. What follows from the
result of an election is decided in elections.py.
"""

from raftkeeper.raft.messages import MemberId, PreVoteRequest, Role, VoteRequest
from raftkeeper.raft.quorum import VoteResult, decide_vote
from raftkeeper.raft.state import RaftState


class Candidate:
    """At the start no vote counts. The member's own vote counts once it is durable."""

    __slots__ = ("_forced", "_state", "_votes", "age_ticks")

    def __init__(self, state: RaftState, *, forced: bool = False) -> None:
        self._state = state
        self._votes: dict[MemberId, bool] = {}
        self.age_ticks = 0
        self._forced = forced
        """The leader itself has asked for this election."""

    @property
    def has_own_vote(self) -> bool:
        return self._state.config.member_id in self._votes

    def count_vote(self, member: MemberId, *, granted: bool) -> VoteResult:
        """Only the first answer of each member counts."""
        self._votes.setdefault(member, granted)
        return decide_vote(self._state.membership, self._votes)

    def ask_for_votes(self) -> None:
        """Asks the voters that have not answered. Asks again with every tick, since any message may be lost.

        A candidate asks only when its whole log is durable. The others vote for it because of its last entry.
        Suppose that this entry and the candidate's own vote are not durable yet, and the process crashes. Then
        both are forgotten. The member starts again and campaigns in the same term. Now it would count votes that
        were given for an entry which it does not have.

        This costs no time. The own vote is written behind those entries on the same disk, and the election cannot
        be won before that vote is durable. A pre-vote does not wait, because it promises nothing.
        """
        state, log = self._state, self._state.log
        me, is_pre_vote = state.config.member_id, state.role is Role.PRE_CANDIDATE
        if not (is_pre_vote or state.is_log_durable):
            return  # `RaftCore.persisted` asks as soon as the log is durable
        voters = state.membership.voters | state.membership.outgoing
        for member in sorted(voters - self._votes.keys() - {me}):
            state.messages.append(
                PreVoteRequest(me, member, state.term + 1, log.last_index, log.last_term)
                if is_pre_vote
                else VoteRequest(
                    me, member, state.term, log.last_index, log.last_term, self._forced
                )
            )

"""An exhaustive, bounded model check of commit offers (docs/design/consensus.md#commit-offers).

The model is Raft with separate volatile and durable logs, joint consensus, crashes and truncated
logs. It shares no code with the Raft core, which the simulator checks.

The model has no message queues. Instead, it keeps one record per term of the leader's appends and offers and the
followers' acknowledgements. A member may act on that record at any later time, or never. This covers lost, delayed,
duplicated and reordered messages. To keep the state space small:

- An election is one step. It makes the voters' logs durable, as persisting a vote does.
- A leader offers everything that it may, and a follower commits everything that it may. Doing less
  cannot violate an invariant that doing more satisfies.
- A conflicting entry leaves the disk as soon as it is truncated.

To check larger bounds than the tests do, run `python -m tests.model.commit_offers` in `node`.
"""

import sys
from collections import deque
from collections.abc import Iterable, Iterator
from enum import Enum
from typing import NamedTuple

Voters = tuple[frozenset[int], ...]
"""A membership: one set of voters, or the incoming and the outgoing set of a joint membership."""


class Flaw(Enum):
    """A deliberate violation of one commit offer condition. The value is the condition's number.

    See docs/design/consensus.md#commit-offers.
    """

    NOT_DURABLE_ON_LEADER = "1"
    ANY_FOLLOWER_IS_A_PARTNER = "2"
    OFFER_BEFORE_FIRST_COMMIT = "3a"
    PARTNERS_KEPT_DURING_CHANGE = "3b"
    OFFER_KEPT_IN_LATER_TERM = "4"
    LOG_NOT_MATCHED = "5"
    NOT_DURABLE_ON_FOLLOWER = "6"
    READ_IGNORES_OFFERS = "7"
    READ_GRANTED_BEFORE_COMMIT = "8"


class Bounds(NamedTuple):
    """The limits of a model check: the size of the ensemble and the number of terms, writes and faults.

    Members are numbered from 0. A member that is not in `voters` is a learner.
    """

    members: int
    voters: tuple[int, ...]
    terms: int
    writes: int
    new_voters: tuple[int, ...] = ()
    """The voters after a membership change, which any leader may start. If empty, the membership never changes."""
    truncations: int = 0
    """How many times a disk may lose its last durable entry."""


class Entry(NamedTuple):
    term: int
    voters: Voters = ()
    """The new membership, or () if the entry does not change it."""


Log = tuple[Entry, ...]


class Member(NamedTuple):
    term: int = 0
    log: Log = ()
    durable: int = 0
    leads: bool = False
    lost_tail: tuple[int, int] = (0, 0)
    """The term and index at which the log ended before the disk lost its last entry."""


class Term(NamedTuple):
    """The log, acknowledgements and commit offers of one term's leader.

    `acknowledged` and `offered` hold one log index per member.
    """

    log: Log
    acknowledged: tuple[int, ...]
    offered: tuple[int, ...]
    commit: int = 0
    """The leader's commit index, or 0 until it has committed an entry of this term."""


class State(NamedTuple):
    members: tuple[Member, ...]
    terms: tuple[Term, ...]
    """The record of each term, starting with term 1."""
    writes: int = 0
    truncations: int = 0
    committed: Log = ()
    """The longest log that any member has committed."""
    granted: int = 0
    """The highest read index that any leader could have returned for a linearizable read."""


class Result(NamedTuple):
    """The result of a model check: the number of states explored, and any violation with its shortest trace."""

    states: int
    follower_first_states: int
    """The number of states in which a follower has committed more than any leader."""
    violation: str = ""
    trace: tuple[str, ...] = ()


class Violation(Exception):
    """An invariant does not hold."""


def put[T](values: tuple[T, ...], position: int, value: T) -> tuple[T, ...]:
    """Return a copy of `values` with `value` at `position`."""
    return (*values[:position], value, *values[position + 1 :])


def is_quorum(voters: Voters, members: Iterable[int]) -> bool:
    present = frozenset(members)
    return all(2 * len(half & present) > len(half) for half in voters)


def last_position(log: Log) -> tuple[int, int]:
    """Return the term and index of the last entry."""
    return (log[-1].term if log else 0, len(log))


class Model:
    """The state transitions and invariants of the model. An optional `Flaw` breaks one of its rules."""

    def __init__(self, bounds: Bounds, flaw: Flaw | None = None) -> None:
        self._bounds = bounds
        self._flaw = flaw
        self._ids = range(bounds.members)
        self._initial_voters: Voters = (frozenset(bounds.voters),)

    def check(self) -> Result:
        """Search all reachable states breadth first, and stop at the first violation."""
        empty = State((Member(),) * self._bounds.members, ())
        start = self._elect(empty, 0, self._bounds.voters)
        parents: dict[State, tuple[State, str] | None] = {start: None}
        queue, follower_first = deque([start]), 0
        while queue:
            state = queue.popleft()
            follower_first += len(state.committed) > max(term.commit for term in state.terms)
            for action, changed in self._steps(state):
                try:
                    after = self._grant_reads(self._commit_offers(self._send_offers(changed)))
                    if after not in parents:
                        self._check_elections(after)
                        parents[after] = (state, action)
                        queue.append(after)
                except Violation as violation:
                    trace = [action]
                    while step := parents[state]:
                        state = step[0]
                        trace.append(step[1])
                    return Result(len(parents), follower_first, str(violation), (*trace[::-1],))
        return Result(len(parents), follower_first)

    # Standard Raft transitions

    def _steps(self, state: State) -> Iterator[tuple[str, State]]:
        """Yield each possible action and the state that it leads to."""
        for me, member in enumerate(state.members):
            yield from self._disk_steps(state, me)
            if member.leads:
                yield from self._leader_steps(state, me)
            yield from self._follower_steps(state, me)
            if len(state.terms) < self._bounds.terms:
                for voters in self._winning_quorums(state, me):
                    yield f"{me} is elected by {voters}", self._elect(state, me, voters)

    def _disk_steps(self, state: State, me: int) -> Iterator[tuple[str, State]]:
        member = state.members[me]
        log, durable = member.log, member.durable
        if durable < len(log):
            after = self._update(state, me, member._replace(durable=durable + 1))
            yield f"{me} persists entry {durable + 1}", after
            after = self._update(state, me, member._replace(log=log[:durable], leads=False))
            yield f"{me} crashes", after
        elif log and state.truncations < self._bounds.truncations:
            lost_tail = max(member.lost_tail, last_position(log))
            truncated = Member(member.term + 1, log[:-1], durable - 1, lost_tail=lost_tail)
            after = self._update(state, me, truncated)
            yield f"{me} loses entry {durable}", after._replace(truncations=state.truncations + 1)

    def _leader_steps(self, state: State, me: int) -> Iterator[tuple[str, State]]:
        number, log = state.members[me].term, state.members[me].log
        term = state.terms[number - 1]
        voters, config_index = self._membership(log)
        if state.writes < self._bounds.writes:
            after = self._append(state, me, Entry(number))
            yield f"{me} appends a write", after._replace(writes=state.writes + 1)
        if self._bounds.new_voters and term.commit >= max(config_index, 1):
            target = frozenset(self._bounds.new_voters)
            if voters != (target,):
                following = (target,) if len(voters) == 2 else (target, *voters)
                after = self._append(state, me, Entry(number, following))
                yield f"{me} appends membership {[sorted(half) for half in following]}", after
        for index in range(term.commit + 1, len(log) + 1):
            holders = (other for other in self._ids if term.acknowledged[other] >= index)
            if log[index - 1].term == number and is_quorum(voters, holders):
                terms = put(state.terms, number - 1, term._replace(commit=index))
                yield f"{me} commits entry {index}", state._replace(terms=terms)

    def _follower_steps(self, state: State, me: int) -> Iterator[tuple[str, State]]:
        member = state.members[me]
        for number, term in enumerate(state.terms, 1):
            if number > member.term:
                after = self._update(state, me, member._replace(term=number, leads=False))
                yield f"{me} enters term {number}", after
            elif number == member.term and member.log[: len(term.log)] != term.log:
                shared = 0
                while member.log[shared : shared + 1] == term.log[shared : shared + 1]:
                    shared += 1
                longer = member._replace(
                    log=term.log[: shared + 1], durable=min(member.durable, shared)
                )
                yield f"{me} receives entry {shared + 1}", self._update(state, me, longer)

    def _winning_quorums(self, state: State, candidate: int) -> Iterator[tuple[int, ...]]:
        """Yield each minimal set of members, including the candidate, whose votes would elect it."""
        if not self._can_win(state, candidate):
            return
        willing = [other for other in self._supporters(state, candidate) if other != candidate]
        voters, _ = self._membership(state.members[candidate].log)
        for mask in range(1 << len(willing)):
            others = [other for bit, other in enumerate(willing) if mask >> bit & 1]
            chosen = {candidate, *others}
            is_minimal = not any(is_quorum(voters, chosen - {other}) for other in others)
            if is_minimal and is_quorum(voters, chosen):
                yield tuple(sorted(chosen))

    def _supporters(self, state: State, candidate: int) -> list[int]:
        """Return the members that consider the candidate's log up to date."""
        position = last_position(state.members[candidate].log)
        return [
            other
            for other, member in enumerate(state.members)
            if position >= last_position(member.log) and position >= member.lost_tail
        ]

    def _can_win(self, state: State, candidate: int) -> bool:
        supporters = self._supporters(state, candidate)
        voters, _ = self._membership(state.members[candidate].log)
        return candidate in supporters and is_quorum(voters, supporters)

    def _elect(self, state: State, candidate: int, voters: tuple[int, ...]) -> State:
        number, zeros = len(state.terms) + 1, (0,) * self._bounds.members
        members = tuple(
            member._replace(term=number, durable=len(member.log), leads=me == candidate)
            if me in voters
            else member
            for me, member in enumerate(state.members)
        )
        state = state._replace(members=members, terms=(*state.terms, Term((), zeros, zeros)))
        return self._append(state, candidate, Entry(number))

    def _append(self, state: State, leader: int, entry: Entry) -> State:
        member = state.members[leader]
        log = (*member.log, entry)
        terms = put(state.terms, entry.term - 1, state.terms[entry.term - 1]._replace(log=log))
        return self._update(state._replace(terms=terms), leader, member._replace(log=log))

    def _update(self, state: State, me: int, member: Member) -> State:
        """Return the state with member `me` updated.

        If the member's last durable entry is from its current term, also record that it has acknowledged the entry.
        """
        terms = state.terms
        if member.durable and member.log[member.durable - 1].term == member.term:
            term = terms[member.term - 1]
            acknowledged = put(term.acknowledged, me, member.durable)
            terms = put(terms, member.term - 1, term._replace(acknowledged=acknowledged))
        return state._replace(members=put(state.members, me, member), terms=terms)

    def _membership(self, log: Log) -> tuple[Voters, int]:
        """Return the latest membership in a log, and its index."""
        for index in range(len(log), 0, -1):
            if log[index - 1].voters:
                return log[index - 1].voters, index
        return self._initial_voters, 0

    # Rules for sending and using commit offers

    def _send_offers(self, state: State) -> State:
        """Make each leader send the highest commit offers allowed by conditions 1 to 3."""
        flaw = self._flaw
        for me, leader in enumerate(state.members):
            if not leader.leads:
                continue
            term = state.terms[leader.term - 1]
            voters, config_index = self._membership(leader.log)
            is_stable = len(voters) == 1 and term.commit >= config_index
            if flaw is Flaw.PARTNERS_KEPT_DURING_CHANGE and not is_stable:
                voters, is_stable = self._initial_voters, True
            may_offer = is_stable and (term.commit > 0 or flaw is Flaw.OFFER_BEFORE_FIRST_COMMIT)
            index = len(leader.log) if flaw is Flaw.NOT_DURABLE_ON_LEADER else leader.durable
            offered = []
            for other, before in enumerate(term.offered):
                is_partner = flaw is Flaw.ANY_FOLLOWER_IS_A_PARTNER or is_quorum(
                    voters, (me, other)
                )
                offer = index if may_offer and is_partner else 0
                offered.append(0 if other == me else max(before, term.commit, offer))
            if tuple(offered) != term.offered:
                term = term._replace(offered=tuple(offered))
                state = state._replace(terms=put(state.terms, leader.term - 1, term))
        return state

    def _commit_offers(self, state: State) -> State:
        """Make each follower commit as far as conditions 4 to 6 allow.

        Raise `Violation` if two members commit different entries at the same index.
        """
        flaw = self._flaw
        logs = [term.log[: term.commit] for term in state.terms]
        for me, member in enumerate(state.members):
            first = 0 if flaw is Flaw.OFFER_KEPT_IN_LATER_TERM else max(member.term - 1, 0)
            offer = max((term.offered[me] for term in state.terms[first : member.term]), default=0)
            held = len(member.log) if flaw is Flaw.NOT_DURABLE_ON_FOLLOWER else member.durable
            if last_position(member.log)[0] == member.term or flaw is Flaw.LOG_NOT_MATCHED:
                logs.append(member.log[: min(offer, held)])
        committed = max(state.committed, *logs, key=len)
        if any(committed[: len(log)] != log for log in (state.committed, *logs)):
            raise Violation("two different entries are committed at one index")
        return state if committed is state.committed else state._replace(committed=committed)

    def _grant_reads(self, state: State) -> State:
        """Check that linearizable reads see every committed entry (conditions 7 and 8).

        Only leaders that a quorum still recognizes can serve reads.
        """
        for leader in state.members:
            if not leader.leads or not (term := state.terms[leader.term - 1]).commit:
                continue
            confirming = (
                me for me, member in enumerate(state.members) if member.term <= leader.term
            )
            if not is_quorum(self._membership(leader.log)[0], confirming):
                continue
            offered = 0 if self._flaw is Flaw.READ_IGNORES_OFFERS else max(term.offered)
            read_index = max(term.commit, offered)
            if read_index < len(state.committed):
                raise Violation("a read misses a committed entry")
            may_grant = read_index <= term.commit or self._flaw is Flaw.READ_GRANTED_BEFORE_COMMIT
            if may_grant and read_index > state.granted:
                state = state._replace(granted=read_index)
        return state

    def _check_elections(self, state: State) -> None:
        """Check that no member could win the next election while lacking a committed entry.

        The winner's log must also reach the index of every granted read. This check ignores the limit on the number
        of terms.
        """
        for me, member in enumerate(state.members):
            lacks_entry = member.log[: len(state.committed)] != state.committed
            # A granted read waits until the log reaches its index. If this member is elected and no writes follow,
            # its log grows by only one entry: the one that every new leader appends.
            strands_read = len(member.log) + 1 < state.granted
            if (lacks_entry or strands_read) and self._can_win(state, me):
                raise Violation(
                    "a member that lacks a committed entry can be elected"
                    if lacks_entry
                    else "a granted read can wait forever"
                )


THREE = (0, 1, 2)
LARGE_BOUNDS = (
    Bounds(4, THREE, terms=1, writes=1, new_voters=(0, 1, 3)),
    Bounds(5, (0, 1, 2, 3, 4), terms=1, writes=2),
    Bounds(3, THREE, terms=3, writes=0),
    Bounds(3, THREE, terms=2, writes=2),
    Bounds(3, THREE, terms=2, writes=1, truncations=1),
    Bounds(3, (0, 1), terms=2, writes=1, new_voters=THREE),
)


def main() -> int:
    for bounds in LARGE_BOUNDS:
        result = Model(bounds).check()
        print(f"{bounds}: {result.states:,} states, {result.violation or 'safe'}", flush=True)
        if result.violation:
            print("\n".join(result.trace))
            return 1
    return 0


if __name__ == "__main__":
    sys.exit(main())

"""The breadth-first search over the states of an ensemble.

A state consists of the members, what the checkers remember, the counts of bounded events, and the network. The network
is the set of messages that have been sent. Any of them may be delivered next, and stays in the set, which covers delay,
reordering and duplication. A run that never delivers a message has lost it.

More messages in flight allow more runs, and prevent none. Two reductions follow from that, and neither hides a state of
the members:

1.  A state is skipped if an earlier one differs only by having more messages in flight.
2.  A step that only makes a member send something, such as the delivery of a heartbeat, happens at once. It does not
    count toward the length of a run.

A third reduction rests on an assumption: a message of an earlier term that its receiver ignores is dropped for good.
`Bounds.forgets` turns it off, and the search `re-election` checks the assumption.
"""

import gc
import time
from collections.abc import Iterator
from dataclasses import dataclass
from typing import NamedTuple

from harness.explorer.bounds import Bounds, Goal
from harness.explorer.checks import Histories, History, Standing, check_next_election
from harness.explorer.members import Member, Members, Move
from harness.explorer.steps import Spent
from harness.sim.failure import SimFailure

STATES_MAX = 3_000_000
"""The default limit of a search. A state takes up to 2 kB, with its share of the caches."""


class State(NamedTuple):
    members: tuple[Member, ...]
    history: History
    spent: Spent
    network: int
    parent: State | None = None
    move: Move | None = None
    """The move that leads here from `parent`."""


@dataclass(frozen=True, slots=True)
class Result:
    """The outcome of a search."""

    is_complete: bool
    """Whether every state within the bounds was visited."""
    states: int
    depth: int
    """The number of steps up to which every run is safe."""
    reached: frozenset[Goal]
    cpu_s: float
    failure: SimFailure | None
    moves: tuple[Move, ...]
    """A shortest run that ends in `failure`."""


class Search:
    """One search within the given bounds."""

    def __init__(self, bounds: Bounds) -> None:
        self._reached: set[Goal] = set()
        self._histories = Histories(self._reached)
        self._members = Members(bounds, self._histories, self._reached)
        self._networks: dict[tuple[tuple[Member, ...], History, Spent], list[int]] = {}
        """The largest sets of messages with which each combination of the other parts of a state was reached."""
        self._safe: set[tuple[tuple[int, int], tuple[Standing, ...]]] = set()
        """The arguments with which `check_next_election` has passed."""

    def run(self, states_max: int = STATES_MAX) -> Result:
        """Visit every state within the bounds. Stop at a violation, or after the depth that exceeds `states_max`."""
        began_s = time.process_time()
        states, depth, failure, moves = 1, 0, None, []
        # The states stay alive until the end, so collecting garbage would only take time.
        gc.disable()
        try:
            level = [self._first_state()]
            while level and states <= states_max:
                found = [new for state in level for new in self._expand(state)]
                # A later state of the same depth may have had more messages in flight.
                level = [state for state in found if state.network in self._networks[state[:3]]]
                states += len(level)
                depth += bool(level)
        except _Violation as violation:
            failure, moves = violation.failure, [*_moves_to(violation.state), violation.move]
        finally:
            gc.enable()
        return Result(
            is_complete=failure is None and not level,
            states=states,
            depth=depth,
            reached=frozenset(self._reached),
            cpu_s=time.process_time() - began_s,
            failure=failure,
            moves=tuple(moves),
        )

    def list_visited(self) -> set[tuple[Member, ...]]:
        """Return the combinations of members that the search has visited."""
        return {members for members, _, _ in self._networks}

    def _first_state(self) -> State:
        members, network, reports = self._members.set_up()
        history = self._histories.after(self._histories.empty, reports)
        self._reached.clear()  # To the checkers, the setup is one step in which every member commits.
        first = self._settle(State(tuple(members), history, Spent(), network))
        self._networks[first[:3]] = [first.network]
        return first

    def _expand(self, state: State) -> Iterator[State]:
        """Yield the states that follow `state` by one step, and are new."""
        for move, spent in self._list_moves(state):
            after = self._apply(state, move, spent)
            if self._is_known(after):
                continue
            after = self._settle(after)
            if self._is_known(after):
                continue
            self._check(state, move, after)
            key, network = after[:3], after.network
            others = self._networks.get(key, ())
            self._networks[key] = [network, *(other for other in others if other & ~network)]
            yield after

    def _list_moves(self, state: State) -> Iterator[tuple[Move, Spent]]:
        for member in state.members:
            yield from self._members.own_moves(member, state.spent)
            for move in self._members.inbox(member, state.network, state.spent).moves:
                yield move, state.spent
            if member.fetch is not None:
                snapshot = state.members[member.fetch.sender - 1].snapshot
                if fetched := self._members.fetch(member, snapshot):
                    yield fetched, state.spent

    def _apply(self, state: State, move: Move, spent: Spent) -> State:
        try:
            if move.failure:
                raise move.failure
            history = self._histories.after(state.history, move.reports)
        except SimFailure as failure:
            raise _Violation(failure, state, move) from None
        members = list(state.members)
        position = move.after.id - 1
        network = self._members.network_after(state.network, members[position], move)
        members[position] = move.after
        return State(tuple(members), history, spent, network, state, move)

    def _is_known(self, state: State) -> bool:
        """Return whether an earlier state had the same members, and at least these messages (reduction 1)."""
        network = state.network
        for other in self._networks.get(state[:3], ()):  # noqa: SIM110 - `any` makes the search a tenth slower
            if network | other == other:
                return True
        return False

    def _settle(self, state: State) -> State:
        """Take the steps that change no member (reduction 2), and then lose the obsolete messages."""
        while True:
            network, obsolete = state.network, 0
            for member in state.members:
                inbox = self._members.inbox(member, state.network, state.spent)
                obsolete |= inbox.obsolete
                for reply in inbox.replies:
                    if reply.sent & ~state.network:
                        state = self._apply(state, reply, state.spent)
            if state.network == network:
                return state._replace(network=network & ~obsolete) if obsolete else state

    def _check(self, state: State, move: Move, after: State) -> None:
        arguments = (after.history.committed, tuple([one.standing for one in after.members]))
        if arguments not in self._safe:
            try:
                check_next_election(*arguments)
            except SimFailure as failure:
                raise _Violation(failure, state, move) from None
            self._safe.add(arguments)


class _Violation(Exception):
    def __init__(self, failure: SimFailure, state: State, move: Move) -> None:
        super().__init__(failure)
        self.failure, self.state, self.move = failure, state, move


def _moves_to(state: State) -> list[Move]:
    moves = []
    while state.parent is not None and state.move is not None:
        moves.append(state.move)
        state = state.parent
    return moves[::-1]

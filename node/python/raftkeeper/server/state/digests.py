"""Comparison of state digests. Members that have applied the same index must have the same digest.

If a majority of voters agrees on a different digest, this member declares itself diverged. Without such a majority
it is unknown which member is wrong, so the mismatch is only logged as critical.
"""

from collections import Counter, deque
from collections.abc import Collection
from typing import NamedTuple

from raftkeeper.raft import MemberId, Membership
from raftkeeper.server.basics import limits
from raftkeeper.server.logs.logger import get_logger

log = get_logger(__name__)


class State(NamedTuple):
    """A member's last zxid and digest at one log index."""

    zxid: int
    digest: int


class Digests:
    """Stores and compares the state digests that the members reported at recent log indexes."""

    def __init__(self, me: MemberId) -> None:
        self.compared_index = 0
        """The latest log index at which another member's state digest matched this member's."""
        self._me = me
        self._states: dict[int, dict[MemberId, State]] = {}
        self._own_order: deque[int] = deque()
        self._received: dict[MemberId, deque[int]] = {}
        self._disputed: set[int] = set()

    def record_own(
        self, index: int, zxid: int, digest: int, membership: Membership
    ) -> frozenset[MemberId]:
        """Record this member's state digest.

        If a majority of voters agrees on a different digest, return their IDs. Otherwise return an empty set.
        """
        self._states.setdefault(index, {})[self._me] = State(zxid, digest)
        # An idle member reports the same index repeatedly, so record each index only once.
        if not self._own_order or self._own_order[-1] != index:
            self._own_order.append(index)
        if len(self._own_order) > limits.DIGESTS_KEPT:
            self._forget_to(self._own_order.popleft())
        return self._evaluate(index, membership)

    def record_peer(
        self, sender: MemberId, index: int, zxid: int, digest: int, membership: Membership
    ) -> frozenset[MemberId]:
        """Record another member's state digest.

        If a majority of voters agrees on a digest that differs from this member's, return their IDs. Otherwise
        return an empty set.
        """
        if self._own_order and index < self._own_order[0]:
            return frozenset()
        received = self._received.setdefault(sender, deque())
        if not received or received[-1] != index:
            received.append(index)
        if len(received) > limits.DIGESTS_KEPT:
            self._forget_one(received.popleft(), sender)
        self._states.setdefault(index, {})[sender] = State(zxid, digest)
        return self._evaluate(index, membership)

    def own_at(self, index: int) -> State | None:
        """Return this member's zxid and digest at `index`, or None if they were not recorded."""
        return self._states.get(index, {}).get(self._me)

    def clear(self) -> None:
        """Discard all digests."""
        self._states.clear()
        self._own_order.clear()
        self._received.clear()
        self._disputed.clear()

    def keep_members(self, members: Collection[MemberId]) -> None:
        """Discard the digests of members that are not in `members`."""
        for member in [known for known in self._received if known not in members]:
            for index in self._received.pop(member):
                self._forget_one(index, member)

    def _evaluate(self, index: int, membership: Membership) -> frozenset[MemberId]:
        states = self._states[index]
        mine = states.get(self._me)
        if mine is None or len(states) == 1:
            return frozenset()
        others = Counter(
            state
            for member, state in states.items()
            if member in membership.voters and member != self._me
        )
        state, count = max(others.items(), key=lambda item: item[1], default=(mine, 0))
        if state != mine and count > len(membership.voters) // 2:
            return frozenset(m for m, other in states.items() if other == state)
        if any(other != mine for other in states.values()):
            self._log_mismatch(index, states)
        else:
            self.compared_index = max(self.compared_index, index)
        return frozenset()

    def _log_mismatch(self, index: int, states: dict[MemberId, State]) -> None:
        """Log a digest mismatch that cannot be blamed on this member, at most once per log index."""
        if index in self._disputed:
            return
        self._disputed.add(index)
        log.critical(
            "digest.mismatch",
            index=index,
            digests={str(m): f"{state.digest:016x}" for m, state in sorted(states.items())},
            effect="a member that differs from the majority stops serving and fetches a snapshot; if "
            "there is no majority, back up all data directories and report a bug",
        )

    def _forget_to(self, index: int) -> None:
        for old in [known for known in self._states if known <= index]:
            del self._states[old]
            self._disputed.discard(old)

    def _forget_one(self, index: int, member: MemberId) -> None:
        states = self._states.get(index)
        if states is not None:
            states.pop(member, None)
            if not states:
                del self._states[index]
                self._disputed.discard(index)

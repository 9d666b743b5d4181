"""Checks the numbered invariants of `locator.py` after each step of a test."""

from dataclasses import dataclass, field
from typing import Any

from raftkeeper.raft import Member, MemberId, Membership
from raftkeeper.server.peers.handshake import NO_RUN, Hello, RejectionCause
from raftkeeper.server.peers.locator import Locator


@dataclass(slots=True)
class History:
    """What has happened to a locator. It is recorded outside of it, so that a bug cannot hide its own evidence."""

    hellos: list[Hello] = field(default_factory=list)
    """The processes that have connected or responded."""
    reached_runs: set[int] = field(default_factory=set)
    """The runs that have responded to a dial."""
    uncommitted_moves: dict[MemberId, set[int]] = field(default_factory=dict)
    """For each member whose move is not committed, the runs that were counted at the new address before it."""


def check_locator(locator: Locator, history: History) -> None:
    """Raise AssertionError if the locator violates one of its invariants."""
    members = locator._membership.members
    assert locator._locations.keys() == {member.id for member in members}
    for member in members:
        known = locator._locations[member.id]
        trusted = {known.trusted.run} - {NO_RUN}
        accepted = {
            hello.run
            for hello in history.hellos
            if locator._member_of(hello) == member and locator.check(hello) is None
        }
        assert accepted <= trusted, f"invariant 1: member {member.id} may connect without trust"
        assert trusted <= history.reached_runs, f"invariant 2: member {member.id} was not dialed"
        if member.id in history.uncommitted_moves:
            allowed = history.uncommitted_moves[member.id] | _runs_at(known.admitted, history)
            counted = _counted_runs(locator, member)
            assert counted <= allowed, f"invariant 3: member {member.id} counts during its move"
            if not allowed:
                assert not locator.address_of(member), f"invariant 3: member {member.id} is dialed"
        if known.admitted or known.own_ips:
            assert trusted, f"member {member.id} has the address of a process that is not trusted"
    if locator.why_copy:
        assert all(link.ended for link in locator._links.values()), "invariant 4: a copy is linked"
        assert not any(map(locator.address_of, members)), "invariant 4: a copy dials"


class CheckedLocator(Locator):
    """A locator that checks itself after each call. The test must check it between the steps of its tasks."""

    def __init__(self, history: History, **arguments: Any) -> None:
        super().__init__(**arguments)
        self.history = history

    def follow(self, membership: Membership, *, is_committed: bool) -> None:
        moves = self.history.uncommitted_moves
        for member in membership.members:
            old = self._membership.member(member.id)
            if old is None or is_committed or member.moves < old.moves:
                moves.pop(member.id, None)
            elif member.moves > old.moves:
                at_new_address = _runs_at(member.address, self.history)
                moves[member.id] = _counted_runs(self, member) & at_new_address
        super().follow(membership, is_committed=is_committed)
        check_locator(self, self.history)

    def notice(self, hello: Hello) -> None:
        self.history.hellos.append(hello)
        super().notice(hello)
        check_locator(self, self.history)

    def on_link_lost(self, hello: Hello, heard_us: int) -> None:
        super().on_link_lost(hello, heard_us)
        check_locator(self, self.history)

    def on_rejected(self, cause: RejectionCause) -> None:
        super().on_rejected(cause)
        check_locator(self, self.history)


def _counted_runs(locator: Locator, member: Member) -> set[int]:
    """Return the member's processes that are trusted or linked."""
    runs = {locator._locations[member.id].trusted.run}
    link = locator._links.get(member.id)
    if link is not None and not link.ended:
        runs.add(link.hello.run)
    return runs - {NO_RUN}


def _runs_at(address: str, history: History) -> set[int]:
    return {hello.run for hello in history.hellos if hello.address == address}

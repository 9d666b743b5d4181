"""Checks that member IDs are never reused, so that a wiped disk cannot rejoin under its old ID."""

from typing import TYPE_CHECKING

from harness.sim.checkers.base import Checker
from raftkeeper.raft import EntryKind, Membership, RaftCore, Ready
from raftkeeper.storage import Recovered

if TYPE_CHECKING:
    from harness.sim.machine import Machine


class MemberIds(Checker):
    """Checks that each member ID belongs to only one disk incarnation, both in the log and among running members."""

    def __init__(self) -> None:
        self._incarnations: dict[int, bytes] = {}

    def started(self, machine: Machine, core: RaftCore, recovered: Recovered) -> None:
        self._note(machine.member, machine.incarnation, machine.name)

    def ready(self, machine: Machine, ready: Ready) -> None:
        # Check only committed entries. An uncommitted CONFIG entry may still be truncated, and the member ID that
        # it assigned may then be reused.
        for entry in ready.committed:
            if entry.kind == EntryKind.CONFIG:
                for member in Membership.decode(entry.payload).members:
                    self._note(member.id, member.incarnation, "the log")

    def _note(self, member: int, incarnation: bytes, source: str) -> None:
        known = self._incarnations.setdefault(member, incarnation)
        if known != incarnation:
            self.fail(
                f"{source} has member {member} with incarnation {incarnation!r}, but that ID was "
                f"assigned to {known!r}"
            )

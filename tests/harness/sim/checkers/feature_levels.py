"""Checks that every member supports the active feature level, and that the level never decreases."""

from typing import TYPE_CHECKING

from harness.sim.checkers.base import Checker
from raftkeeper._engine import describe_entry
from raftkeeper.raft import BASE_LEVEL, Entry, EntryKind, Membership, Ready
from raftkeeper.server.basics.feature_level import DATED_SESSIONS

if TYPE_CHECKING:
    from harness.sim.machine import Machine


class FeatureLevels(Checker):
    """Checks that every member supports the feature level in the log, and that the level never decreases."""

    def __init__(self) -> None:
        self._committed: dict[int, int] = {}
        """The feature level of each committed membership, by index."""

    def ready(self, machine: Machine, ready: Ready) -> None:
        for entry in ready.entries:
            if entry.kind == EntryKind.CONFIG:
                self._check_supported(Membership.decode(entry.payload))
        for entry in ready.committed:
            if entry.kind == EntryKind.CONFIG:
                self._check_monotonic(entry.index, Membership.decode(entry.payload))
        if ready.snapshot is not None:
            self._check_monotonic(ready.snapshot.index, ready.snapshot.membership)

    def applied(self, machine: Machine, entry: Entry, digest: int) -> None:
        is_old = self.world.level == "node" and machine.feature_level < DATED_SESSIONS
        if is_old and entry.payload and describe_entry(entry.payload)["dates_sessions"]:
            self.fail(
                f"{machine.name} applies entry {entry.index}, whose format it does not support"
            )

    def _check_supported(self, membership: Membership) -> None:
        for member in membership.member_ids if membership.level > BASE_LEVEL else ():
            other = self.world.by_member.get(member)
            if other is not None and other.feature_level < membership.level:
                self.fail(
                    f"feature level {membership.level} is being activated, but member {member} "
                    f"supports only {other.feature_level}"
                )

    def _check_monotonic(self, index: int, membership: Membership) -> None:
        for before, level in self._committed.items():
            if (before < index and level > membership.level) or (
                before > index and level < membership.level
            ):
                self.fail(
                    f"the feature level decreased: it is {membership.level} at entry {index} "
                    f"and {level} at entry {before}"
                )
        if membership.level > max(self._committed.values(), default=membership.level):
            self.world.log(
                "raises", f"feature level {membership.level} is in use from entry {index}"
            )
        self._committed[index] = membership.level

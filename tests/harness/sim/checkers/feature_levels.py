"""Nobody gets what its release cannot read, and a feature level that is in use stays in use."""

from typing import TYPE_CHECKING

from harness.sim.checkers.watch import Checker
from raftkeeper.raft import BASE_LEVEL, EntryKind, Membership, Ready

if TYPE_CHECKING:
    from harness.sim.machine import Machine


class FeatureLevels(Checker):
    """Looks at the bytes of the log, and at what machines run."""

    def __init__(self) -> None:
        self._committed: dict[int, int] = {}
        """The level in use from this index on."""

    def ready(self, machine: "Machine", ready: Ready) -> None:
        for entry in ready.entries:
            if entry.kind == EntryKind.CONFIG:
                self._check_spoken(Membership.decode(entry.payload))
        for entry in ready.committed:
            if entry.kind == EntryKind.CONFIG:
                self._check_kept(entry.index, Membership.decode(entry.payload))
        if ready.snapshot is not None:
            self._check_kept(ready.snapshot.index, ready.snapshot.membership)

    def _check_spoken(self, membership: Membership) -> None:
        for member in membership.member_ids if membership.level > BASE_LEVEL else ():
            other = self.world.by_member.get(member)
            if other is not None and other.feature_level < membership.level:
                self.broken(
                    f"feature level {membership.level} is to be in use, but member {member} speaks"
                    f" {other.feature_level}"
                )

    def _check_kept(self, index: int, membership: Membership) -> None:
        for before, level in self._committed.items():
            if (before < index and level > membership.level) or (
                before > index and level < membership.level
            ):
                self.broken(
                    f"feature level {membership.level} is in use at entry {index}, and {level} at"
                    f" entry {before}: it has fallen"
                )
        if membership.level > max(self._committed.values(), default=membership.level):
            self.world.say(
                "raises", f"feature level {membership.level} is in use from entry {index}"
            )
        self._committed[index] = membership.level

"""Checks that committed entries and acknowledged writes are never lost."""

import zlib
from typing import TYPE_CHECKING

from harness.sim.checkers.base import Checker
from raftkeeper.raft import Entry, RaftCore

if TYPE_CHECKING:
    from harness.sim.machine import Machine


class NoLostWrites(Checker):
    """Checks that all members commit the same entries, and that the final log contains every acknowledged write."""

    def __init__(self) -> None:
        self._history: dict[int, int] = {}
        """The term of each entry that any member has committed, by index."""
        self._acknowledged: dict[int, tuple[int, int]] = {}
        """The (term, checksum) of each acknowledged entry, by index."""
        self._applied: dict[int, tuple[int, int]] = {}
        self.last = 0

    def committed(self, machine: Machine, core: RaftCore, before: int) -> None:
        for index in range(before + 1, core.commit_index + 1):
            term = core.term_at(index)
            if term is None or index < core.first_index:
                continue
            known = self._history.setdefault(index, term)
            if known != term:
                self.fail(
                    f"{machine.name} committed entry {index} with term {term}, but it was "
                    f"already committed with term {known}"
                )
        self.last = max(self.last, core.commit_index)

    def applied(self, machine: Machine, entry: Entry, digest: int) -> None:
        self._applied[entry.index] = (entry.term, zlib.crc32(entry.payload))

    def acknowledged(self, machine: Machine, entry: Entry) -> None:
        self._acknowledged[entry.index] = (entry.term, zlib.crc32(entry.payload))

    def at_end(self) -> None:
        leader = self.world.leader()
        if leader is None or leader.node is None:
            self.fail("no leader at the end of the simulation")
        core = leader.node.core
        # Clients are still writing, so a follower may have committed an entry that the leader has only offered to
        # it (docs/design/consensus.md#commit-offers). Count the offered entries as committed too.
        offered_index = core.leader.offered_index if core.leader else 0
        if max(core.commit_index, offered_index) < self.last:
            self.fail(
                f"entry {self.last} was committed, but the final commit index is {core.commit_index}"
            )
        for index, expected in self._acknowledged.items():
            if self._applied.get(index) != expected:
                self.fail(f"entry {index} was acknowledged as {expected} and is not in the history")
            term = core.term_at(index)
            if term is not None and index >= core.first_index and term != expected[0]:
                self.fail(
                    f"entry {index} was acknowledged with term {expected[0]}, but the log has term {term}"
                )

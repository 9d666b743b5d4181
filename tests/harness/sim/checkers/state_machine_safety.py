"""Checks state machine safety: all members apply the same entry at each index and reach the same state."""

import zlib
from typing import TYPE_CHECKING

from harness.sim.checkers.base import Checker
from raftkeeper.raft import Entry
from raftkeeper.storage import SnapshotMeta

if TYPE_CHECKING:
    from harness.sim.machine import Machine


class StateMachineSafety(Checker):
    """Checks that all members apply the same entries and reach the same digests, also after restoring a snapshot."""

    def __init__(self) -> None:
        self._entries: dict[int, tuple[int, int, int]] = {}
        self._digests: dict[int, int] = {}

    def applied(self, machine: Machine, entry: Entry, digest: int) -> None:
        if entry.term < 0:  # the entry was compacted, so compare only the digest
            self._compare(machine, entry.index, digest)
            return
        content = (entry.term, entry.kind, zlib.crc32(entry.payload))
        known = self._entries.setdefault(entry.index, content)
        if known != content:
            self.fail(
                f"{machine.name} applied entry {entry.index} with (term, kind, checksum) "
                f"{content}, but another member had {known}"
            )
        self._compare(machine, entry.index, digest)

    def restored(self, machine: Machine, meta: SnapshotMeta, digest: int) -> None:
        self._compare(machine, meta.index, digest)

    def _compare(self, machine: Machine, index: int, digest: int) -> None:
        known = self._digests.setdefault(index, digest)
        if known != digest:
            self.fail(
                f"{machine.name} has digest {digest:x} at entry {index}, but another member had {known:x}"
            )

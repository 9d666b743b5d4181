"""Checks that a linearizable read sees every entry that was known to be committed when it was requested."""

from typing import TYPE_CHECKING

from harness.sim.checkers.base import Checker
from raftkeeper.raft import RaftCore, Ready

if TYPE_CHECKING:
    from harness.sim.machine import Machine


class LinearizableReads(Checker):
    """Checks that linearizable reads are never stale.

    The read index must be at least the highest commit index that any member had when the read was requested. It
    must also be committed itself, or the read could wait forever.
    """

    def __init__(self) -> None:
        self._last = 0
        self._requested: dict[int, int] = {}
        self._granted: dict[int, int] = {}

    def committed(self, machine: Machine, core: RaftCore, before: int) -> None:
        self._last = max(self._last, core.commit_index)

    def ready(self, machine: Machine, ready: Ready) -> None:
        # The Raft core can commit an entry and grant a read at that index before `committed` is called. Record the
        # commit index here too, or the read would appear to be ahead of the last commit.
        if machine.node is not None:
            self._last = max(self._last, machine.node.core.commit_index)

    def read_requested(self, token: int) -> None:
        # A retried read is checked against the commit index at the time of its first request.
        self._requested.setdefault(token, self._last)

    def granted(self, machine: Machine, token: int, index: int) -> None:
        requested = self._requested.get(token, 0)
        if index < requested:
            self.fail(
                f"{machine.name} was granted a read at entry {index}, but entry {requested} was "
                "already committed when it was requested"
            )
        if index > self._last:
            self.fail(f"{machine.name} was granted a read at entry {index}, which is not committed")
        self._granted[token] = index

    def read_served(self, token: int, index: int) -> None:
        granted = self._granted.pop(token, None)
        if granted is None or index < granted:
            self.fail(f"a read was served at entry {index}, but granted at entry {granted}")

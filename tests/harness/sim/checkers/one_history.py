"""Checks what is still promised after disks were restored from copies of different moments.

Writes from before the restore may be lost, so the other checkers no longer apply. A member *joins* the new history when
it commits an entry of a leader that was elected after the restore, or serves after a restart. From then on it is
healthy: it agrees with every member that has joined, and it never has to reject its data.
"""

from typing import TYPE_CHECKING

from harness.sim.checkers.base import Checker
from harness.sim.full_node import FullNode
from raftkeeper.raft import Entry, RaftCore
from raftkeeper.storage import Recovered

if TYPE_CHECKING:
    from harness.sim.machine import Machine


class OneHistory(Checker):
    """Checks that the members that serve after a restore share one history, and that later leaders keep it."""

    def __init__(self) -> None:
        self._new_terms: set[int] = set()
        self._restarted: set[Machine] = set()
        self._joined: set[Machine] = set()
        self._digests: dict[int, int] = {}
        self._committed = (0, 0)
        """The index and term of the latest entry that a new leader has committed."""

    def started(self, machine: Machine, core: RaftCore, recovered: Recovered) -> None:
        self._restarted.add(machine)

    def leads(self, machine: Machine, core: RaftCore) -> None:
        self._new_terms.add(core.term)
        index, term = self._committed
        if index >= core.first_index and core.term_at(index) != term:
            self.fail(
                f"{machine.name} leads without entry {index} of term {term}, which was committed after the restore"
            )

    def committed(self, machine: Machine, core: RaftCore, before: int) -> None:
        if core.term in self._new_terms and core.leader is not None:
            if core.leader.has_committed_in_term:
                self._committed = max(self._committed, (core.commit_index, core.term))
                self._join(machine)
        elif core.leader_id and core.term_at(core.commit_index) in self._new_terms:
            self._join(machine)

    def applied(self, machine: Machine, entry: Entry, digest: int) -> None:
        if machine in self._joined:
            self._compare(machine, entry.index, digest)

    def serves(self, machine: Machine) -> None:
        node = machine.node
        assert isinstance(node, FullNode)
        if machine in self._restarted and node.driver.peering.may_serve:
            self._join(machine)
            index, _, digest = node.engine.digest()
            self._compare(machine, index, digest)

    def _join(self, machine: Machine) -> None:
        self._joined.add(machine)
        machine.is_rolled_back = False

    def _compare(self, machine: Machine, index: int, digest: int) -> None:
        known = self._digests.setdefault(index, digest)
        if known != digest:
            self.fail(
                f"{machine.name} has digest {digest:x} at entry {index}, but another member had {known:x}"
            )

"""Checks that a write does not outlive its connection by more than the documented bound.

The linearizability checkers cannot see this, because they let a write without a response take effect at any time.

See docs/design/consensus.md#writes-end-with-the-lease.
"""

from collections import defaultdict
from typing import TYPE_CHECKING

from harness.sim.checkers.base import Checker
from harness.sim.entries import list_connections, split_batches
from harness.sim.full_node import FullNode
from harness.sim.options import ELECTION_US, TICK_US
from raftkeeper.raft import EntryKind, Ready

if TYPE_CHECKING:
    from harness.sim.machine import Machine

LEADER_PATIENCE_US = 2 * ELECTION_US + 1_500_000
"""How long a leader accepts a silent member's writes. The documented numbers are repeated here on purpose."""


def longest_lease_us(tolerance_us: int) -> int:
    """Return the longest lease of a member with an outage tolerance, and the time to notice its end."""
    return max(tolerance_us, 2 * ELECTION_US + 2_500_000) + 2 * TICK_US


class LateWrites(Checker):
    """Checks when the writes of closed connections enter a leader's log.

    A member that stays in contact with the leader may be waiting for a slow disk or link. The bound therefore counts
    from the close, or from the last renewal before the member's lease next ends, whichever is later. It depends on
    the tolerance of that member, and not on the leader's.
    """

    def __init__(self) -> None:
        self._closed_us: dict[tuple[int, int], int] = {}
        self._renewed_us: dict[int, int] = {}
        self._lease_us: dict[int, int] = {}
        self._lapses: dict[int, list[tuple[int, int]]] = defaultdict(list)
        """For each process, the times of consecutive renewals between which its lease ended."""

    def connection_closed(self, origin: int, conn: int) -> None:
        self._closed_us.setdefault((origin, conn), self.world.loop.now_us)

    def lease_renewed(self, machine: Machine, origin: int) -> None:
        now_us = self.world.loop.now_us
        tolerance_us = self.world.options.outage_tolerance_us(machine.number)
        self._lease_us[origin] = longest_lease_us(tolerance_us)
        before_us = self._renewed_us.get(origin, now_us)
        if now_us - before_us > self._lease_us[origin]:
            self._lapses[origin].append((before_us, now_us))
        self._renewed_us[origin] = now_us

    def ready(self, machine: Machine, ready: Ready) -> None:
        node = machine.node
        if not ready.entries or not isinstance(node, FullNode) or node.core.leader is None:
            return
        if not node.core.members:
            return  # The only member has no lease, and no client can have gone elsewhere.
        for entry in ready.entries:
            if entry.kind == EntryKind.BATCH and entry.term == node.core.term:
                for batch in split_batches(entry.payload):
                    for origin, conn in list_connections(batch):
                        self._check(machine, origin, conn)

    def _check(self, leader: Machine, origin: int, conn: int) -> None:
        closed_us = self._closed_us.get((origin, conn))
        if closed_us is None:
            return
        lapses = (before_us for before_us, after_us in self._lapses[origin] if after_us > closed_us)
        contact_us = next(lapses, self._renewed_us.get(origin, 0))
        now_us = self.world.loop.now_us
        # A process that has had no grant is not known here, so allow for the highest tolerance.
        highest_us = longest_lease_us(max(self.world.options.outage_tolerances_ms) * 1000)
        bound_us = self._lease_us.get(origin, highest_us) + LEADER_PATIENCE_US
        if now_us > max(closed_us, contact_us) + bound_us:
            self.fail(
                f"{leader.name} appended a write {(now_us - closed_us) // 1000} ms after its connection closed"
            )

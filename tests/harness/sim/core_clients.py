"""Clients for core-only simulations. They propose unique payloads and request reads.

A write counts as acknowledged when the node that proposed it applies that entry. In 40% of the
seeds, followers also wait for writes. They then get commit offers, and may acknowledge a write first.
"""

from typing import TYPE_CHECKING

from harness.sim.core_node import CoreNode
from raftkeeper.raft import Entry, NotLeader

if TYPE_CHECKING:
    from harness.sim.machine import Machine
    from harness.sim.world import World

CALM_WRITES = 5
"""The number of writes that must be acknowledged after the faults have ended.

This shows that the ensemble has recovered.
"""


class CoreClients:
    """Generates all client requests in a simulation of the Raft core."""

    def __init__(self, world: World) -> None:
        self._world = world
        self._rng = world.rng.stream("clients")
        self._forwarding_rng = world.rng.stream("forwarded")
        self._has_forwarded_writes = self._forwarding_rng.happens(400)
        self._count = 0
        self._token = 0
        self._waiting: dict[tuple[int, int], tuple[int, int]] = {}
        """The (term, write number) of each pending proposal, by (machine number, log index)."""
        self._reads: dict[int, int] = {}
        """The machine on which each pending read was requested, by read token."""
        self._calm_writes = 0
        self._calm_reads = 0
        self._calming = False
        self._last_token_under_faults = 0

    def start(self) -> None:
        self._write()
        self._read()

    def calm(self) -> None:
        self._calming = True
        self._last_token_under_faults = self._token

    def pending(self) -> str:
        if self._calm_writes < CALM_WRITES:
            return "no writes are acknowledged"
        for machine in self._world.running():
            assert isinstance(machine.node, CoreNode)
            oldest = min(machine.node.unresolved_reads, default=None)
            if oldest is not None and oldest <= self._last_token_under_faults:
                return f"read {oldest} on {machine.name} was neither granted nor failed"
        return "" if self._calm_reads else "no reads are granted"

    def node_gone(self, machine: Machine) -> None:
        for key in [key for key in self._waiting if key[0] == machine.number]:
            del self._waiting[key]
        for token in [token for token, at in self._reads.items() if at == machine.number]:
            del self._reads[token]

    def applied(self, machine: Machine, entry: Entry) -> None:
        """Acknowledge the write that `machine` was waiting for at this log index, if any.

        A write that was overwritten by an entry from another term is not acknowledged.
        """
        waiting = self._waiting.pop((machine.number, entry.index), None)
        if waiting is None or waiting[0] != entry.term:
            return
        self._calm_writes += self._calming
        self._world.checks.acknowledged(machine, entry)

    def read_done(self, token: int, index: int | None) -> None:
        if self._reads.pop(token, None) is not None and index is not None:
            self._world.checks.read_served(token, index)
            self._calm_reads += self._calming

    def _write(self) -> None:
        """Propose a write, usually on the leader, and schedule the next one."""
        world, rng = self._world, self._rng
        world.loop.after(1 + rng.below(2 * world.options.write_pause_us), self._write)
        machine = rng.pick(world.machines) if rng.happens(200) else world.leader()
        node = machine.node if machine is not None else None
        if machine is None or machine.loop is None or not isinstance(node, CoreNode):
            return
        self._count += 1
        length = rng.below(world.options.payload_bytes_max)
        payload = b"write %d " % self._count + bytes(length)
        machine.loop.soon(self._propose, machine, node, payload)

    def _propose(self, machine: Machine, node: CoreNode, payload: bytes) -> None:
        followers = [
            other
            for other in self._world.running()
            if self._has_forwarded_writes
            and other is not machine
            and self._forwarding_rng.happens(500)
        ]
        index = node.propose(payload, [follower.member for follower in followers])
        if index is not None:
            for waiting in (machine, *followers):
                self._waiting[waiting.number, index] = (node.core.term, self._count)

    def _read(self) -> None:
        world, rng = self._world, self._rng
        world.loop.after(1 + rng.below(2 * world.options.read_pause_us), self._read)
        machine = rng.pick(world.machines)
        if machine.loop is not None and isinstance(machine.node, CoreNode):
            self._token += 1
            machine.loop.soon(self._request_read, machine, machine.node, self._token)

    def _request_read(self, machine: Machine, node: CoreNode, token: int) -> None:
        self._world.checks.read_requested(token)
        self._reads[token] = machine.number
        try:
            node.read(token)
        except NotLeader:
            self._reads.pop(token, None)

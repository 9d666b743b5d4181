"""What may happen next to a member. Each step is a command of a scenario (harness.scenarios.cluster_runner)."""

from collections.abc import Iterator
from typing import NamedTuple

from harness.explorer.bounds import FIRST_TERM, Bounds
from harness.scenarios.cluster_runner import Node
from raftkeeper.raft import NO_MEMBER, Message, SnapshotMeta


class Spent(NamedTuple):
    """How many events of each counted kind a run has had. `Bounds` has the limits, under the same names."""

    writes: int = 0
    reads: int = 0
    leases: int = 0
    ticks: int = 0
    crashes: int = 0
    losses: int = 0
    snapshots: int = 0
    transfers: int = 0
    timeouts: int = 0
    changes: int = 0

    def plus(self, kind: str) -> Spent:
        return self._replace(**{kind: getattr(self, kind) + 1}) if kind else self


class Step(NamedTuple):
    """One event at one member."""

    commands: tuple[str, ...]
    counts_as: str = ""
    """The field of `Spent` that the step increases, if any."""
    message: Message | None = None
    """The message that the command `deliver` delivers."""
    snapshot: SnapshotMeta | None = None
    """The snapshot that the command `fetch` gets from another member."""


LEASE_TOKENS = 100
"""Confirmations of leadership have tokens from this number on, and reads have lower ones."""


def list_steps(node: Node, bounds: Bounds, spent: Spent) -> Iterator[Step]:
    """Yield the steps of a member that need neither a message nor another member's snapshot."""
    yield from _disk_steps(node, bounds, spent)
    yield from _election_steps(node, bounds, spent)
    if node.alive.leader is not None:
        yield from _leader_steps(node, bounds, spent)
    may_read = node.id in bounds.readers and node.alive.leader_id != NO_MEMBER
    if spent.reads < bounds.reads and may_read:
        yield Step((f"read {node.id} {spent.reads + 1}",), "reads")


def _disk_steps(node: Node, bounds: Bounds, spent: Spent) -> Iterator[Step]:
    me, core, disk = node.id, node.alive, node.disk
    for count in range(1, len(node.to_persist) + 1):
        yield Step((f"persist {me} {count}",))
    if me in bounds.stalls and node.to_persist:
        yield Step((f"stall {me}",))
    if core.buffered_index:
        yield Step((f"resume {me}",))
    if spent.crashes < bounds.crashes:
        # To keep whole writes, a run completes them first, and never delivers the messages that this sends.
        yield Step((f"crash {me}", f"restart {me}"), "crashes")
        for torn in range(1, len(node.to_persist[0].records) if node.to_persist else 0):
            yield Step((f"crash {me} torn={torn}", f"restart {me}"), "crashes")
    has_entry = disk.last_index > max(disk.snapshot.index, 1)
    if spent.losses < bounds.losses and has_entry:
        yield Step((f"crash {me}", f"lose {me} {disk.last_index}", f"restart {me}"), "losses")
    # A snapshot must wait until the durable log has reached it (invariant 3 in
    # docs/design/consensus.md#invariants-of-a-stall).
    may_snapshot = disk.snapshot.index < core.applied_index <= core.persisted_index
    if spent.snapshots < bounds.snapshots and may_snapshot:
        yield Step((f"snapshot {me}",), "snapshots")


def _election_steps(node: Node, bounds: Bounds, spent: Spent) -> Iterator[Step]:
    me, core = node.id, node.alive
    may_campaign = (
        core.leader is None and core.may_campaign and core.term < FIRST_TERM + bounds.terms
    )
    if may_campaign and me in bounds.candidates:
        yield Step((f"force {me}",))
    if spent.timeouts < bounds.timeouts:
        if may_campaign:
            yield Step((f"campaign {me}",), "timeouts")
        if core.leader is not None:
            # The first quorum check still counts the followers that were active before.
            yield Step((f"tick {me} {2 * core.config.election_ticks}",), "timeouts")
        elif core.leader_id != NO_MEMBER:
            yield Step((f"forget {me}",), "timeouts")


def _leader_steps(node: Node, bounds: Bounds, spent: Spent) -> Iterator[Step]:
    me, core = node.id, node.alive
    if spent.writes < bounds.writes and core.may_propose:
        payload, waiting = chr(ord("a") + spent.writes), ",".join(map(str, bounds.waiting))
        command = f"forward {me} {waiting} {payload}" if waiting else f"propose {me} {payload}"
        yield Step((command,), "writes")
    if spent.leases < bounds.leases:
        yield Step((f"confirm {me} {LEASE_TOKENS + spent.leases}",), "leases")
    if spent.ticks < bounds.ticks:
        yield Step((f"tick {me}",), "ticks")
    if spent.changes < len(bounds.changes):
        yield Step((f"change {me} {bounds.changes[spent.changes]}",), "changes")
    if spent.transfers < bounds.transfers and core.term < FIRST_TERM + bounds.terms:
        for voter in sorted(core.membership.voters - {me}):
            yield Step((f"transfer {me} {voter}",), "transfers")

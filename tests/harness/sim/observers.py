"""Wrappers around the Raft core, the engine and the peer transport that report their activity to the checkers."""

from typing import TYPE_CHECKING, Any

from harness.sim.core_node import CLUSTER_ID
from harness.sim.faults.state_divergence import adopt_sole_voters_state
from raftkeeper._engine import Engine, Inspector
from raftkeeper.raft import Entry, InvalidMessage, MemberId, Message, RaftCore, Ready
from raftkeeper.raft.errors import raise_violation
from raftkeeper.server.basics import limits
from raftkeeper.server.interfaces import ForwardedBatch
from raftkeeper.server.peers import PeerTransport
from raftkeeper.storage import SnapshotMeta

if TYPE_CHECKING:
    from harness.sim.machine import Machine


DROP_PER_MILLE = 5
"""The probability, in thousandths, that a Raft message is dropped as if the link's send queue were full."""


class ObservedTransport(PeerTransport):
    """A peer transport that reports each Raft message to the checkers, and drops a few while faults are active."""

    machine: Machine

    def send(self, message: Message) -> None:
        machine, world = self.machine, self.machine.world
        world.checks.sent(machine, message)
        if self.is_up(message.to) and (world.calming or not machine.rng.happens(DROP_PER_MILLE)):
            self._trace(message.to, message)
            super().send(message)

    def send_batch(self, to: MemberId, batch: ForwardedBatch) -> None:
        self._trace(to, batch, f"term={batch.term} number={batch.number} bytes={len(batch.data)}")
        super().send_batch(to, batch)

    def _trace(self, to: MemberId, message: object, details: str = "") -> None:
        world = self.machine.world
        receiver = world.by_member[to].name if to in world.by_member else "?"
        route = f"{self.machine.name}>{receiver}"
        world.trace.add(world.loop.now_us, route, type(message).__name__, details or message)


class ObservedCore(RaftCore):
    """A Raft core that reports each `Ready` and each read request to the checkers."""

    machine: Machine

    def ready(self) -> Ready:
        ready = super().ready()
        checks = self.machine.world.checks
        checks.ready(self.machine, ready)
        for grant in ready.reads:
            checks.granted(self.machine, self._token(grant.token), grant.index)
        return ready

    def step(self, message: Message) -> None:
        try:
            super().step(message)
        except InvalidMessage as error:
            # A node only drops the link, which would hide a bug. Only an old disk excuses such a message.
            if not any(machine.is_rolled_back for machine in self.machine.world.machines):
                raise_violation(str(error))
            raise

    def read_index(self, token: int) -> None:
        self.machine.world.checks.read_requested(self._token(token))
        super().read_index(token)

    def _token(self, token: int) -> Any:
        return (self.machine.number, self.machine.runs, token)


class ObservedEngine:
    """An engine proxy that reports applied entries and restored snapshots to the checkers."""

    def __init__(self, engine: Engine, machine: Machine, origin: int) -> None:
        self._engine = engine
        self._origin = origin
        self._machine = machine
        self._apply = engine.apply

    def __getattr__(self, name: str) -> Any:
        value = getattr(self._engine, name)
        if callable(value):
            setattr(self, name, value)  # cache the method, so that later lookups skip `__getattr__`
        return value

    def inspector(self) -> Inspector:
        return Inspector(self._engine)

    def apply(self, index: int, payload: bytes, now_us: int) -> bool:
        if self._machine.is_replaying:
            self._machine.compute(limits.REPLAY_SLICE_US)
            return False
        finished = self._apply(index, payload, now_us)
        if finished:
            self.report_applied(index, payload)
        return finished

    def report_applied(self, index: int, payload: bytes) -> None:
        node = self._machine.node
        term = node.core.term_at(index) if node is not None else None
        entry = Entry(index, -1 if term is None else term, 0, payload)
        self._machine.world.checks.applied(self._machine, entry, self._engine.digest()[2])

    def digest(self) -> tuple[int, int, int]:
        index, zxid, digest = self._engine.digest()
        return index, zxid, digest ^ self._machine.number if self._machine.is_diverged else digest

    def connect(self, address: str, now_us: int) -> int:
        self._machine.world.checks.serves(self._machine)
        return self._engine.connect(address, now_us)

    def renew_leases(self, grant: bytes, now_us: int) -> bool:
        is_renewed = self._engine.renew_leases(grant, now_us)
        if is_renewed:
            self._machine.world.checks.lease_renewed(self._machine, self._origin)
        return is_renewed

    # These methods only forward to the engine. They exist so that mutation tests can patch them.

    def feed(self, conn: int, data: bytes, now_us: int) -> bytes:
        return self._engine.feed(conn, data, now_us)

    def disconnect(self, conn: int) -> None:
        self._engine.disconnect(conn)

    def next_entry(self, now_ms: int, pending_bytes_max: int) -> tuple[bytes, list[int]] | None:
        return self._engine.next_entry(now_ms, pending_bytes_max)

    def set_leader(self, leading: bool, now_us: int) -> None:
        self._engine.set_leader(leading, now_us)

    def take_replies(self) -> list[tuple[int, bytes]]:
        return self._engine.take_replies()

    def restore_end(self) -> None:
        self._engine.restore_end()
        index, zxid, digest = self._engine.digest()
        meta = SnapshotMeta(index=index, term=0, zxid=zxid, membership=b"", cluster_id=CLUSTER_ID)
        self._machine.world.checks.restored(self._machine, meta, digest)
        # The node has a `driver` only once it has started. After that point, it restores only snapshots received
        # from other members. Such a snapshot replaces the local state, so the node is no longer diverged.
        if hasattr(self._machine.node, "driver"):
            self._machine.is_diverged = False
            adopt_sole_voters_state(self._machine.world)
            self._machine.world.checks.replaced(self._machine)

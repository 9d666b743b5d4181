"""A simulated node that runs only the real Raft core and storage, with a trivial state machine.

It follows the driver contract in `raftkeeper.raft` directly. This exposes core and storage bugs
without the real driver and engine, and runs ten times as fast as a full node.
"""

import zlib
from collections import deque
from collections.abc import Iterable, Sequence
from contextlib import suppress
from pathlib import Path
from typing import TYPE_CHECKING, Any

from harness.sim.disk import SimDisk, SimExecutor, SimWakeup, vary_depth
from harness.sim.options import ELECTION_TICKS, TICK_US, WINDOW_BYTES
from harness.sim.snapshots import receive_snapshot
from raftkeeper.raft import (
    Append,
    Entry,
    Membership,
    RaftConfig,
    RaftCore,
    Ready,
    Role,
    TransferRejected,
    longest_timeout_ticks,
)
from raftkeeper.raft import SnapshotMeta as RaftSnapshot
from raftkeeper.raft.messages import DiskRead, Message
from raftkeeper.server.settings.ensemble_settings import EnsembleSettings
from raftkeeper.server.state.recovered_state import (
    check_not_alone,
    initial_state_from,
    restart_term_at,
)
from raftkeeper.server.write_path.stall_buffer import StallBuffer
from raftkeeper.storage import (
    DataDirectory,
    Identity,
    Recovered,
    SnapshotMeta,
    StorageFull,
    Writer,
)

if TYPE_CHECKING:
    from harness.sim.loop import MachineLoop
    from harness.sim.machine import Machine

ROOT = Path("/data")
CLUSTER_ID = b"simulated-world."
FETCH_US = 20_000


class ChecksumState:
    """A state machine whose state is a running checksum of all payloads."""

    def __init__(self, content: bytes = b"") -> None:
        fields = content.split(b" ")[:2] if content else [b"0", b"0"]
        self.index, self.chain = int(fields[0]), int(fields[1])

    def apply(self, index: int, payload: bytes) -> None:
        assert index == self.index + 1, f"entry {index} applied after {self.index}"
        self.index = index
        self.chain = zlib.crc32(payload, self.chain)

    def content(self) -> bytes:
        return f"{self.index} {self.chain} ".encode().ljust(700, b"x")


def core_config(machine: Machine) -> RaftConfig:
    """Return the Raft configuration for a simulated node, with a newly drawn nonce."""
    options = machine.world.options
    return RaftConfig(
        machine.member,
        election_ticks=ELECTION_TICKS,
        cache_bytes_max=options.cache_bytes_max,
        append_bytes_max=options.append_bytes_max,
        window_count=options.window_count,
        window_bytes=options.window_bytes if machine.world.level == "core" else WINDOW_BYTES,
        level_max=machine.feature_level,
        restart_term=restart_term_at(machine.clock.wall_ms()),
        nonce=machine.rng.bits(62),
    )


class CoreNode:
    """One simulated process that runs only the Raft core and storage."""

    core: RaftCore
    writer: Writer

    def __init__(self, machine: Machine) -> None:
        assert machine.loop is not None
        self.machine = machine
        self.world = machine.world
        self.loop: MachineLoop = machine.loop
        self.rng = machine.rng
        self.member = machine.member
        self.state = ChecksumState()
        self._messages_after_persist: deque[tuple[int, tuple[Message, ...]]] = deque()
        self._reads: list[tuple[int, int]] = []  # (index, token) of granted reads not yet served
        self.unresolved_reads: set[int] = set()
        """The tokens of the pending linearizable reads.

        The Raft core must confirm or fail each of them exactly once.
        """
        self._last_written = 0
        self._snapshot_index = 0
        self._snapshot_busy = False

    # Methods that start and stop the node

    def start(self) -> None:
        machine, options = self.machine, self.world.options
        self.data = DataDirectory.open(
            ROOT, options.draw_storage(self.rng), files=machine.files, random_bytes=self.rng.octets
        )
        if self.data.identity is None:
            self.data.create(Identity(CLUSTER_ID, self.member, machine.incarnation))
        recovered = self.data.recover()
        core = RaftCore(core_config(machine), initial_state_from(recovered))
        check_not_alone(core, recovered)
        self.executor = SimExecutor(self.loop, self.rng, lambda: self.world.disk_options)
        self.writer = self.data.start_writer(
            wakeup=SimWakeup(self.loop, self.on_durable),
            disk=SimDisk(
                machine.files,
                self.loop,
                self.rng,
                lambda: self.world.disk_options,
                sync_delay_us=lambda: machine.sync_delay_us,
                wake=lambda: self.loop.soon(self.on_durable),
                on_durable=lambda what: self.world.checks.durable(machine, what),
            ),
            executor=self.executor,
        )
        if options.disk.overlaps:
            vary_depth(self.writer, self.loop, self.rng)
        self._restore_state(recovered)
        self.core = core
        self._stall_buffer = StallBuffer(core, self.writer, EnsembleSettings().log_bytes_max)
        self.world.checks.started(machine, self.core, recovered)
        if self.world.bootstraps(machine) and self.core.last_index == 0:
            self.core.bootstrap(self.world.first_membership)
        self._reset_election_timeout()
        self.loop.after(self.rng.below(TICK_US), self._tick)
        self.process_ready()

    def leave(self) -> None:
        self.world.clients.node_gone(self.machine)

    # Methods that handle messages and clock ticks

    def receive(self, sender: int, message: Any) -> None:
        accepts = not (self.writer.full and isinstance(message, Append) and message.entries)
        if message.to == self.member and accepts:
            self.core.step(message)
            self.process_ready()

    def peer_reset(self, member: int) -> None:
        self.core.leader_unreachable(member)
        self.process_ready()

    def propose(self, payload: bytes, awaited_by: list[int]) -> int | None:
        """Propose a payload and return its log index, or None if this node cannot accept proposals now."""
        full = self.writer.full or self.writer.available_bytes < len(payload)
        if full or not self.core.may_propose:
            return None
        index = self.core.propose(payload, awaited_by)
        self.loop.soon(self.process_ready)
        return index

    def read(self, token: int) -> None:
        """Request a read, which completes in `clients.read_done`. Raise NotLeader if no leader is known."""
        self.core.read_index(token)
        self.unresolved_reads.add(token)
        self.process_ready()

    # Methods that process the Raft core's output

    def process_ready(self) -> None:
        core = self.core
        while core.may_have_ready:
            ready = core.ready()
            self.world.checks.ready(self.machine, ready)
            for message in ready.messages:
                self._send(message)
            self._persist(ready)
            self._apply_ready(ready)
            for grant in ready.reads:
                self.unresolved_reads.remove(grant.token)
                self.world.checks.granted(self.machine, grant.token, grant.index)
                self._reads.append((grant.index, grant.token))
            for token in ready.reads_failed:
                self.unresolved_reads.remove(token)
                self.world.clients.read_done(token, None)
            for disk_read in ready.disk_reads:
                self.loop.soon(self._read_from_disk, disk_read)
            if ready.snapshot_fetch is not None:
                self._fetch(ready.snapshot_fetch.sender, ready.snapshot_fetch.covers_index)
            if ready.reset_election_timeout:
                self._reset_election_timeout()
        self._serve_reads()

    def on_durable(self) -> None:
        number = self.writer.poll()
        if number is None:
            return
        self.persisted(number)
        self.process_ready()

    def persisted(self, number: int) -> None:
        self.core.persisted(number)
        while self._messages_after_persist and self._messages_after_persist[0][0] <= number:
            for message in self._messages_after_persist.popleft()[1]:
                self._send(message)

    def _persist(self, ready: Ready) -> None:
        if ready.snapshot or ready.hard_state or ready.entries:
            restart = (ready.snapshot.index, ready.snapshot.term) if ready.snapshot else None
            self.writer.write(ready.number, ready.hard_state, ready.entries, restart=restart)
            if self._stall_buffer.is_active:
                self._stall_buffer.extend()
        if ready.entries:
            if ready.entries[0].index <= self._last_written and not ready.snapshot:
                self.machine.trace("overwrites", f"from entry {ready.entries[0].index}")
            self._last_written = ready.entries[-1].index
        if ready.messages_after_persist:
            self._messages_after_persist.append((ready.number, ready.messages_after_persist))

    def _apply_ready(self, ready: Ready) -> None:
        if ready.committed_on_disk is not None:
            disk_read = [Entry(*record) for record in self.writer.read(*ready.committed_on_disk)]
            self._apply(disk_read)
        self._apply(ready.committed)

    def _apply(self, entries: Sequence[Entry]) -> None:
        if not entries:
            return
        for entry in entries:
            self.state.apply(entry.index, entry.payload)
            self.world.checks.applied(self.machine, entry, self.state.chain)
        self.core.applied(entries[-1].index)
        if self.core.applied_index - self._snapshot_index >= self.world.options.snapshot_every:
            self.take_snapshot()

    def _serve_reads(self) -> None:
        applied = self.core.applied_index
        for item in [item for item in self._reads if item[0] <= applied]:
            self._reads.remove(item)
            self.world.clients.read_done(item[1], applied)

    def _send(self, message: Message) -> None:
        self.world.checks.sent(self.machine, message)
        to = self.world.by_member.get(message.to)
        if to is not None and to.member == message.to:
            self.world.network.send(self.machine.number, to.number, message)

    def _tick(self) -> None:
        self.loop.after(TICK_US, self._tick)
        # The core leaves buffering to its driver, so run it both ways.
        self._stall_buffer.tick(serves_clients=bool(self.world.options.intervals.disk_stall))
        self.core.tick()
        self.writer.tick()
        if self.writer.full and self.core.leader is not None:
            self._step_down()
        self.process_ready()

    def _step_down(self) -> None:
        """Transfer leadership away from a member whose disk is full."""
        with suppress(TransferRejected):
            self.core.transfer()
            self.machine.trace("steps down", "its disk is full")

    def _reset_election_timeout(self) -> None:
        self.core.set_election_timeout(
            self.rng.between(ELECTION_TICKS, longest_timeout_ticks(ELECTION_TICKS))
        )

    def _read_from_disk(self, disk_read: DiskRead) -> None:
        if self.core.role is not Role.LEADER or disk_read.term != self.core.term:
            # This node is no longer the leader of the term in which the read was requested. Ignore the read,
            # because the entries may have been replaced since.
            return
        entries: list[Entry] = []
        size = 0
        try:
            for record in self.writer.read(disk_read.first, disk_read.last):
                entries.append(Entry(*record))
                size += len(record[3])
                if size >= self.world.options.append_bytes_max:
                    break
        except KeyError:
            entries = []
        self.core.entries_read(disk_read, tuple(entries))
        self.process_ready()

    # Methods that take and install snapshots

    def take_snapshot(self) -> None:
        """Capture the state now, and write the snapshot on the simulated background thread."""
        index = self.core.applied_index
        if self._snapshot_busy or not self._snapshot_index < index <= self.core.persisted_index:
            return
        self._snapshot_busy = True
        meta = SnapshotMeta(
            index=index,
            term=self.core.term_at(index) or 0,
            zxid=index,
            membership=self.core.membership_at(index).encode(),
            cluster_id=CLUSTER_ID,
            config_index=self.core.memberships.index_at(index),
        )
        future = self.executor.submit(self._write_snapshot, meta, [self.state.content()])
        future.add_done_callback(lambda _: self.loop.soon(self._on_snapshot, future))

    def _write_snapshot(self, meta: SnapshotMeta, chunks: Iterable[bytes]) -> SnapshotMeta:
        job = self.data.snapshots.begin(meta)
        try:
            for chunk in chunks:
                job.add(chunk)
            job.finish()
        except StorageFull:
            job.abandon()
            raise
        return meta

    def _on_snapshot(self, future: Any) -> None:
        self._snapshot_busy = False
        if isinstance(future.exception(), ValueError | StorageFull):
            return  # a newer snapshot was fetched in the meantime, or the disk is full
        meta: SnapshotMeta = future.result()
        self._snapshot_index = max(self._snapshot_index, meta.index)
        self.machine.trace("snapshot", f"of entry {meta.index}")
        self.machine.release_space(self.writer, self.data.snapshots, meta.index)
        self.process_ready()

    def _fetch(self, sender: int, covers_index: int) -> None:
        self.machine.trace("fetches", f"a snapshot of member {sender} beyond {covers_index}")
        self.loop.after(self.rng.below(FETCH_US), self._fetch_done, sender, covers_index)

    def _fetch_done(self, sender: int, covers_index: int) -> None:
        peer = self.world.by_member.get(sender)
        node = peer.node if peer is not None and peer.member == sender else None
        if not isinstance(node, CoreNode) or not self.world.linked(self.machine, node.machine):
            self._fail_fetch()
            return
        newest = node.data.snapshots.newest()
        if newest is None or newest.index < covers_index:
            self._fail_fetch()
            return
        data = newest.read(0, newest.size)
        newest.close()
        future = self.executor.submit(
            receive_snapshot, self.data.snapshots, newest.index, newest.term, data
        )
        future.add_done_callback(lambda _: self.loop.soon(self._on_fetched, future, node))

    def _on_fetched(self, future: Any, sender: CoreNode) -> None:
        meta: SnapshotMeta | None = future.result()
        if meta is None:
            sender.verify_snapshot()
            self._fail_fetch()
            return
        membership = Membership.decode(meta.membership)
        if self.core.install_snapshot(
            RaftSnapshot(meta.index, meta.term, membership, meta.config_index)
        ):
            self.machine.trace("restores", f"entry {meta.index}")
            self._snapshot_index = meta.index
            self.state = ChecksumState(b"".join(self.data.snapshots.read(meta)))
            self.world.checks.restored(self.machine, meta, self.state.chain)
        self.process_ready()

    def verify_snapshot(self) -> None:
        """Schedule a verification of the newest snapshot.

        Called when a peer did not receive an intact copy of that snapshot.
        """
        if self.machine.node is self:
            self.loop.soon(self._verify_snapshot)

    def _verify_snapshot(self) -> None:
        self.data.snapshots.quarantine_corrupt()
        self._snapshot_index = self.data.snapshots.newest_index()
        self.take_snapshot()

    def _fail_fetch(self) -> None:
        self.core.snapshot_failed()
        self.process_ready()

    def _restore_state(self, recovered: Recovered) -> None:
        if recovered.snapshot is not None:
            self.state = ChecksumState(b"".join(self.data.snapshots.read(recovered.snapshot)))
            self._snapshot_index = recovered.snapshot.index

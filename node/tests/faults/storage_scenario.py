"""A crash scenario for one member: the real Raft core and storage, a toy state machine, and a faulty disk.

A `MemberRun` runs until it finishes or the disk crashes. The `Ledger` survives crashes and records
what storage reported as durable. `check_recovered` compares the recovered state with the ledger.
"""

import random
import zlib
from collections.abc import Iterable
from dataclasses import dataclass, field
from pathlib import Path

from harness.faulty_files import (
    CountingWakeup,
    FaultyDisk,
    FaultyFiles,
    InlineExecutor,
)
from harness.raft_checks import check_core
from harness.retention import release_old_files
from raftkeeper.raft import (
    HardState,
    Membership,
    RaftConfig,
    RaftCore,
    Ready,
    Role,
)
from raftkeeper.raft.messages import NO_HARD_STATE
from raftkeeper.server.state.recovered_state import initial_state_from
from raftkeeper.storage import (
    DataDirectory,
    Identity,
    Recovered,
    SnapshotMeta,
    StorageOptions,
    Writer,
)
from raftkeeper.storage.files import translate_os_errors
from raftkeeper.storage.wal import read_entries

ROOT = Path("/data")
IDENTITY = Identity(b"cluster-of-tests", 1, b"first-life-of-it")
OPTIONS = StorageOptions(segment_bytes=8192, record_bytes_max=1500, tail_entries=2)


@dataclass(slots=True)
class Ledger:
    """Tracks everything written to storage, and which of those writes storage confirmed as durable."""

    issued: dict[int, set[tuple[int, int, bytes]]] = field(default_factory=dict)
    """Every (term, kind, payload) that was ever written at each index."""
    durable: dict[int, tuple[int, int, bytes]] = field(default_factory=dict)
    hard_state: HardState = NO_HARD_STATE
    issued_hard_states: set[HardState] = field(default_factory=lambda: {NO_HARD_STATE})
    states: dict[int, int] = field(default_factory=lambda: {0: 0})
    """The state machine's state at each applied index."""


class MemberRun:
    """One run of the member under test, from recovery until shutdown or a crash."""

    def __init__(self, files: FaultyFiles, ledger: Ledger, *, seed: int = 0) -> None:
        self.files = files
        self.ledger = ledger
        self.random = random.Random(seed)
        self.data = open_directory(files)
        self.recovered = self.data.recover()
        self.state = check_recovered(self.data, self.recovered, ledger)
        self.disk = FaultyDisk(files)
        self.writer: Writer = self.data.start_writer(
            wakeup=CountingWakeup(), disk=self.disk, executor=InlineExecutor()
        )
        self.core = RaftCore(
            RaftConfig(1, cache_bytes_max=2000, nonce=0), initial_state_from(self.recovered)
        )
        self.begin()

    def begin(self) -> None:
        if self.core.last_index == 0:
            self.core.bootstrap(Membership.of([1]))
        self.core.tick()
        self.process_ready()
        assert self.core.role is Role.LEADER

    def process_ready(self) -> None:
        while self.core.may_have_ready:
            ready = self.core.ready()
            self.persist(ready)
            if ready.committed_on_disk:
                for entry in self.writer.read(*ready.committed_on_disk):
                    self.apply(entry[0], entry[3])
            for entry in ready.committed:
                self.apply(entry.index, entry.payload)
            durable = self.writer.poll()
            while not self.writer.idle:
                durable = self.writer.poll()
            if durable is not None:
                assert durable == ready.number
                self.record_durable(ready)
                self.core.persisted(durable)
        check_core(self.core)

    def persist(self, ready: Ready) -> None:
        for entry in ready.entries:
            self.ledger.issued.setdefault(entry.index, set()).add(tuple(entry[1:]))
        if ready.hard_state:
            self.ledger.issued_hard_states.add(ready.hard_state)
        restart = (ready.snapshot.index, ready.snapshot.term) if ready.snapshot else None
        if ready.hard_state or ready.entries or restart:
            self.writer.write(ready.number, ready.hard_state, ready.entries, restart=restart)

    def record_durable(self, ready: Ready) -> None:
        """Record the entries and hard state of `ready` as durable."""
        for entry in ready.entries:
            self.ledger.durable[entry.index] = tuple(entry[1:])
        self.ledger.hard_state = max(self.ledger.hard_state, ready.hard_state or (0, 0))

    def apply(self, index: int, payload: bytes) -> None:
        assert index == self.core.applied_index + 1
        self.state = zlib.crc32(payload, self.state)
        known = self.ledger.states.setdefault(index, self.state)
        assert known == self.state, f"entry {index} produced a different state than before"
        self.core.applied(index)

    def propose(self) -> bool:
        """Propose an entry of random length. Returns False if there is not enough free space."""
        length = self.random.choice([0, 10, 400, 1000, OPTIONS.record_bytes_max])
        if self.writer.available_bytes < length:
            return False
        self.core.propose(self.random.randbytes(length))
        self.process_ready()
        return True

    def snapshot(self) -> None:
        index = self.core.applied_index
        job = self.data.snapshots.begin(
            SnapshotMeta(
                index=index,
                term=self.core.term_at(index) or 0,
                zxid=index,
                membership=self.core.membership_at(index).encode(),
                cluster_id=IDENTITY.cluster_id,
            )
        )
        for piece in pieces_of(self.state):
            job.add(piece)
        job.finish()
        with translate_os_errors(ROOT, "removing old snapshots"):
            release_old_files(self.core, self.writer, self.data.snapshots, index)
        self.writer.tick()

    def run(self, proposals: int) -> None:
        """Propose entries, taking a snapshot after every seventh proposal, and then shut down."""
        for count in range(1, proposals + 1):
            assert self.propose()
            if count % 7 == 0:
                self.snapshot()
        self.writer.close()
        self.data.close()


def pieces_of(state: int) -> tuple[bytes, ...]:
    return (b"state ", str(state).encode(), bytes(3000))


def state_in(pieces: Iterable[bytes]) -> int:
    return int(b"".join(pieces)[len(b"state ") : -3000])


def open_directory(files: FaultyFiles) -> DataDirectory:
    salts = random.Random(len(files.paths()))
    data = DataDirectory.open(ROOT, OPTIONS, files=files, random_bytes=salts.randbytes)
    if data.identity is None:
        data.create(IDENTITY)
    assert data.identity == IDENTITY
    return data


def check_recovered(data: DataDirectory, recovered: Recovered, ledger: Ledger) -> int:
    """Assert that recovery found all durable data and nothing that was never written.

    Returns the state machine's state at the recovered snapshot.
    """
    assert HardState(recovered.term, recovered.vote) in ledger.issued_hard_states
    assert (recovered.term, recovered.vote) >= ledger.hard_state
    state = snapshot_index = 0
    if recovered.snapshot:
        snapshot_index = recovered.snapshot.index
        state = state_in(data.snapshots.read(recovered.snapshot))
        assert state == ledger.states[snapshot_index]
    assert recovered.first_index <= snapshot_index + 1
    assert recovered.last_index >= max(ledger.durable, default=0)
    if recovered.first_index <= recovered.last_index:
        first, last = recovered.first_index, recovered.last_index
        records = read_entries(data._files, recovered.log.index, first, last)
        entries = {record[0]: tuple(record[1:]) for record in records}
        assert list(entries) == list(range(recovered.first_index, recovered.last_index + 1))
        for index, entry in entries.items():
            assert entry in ledger.issued[index]
            assert entry == ledger.durable.get(index, entry)
    return state

"""A crash scenario in which a follower twice falls behind and installs a snapshot.

The replicated log is fixed in advance, so the scenario can resume after a crash.

The leader changes during each snapshot transfer. As a result, the follower persists the snapshot before it persists
the new term. Recovery must handle a crash between those two writes.
"""

import random
import zlib
from functools import cache

from tests.faults.storage_scenario import (
    IDENTITY,
    OPTIONS,
    ROOT,
    Ledger,
    MemberRun,
    pieces_of,
    state_in,
)

from harness.faulty_files import FaultyFiles
from raftkeeper.raft import (
    Append,
    Entry,
    EntryKind,
    HardState,
    Membership,
    Ready,
    SnapshotOffer,
)
from raftkeeper.raft import SnapshotMeta as CoreMeta
from raftkeeper.storage import SnapshotMeta, SnapshotStore

MEMBERS = Membership.of([1, 2, 3])
"""The ensemble's membership. The follower under test is member 1."""
UNCOMMITTED = (11, 14)
"""The index range [start, end) of entries that the first leader never commits and the next leader overwrites."""
INSTALLED = (30, 60)
"""The log indexes of the two snapshots that the follower installs."""
LAST = 75


def term_of(index: int) -> int:
    """Return the term of the committed entry at `index`. A new term starts before each of the two snapshots."""
    return 3 + (index > UNCOMMITTED[0]) + (index > INSTALLED[1] - 5)


@cache
def entry_at(index: int) -> Entry:
    """Return an entry of the final committed log."""
    if index == 1:
        return Entry(1, term_of(1), EntryKind.CONFIG, MEMBERS.encode())
    payload = random.Random(index).randbytes(37 * index % OPTIONS.record_bytes_max)
    return Entry(index, term_of(index), EntryKind.BATCH, payload)


@cache
def state_at(index: int) -> int:
    return zlib.crc32(entry_at(index).payload, state_at(index - 1)) if index else 0


@cache
def snapshot_file(index: int) -> tuple[SnapshotMeta, bytes]:
    """Return the metadata and content of the leader's snapshot file."""
    files = FaultyFiles()
    files.make_directory(ROOT)
    store = SnapshotStore(files, ROOT)
    meta = SnapshotMeta(index, term_of(index), index, MEMBERS.encode(), IDENTITY.cluster_id)
    job = store.begin(meta)
    for piece in pieces_of(state_at(index)):
        job.add(piece)
    job.finish()
    newest = store.newest()
    assert newest is not None
    return meta, newest.read(0, newest.size)


class InstallingRun(MemberRun):
    """One lifetime of the follower process: it recovers from disk, then catches up with a simulated leader."""

    def begin(self) -> None:
        self.process_ready()

    def run(self, proposals: int = 0) -> None:
        self.follow(UNCOMMITTED[0] - 1)
        if self.core.last_index == UNCOMMITTED[0] - 1:
            self.append_uncommitted_entries()
        for index in INSTALLED:
            if self.core.commit_index < index:
                self.install(index)
            self.snapshot()
            self.follow(min(index + 12, LAST))
        self.follow(LAST)
        self.writer.close()
        self.data.close()

    def follow(self, last: int) -> None:
        """Append and commit the entries up to `last`, a few at a time."""
        while self.core.commit_index < last:
            first = self.core.commit_index + 1
            until = min(last, first + self.random.randrange(3))
            entries = tuple(entry_at(index) for index in range(first, until + 1))
            self.receive_append(entries, commit=until)

    def append_uncommitted_entries(self) -> None:
        term, (first, last) = self.core.term, UNCOMMITTED
        own = tuple(Entry(i, term, EntryKind.BATCH, b"never committed") for i in range(first, last))
        self.receive_append(own, commit=first - 1)

    def receive_append(self, entries: tuple[Entry, ...], *, commit: int) -> None:
        prev = entries[0].index - 1
        term = max(self.core.term, entries[-1].term)
        prev_term = self.core.term_at(prev) or 0
        self.core.step(Append(2 + term % 2, 1, term, prev, prev_term, entries, commit, 1))
        self.process_ready()

    def install(self, index: int) -> None:
        """Receive a snapshot offer from one leader, then install the snapshot that the next leader sends."""
        self.core.step(SnapshotOffer(2 + self.core.term % 2, 1, self.core.term, index))
        self.process_ready()
        meta, content = snapshot_file(index)
        # After a crash, the test checks that the recovered term is one that the ledger has recorded. Recovery may
        # take the term from the snapshot file, so record that term too.
        self.ledger.issued_hard_states.add(HardState(meta.term, 0))
        self.ledger.states.setdefault(index, state_at(index))
        receipt = self.data.snapshots.receive(index, meta.term, len(content))
        receipt.add(content[receipt.offset :])
        taken = receipt.finish()
        assert self.core.install_snapshot(CoreMeta(index, meta.term, MEMBERS))
        self.state = state_in(self.data.snapshots.read(taken))
        self.process_ready()

    def record_durable(self, ready: Ready) -> None:
        """Record the committed entries, term and vote as durable."""
        for index in range(1, self.core.commit_index + 1):
            self.ledger.durable[index] = tuple(entry_at(index)[1:])
        self.ledger.hard_state = max(self.ledger.hard_state, ready.hard_state or (0, 0))

    def snapshot(self) -> None:
        """Take a local snapshot unless one already covers the applied index."""
        if self.data.snapshots.newest_index() < self.core.applied_index:
            super().snapshot()


def run_to_end(files: FaultyFiles, ledger: Ledger, *, seed: int = 0) -> InstallingRun:
    member = InstallingRun(files, ledger, seed=seed)
    member.run()
    return member

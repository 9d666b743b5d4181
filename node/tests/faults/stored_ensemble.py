"""Real Raft cores on the real storage layer and in-memory files, which a test drives one step at a time."""

import random
from collections import deque
from collections.abc import Callable
from itertools import count

from tests.unit.storage.restartable_directory import CLUSTER, ROOT, settle

from harness.faulty_files import CountingWakeup, FaultyDisk, FaultyFiles, InlineExecutor, Survival
from harness.retention import release_old_files
from harness.sim.snapshots import receive_snapshot
from raftkeeper.raft import Entry, EntryKind, Membership, RaftConfig, Ready
from raftkeeper.raft import SnapshotMeta as RaftSnapshot
from raftkeeper.raft.messages import Message
from raftkeeper.server.state.recovered_state import build_core
from raftkeeper.storage import DataDirectory, Identity, SnapshotMeta, StorageOptions

MEMBER_IDS = (1, 2, 3)
OPTIONS = StorageOptions(segment_bytes=4096, record_bytes_max=1000, tail_entries=0, tail_bytes=0)
MESSAGES_MAX = 1000
"""More messages than any exchange needs. It detects members that reject each other without end."""

_nonces = count(1)


def open_directory(files: FaultyFiles, member_id: int) -> DataDirectory:
    """Open a member's directory. Its segments get the same salts in every run."""
    salts = random.Random(member_id * 1000 + len(files.paths()))
    return DataDirectory.open(ROOT, OPTIONS, files=files, random_bytes=salts.randbytes)


class StoredMember:
    """One process of a member. Its state is the list of the writes that it has applied."""

    def __init__(self, ensemble: StoredEnsemble, member_id: int, files: FaultyFiles) -> None:
        """Start on `files`, or raise StorageError."""
        self.files = files
        self._ensemble = ensemble
        self._data = open_directory(files, member_id)
        if self._data.identity is None:
            self._data.create(Identity(CLUSTER, member_id, bytes([member_id]) * 16))
        recovered = self._data.recover()
        # One entry for each message, as with large entries.
        config = RaftConfig(member_id, append_bytes_max=1, nonce=next(_nonces) << 20)
        self.core = build_core(config, recovered, ROOT)
        self.disk = FaultyDisk(files)
        self.writer = self._data.start_writer(
            wakeup=CountingWakeup(), disk=self.disk, executor=InlineExecutor()
        )
        self.writes: list[bytes] = []
        if recovered.snapshot is not None:
            self._load(recovered.snapshot)

    def work(self) -> None:
        """Carry out what the core asks for. With a manual disk, stop at the first write."""
        while self.core.may_have_ready and not self.disk.waiting:
            ready = self.core.ready()
            self._ensemble.network.extend(ready.messages)
            if ready.snapshot or ready.hard_state or ready.entries:
                restart = (ready.snapshot.index, ready.snapshot.term) if ready.snapshot else None
                self.writer.write(ready.number, ready.hard_state, ready.entries, restart=restart)
                if self.disk.manual:
                    return
                settle(self.writer)
                self.core.persisted(ready.number)
            self._ensemble.network.extend(ready.messages_after_persist)
            self._apply(ready)
            for read in ready.disk_reads:
                self.core.entries_read(read, self._read(read.first, read.last))
            if ready.snapshot_fetch is not None:
                self._fetch_snapshot(self._ensemble.members[ready.snapshot_fetch.sender])

    def take_snapshot(self, *, is_short_of_space: bool = False) -> None:
        """Take a snapshot, and delete the files that the server would delete."""
        core, index = self.core, self.core.applied_index
        meta = SnapshotMeta(
            index=index,
            term=core.term_at(index) or 0,
            zxid=index,
            membership=core.membership_at(index).encode(),
            cluster_id=CLUSTER,
            config_index=core.memberships.index_at(index),
        )
        store = self._data.snapshots
        store.begin(meta).write_all(self.writes, lambda *_: None)
        release_old_files(core, self.writer, store, index, is_short=is_short_of_space)

    def _read(self, first: int, last: int) -> list[Entry]:
        return [Entry(*record) for record in self.writer.read(first, last)]

    def _apply(self, ready: Ready) -> None:
        on_disk = self._read(*ready.committed_on_disk) if ready.committed_on_disk else []
        if entries := [*on_disk, *ready.committed]:
            self.writes += [entry.payload for entry in entries if entry.kind == EntryKind.BATCH]
            self.core.applied(entries[-1].index)

    def _load(self, snapshot: SnapshotMeta) -> None:
        self.writes = list(self._data.snapshots.read(snapshot))

    def _fetch_snapshot(self, sender: StoredMember) -> None:
        file = sender._data.snapshots.newest()
        assert file is not None
        meta = receive_snapshot(
            self._data.snapshots, file.index, file.term, file.read(0, file.size)
        )
        file.close()
        if meta is None:
            sender._data.snapshots.quarantine_corrupt()
            self.core.snapshot_failed()
            return
        membership = Membership.decode(meta.membership)
        if self.core.install_snapshot(
            RaftSnapshot(meta.index, meta.term, membership, meta.config_index)
        ):
            self._load(meta)


class StoredEnsemble:
    """Three voters. Each method names the members that can reach each other, and all other messages are lost."""

    def __init__(self) -> None:
        self.members: dict[int, StoredMember] = {}
        self.network: deque[Message] = deque()

    @classmethod
    def bootstrap(cls, new_files: Callable[[], FaultyFiles] = FaultyFiles) -> StoredEnsemble:
        """Return a new ensemble that member 1 leads."""
        ensemble = cls()
        for member_id in MEMBER_IDS:
            member = ensemble.start(member_id, new_files())
            member.core.bootstrap(Membership.of(MEMBER_IDS))
            member.work()
        ensemble.elect(*MEMBER_IDS)
        return ensemble

    def start(self, member_id: int, files: FaultyFiles) -> StoredMember:
        self.members[member_id] = StoredMember(self, member_id, files)
        return self.members[member_id]

    def crash(self, member_id: int, survival: Survival = Survival.KILLED) -> FaultyFiles:
        """End a member's process, and return the files that it leaves."""
        return self.members.pop(member_id).files.after_crash(survival, random.Random(0))

    def deliver(
        self, *among: int, is_lost: Callable[[Message], bool] = lambda _message: False
    ) -> None:
        """Deliver messages until none is left."""
        for member_id in among:
            self.members[member_id].work()
        for _ in range(MESSAGES_MAX):
            if not self.network:
                return
            message = self.network.popleft()
            if message.sender in among and message.to in among and not is_lost(message):
                self.members[message.to].core.step(message)
                self.members[message.to].work()
        raise AssertionError(f"members {among} exchange messages without end: {self.network[0]}")

    def run(self, ticks: int, *among: int) -> None:
        for _ in range(ticks):
            for member_id in among:
                self.members[member_id].core.tick()
                self.deliver(*among)

    def elect(
        self,
        candidate: int,
        *voters: int,
        is_lost: Callable[[Message], bool] = lambda _message: False,
    ) -> None:
        """Make `candidate` the leader with the votes of `voters`."""
        core = self.members[candidate].core
        # The first attempts may only tell the candidate of the voters' terms.
        for _ in range(3):
            for voter in (self.members[member_id] for member_id in voters):
                voter.core.leader_unreachable(voter.core.leader_id)
                voter.work()
            self.network.clear()
            core.campaign()
            self.deliver(candidate, *voters, is_lost=is_lost)
            if core.leader is not None:
                return
        raise AssertionError(f"members {voters} did not elect member {candidate}")

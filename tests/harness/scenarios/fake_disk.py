"""An in-memory disk for the members in a scenario."""

from typing import NamedTuple

from raftkeeper.raft import (
    Entry,
    EntryKind,
    HardState,
    InitialState,
    Membership,
    Ready,
    SnapshotMeta,
)

type Record = HardState | SnapshotMeta | Entry


class Write(NamedTuple):
    """What one Ready persists."""

    number: int
    records: tuple[Record, ...]
    """The parts that reach the disk, in order. A crash may keep any prefix of them."""

    @classmethod
    def of(cls, ready: Ready) -> Write | None:
        """Return the write of a Ready, or None if it has nothing to persist."""
        parts: list[Record | None] = [ready.hard_state, ready.snapshot, *ready.entries]
        records = tuple(part for part in parts if part is not None)
        return cls(ready.number, records) if records else None


class Disk:
    """An in-memory disk that holds a member's hard state, log and snapshot."""

    def __init__(self) -> None:
        self.hard_state = HardState(0, 0)
        self.log: dict[int, Entry] = {}
        self.snapshot = SnapshotMeta(0, 0, Membership.of(()))
        self.lost_tail = (0, 0)

    @property
    def last_index(self) -> int:
        return max(self.log, default=self.snapshot.index)

    def write(self, write: Write) -> None:
        """Persist a write. A snapshot discards the log, and an entry replaces those from its index onward."""
        for record in write.records:
            match record:
                case HardState():
                    self.hard_state = record
                case SnapshotMeta():
                    self.log.clear()
                    self._reach(record.term, record.index)
                case Entry():
                    for index in range(record.index, self.last_index + 1):
                        self.log.pop(index, None)
                    self.log[record.index] = record
                    self._reach(record.term, record.index)

    def _reach(self, term: int, index: int) -> None:
        """Forget a lost tail once a write reaches it, as the durability mark does."""
        if (term, index) >= self.lost_tail:
            self.lost_tail = (0, 0)

    def lose_from(self, index: int) -> None:
        """Truncate the log starting at `index`, and record the log's previous end so that the loss is detectable."""
        self.lost_tail = max(self.lost_tail, (self.log[self.last_index].term, self.last_index))
        self.log = {kept: entry for kept, entry in self.log.items() if kept < index}

    def recover(self) -> InitialState:
        """Return the core's initial state. The log is discarded if it is inconsistent with the snapshot."""
        at_snapshot = self.log.get(self.snapshot.index)
        first = min(self.log, default=self.snapshot.index + 1)
        conflicts = at_snapshot is not None and at_snapshot.term != self.snapshot.term
        if conflicts or (at_snapshot is None and first != self.snapshot.index + 1):
            self.log.clear()
        if self.snapshot.term > self.hard_state.term:
            # As in storage/recovery.py: a fetched snapshot is durable before the term that it brings.
            self.hard_state = HardState(self.snapshot.term, 0)
        runs: list[tuple[int, int]] = []
        for index in sorted(self.log):
            if not runs or runs[-1][1] != self.log[index].term:
                runs.append((index, self.log[index].term))
        configs = [entry for entry in self.log.values() if entry.kind == EntryKind.CONFIG]
        return InitialState(
            hard_state=self.hard_state,
            snapshot_index=self.snapshot.index,
            snapshot_term=self.snapshot.term,
            membership=self.snapshot.membership if self.snapshot.index else None,
            config_index=self.snapshot.config_index,
            term_starts=tuple(runs),
            last_index=self.last_index,
            configs=tuple((entry.index, entry.payload) for entry in configs),
            lost_tail=self.lost_tail,
        )

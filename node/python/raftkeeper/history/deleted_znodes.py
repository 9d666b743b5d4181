"""Reads each znode of a deletion from the history, as it was just before it was deleted."""

import struct
from collections import defaultdict
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import BinaryIO, Final

from raftkeeper._engine import Replay
from raftkeeper.history.changes import replay_changes
from raftkeeper.history.deletions import DeletionFinder, Group
from raftkeeper.history.later_changes import LaterChanges
from raftkeeper.history.model import Deletion, HistoryError, Point, Start, Value, ZxidRange
from raftkeeper.history.replay import Replayer, bases_until
from raftkeeper.history.sources import MemberHistory
from raftkeeper.progress import Progress
from raftkeeper.protocol import wire
from raftkeeper.protocol.paths import ancestors_of, parent_of
from raftkeeper.protocol.wire import ZnodeMetadata
from raftkeeper.server.memory.system import release_free_memory
from raftkeeper.transfer.findings import PathReport
from raftkeeper.transfer.subtree_merge import EarlierTree

RECREATED_MAX: Final = 10
"""Maximum number of recreated znodes whose other values are read, and of those values for each."""

_HEAD: Final = struct.Struct(f">IqQ{wire.STAT_BYTES}s")
"""The start of a saved znode: the size of its ACL, its owner, counter and Stat. The ACL and the data follow."""


@dataclass(frozen=True, slots=True)
class DeletedZnodes:
    """What a deletion removed."""

    tree: EarlierTree
    time_ms: int
    """The time of the first delete."""
    other_starts: tuple[Start, ...]
    other_values: dict[str, list[Value]]
    """For znodes that were deleted more than once, the values that are not restored."""


class SavedZnodes:
    """Znodes that were read at different times, as a `Reader`. Only their paths are kept in memory.

    The container has the deleted znodes, but not the ancestors that were saved with them.
    """

    def __init__(self, file: BinaryIO) -> None:
        self._file = file
        self._offsets: dict[str, int] = {}
        self._children: dict[str, list[str]] = defaultdict(list)
        self._ancestors: set[str] = set()
        self._size = 0

    def __contains__(self, path: object) -> bool:
        return path in self._offsets and path not in self._ancestors

    def save(self, state: Replay, path: str) -> list[str]:
        """Save a znode and its unsaved ancestors, and return their paths. A missing znode is not saved."""
        if not self._append(state, path):
            return []
        self._ancestors.discard(path)
        saved = [path]
        for ancestor in ancestors_of(path):
            if ancestor in self._offsets:
                break
            self._append(state, ancestor)
            self._ancestors.add(ancestor)
            saved.append(ancestor)
        return saved

    async def heads(self, paths: Sequence[str]) -> list[ZnodeMetadata | int]:
        return [self._read_head(path)[0] for path in paths]

    async def contents(self, paths: Sequence[str], unreadable: PathReport) -> dict[str, bytes]:
        found = {}
        for path in paths:
            head, stat = self._read_head(path)
            found[path] = self._file.read(4 + head.stat.data_length) + stat
        return found

    async def names(self, paths: Sequence[str], unreadable: PathReport) -> dict[str, list[str]]:
        return {
            path: [child.rpartition("/")[2] for child in self._children.get(path, ())]
            for path in paths
        }

    def _append(self, state: Replay, path: str) -> bool:
        if (found := state.read(path)) is None:
            return False
        data, acl, stat, owner, counter = found
        if path not in self._offsets and path != "/":
            self._children[parent_of(path)].append(path)
        self._offsets[path] = self._size
        content = b"\xff" * 4 if data is None else wire.buffer(data)
        self._size += self._file.write(_HEAD.pack(len(acl), owner, counter, stat) + acl + content)
        return True

    def _read_head(self, path: str) -> tuple[ZnodeMetadata, bytes]:
        """Return a znode's metadata and encoded Stat, and leave the file at its data."""
        self._file.seek(self._offsets[path])
        acl_bytes, owner, counter, stat = _HEAD.unpack(self._file.read(_HEAD.size))
        acl = self._file.read(acl_bytes)
        return ZnodeMetadata(acl, wire.parse_stat(stat)._replace(owner=owner), counter), stat


def read_deleted(
    member: MemberHistory,
    path: str,
    zxids: ZxidRange,
    *,
    file: BinaryIO,
    directory: Path,
    progress: Progress,
) -> DeletedZnodes:
    """Find the deletes in one replay. In a second one, stop before each of them and save its znode in `file`.

    A znode that was deleted more than once within `zxids` is saved before the first of those deletes, because any later
    value was written after the deletion had begun.
    """
    group = _find_group(member, path, zxids, directory, progress)
    release_free_memory()
    deletes, other_starts = group.deletes, _other_starts(group.summarize(), zxids)
    recreations = group.recreations[:RECREATED_MAX]
    recreated = {one.path for one in recreations}
    # A former value is shown even if its delete was counted as another deletion.
    unrelated = {(one.former_zxid, one.path) for one in recreations}.difference(deletes)
    deletes += unrelated
    deletes.sort(reverse=True)
    first = Point(zxid=deletes[-1][0])
    replayer = Replayer(member, bases_until(member, first)[-1], directory, progress)
    replayer.run(first)
    file.seek(0)  # An attempt with another member may have written to it.
    state, saved = replayer.state, SavedZnodes(file)
    later, other_values = LaterChanges(saved), defaultdict[str, list[Value]](list)
    undeleted: set[str] = set()  # saved, but the replay has not reached their delete
    time_ms: int | None = None

    def replay(until: Point | None) -> None:
        nonlocal time_ms
        for change in replay_changes(replayer, path, until):
            if change.operation == "delete" and change.path in undeleted:
                undeleted.remove(change.path)
                time_ms = time_ms or change.time_ms
            else:
                later.add(change)

    state.record_sequence_counters()
    while deletes:
        zxid, deleted = deletes.pop()
        if zxid > state.zxid:
            replay(Point(zxid=zxid))
        if zxid >= zxids.before and deleted not in saved and (zxid, deleted) not in unrelated:
            for one in saved.save(state, deleted):
                later.forget(one)
            if deleted in saved:
                undeleted.add(deleted)
        elif deleted in recreated and deleted not in undeleted and (found := state.read(deleted)):
            value = Value.of(found[0], found[1], wire.parse_stat(found[2]))
            other_values[deleted] = [*other_values[deleted], value][-RECREATED_MAX:]
    replay(None)
    if time_ms is None:
        raise HistoryError(f"{path} was created and deleted in one multi, so it cannot be restored")
    tree = EarlierTree(saved, saved, later.modified, later.acls, state.take_sequence_counters())
    others = {one: values for one, values in other_values.items() if one in saved}
    return DeletedZnodes(tree, time_ms, other_starts, others)


def _find_group(
    member: MemberHistory, path: str, zxids: ZxidRange, directory: Path, progress: Progress
) -> Group:
    finder = DeletionFinder(
        path, lambda group: (group.path, group.last.zxid) == (path, zxids.last), keeps_deletes=True
    )
    replayer = Replayer(member, member.bases[0], directory, progress)
    for change in replay_changes(replayer, path, Point(zxid=zxids.last)):
        finder.add(change)
    groups = finder.finish()
    if not groups:
        raise HistoryError(
            f"the history has no deletion of {path} at {zxids}, so nothing was changed",
            hint="use the command that `raftkeeper history PATH` prints",
        )
    for other in groups[1:]:  # One multi can delete a znode twice.
        groups[0].absorb(other)
    return groups[0]


def _other_starts(deletion: Deletion, chosen: ZxidRange) -> tuple[Start, ...]:
    if not deletion.other_starts:
        return ()
    likely = Start(deletion.restore_zxid, deletion.time_ms, deletion.znodes)
    return tuple(
        one for one in (likely, *deletion.other_starts) if one.restore_zxid != chosen.before
    )

"""Reads each znode of a deletion from the history, as it was just before it was deleted."""

import struct
from collections import defaultdict
from collections.abc import Sequence
from pathlib import Path
from typing import BinaryIO, Final

from raftkeeper._engine import Replay
from raftkeeper.history.changes import replay_changes
from raftkeeper.history.deletions import DeletionFinder, Group
from raftkeeper.history.later_changes import LaterChanges
from raftkeeper.history.model import Earlier, HistoryError, Point, ZxidRange, format_time
from raftkeeper.history.replay import Replayer, bases_until
from raftkeeper.history.sources import MemberHistory
from raftkeeper.process.progress import Progress
from raftkeeper.protocol import wire
from raftkeeper.protocol.paths import ancestors_of, parent_of
from raftkeeper.protocol.wire import ZnodeMetadata
from raftkeeper.server.memory.system import release_free_memory
from raftkeeper.transfer.findings import PathReport
from raftkeeper.transfer.subtree_merge import EarlierTree

_HEAD: Final = struct.Struct(f">IqQ{wire.STAT_BYTES}s")
"""The start of a saved znode: the size of its ACL, its owner, counter and Stat. The ACL and the data follow."""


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
) -> Earlier:
    """Find the deletes in one replay. In a second one, stop before each of them and save its znode in `file`.

    A znode that was deleted more than once within `zxids` is saved before the first of those deletes, because any later
    value was written after the deletion had begun.
    """
    group = _find_group(member, path, zxids, directory, progress)
    release_free_memory()
    deletes = sorted(group.deletes, reverse=True)
    recreated = frozenset(one.later.path for one in group.recreations)
    del group
    first = Point(zxid=deletes[-1][0])
    replayer = Replayer(member, bases_until(member, first)[-1], directory, progress)
    replayer.run(first)
    file.seek(0)  # An attempt with another member may have written to it.
    state, saved = replayer.state, SavedZnodes(file)
    later = LaterChanges(saved)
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
        if deleted not in saved:
            for one in saved.save(state, deleted):
                later.forget(one)
            if deleted in saved:
                undeleted.add(deleted)
    replay(None)
    if time_ms is None:
        raise HistoryError(f"{path} was created and deleted in one multi, so it cannot be restored")
    tree = EarlierTree(saved, saved, later.modified, later.acls, state.take_sequence_counters())
    description = f"by undoing the deletion of {format_time(time_ms)} (zxids {zxids})"
    return Earlier(path, tree, member.origin, zxids.before, time_ms, description, recreated)


def _find_group(
    member: MemberHistory, path: str, zxids: ZxidRange, directory: Path, progress: Progress
) -> Group:
    def is_wanted(group: Group) -> bool:
        return (group.path, group.last.zxid) == (path, zxids.last) and bool(group.deletes)

    finder = DeletionFinder(path, is_wanted, keeps_from_zxid=zxids.before)
    replayer = Replayer(member, member.bases[0], directory, progress)
    for change in replay_changes(replayer, path, Point(zxid=zxids.last)):
        finder.add(change)
    groups = finder.finish()
    if not groups:
        raise HistoryError(
            f"the history has no deletion of {path} at {zxids}",
            hint="use the command that `raftkeeper history PATH` prints",
        )
    return groups[0]

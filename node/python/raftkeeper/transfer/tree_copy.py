"""Copying of znodes from the source to the target, used for the initial copy, for later changes and for restores.

Each copy reads the source, imports the znodes, and records in the ledger both the digest that was
sent and the digest that the target stored. Copying is idempotent, so it can be repeated after a
lost connection.
"""

from collections.abc import Callable, Iterable, Mapping, Sequence

from raftkeeper.client.errors import ClientError
from raftkeeper.protocol import wire
from raftkeeper.protocol.paths import child_path, describe_missing_parent, parent_of
from raftkeeper.protocol.system_paths import ZOOKEEPER, is_reserved
from raftkeeper.protocol.wire import ZnodeMetadata
from raftkeeper.transfer import import_format
from raftkeeper.transfer.counters import find_safe_counters
from raftkeeper.transfer.findings import Findings, PathReport
from raftkeeper.transfer.import_format import Result
from raftkeeper.transfer.importer import Importer, Write
from raftkeeper.transfer.ledger import Ledger
from raftkeeper.transfer.reading import PIECE_BYTES, Dialect, TreeReader, select_for_copy
from raftkeeper.transfer.walk import CHUNK_ZNODES, Visit, Walk, visit_all

RECENT_NUMBERS = 1024
"""How far the number of a child may be from its parent's sequence counter to count as a recent sequence number."""


class TreeCopy:
    """Copies the subtree at `root` to the target, recording digests in `ledger` and problems in `findings`."""

    def __init__(
        self,
        source: TreeReader,
        target: Importer,
        root: str,
        *,
        ledger: Ledger,
        findings: Findings,
        keep_counters: bool = False,
    ) -> None:
        """Prepare the copy. With `keep_counters`, a sequence counter that is higher on the target is not lowered."""
        self._source = source
        self._target = target
        self._root = root
        self._ledger = ledger
        self._findings = findings
        self._flags = import_format.KEEP_COUNTER if keep_counters else 0
        self._counters: dict[tuple[str, int], int] = {}
        """The sequence counters that may be too high to derive from a later Stat alone, by path and czxid."""

    async def copy_all(self, since: int, is_abandoned: Callable[[], bool] = lambda: False) -> None:
        """Copy all znodes that may have changed after the zxid `since`. If `since` is 0, copy every znode."""
        walk = Walk(self._root)
        await visit_all(walk, lambda visits: self._visit(walk, visits, since), is_abandoned)

    async def copy(self, paths: Iterable[str]) -> None:
        """Copy or delete these znodes. Their descendants are not copied."""
        for chunk in _chunks(sorted(paths)):
            heads = await self._read_source(chunk)
            await self._delete_trees([path for path, head in heads.items() if head is None])
            await self._import(heads, self._options)

    async def create(self, paths: Iterable[str]) -> None:
        """Copy these znodes, except those that already exist on the target, and update their parents."""
        options = import_format.encode_options(import_format.UPDATE_PARENT, 0)
        for chunk in _chunks(sorted(paths)):
            await self._import(await self._read_source(chunk), lambda _: options)

    async def follow(self, paths: Sequence[str]) -> None:
        """Copy changed znodes and their parents. A parent's cversion and pzxid change without a watch event."""
        await self.copy({*paths, *(parent_of(path) for path in paths if path != self._root)})

    async def retry_differing(self) -> None:
        """Retry copying the znodes whose source and target digests differ, and report those that still differ."""
        # A scan does not notice that the source has lost a znode that never reached the target.
        await self.follow([*self._ledger.differing, *self._findings.invalid.paths])
        for path in self._ledger.differing:
            if path not in self._findings.unwritten:
                self._findings.unwritten.add(
                    path, "the target stored different values than were sent"
                )

    async def follow_late(self, paths: Sequence[str]) -> list[str]:
        """Copy znodes that changed on the source after the cutover, and return the paths that conflict.

        A znode conflicts if a client has also changed it on the target. It is then not overwritten. Nothing is
        deleted, because clients may have created children on the target.

        A znode is also copied if its sequence counter is lower on the target. This can happen without a watch
        event, because ZooKeeper sends no events for children that the watcher may not read.
        """
        stamps = {
            path: d >> import_format.STAMP_SHIFT for path, d in self._ledger.find(paths).items()
        }
        flags = import_format.KEEP_COUNTER | import_format.UPDATE_PARENT
        target = TreeReader(self._target.session, Dialect(reveals_types=True))
        conflicts: list[str] = []
        for chunk in _chunks(sorted(paths)):
            copies = dict(zip(chunk, await target.heads(chunk), strict=True))
            changed: dict[str, ZnodeMetadata] = {}
            heads = await self._read_source(chunk)
            safe_counters = await find_safe_counters(self._source, heads, {}, Findings())
            for path, found in heads.items():
                if found is None:
                    continue
                copy, head, is_behind = copies[path], found, False
                if isinstance(copy, ZnodeMetadata):
                    head = found._replace(counter=found.counter or copy.counter)
                    is_behind = copy.creations < safe_counters.get(path, head.creations)
                if is_behind or import_format.stamp_of(path, head.stat) != stamps[path]:
                    changed[path] = head
            results = await self._import(
                changed, lambda p: import_format.encode_options(flags, stamps[p])
            )
            conflicts += [path for path, result in results.items() if result[0] == wire.BAD_VERSION]
        return conflicts

    async def _visit(self, walk: Walk, visits: Sequence[Visit], since: int) -> None:
        """Copy one chunk of znodes, and queue their children for the traversal."""
        heads = await self._read_source([visit.path for visit in visits])
        changed = {
            path: heads[path]
            for path, is_new in visits
            if path in heads and (is_new or not since or _is_changed(path, heads[path], since))
        }
        parents = [path for path, head in heads.items() if head is not None and head.stat.children]
        names = await self._source.names(parents, self._findings.unreadable)
        dialect = self._source.dialect
        if not dialect.reveals_types and not dialect.hides_counters:
            for path, children in names.items():
                if (head := heads[path]) and (counter := _infer_counter(head, children)) >> 30:
                    self._counters[path, head.stat.czxid] = counter
        await self._delete_trees(
            [path for path, is_new in visits if not is_new and heads.get(path, True) is None]
        )
        results = await self._import(changed, self._options, is_first=not since, listed=names)
        unlisted = set(parents).difference(names)
        occupied = [path for path, result in results.items() if result[2] and path not in unlisted]
        await self._delete_others(occupied, names)
        for path, children in names.items():
            if path not in changed:
                walk.enter(path, children, is_new=False)
            elif path in results and results[path][0] == wire.OK:
                walk.enter(path, children, is_new=results[path][1] == import_format.CREATED)

    async def _read_source(self, paths: Sequence[str]) -> dict[str, ZnodeMetadata | None]:
        self._findings.seen += len(paths)
        return select_for_copy(paths, await self._source.heads(paths), self._findings)

    def _options(self, path: str, flags: int = 0) -> bytes:
        """Encode the options of the import record for `path`.

        For `root` and its ancestors, the options tell the target to update the parent znode,
        because that parent is not
        imported afterward.
        """
        is_outermost = len(path) <= len(self._root)
        return bytes([flags | self._flags | (import_format.UPDATE_PARENT if is_outermost else 0)])

    async def _import(
        self,
        heads: Mapping[str, ZnodeMetadata | None],
        options: Callable[[str], bytes],
        *,
        is_first: bool = False,
        listed: Mapping[str, Sequence[str]] | None = None,
    ) -> dict[str, Result]:
        """Copy these znodes to the target, and return the results by path.

        Znodes that no longer exist in the source are omitted. `listed` has the child lists that were already read.
        """
        safe_counters = await find_safe_counters(self._source, heads, listed or {}, self._findings)
        wanted = [(path, head) for path, head in heads.items() if head is not None]
        if self._counters:
            wanted = [
                (
                    path,
                    head._replace(
                        counter=self._counters.get((path, head.stat.czxid), head.counter)
                    ),
                )
                for path, head in wanted
            ]
        results: dict[str, Result] = {}
        for piece in wire.split_by_size([head.stat.data_length for _, head in wanted], PIECE_BYTES):
            paths = [path for path, _ in wanted[piece]]
            contents = await self._source.contents(paths, self._findings.unreadable)
            records = [
                import_format.encode_znode(path, head, contents[path], safe_counters.get(path, 0))
                for path, head in wanted[piece]
                if path in contents
            ]
            writes = [(options(record.path), record) for record in records]
            written = await self._target.write(writes)
            self._record(writes, written, is_first=is_first)
            results.update(zip((record.path for _, record in writes), written, strict=True))
        return results

    def _record(
        self, writes: Sequence[Write], results: Sequence[Result], *, is_first: bool
    ) -> None:
        findings, ledger = self._findings, self._ledger
        for (_, record), (error, change, _, digest) in zip(writes, results, strict=True):
            path = record.path
            ledger.note(path, record.digest, digest, size=len(record.body), is_first=is_first)
            if error == wire.NO_NODE:
                findings.unwritten.add(path, describe_missing_parent(path))
                continue
            if error != wire.OK:
                findings.unwritten.add(path, wire.describe_error(error))
                continue
            findings.unwritten.drop(path)
            if change == import_format.CREATED:
                findings.created += 1
            elif change == import_format.UPDATED:
                findings.changed += 1
            if change != import_format.UNCHANGED:
                findings.data_bytes += len(record.body)

    async def _delete_others(self, parents: Sequence[str], names: dict[str, list[str]]) -> None:
        """Delete the children of `parents` that exist on the target but not in the source."""
        listed = await TreeReader(self._target.session).names(parents, PathReport())
        others = [
            child_path(parent, name)
            for parent, found in listed.items()
            for name in set(found).difference(names.get(parent, ()))
        ]
        await self._delete_trees([path for path in others if not is_reserved(path)])

    async def _delete_trees(self, roots: Sequence[str]) -> None:
        """Delete subtrees from the target, children first."""
        found: set[str] = set()
        pending = list(roots)
        while pending:
            chunk = pending[-CHUNK_ZNODES:]
            del pending[-CHUNK_ZNODES:]
            requests = [wire.read_request(wire.GET_CHILDREN2, path) for path in chunk]
            replies = await self._target.session.send_batch(requests)
            for path, (error, body) in zip(chunk, replies, strict=True):
                if error == wire.NO_NODE:
                    self._record_deletion(path, wire.OK)
                elif path not in found:
                    found.add(path)
                    pending += _children_to_delete(path, body) if error == wire.OK else []
        # Never delete /zookeeper from the target, even if the source has no such znode.
        if ZOOKEEPER in found:
            found.remove(ZOOKEEPER)
            self._record_deletion(ZOOKEEPER, wire.OK)
        for chunk in _chunks(sorted(found, reverse=True)):
            writes = [
                (self._options(p, import_format.DELETE), import_format.encode_deletion(p))
                for p in chunk
            ]
            for path, result in zip(chunk, await self._target.write(writes), strict=True):
                self._findings.deleted += result[1] == import_format.DELETED
                self._record_deletion(path, result[0])

    def _record_deletion(self, path: str, error: int) -> None:
        if error == wire.OK:
            self._findings.unwritten.drop(path)
            self._findings.drop_warnings([path])
        else:
            self._findings.unwritten.add(path, f"deletion failed: {wire.describe_error(error)}")
        # If the deletion failed, the znode exists only in the target. Record digest 0 (absent) for the source and a
        # nonzero digest for the target, so that verification reports a difference.
        self._ledger.note(path, 0, int(error != wire.OK))


def _chunks(paths: list[str]) -> Iterable[list[str]]:
    return (paths[start : start + CHUNK_ZNODES] for start in range(0, len(paths), CHUNK_ZNODES))


def _children_to_delete(path: str, listing: bytes) -> list[str]:
    if wire.parse_stat(listing).is_ephemeral:
        raise ClientError(
            f"{path} is an ephemeral znode on the target, so clients are already using the target; stopping the copy"
        )
    children = (f"{path}/{name}" for name in wire.parse_names(listing))
    return [child for child in children if not is_reserved(child)]


def _infer_counter(head: ZnodeMetadata, children: Iterable[str]) -> int:
    """Return the sequence counter of a znode on a server that reveals only the lower 31 bits.

    The upper bits are taken from a child whose number is close to a possible counter. Other numbers, such as
    timestamps in names, are ignored.
    """
    counter = head.creations
    for name in children:
        # Up to 10^10, sequence numbers have exactly ten digits.
        digits, is_negative = name[-10:], name[-12:-10] == "--"
        if (digits >= "2147" or is_negative) and len(digits) == 10 and digits.isdecimal():
            # A 32-bit counter continues with negative numbers from 2^31 on.
            number = (1 << 32) - int(digits) if is_negative else int(digits)
            possible = head._replace(counter=number).creations
            if abs(possible - number) <= RECENT_NUMBERS:
                counter = max(counter, possible)
    return counter


def _is_changed(path: str, head: ZnodeMetadata | None, since: int) -> bool:
    """Return whether a znode may have changed after the zxid `since`.

    Comparing zxids is not enough. An ACL change updates no zxid in the Stat, and in ClickHouse
    Keeper neither does the deletion of a child.
    """
    if head is None:
        return True
    if path == "/":
        # Keeper's converter resets the root's cversion, so deletions can make it equal to the number of children.
        return True
    stat = head.stat
    return max(stat.mzxid, stat.pzxid) > since or stat.aversion != 0 or stat.may_have_lost_children

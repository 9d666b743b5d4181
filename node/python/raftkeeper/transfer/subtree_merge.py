"""Merges an earlier state of a subtree into a running ensemble while clients continue to use the ensemble.

`SubtreeMerge.compare` decides what to write and changes nothing. `SubtreeMerge.apply` then writes exactly that, and
each znode only if it has not changed since it was compared (docs/design/tools.md#plans). Ephemeral znodes are never
modified.
"""

import re
from collections import defaultdict
from collections.abc import Collection, Container, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from itertools import chain
from typing import Final, Literal, NamedTuple, Protocol

from raftkeeper.client.description import read_status
from raftkeeper.client.errors import ClientError
from raftkeeper.client.outcome import Outcome
from raftkeeper.process.progress import Progress, no_progress
from raftkeeper.protocol import wire
from raftkeeper.protocol.acls import ANYONE, gained_access_to_children, is_as_private, is_as_strict
from raftkeeper.protocol.paths import (
    ancestors_of,
    child_path,
    describe_missing_parent,
    has_sequence_number,
    parent_of,
)
from raftkeeper.protocol.plans import Step
from raftkeeper.protocol.system_paths import is_reserved
from raftkeeper.protocol.wire import STAT_BYTES, ZnodeMetadata
from raftkeeper.transfer import import_format as records
from raftkeeper.transfer.findings import PathList, PathReport, SubtreeRestore
from raftkeeper.transfer.importer import Importer, Write, check_fits
from raftkeeper.transfer.reading import PIECE_BYTES, Dialect, TreeReader
from raftkeeper.transfer.walk import CHUNK_ZNODES, Visit, Walk, visit_all

Mode = Literal["create", "overwrite", "replace"]
"""What a merge may do: create missing znodes, also overwrite differing ones, or also delete newer ones."""

ZNODE_BYTES: Final = 160
"""An upper estimate of a member's memory for one znode, without its name and data."""

COMPARING: Final = "Comparing znodes"

_ADVANCE: Final = "advance the sequence counter of"

_CLOSE: Final = "restore the former ACL of"

_RECREATED: Final = "Recreated since, so the former data and ACL are not restored: {}. Only overwriting restores them."
_FORMER_DATA: Final = (
    "Only the former ACL is restored, and not the former data: {}. Only overwriting restores that."
)
_REUSED_NAME: Final = (
    "Sequential names that a recreated parent has assigned again: {}. The former and the current znode are "
    "probably different items, such as two jobs, and only one of them can have the name."
)
_STRICTER_ACL: Final = (
    "Given a stricter ACL since, which stays so that no revoked permission returns: {}."
)

_CLICKHOUSE_SCHEMA: Final = re.compile(rb".{4}metadata format version: ", re.DOTALL)
"""Matches the getData response for the `metadata` znode of a replicated ClickHouse table.

ClickHouse uses this znode's version as the number of the schema, and stores that number in other znodes. With any
other version than the former one, every ALTER of the restored table would fail.
"""


class AclConflict(ClientError):
    """A restore was refused for the sake of an ACL. `option` is that of `raftkeeper restore` that accepts the risk."""

    option = "--former-acls"


class OpenParents(AclConflict):
    """A restore was refused, because it would create znodes under a parent that has become open."""

    option = "--open-parents"

    def __init__(self, root: str, parents: Collection[str], *, needs_overwrite: bool) -> None:
        named = PathList()
        for path in parents:
            named.add(path)
        fix = (
            "restore the former ACL and data too, by overwriting (--overwrite)"
            if needs_overwrite
            else "first set the former ACL again (`raftkeeper acl set`)"
        )
        super().__init__(
            f"cannot restore {root}: the current ACL of {named.describe()} would let other "
            "clients list or delete the restored children",
            f"{fix}; to accept the current ACL, run `raftkeeper restore` with --open-parents",
        )
        self.needs_overwrite = needs_overwrite
        self.parents = frozenset(parents)


class Reader(Protocol):
    """The bulk reads of `TreeReader`."""

    async def heads(self, paths: Sequence[str]) -> list[ZnodeMetadata | int]: ...
    async def contents(self, paths: Sequence[str], unreadable: PathReport) -> dict[str, bytes]: ...
    async def names(self, paths: Sequence[str], unreadable: PathReport) -> dict[str, list[str]]: ...


@dataclass(frozen=True, slots=True)
class EarlierTree:
    """The znodes to restore, and what is known about their later history."""

    reader: Reader
    selected: Container[str] | None = None
    """The znodes to restore, or None for the whole subtree. Their ancestors are only created if they are missing."""
    modified: Container[str] | None = None
    """The znodes of which clients may have seen a later state, or None if that is true of all."""
    later_acls: Mapping[str, Collection[bytes]] = field(default_factory=dict)
    """The ACLs that znodes had when they were deleted."""
    later_counters: Mapping[str, int] = field(default_factory=dict)
    """The next unused sequence number of each znode that gained sequential children later."""


class _Write(NamedTuple):
    action: str
    path: str
    current: ZnodeMetadata | None
    """The znode as it was compared, or None if it was missing."""
    head: ZnodeMetadata
    """The metadata to restore."""
    flags: int = 0

    @property
    def stamp(self) -> int:
        return records.stamp_of(self.path, self.current.stat) if self.current else 0


class _Parent(NamedTuple):
    """An existing znode under which znodes may be created."""

    czxid: int
    former_acl: bytes
    is_recreated: bool

    def is_opened_by(self, acl: bytes) -> bool:
        """Return whether restored children would lose their protection if this znode had `acl`.

        Whoever changed the ACL of the original znode was entitled to, so that counts only if it admits anyone.
        """
        gained = gained_access_to_children(acl, self.former_acl)
        return bool(gained) if self.is_recreated else ANYONE in gained


class SubtreeMerge:
    """Merges the earlier state of the subtree at `report.path` into an ensemble, and fills in `report`."""

    def __init__(
        self,
        earlier: EarlierTree,
        report: SubtreeRestore,
        mode: Mode,
        *,
        former_acls: bool = False,
        open_parents: bool = False,
        closed_parents: Container[str] = (),
    ) -> None:
        """With `former_acls`, ACLs are restored even if that returns a revoked permission.

        With `open_parents`, znodes are created even under a parent that has become open. The parents in
        `closed_parents` get their former ACL back instead, and keep their data.
        """
        self.failures = PathReport()
        self._earlier = earlier
        self._report = report
        self._mode = mode
        self._former_acls = former_acls
        self.growth_bytes = 0
        """An estimate of the memory that the steps add to each member."""
        self._phases: dict[tuple[int, int], list[Step]] = defaultdict(list)
        """The steps, grouped so that those of one phase do not depend on each other."""
        self._updates: dict[str, _Write] = {}
        """The details of each step other than a create. There can be millions of creates, so theirs are read again."""
        self._request_bytes_max = 0
        self._compared = 0
        self._open_parents = open_parents
        self._closed_parents = closed_parents
        self._parents: dict[str, _Parent] = {}
        self._opened: dict[str, bool] = {}
        """The parents that would expose restored children, each with whether overwriting would restore its ACL."""
        self._warnings: dict[str, PathList] = defaultdict(PathList, {_RECREATED: report.recreated})

    @property
    def steps(self) -> tuple[Step, ...]:
        """The writes that `compare` has decided on."""
        return tuple(chain.from_iterable(self._phases.values()))

    @property
    def warnings(self) -> tuple[str, ...]:
        """The ways in which the result will differ from the earlier state, other than by ordinary later writes."""
        return tuple(
            text.format(found.describe()) for text, found in self._warnings.items() if found.count
        )

    async def compare(self, target: TreeReader, progress: Progress = no_progress) -> None:
        """Decide what to write. Raise ClientError if a znode cannot be read or restored safely."""
        root = self._report.path
        self._request_bytes_max = (await read_status(target.session)).request_bytes_max
        is_new = False
        for path in reversed([*ancestors_of(root)]):
            entered = await self._compare(target, [Visit(path, is_new)])
            if path not in entered:
                raise ClientError(
                    f"cannot restore {root}: its ancestor {path} is now an ephemeral znode",
                    hint="delete that znode, or wait until its session ends",
                )
            is_new = entered[path]
        walk = Walk(root, is_new=is_new)

        async def visit(visits: Sequence[Visit]) -> None:
            progress(COMPARING, self._compared, 0)
            self._compared += len(visits)
            entered = await self._compare(target, visits)
            names = await self._earlier.reader.names([*entered], self.failures)
            if self._earlier.selected is None:
                await self._find_newer(
                    target, {p: names[p] for p in names if not entered[p]}, progress
                )
            for path, children in names.items():
                walk.enter(path, children, is_new=entered[path])
                if not children:
                    self._parents.pop(path, None)

        await visit_all(walk, visit)
        if self.failures:
            raise ClientError("cannot read some znodes:\n" + "\n".join(self.failures.lines()))
        self._check_parents()

    async def read_restored(self, path: str) -> tuple[bytes, ZnodeMetadata]:
        """Return the data of a znode in the earlier state, and the metadata that restoring it would write."""
        write = self._updates.get(path) or (await self._read_creates([path]))[0]
        contents = await self._earlier.reader.contents([path], self.failures)
        return wire.parse_data(contents[path]), write.head

    def _check_parents(self) -> None:
        """Raise OpenParents if a znode would be created under a parent that has become open."""
        used = (parent_of(step.subject) for step in self.steps if step.action == "create")
        opened = {path: self._opened[path] for path in used if path in self._opened}
        if opened:
            raise OpenParents(self._report.path, opened, needs_overwrite=all(opened.values()))

    async def apply(self, importer: Importer, outcome: Outcome) -> None:
        """Execute the steps. Those whose znode has changed are skipped, and added to `failures`.

        Only a chunk of the steps is prepared at a time, so the memory in use does not grow.
        """
        target = TreeReader(importer.session, Dialect(reveals_types=True))
        unrestored: set[str] = set()
        for _, steps in sorted(self._phases.items()):
            for start in range(0, len(steps), CHUNK_ZNODES):
                paths = [step.subject for step in steps[start : start + CHUNK_ZNODES]]
                writes = [self._updates[path] for path in paths if path in self._updates]
                writes += await self._read_creates([p for p in paths if p not in self._updates])
                for piece in _pieces([write.head for write in writes]):
                    await self._apply(importer, target, writes[piece], unrestored, outcome)

    async def _apply(
        self,
        importer: Importer,
        target: TreeReader,
        writes: Sequence[_Write],
        unrestored: set[str],
        outcome: Outcome,
    ) -> None:
        # The children of a recreated or unrestored znode would end up under an ACL that was not shown.
        parents = {one.path: parent_of(one.path) for one in writes if one.action == "create"}
        heads = await _heads(target, [one for one in {*parents.values()} if one in self._parents])
        unrestored.update(
            path
            for path, head in heads.items()
            if head.stat.czxid != self._parents[path].czxid or self._exposes(path, head.acl)
        )
        failed = {
            path: "its parent was not restored, or was recreated or opened after the plan was made"
            for path, parent in parents.items()
            if parent in unrestored
        }
        remaining = [one for one in writes if one.path not in failed]
        failed |= await self._send(importer, target, remaining, outcome) if remaining else {}
        for path, reason in failed.items():
            self.failures.add(path, reason)
        if writes[0].action != _ADVANCE:
            unrestored.update(failed)

    async def _read_creates(self, paths: list[str]) -> list[_Write]:
        """Return the creates that `compare` decided on. They depend only on the earlier state, which is constant."""
        heads = await _heads(self._earlier.reader, paths)
        return [self._create(path, self._with_later_counter(path, heads[path])) for path in paths]

    def _create(self, path: str, head: ZnodeMetadata) -> _Write:
        # A restored parent's sequence counter already accounts for its children.
        flags = records.UPDATE_PARENT if parent_of(path) in self._parents else records.NEW_CHILD
        acl = self._choose_acl(path, head.acl)
        return _Write("create", path, None, ZnodeMetadata(acl, head.stat, head.counter), flags)

    def _with_later_counter(self, path: str, head: ZnodeMetadata) -> ZnodeMetadata:
        return _with_counter(head, max(head.creations, self._earlier.later_counters.get(path, 0)))

    async def _compare(self, target: TreeReader, visits: Sequence[Visit]) -> dict[str, bool]:
        """Compare one chunk. Return the znodes whose children matter, each with whether it will be created."""
        report, selected = self._report, self._earlier.selected
        earlier = await _heads(self._earlier.reader, [visit.path for visit in visits])
        existing = await _heads(target, [path for path, is_new in visits if not is_new])
        same_data = await self._find_same_data(target, earlier, existing)
        entered = {}
        leaves = {
            path for path, head in earlier.items() if not head.stat.children and selected is None
        }
        leaves -= {path for path, head in existing.items() if head.stat.children}
        for path, _ in visits:
            head, current = self._with_later_counter(path, earlier[path]), existing.get(path)
            if head.stat.is_ephemeral:
                is_replaced = current is not None and _is_recreated(head.stat, current.stat)
                (report.kept if is_replaced else report.ephemerals_skipped).add(path)
            elif current is None:
                self._add(self._create(path, head), head.acl)
                report.created.add(path)
                if head.stat.ttl_ms:
                    report.expiring.add(path)
                entered[path] = True
            elif current.stat.is_ephemeral:
                report.recreated.add(path)
            else:
                entered[path] = False
                is_wanted = len(path) >= len(report.path) if selected is None else path in selected
                has_data = path in same_data
                if overwrites := path in self._closed_parents:
                    self._close(path, head, current, has_data=has_data)
                elif is_wanted:
                    overwrites = self._overwrites(path, head, current, has_data=has_data)
                if head.stat.children or selected is not None:
                    is_recreated = _is_recreated(head.stat, current.stat)
                    self._parents[path] = _Parent(current.stat.czxid, head.acl, is_recreated)
                    if self._exposes(
                        path, self._updates[path].head.acl if overwrites else current.acl
                    ):
                        self._opened[path] = is_wanted and self._mode == "create"
                if overwrites:
                    continue
                # The counter of a recreated znode restarted at 0. Raise it, so that new sequential children do not
                # reuse the names of restored ones.
                if current.creations < head.counter:
                    advanced = _with_counter(current, head.counter)
                    self._add(_Write(_ADVANCE, path, current, advanced), current.acl)
        return {path: is_new for path, is_new in entered.items() if path not in leaves}

    def _close(
        self, path: str, head: ZnodeMetadata, current: ZnodeMetadata, *, has_data: bool
    ) -> None:
        """Give a parent its former ACL and sequence counter, and keep its data."""
        closed = _with_counter(current, max(current.creations, head.counter))
        acl = self._choose_acl(path, head.acl, current.acl)
        self._add(_Write(_CLOSE, path, current, closed._replace(acl=acl)), head.acl)
        if not has_data:
            self._report.kept.add(path)
            self._warnings[_FORMER_DATA].add(path)

    def _exposes(self, parent: str, acl: bytes) -> bool:
        return not self._open_parents and self._parents[parent].is_opened_by(acl)

    def _overwrites(
        self, path: str, head: ZnodeMetadata, current: ZnodeMetadata, *, has_data: bool
    ) -> bool:
        """Decide what happens to a znode that exists in both trees, and return whether it will be overwritten."""
        report, then, now = self._report, head.stat, current.stat
        is_recreated = _is_recreated(then, now)
        # A very large znode is written in two requests, so an interrupted restore can leave it truncated.
        is_same_write = not is_recreated and then.mzxid == now.mzxid
        is_truncated = is_same_write and then.data_length > now.data_length
        may_overwrite = self._mode != "create" or is_truncated
        is_reused = is_recreated and has_sequence_number(path)
        former_acl = head.acl
        if may_overwrite:
            head = head._replace(acl=self._choose_acl(path, head.acl, current.acl))
        is_same = has_data and (head.acl, then.owner) == (current.acl, now.owner)
        if is_same and (may_overwrite or not is_reused):
            report.unchanged += 1
            if head.acl != former_acl:
                self._warnings[_STRICTER_ACL].add(path)
            return False
        if is_reused:
            self._warnings[_REUSED_NAME].add(path)
        if may_overwrite:
            self._add(_Write("overwrite", path, current, head), former_acl)
            report.overwritten.add(path)
        else:
            (report.recreated if is_recreated else report.kept).add(path)
        return may_overwrite

    def _choose_acl(self, path: str, former: bytes, *current: bytes) -> bytes:
        """Return the first of a znode's ACLs, from the former one on, that is safe to restore.

        It grants no permission that a later ACL denies, and reveals the former value to no new reader.
        """
        later = [*current, *sorted(self._earlier.later_acls.get(path, ()))]
        if self._former_acls:
            return former
        for acl in (former, *later):
            if is_as_private(acl, former) and all(is_as_strict(acl, other) for other in later):
                return acl
        raise AclConflict(
            f"cannot restore {path}: each of its former and later ACLs grants a permission that another denies, "
            "so the restore could reveal its value or return a revoked permission",
            hint="to restore the former ACL anyway, run `raftkeeper restore` with --former-acls",
        )

    def _add(self, write: _Write, former_acl: bytes) -> None:
        action, path, current, head, _ = write
        depth = path.rstrip("/").count("/")
        phase, precondition = (1, depth), write.stamp
        if action == "delete":
            phase = 2, -depth
        elif action == _ADVANCE:
            phase, precondition = (0, 0), head.stat.czxid
        elif action == _CLOSE:
            phase = 0, 1
        else:
            check_fits(path, head, self._request_bytes_max)
            if current:
                self.growth_bytes += max(0, head.stat.data_length - current.stat.data_length)
            else:
                name = path.rpartition("/")[2]
                self.growth_bytes += ZNODE_BYTES + len(name) + head.stat.data_length
        if current:
            self._updates[path] = write
        elif parent := self._parents.get(parent_of(path)):
            precondition = parent.czxid
        if head.acl != former_acl:
            self._warnings[_STRICTER_ACL].add(path)
        self._phases[phase].append(Step(action, path, precondition))

    async def _find_same_data(
        self,
        target: TreeReader,
        earlier: Mapping[str, ZnodeMetadata],
        existing: Mapping[str, ZnodeMetadata],
    ) -> set[str]:
        """Return the existing znodes that have their earlier data. Data is read only if the Stats cannot tell."""
        same, unsure = set(), []
        for path, current in existing.items():
            then, now = earlier[path].stat, current.stat
            if then.data_length != now.data_length:
                continue
            if not now.data_length or records.stamp_of(path, then) == records.stamp_of(path, now):
                same.add(path)
            else:
                unsure.append(path)
        for piece in _pieces([existing[path] for path in unsure]):
            old = await self._earlier.reader.contents(unsure[piece], self.failures)
            for path, content in (await target.contents(unsure[piece], self.failures)).items():
                is_other_schema = earlier[path].stat.version != existing[path].stat.version
                if content[:-STAT_BYTES] == old[path][:-STAT_BYTES] and not (
                    is_other_schema and _CLICKHOUSE_SCHEMA.match(content)
                ):
                    same.add(path)
        return same

    async def _find_newer(
        self, target: TreeReader, earlier: Mapping[str, list[str]], progress: Progress
    ) -> None:
        """Handle children that were created later. Ephemeral znodes and their ancestors are never deleted."""
        pending = [
            path
            for parent, names in (await target.names([*earlier], self.failures)).items()
            for path in _join(parent, sorted(set(names).difference(earlier[parent])))
        ]
        found: dict[str, ZnodeMetadata] = {}  # ordered so that parents come before their children
        while chunk := pending[-CHUNK_ZNODES:]:
            del pending[-CHUNK_ZNODES:]
            progress(COMPARING, self._compared, 0)
            self._compared += len(chunk)
            heads = await _heads(target, chunk)
            if self._mode == "replace":
                found |= heads
            else:
                for path in heads:
                    self._report.kept.add(path)
            parents = [path for path, head in heads.items() if head.stat.children]
            for parent, names in (await target.names(parents, self.failures)).items():
                pending += _join(parent, names)
        protected = set()
        for path, head in reversed(found.items()):
            if head.stat.is_ephemeral or path in protected:
                protected.add(parent_of(path))
                self._report.kept.add(path)
            else:
                self._add(_Write("delete", path, head, head), head.acl)
                self._report.deleted.add(path)

    async def _send(
        self, importer: Importer, target: TreeReader, writes: Sequence[_Write], outcome: Outcome
    ) -> dict[str, str]:
        """Execute writes of one phase, and return the reason for each failure."""
        paths, action = [write.path for write in writes], writes[0].action
        if action == "delete":
            flags = records.DELETE | records.UPDATE_PARENT
            encoded = [
                (records.encode_options(flags, one.stamp), records.encode_deletion(one.path))
                for one in writes
            ]
        elif action == _ADVANCE:
            heads = await _heads(target, paths)
            encoded = [_encode_advance(one, heads.get(one.path)) for one in writes]
        elif action == _CLOSE:
            encoded = [_encode_acl_change(one) for one in writes]
        else:
            contents = await self._earlier.reader.contents(paths, self.failures)
            encoded = [self._encode(one, contents[one.path]) for one in writes]
        failed = {}
        outcome.send(len(encoded))
        for (_, record), (error, *_, digest) in zip(
            encoded, await importer.write(encoded), strict=True
        ):
            # The first of two requests may have been applied.
            outcome.settle(1, error, was_resent=error != wire.OK and importer.is_split(record))
            if error in {wire.BAD_VERSION, wire.NOT_EMPTY}:
                failed[record.path] = "a client changed it after the plan was made"
            elif error == wire.NO_NODE and action == "create":
                failed[record.path] = describe_missing_parent(record.path)
            elif error != wire.OK:
                failed[record.path] = wire.describe_error(error)
            elif action not in {_ADVANCE, _CLOSE} and digest != record.digest:
                failed[record.path] = "the ensemble stored different values than were sent"
        if action == "delete":  # A delete also fails if a client deleted the znode first.
            remaining = await _heads(target, [*failed])
            for path in failed.keys() - remaining.keys():
                self._report.deleted.remove(path)
            return {path: failed[path] for path in remaining}
        return failed

    def _encode(self, write: _Write, content: bytes) -> Write:
        """Encode a create or an overwrite, as a new write if a client may have seen a later state of the znode."""
        stat, flags = write.head.stat, write.flags | records.KEEP_COUNTER
        modified = self._earlier.modified
        if write.current or modified is None or write.path in modified:
            flags |= records.NEW_WRITE
        if write.current:
            now = write.current.stat
            version = stat.version if _CLICKHOUSE_SCHEMA.match(content) else _after(now.version)
            stat = stat._replace(
                czxid=now.czxid,
                ctime=now.ctime,
                mzxid=now.mzxid,
                version=version,
                aversion=now.aversion
                if write.head.acl == write.current.acl
                else _after(now.aversion),
            )
        content = content[:-STAT_BYTES] + wire.STAT.pack(*stat)
        record = records.encode_znode(write.path, write.head._replace(stat=stat), content)
        return records.encode_options(flags, write.stamp), record


def _encode_advance(write: _Write, latest: ZnodeMetadata | None) -> Write:
    """Encode a higher sequence counter. It is harmless for any version of the same znode, so use the latest one."""
    if latest is not None and latest.stat.czxid == write.head.stat.czxid:
        write = write._replace(current=latest, head=_with_counter(latest, write.head.counter))
    return _encode_metadata(write)


def _encode_acl_change(write: _Write) -> Write:
    stat = write.head.stat._replace(aversion=_after(write.head.stat.aversion))
    return _encode_metadata(write._replace(head=write.head._replace(stat=stat)))


def _encode_metadata(write: _Write) -> Write:
    """Encode a write that keeps the znode's data."""
    content = wire.buffer(b"") + wire.STAT.pack(*write.head.stat)
    options = records.encode_options(records.KEEP_DATA | records.KEEP_COUNTER, write.stamp)
    return options, records.encode_znode(write.path, write.head, content)


def _with_counter(head: ZnodeMetadata, counter: int) -> ZnodeMetadata:
    cversion = wire.to_int32(2 * counter - head.stat.children)
    return ZnodeMetadata(head.acl, head.stat._replace(cversion=cversion), counter)


def _is_recreated(then: wire.Stat, now: wire.Stat) -> bool:
    """Return whether two Stats are of different znodes. The czxid can be equal by chance in another ensemble."""
    return (then.czxid, then.ctime) != (now.czxid, now.ctime)


def _after(version: int) -> int:
    return wire.to_int32(version + 1)


async def _heads(reader: Reader, paths: list[str]) -> dict[str, ZnodeMetadata]:
    """Return the ACL and Stat of the znodes that exist."""
    found = {}
    for path, head in zip(paths, await reader.heads(paths), strict=True):
        if isinstance(head, ZnodeMetadata):
            found[path] = head
        elif head != wire.NO_NODE:
            raise ClientError(f"cannot read {path}: {wire.describe_error(head)}")
    return found


def _pieces(heads: Sequence[ZnodeMetadata]) -> Iterator[slice]:
    """Split znodes into batches that are limited in both number and data size."""
    overhead = PIECE_BYTES // CHUNK_ZNODES
    return wire.split_by_size([head.stat.data_length + overhead for head in heads], PIECE_BYTES)


def _join(parent: str, names: Sequence[str]) -> list[str]:
    paths = (child_path(parent, name) for name in names)
    return [path for path in paths if not is_reserved(path)]

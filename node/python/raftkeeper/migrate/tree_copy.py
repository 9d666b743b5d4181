"""Makes znodes of the target what they are in the source: the one step that copying and following share.

It looks at both sides, writes what differs, reads back what it has written, and notes in the ledger what both have
now. So it may be done again at any time, which is all that a lost connection needs.
"""

import asyncio
from collections.abc import Callable, Sequence
from typing import Final, NamedTuple

from raftkeeper.migrate import wire
from raftkeeper.migrate.findings import Findings, Named
from raftkeeper.migrate.ledger import Ledger, digest_of
from raftkeeper.migrate.reading import (
    Head,
    ask_names,
    cut,
    names_in,
    pick_copied,
    read_counters,
    read_data,
    read_heads,
    read_names,
)
from raftkeeper.migrate.session import AnswerSource, CannotWrite, ConnectionLost, MigrationError
from raftkeeper.migrate.walk import CHUNK_ZNODES, Visit, Walk, parent_of, visit_all
from raftkeeper.migrate.wire import Znode
from raftkeeper.server.system_paths import ZOOKEEPER, is_reserved

PAIRS_PER_REQUEST: Final = 500
"""Creations and deletions that share a request, to move a counter: far below the longest request."""
REQUESTS_AT_ONCE: Final = 8
COUNTING_CHILD: Final = "number-used-before-the-migration"

REQUEST_BYTES_USUAL: Final = 0xFFFFF
"""The longest request of a server that is not told otherwise. A longer one ends the connection."""


class Pair(NamedTuple):
    """A znode on both sides. None where it is not, or must not be."""

    path: str
    source: Head | None
    target: Head | None


class TreeCopy:
    """Between two sessions. What it has found stays when they are lost."""

    def __init__(
        self,
        source: AnswerSource,
        target: AnswerSource,
        ledger: Ledger,
        findings: Findings,
        *,
        deletes: bool = True,
    ) -> None:
        self._source = source
        self._target = target
        self._ledger = ledger
        self._findings = findings
        self._deletes = deletes
        """Not when clients of the target are at work: what has gone from the source may have new children there."""
        self._hidden = Named()
        """What the target does not show to us. It cannot be written either, and is named then."""
        self.touched: set[str] = set()
        """Znodes whose counter of sequential names may be behind."""

    async def copy_below(
        self, top: str, since: int, is_abandoned: Callable[[], bool] = lambda: False
    ) -> None:
        """This znode and all below it that have changed since this zxid; 0 for all."""
        walk = Walk(top)
        await visit_all(walk, lambda visits: self.visit(walk, visits, since), is_abandoned)
        if not is_abandoned():
            await self.settle_counters()

    async def try_again(self) -> None:
        """What was not the same when it was read back. It is named if it still is not."""
        await self.follow(sorted(self._ledger.differing))
        for path in self._ledger.differing:
            if path not in self._findings.unwritten:
                self._findings.unwritten.add(path, "it reads otherwise than it was written")

    async def visit(self, walk: Walk, visits: Sequence[Visit], since: int) -> None:
        """Copies a chunk of a walk, and lets its children enter. What has not changed since this zxid is the same."""
        heads = await self._read_source([visit.path for visit in visits])
        changed = {
            path: heads[path]
            for path, is_new in visits
            if path in heads and (is_new or _is_changed(heads[path], since))
        }
        parents = [path for path, head in heads.items() if _children(head)]
        asked = ask_names(self._source, parents)
        pairs = await self._pair(changed, [v.path for v in visits if not v.is_new])
        created = await self._make_same(pairs, is_first=since == 0)
        there = {path for path, head in heads.items() if head is not None}
        there -= {p.path for p in pairs if p.target is None and p.path not in created}
        names = names_in(await asked, parents, self._findings.unreadable)
        await self._delete_others(pairs, names)
        for path in there.intersection(names):
            walk.enter(path, names[path], is_new=path in created)
        self._touch(changed, created)

    async def follow(self, paths: Sequence[str]) -> None:
        """Copies these znodes again, but not what is below them."""
        for start in range(0, len(paths), CHUNK_ZNODES):
            chunk = paths[start : start + CHUNK_ZNODES]
            heads = await self._read_source(chunk)
            await self._make_same(await self._pair(heads, chunk), is_first=False)
            self.touched.update(map(parent_of, chunk))

    async def follow_late(self, paths: Sequence[str]) -> list[str]:
        """As `follow`, but leaves alone what the target's own clients have changed since the cut-over: these paths."""
        noted = self._ledger.find(paths)
        touched: list[str] = []
        for start in range(0, len(paths), CHUNK_ZNODES):
            sources = await self._read_source(paths[start : start + CHUNK_ZNODES])
            # What is gone and was never copied was an ephemeral znode. A new client may have it by now.
            late = [path for path, head in sources.items() if head is not None or noted[path]]
            targets = await self._read_target(late)
            data = await read_data(self._target, list(targets.items()), self._hidden)
            found = {path: digest_of(path, data[path], targets[path].acl) for path in data}
            alone = [path for path in late if found.get(path, 0) == noted[path]]
            # With the versions from before the comparison: whoever writes from now on is noticed.
            pairs = [Pair(path, sources[path], targets.get(path)) for path in alone]
            await self._make_same(pairs, is_first=False)
            touched += set(late).difference(alone)
        return touched

    async def settle_counters(self) -> None:
        """The next sequential child gets no number that was used in the source."""
        waiting, self.touched = sorted(self.touched), set()
        for at in range(0, len(waiting), CHUNK_ZNODES):
            chunk = waiting[at : at + CHUNK_ZNODES]
            sources, targets = await asyncio.gather(
                read_counters(self._source, chunk), read_counters(self._target, chunk)
            )
            for path in chunk:
                if path in sources and path in targets:
                    await self._pass_over(path, sources[path] - targets[path])

    # -- looking

    async def _read_source(self, paths: Sequence[str]) -> dict[str, Head | None]:
        self._findings.seen += len(paths)
        return pick_copied(paths, await read_heads(self._source, paths), self._findings)

    async def _pair(self, heads: dict[str, Head | None], known: Sequence[str]) -> list[Pair]:
        """With the target's side of those that it may have."""
        asked = [path for path in known if path in heads]
        targets = await self._read_target(asked)
        return [Pair(path, head, targets.get(path)) for path, head in heads.items()]

    async def _read_target(self, paths: Sequence[str]) -> dict[str, Head]:
        found = zip(paths, await read_heads(self._target, paths), strict=True)
        return {path: head for path, head in found if isinstance(head, Head)}

    def _touch(self, heads: dict[str, Head | None], created: set[str]) -> None:
        """One that was created has the counter of its children, unless some have gone, or stay behind."""
        for path, head in heads.items():
            if head is None:
                self.touched.add(parent_of(path))
            elif head.stat.may_have_lost_children or (head.stat.children and path not in created):
                self.touched.add(path)

    async def _delete_others(self, pairs: Sequence[Pair], names: dict[str, list[str]]) -> None:
        """Children that only the target has."""
        parents = [
            path
            for path, source, target in pairs
            if _children(target) and source and (path in names or not source.stat.children)
        ]
        for parent, found in (await read_names(self._target, parents, self._hidden)).items():
            for name in set(found).difference(names.get(parent, ())):
                path = f"{parent.rstrip('/')}/{name}"
                if not is_reserved(path):
                    await self._delete_tree(path)

    # -- writing

    async def _make_same(self, pairs: Sequence[Pair], *, is_first: bool) -> set[str]:
        """The paths that were created."""
        created: set[str] = set()
        for pair in pairs:
            if pair.source is None and pair.target is not None:
                await self._delete_tree(pair.path)
            elif pair.source is None and not is_first:
                self._note_deletion(pair.path, wire.NO_NODE)
        wanted = [pair for pair in pairs if pair.source is not None]
        lengths = [_length(pair.source) + _length(pair.target) for pair in wanted]
        for piece in cut(lengths):
            created |= await self._write_piece(wanted[piece], is_first=is_first)
        return created

    async def _write_piece(self, pairs: Sequence[Pair], *, is_first: bool) -> set[str]:
        source_data, target_data = await asyncio.gather(
            read_data(
                self._source,
                [(p.path, p.source) for p in pairs if p.source],
                self._findings.unreadable,
            ),
            read_data(self._target, [(p.path, p.target) for p in pairs if p.target], self._hidden),
        )
        writes: list[tuple[str, bytes]] = []
        written: dict[str, Znode] = {}
        created: set[str] = set()
        for path, source, target in pairs:
            if source is None or path not in source_data:
                continue  # gone, so its parent has changed and is looked at again; or named as unreadable
            znode = Znode(source_data[path], source.acl)
            has = target if path in target_data else None
            requests = requests_for(path, znode, has, target_data.get(path, b""))
            if not requests:
                digest = digest_of(path, *znode)
                self._ledger.note(path, digest, digest, is_first=is_first)
                continue
            writes += [(path, request) for request in requests]
            written[path] = znode
            if has is None:
                created.add(path)
        failed = await self._write(writes, written, is_first=is_first)
        self._findings.created += len(created - failed)
        self._findings.changed += len(written.keys() - created - failed)
        return created - failed

    async def _write(
        self, writes: Sequence[tuple[str, bytes]], written: dict[str, Znode], *, is_first: bool
    ) -> set[str]:
        """The paths of those that were refused, which are named. What was written is read back by the same requests:
        a session sees its own writes.
        """
        requests = [request for _, request in writes]
        requests += [wire.path_request(wire.GET_ACL, path) for path in written]
        requests += [wire.read_request(wire.GET_DATA, path) for path in written]
        try:
            replies = await self._target.ask(requests)
        except ConnectionLost:
            path, request = max(writes, key=lambda write: len(write[1]), default=("", b""))
            if len(request) > REQUEST_BYTES_USUAL:
                raise MigrationError(
                    f"the target ends the connection at {path}, which needs a request of {len(request)} bytes;"
                    " raise its client.frame_bytes_max"
                ) from None
            raise
        failed = set()
        for (path, request), reply in zip(writes, replies, strict=False):
            _check_room(path, reply.error)
            if reply.error == wire.OK:
                self._findings.data_bytes += len(request)
                self._findings.unwritten.drop(path)
            else:
                failed.add(path)
                self._findings.unwritten.add(path, wire.explain(reply.error))
        read = replies[len(writes) :]
        heads, data = read[: len(written)], read[len(written) :]
        for (path, znode), head, content in zip(written.items(), heads, data, strict=True):
            found = 0
            if head.error == content.error == wire.OK:
                found = digest_of(path, wire.parse_data(content.body), wire.parse_acl(head.body))
            self._ledger.note(path, digest_of(path, *znode), found, is_first=is_first)
        return failed

    async def _delete_tree(self, path: str) -> None:
        """In the target, children first."""
        if not self._deletes:
            return
        found = [path]
        at = 0
        while at < len(found):
            chunk = found[at : at + CHUNK_ZNODES]
            at += len(chunk)
            requests = [wire.read_request(wire.GET_CHILDREN2, name) for name in chunk]
            for name, reply in zip(chunk, await self._target.ask(requests), strict=True):
                if reply.error != wire.OK:
                    continue
                if wire.parse_stat(reply.body).owner:
                    raise MigrationError(
                        f"a client of the target has made {name}: it is at work there already, so nothing"
                        " more is copied"
                    )
                children = (f"{name}/{child}" for child in wire.parse_names(reply.body))
                found += [child for child in children if not is_reserved(child)]
        if path == ZOOKEEPER:  # the target always has it, but some sources do not
            self._note_deletion(found.pop(0), wire.NO_NODE)
        found.reverse()
        for start in range(0, len(found), CHUNK_ZNODES):
            chunk = found[start : start + CHUNK_ZNODES]
            replies = await self._target.ask([wire.delete_request(name) for name in chunk])
            for name, reply in zip(chunk, replies, strict=True):
                self._note_deletion(name, reply.error)

    def _note_deletion(self, path: str, error: int) -> None:
        self._findings.deleted += error == wire.OK
        if error in (wire.OK, wire.NO_NODE):
            self._findings.unwritten.drop(path)
            self._ledger.note(path, 0, 0)
            return
        _check_room(path, error)
        self._findings.unwritten.add(path, f"it cannot be deleted: {wire.explain(error)}")
        # The znode still exists, so the trees differ.
        self._ledger.note(path, 0, digest_of(path, b"", b""))

    async def _pass_over(self, path: str, numbers: int) -> None:
        """Each child that is created and deleted takes a number."""
        child = f"{path.rstrip('/')}/{COUNTING_CHILD}"
        while numbers > 0:
            requests: list[bytes] = []
            while numbers > 0 and len(requests) < REQUESTS_AT_ONCE:
                count = min(numbers, PAIRS_PER_REQUEST)
                requests.append(wire.counting_request(child, count))
                numbers -= count
                self._findings.numbers_skipped += count
            for reply in await self._target.ask(requests):
                if error := wire.parse_multi_error(*reply):
                    _check_room(path, error)
                    self._findings.uncounted.add(path, wire.explain(error))
                    return


def requests_for(path: str, source: Znode, target: Head | None, data: bytes) -> list[bytes]:
    """What makes the target's the same, which has these data, unless a client changes it meanwhile."""
    if target is None:
        return [wire.create_request(path, source)]
    requests = []
    if data != source.data:
        requests.append(wire.set_data_request(path, source.data, target.stat.version))
    if target.acl != source.acl:
        requests.append(wire.set_acl_request(path, source.acl, target.stat.acl_version))
    return requests


def _check_room(path: str, error: int) -> None:
    """All that follows would be refused too, and a person would stop the writers for a copy that is not there."""
    if error == wire.SYSTEM_ERROR:
        raise CannotWrite(f"{path} cannot be written to the target: {wire.explain(error)}")


def _length(head: Head | None) -> int:
    return head.stat.data_length if head is not None else 0


def _children(head: Head | None) -> int:
    return head.stat.children if head is not None else 0


def _is_changed(head: Head | None, since: int) -> bool:
    """A change of the ACL alone leaves no zxid behind, nor does the deletion of a child in ClickHouse Keeper."""
    if head is None:
        return True
    stat = head.stat
    return (
        max(stat.mzxid, stat.pzxid) > since or stat.acl_version > 0 or stat.may_have_lost_children
    )

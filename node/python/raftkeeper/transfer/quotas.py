"""Copies the quotas of a subtree, with their ACLs.

Only a held ensemble accepts import records under /zookeeper/quota, so this uses a superuser's ordinary requests, and
the Stats are not kept. Write the quotas after the data, because a hard limit that is already exceeded would reject it.
"""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field

from raftkeeper.client.session import RequestSender
from raftkeeper.protocol import wire
from raftkeeper.protocol.paths import ancestors_of
from raftkeeper.protocol.system_paths import QUOTA
from raftkeeper.protocol.wire import Znode
from raftkeeper.transfer.findings import Findings, PathReport
from raftkeeper.transfer.reading import TreeReader, select_for_copy
from raftkeeper.transfer.walk import CHUNK_ZNODES, Visit, Walk, visit_all

USAGE_NAME = "zookeeper_stats"
"""The znode with a quota's usage. The target counts that itself when the znode is created."""


@dataclass(slots=True)
class Quotas:
    """The znodes under /zookeeper/quota that belong to a subtree."""

    znodes: dict[str, Znode] = field(default_factory=dict)
    ancestors: dict[str, Znode] = field(default_factory=dict)
    """Their ancestors, which other subtrees of the target may share."""
    unreadable: PathReport = field(default_factory=PathReport)


async def read_quotas(source: TreeReader, root: str) -> Quotas:
    """Read the quotas on `root` and its descendants."""
    quotas, top = Quotas(), f"{QUOTA}{root}".rstrip("/")
    walk = Walk(top)

    async def visit(visits: Sequence[Visit]) -> None:
        found = await _read(source, [visit.path for visit in visits], quotas.unreadable)
        quotas.znodes |= found
        for path, names in (await source.names(list(found), quotas.unreadable)).items():
            walk.enter(path, names, is_new=False)

    await visit_all(walk, visit)
    if quotas.znodes:
        ancestors = [path for path in ancestors_of(top) if path.startswith(f"{QUOTA}/")]
        quotas.ancestors = await _read(source, ancestors, quotas.unreadable)
    return quotas


async def write_quotas(target: RequestSender, quotas: Quotas, unwritten: PathReport) -> None:
    """Create or overwrite the quotas on the target, and report failures in `unwritten`. Nothing is deleted."""
    wanted = quotas.ancestors | quotas.znodes
    paths = sorted(wanted)
    for start in range(0, len(paths), CHUNK_ZNODES):
        chunk = paths[start : start + CHUNK_ZNODES]
        existing = await _read(TreeReader(target), chunk, PathReport())
        requests = [
            (path, request)
            for path in chunk
            if not (path in existing and path in quotas.ancestors)
            for request in _requests_for(path, wanted[path], existing.get(path))
        ]
        for path in chunk:
            unwritten.drop(path)  # an earlier attempt may have failed
        replies = await target.send_batch([request for _, request in requests])
        for (path, _), (error, _) in zip(requests, replies, strict=True):
            if error != wire.OK:
                unwritten.add(path, wire.describe_error(error))


def _requests_for(path: str, znode: Znode, existing: Znode | None) -> Iterator[bytes]:
    if existing is None:
        yield wire.create_request(path, znode)
        return
    if existing.acl != znode.acl:
        any_version = (-1).to_bytes(4, signed=True)
        yield wire.request(wire.SET_ACL, wire.string(path) + znode.acl + any_version)
    if existing.data != znode.data and not path.endswith(f"/{USAGE_NAME}"):
        yield wire.set_data_request(path, znode.data, -1)


async def _read(source: TreeReader, paths: list[str], unreadable: PathReport) -> dict[str, Znode]:
    heads = select_for_copy(paths, await source.heads(paths), Findings(unreadable=unreadable))
    acls = {path: head.acl for path, head in heads.items() if head is not None}
    contents = await source.contents(list(acls), unreadable)
    return {path: Znode(wire.parse_data(body), acls[path]) for path, body in contents.items()}

"""Reads the znodes of a subtree from a server, with their ACLs and kinds."""

from collections.abc import Collection, Iterable, Iterator
from functools import lru_cache, partial
from typing import Final

from raftkeeper.as_text.model import CONTAINER, TTL, Acl, Kind, Live, Unlisted, Znode
from raftkeeper.as_text.reading import Document
from raftkeeper.client.errors import ZnodeError
from raftkeeper.client.znodes.client import Client
from raftkeeper.client.znodes.subtree import BATCH, ReadOptions, Visited, read_values, walk
from raftkeeper.headroom.memory_guard import guard_reads
from raftkeeper.process.progress import Progress, no_progress
from raftkeeper.protocol import wire
from raftkeeper.protocol.paths import is_within
from raftkeeper.protocol.system_paths import KEEPER, ZOOKEEPER, is_reserved
from raftkeeper.transfer.reading import COUNTER_BYTES

READING: Final = "Reading znodes"

_PERSISTENT: Final = Kind()


def belongs_to_server(client: Client, path: str) -> bool:
    """Return whether the server manages a znode itself, so that no file has it."""
    path = client.server_path(path)
    return path.startswith((ZOOKEEPER, KEEPER)) and (
        is_within(path, ZOOKEEPER) or is_reserved(path)
    )


def read_subtree(
    client: Client, root: str, excluded: Collection[str], progress: Progress
) -> Iterator[Live]:
    """Yield the znodes of a subtree, except those at and below `excluded`. Raise ZnodeError if one cannot be read."""
    stop = partial(_stop, client)
    znodes = walk(client, root, stop, _begin(client, root), excluded=excluded)
    return _read(client, znodes, progress)


def read_counterparts(
    client: Client, document: Document, progress: Progress, *, lists_all: bool
) -> Iterator[Live | Unlisted]:
    """Yield the live znodes that a file has, and name the others. Its unmanaged subtrees are not read.

    Without `lists_all`, only the topmost of the others are named, and the session needs no permission on them.

    Raises:
        ZnodeError: A znode cannot be read.
    """
    root, listed = document.root, document.znodes
    unlisted: list[Unlisted] = []

    def on_error(error: ZnodeError) -> None:
        if error.path in listed or error.error != wire.NO_AUTH:
            _stop(client, error)
        elif lists_all:
            error.hint = "if the file is not meant to have it, mark it with `unmanaged: true`"
            _stop(client, error)
        elif not belongs_to_server(client, error.path):
            unlisted.append(Unlisted(error.path, None))

    def select(znodes: Iterable[Visited]) -> Iterator[Visited]:
        for znode in znodes:
            if znode.path in listed:
                yield znode
            elif not belongs_to_server(client, znode.path):
                unlisted.append(Unlisted(znode.path, znode.stat))
                if len(unlisted) % BATCH == 0:
                    progress(READING, len(unlisted), 0)

    reads = _begin(client, root)
    if client.exists(root):
        within = None if lists_all else listed
        znodes = walk(client, root, on_error, reads, excluded=document.unmanaged, within=within)
        yield from _read(client, select(znodes), progress)
        yield from unlisted


def _begin(client: Client, root: str) -> ReadOptions:
    # The member may be lagging, and a plan or an export must not miss what its user has just written.
    client.sync(root)
    return _options(client)


def _options(client: Client) -> ReadOptions:
    # `_read` reports the progress, so the walk has only its checkpoints.
    return guard_reads(client.describe_server, no_progress)


def _stop(client: Client, error: ZnodeError) -> None:
    if not belongs_to_server(client, error.path):
        raise error


def _read(client: Client, znodes: Iterable[Visited], progress: Progress) -> Iterator[Live]:
    """Read the value, the ACL and the kind of each znode. The server's own are left out.

    So is a znode that has been deleted since the walk saw it, with its descendants: its value must not get the ACL of
    another znode at that path.
    """
    server = client.describe_server()
    operation = wire.GET_ACL_AND_TYPE if server.is_raftkeeper else wire.GET_ACL
    acl_start = COUNTER_BYTES if server.is_raftkeeper else 0
    done, gone = 0, ""
    for values in read_values(client, znodes, partial(_stop, client), _options(client)):
        batch = [one for one in values if not belongs_to_server(client, one[0])]
        requests = [wire.path_request(operation, client.server_path(one[0])) for one in batch]
        replies = client.send_idempotent(requests)
        for (path, data, stat), (error, body) in zip(batch, replies, strict=True):
            if gone and is_within(path, gone):
                continue
            if error not in {wire.OK, wire.NO_NODE}:
                raise ZnodeError(error, path)
            if error or (head := wire.parse_stat(body)).czxid != stat.czxid:
                gone = path
                continue
            acl = _decode_acl(wire.parse_acl(body[acl_start:]))
            yield Live(path, Znode(data, acl, _kind_of(head)), stat, head.aversion)
        done += len(batch)
        progress(READING, done, 0)


@lru_cache(maxsize=1024)
def _decode_acl(encoded: bytes) -> Acl:
    return tuple(wire.decode_acl(encoded, "replace"))


def _kind_of(stat: wire.Stat) -> Kind:
    if not stat.owner or stat.is_ephemeral:
        return _PERSISTENT
    return Kind(TTL, stat.ttl_ms) if stat.ttl_ms else Kind(CONTAINER)

"""Pipelined operations on a whole subtree. They are iterative, so they work on trees of any depth.

A walk is not a snapshot: it skips znodes that are deleted before it reaches them, and may miss new ones.
"""

import struct
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from itertools import islice
from typing import Final, NamedTuple

from raftkeeper.client.errors import ListError, ZnodeError
from raftkeeper.client.session import Reply
from raftkeeper.client.znodes.client import ANY_VERSION, Client
from raftkeeper.protocol import wire
from raftkeeper.protocol.paths import child_path
from raftkeeper.protocol.wire import AclEntry, encode_acl

BATCH: Final = 1000
"""Maximum number of requests in flight during a subtree operation."""
DATA_BATCH: Final = 64
"""Maximum number of getData requests in flight. It is small because each response may hold a megabyte."""

_Rest = bytes | Callable[[str], bytes]


class Visited(NamedTuple):
    """A znode yielded by `walk`."""

    path: str
    depth: int
    """The number of levels below the root of the walk."""
    is_last: bool
    """Whether this is the last child of its parent."""
    children: list[str]
    stat: wire.Stat


class _Unread(NamedTuple):
    # Store the parent path and the name separately, so that siblings share one copy of the parent
    # path.
    parent: str
    name: str
    depth: int
    is_last: bool


def walk(
    client: Client,
    root: str,
    on_error: Callable[[ZnodeError], None],
    *,
    depth_max: int | None = None,
    watch: bool = False,
) -> Iterator[Visited]:
    """Yield `root` and its descendants, each before its children, with siblings sorted by name.

    Args:
        client: The client to read with.
        root: The path to start at.
        on_error: Called for each descendant that cannot be read, which is then skipped.
        depth_max: The number of levels to descend, or None for all.
        watch: Set a child watch on every znode.

    Raises:
        ZnodeError: `root` cannot be read.
    """

    def with_children(znode: Visited) -> Iterator[Visited | _Unread]:
        yield znode
        if depth_max is None or znode.depth < depth_max:
            for name in znode.children:
                yield _Unread(znode.path, name, znode.depth + 1, name is znode.children[-1])

    first = Visited(root, 0, True, *client.children(root, watch=watch))
    # The stack holds the znodes still to be yielded, with the next one on top. The top BATCH znodes are fetched
    # together, even if they have different parents. Fetching only siblings together would need many more round
    # trips when each znode has few children.
    stack = list(with_children(first))[::-1]
    while stack:
        if isinstance(top := stack[-1], Visited):
            stack.pop()
            yield top
            continue
        window = stack[: -BATCH - 1 : -1]
        del stack[-BATCH:]
        paths = [child_path(item.parent, item.name) for item in window if isinstance(item, _Unread)]
        responses = _send(client, wire.GET_CHILDREN2, paths, bytes([watch]))
        expanded: list[Visited | _Unread] = []
        for item in window:
            if isinstance(item, Visited):
                expanded.append(item)
                continue
            path, response = next(responses)
            if response.error == wire.OK:
                names, stat = (
                    sorted(wire.parse_names(response.body)),
                    wire.parse_stat(response.body),
                )
                expanded += with_children(Visited(path, item.depth, item.is_last, names, stat))
            elif response.error != wire.NO_NODE:
                on_error(ListError(response.error, path))
        stack += reversed(expanded)


def read_data(
    client: Client, paths: Iterable[str], on_error: Callable[[ZnodeError], None]
) -> Iterator[tuple[str, bytes]]:
    """Yield the path and data of each znode that still exists."""
    for path, response in _send(client, wire.GET_DATA, paths, b"\0", DATA_BATCH):
        if response.error == wire.OK:
            yield path, wire.parse_data(response.body)
        elif response.error != wire.NO_NODE:
            on_error(ZnodeError(response.error, path))


def walk_all(client: Client, root: str) -> Iterator[Visited]:
    """Like `walk`, but raise ZnodeError if any znode cannot be read."""

    def stop(error: ZnodeError) -> None:
        raise error

    return walk(client, root, stop)


def list_subtree(client: Client, root: str) -> list[str]:
    """Return all paths of a subtree, children before their parents. Raise ZnodeError if one cannot be read."""
    return [znode.path for znode in walk_all(client, root)][::-1]


def delete_all(
    client: Client,
    paths: Iterable[str],
    batch: int = BATCH,
    versions: Mapping[str, int] | None = None,
) -> None:
    """Delete znodes in order, optionally only at `versions`. After a failure, finish the batch and raise ZnodeError."""

    def version_of(path: str) -> bytes:
        return struct.pack(">i", ANY_VERSION if versions is None else versions[path])

    _write_all(client, wire.DELETE, paths, version_of, batch)


def delete_unlisted(client: Client, root: str, batch: int = BATCH) -> Iterator[str]:
    """Delete a subtree without listing it first, and yield each deleted path. ZooKeeper does not support this.

    Only `batch` paths are held for each level, so a znode may have any number of children.

    Raises:
        ZnodeError: A znode cannot be listed or deleted.
    """
    levels = [[root]]
    any_version = struct.pack(">i", ANY_VERSION)
    while levels:
        parents = []
        for path, response in _send(client, wire.DELETE, levels.pop(), any_version, batch):
            if response.error == wire.OK:
                yield path
            elif response.error == wire.NOT_EMPTY:
                parents.append(path)
            elif response.error != wire.NO_NODE:
                raise ZnodeError(response.error, path)
        if parents:
            # The parents are tried again once these children are gone.
            levels += [parents, _list_first_children(client, parents, batch // len(parents))]


def set_all_acls(
    client: Client, paths: Sequence[str], acl: Sequence[AclEntry], version: int
) -> None:
    """Replace the ACL of each znode. After a failure, finish the current batch and raise ZnodeError."""
    _write_all(client, wire.SET_ACL, paths, encode_acl(acl) + struct.pack(">i", version), BATCH)


def _list_first_children(client: Client, parents: Sequence[str], count: int) -> list[str]:
    """Return the paths of at most `count` children of each parent that still exists."""
    requests = [wire.first_children_request(client.server_path(path), count) for path in parents]
    children = []
    for parent, response in zip(parents, client.send_idempotent(requests), strict=True):
        if response.error == wire.OK:
            children += [child_path(parent, name) for name in wire.parse_names(response.body)]
        elif response.error != wire.NO_NODE:
            raise ZnodeError(response.error, parent)
    return children


def _write_all(
    client: Client, operation: int, paths: Iterable[str], rest: _Rest, batch: int
) -> None:
    for path, response in _send(client, operation, paths, rest, batch):
        if response.error not in {wire.OK, wire.NO_NODE}:
            raise ZnodeError(response.error, path)


def _send(
    client: Client, operation: int, paths: Iterable[str], rest: _Rest, batch: int = BATCH
) -> Iterator[tuple[str, Reply]]:
    """Send one request per path, in batches. `rest` is the part of the request after the path."""
    remaining = iter(paths)
    while part := list(islice(remaining, batch)):
        requests = [
            wire.path_request(operation, client.server_path(path))
            + (rest(path) if callable(rest) else rest)
            for path in part
        ]
        yield from zip(part, client.send_idempotent(requests), strict=True)

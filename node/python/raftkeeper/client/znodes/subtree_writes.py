"""Pipelined writes to many znodes, without a plan."""

import struct
from collections import Counter
from collections.abc import Iterable, Iterator, Sequence
from itertools import batched
from typing import Final

from raftkeeper.client.errors import ZnodeError
from raftkeeper.client.outcome import Outcome
from raftkeeper.client.znodes.client import ANY_VERSION
from raftkeeper.client.znodes.deletion import DELETING
from raftkeeper.client.znodes.subtree import BATCH, Sender, send_each
from raftkeeper.process.progress import Progress, no_progress
from raftkeeper.protocol import wire
from raftkeeper.protocol.paths import child_path
from raftkeeper.protocol.wire import AclEntry, encode_acl

_ANY_VERSION: Final = struct.pack(">i", ANY_VERSION)


def delete_all(client: Sender, paths: Iterable[str], outcome: Outcome, batch: int = BATCH) -> None:
    """Delete znodes in order, whatever their versions. After a failure, finish the batch and raise ZnodeError."""
    _write_all(client, wire.DELETE, paths, _ANY_VERSION, outcome, batch=batch)


def delete_unlisted(
    client: Sender,
    root: str,
    outcome: Outcome,
    batch: int = BATCH,
    progress: Progress = no_progress,
) -> None:
    """Delete a subtree without listing it first. ZooKeeper does not support this.

    Only `batch` paths are held for each level, so a znode may have any number of children.

    Raises:
        ZnodeError: A znode cannot be listed or deleted.
    """
    levels = [[root]]
    while levels:
        parents = []
        for path, error in _write(
            client, wire.DELETE, levels.pop(), _ANY_VERSION, outcome, batch=batch
        ):
            if error != wire.NOT_EMPTY:
                raise ZnodeError(error, path)
            parents.append(path)
        progress(DELETING, outcome.made, 0)
        if parents:
            # The parents are tried again once these children are gone.
            levels += [parents, list_first_children(client, parents, batch // len(parents))]


def set_all_acls(
    client: Sender, paths: Sequence[str], acl: Sequence[AclEntry], version: int, outcome: Outcome
) -> None:
    """Replace the ACL of each znode. After a failure, finish the current batch and raise ZnodeError."""
    rest = encode_acl(acl) + struct.pack(">i", version)
    _write_all(client, wire.SET_ACL, paths, rest, outcome, batch=BATCH)


def list_first_children(client: Sender, parents: Sequence[str], count: int) -> list[str]:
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
    client: Sender,
    operation: int,
    paths: Iterable[str],
    rest: bytes,
    outcome: Outcome,
    *,
    batch: int,
) -> None:
    for path, error in _write(client, operation, paths, rest, outcome, batch=batch):
        raise ZnodeError(error, path)


def _write(
    client: Sender,
    operation: int,
    paths: Iterable[str],
    rest: bytes,
    outcome: Outcome,
    *,
    batch: int,
) -> Iterator[tuple[str, int]]:
    """Send one write per path, and yield the failures of a batch after counting it. A missing znode is no failure."""
    for part in batched(paths, batch, strict=False):
        resends = client.resends
        outcome.send(len(part))
        errors = [reply.error for _, reply in send_each(client, operation, part, rest, batch)]
        was_resent = client.resends != resends
        for error, changes in Counter(errors).items():
            is_deleted = was_resent and operation == wire.DELETE and error == wire.NO_NODE
            outcome.settle(changes, wire.OK if is_deleted else error, was_resent=was_resent)
        for path, error in zip(part, errors, strict=True):
            if error not in {wire.OK, wire.NO_NODE}:
                yield path, error

"""The steps of a plan, and the requests that make them."""

import hashlib
import struct
from collections.abc import Sequence
from functools import lru_cache
from typing import Final, NamedTuple

from raftkeeper.as_text.model import CONTAINER, TTL, Acl, Kind, Znode
from raftkeeper.client.description import ServerDescription
from raftkeeper.client.errors import ClientError
from raftkeeper.client.znodes.client import ANY_VERSION, Client, CreateMode, create_operation
from raftkeeper.protocol import wire
from raftkeeper.protocol.acls import ADMIN, READ, WRITE
from raftkeeper.protocol.failures import Failure, failure_of
from raftkeeper.protocol.paths import parent_of
from raftkeeper.protocol.plans import Step
from raftkeeper.protocol.transactions import (
    Operation,
    Seen,
    check_operation,
    find_failure,
    multi_request,
)

SET_ACL: Final = "change the ACL of"
NARROW_ACL: Final = "temporarily narrow the ACL of"
CREATE: Final = "create"
SET: Final = "overwrite"
DELETE: Final = "delete"
ACL_ACTIONS: Final = frozenset({SET_ACL, NARROW_ACL})
"""The actions that a transaction cannot contain, so that each is a request of its own."""
AUTH_HINT: Final = "pass the credentials or the certificate of an identity that the ACL names"

_FRAMING_BYTES: Final = 32
"""The size of a request's header, and of the end of a multi."""
_MODES: Final = {CONTAINER: CreateMode.CONTAINER, TTL: CreateMode.TTL}
_NEEDS: Final = {
    # A guard is a read.
    SET_ACL: READ | ADMIN,
    NARROW_ACL: READ | ADMIN,
    CREATE: READ | wire.PERMISSIONS["create"],
    SET: READ | WRITE,
    DELETE: wire.PERMISSIONS["delete"],
}


class Change(NamedTuple):
    """One step of a plan, with what is needed to make it."""

    action: str
    path: str
    wanted: Znode | None
    guard: tuple[str, Seen] | None
    """The znode that must be as the plan has left it. None for a create under a znode that the plan creates."""
    acl_version: int = ANY_VERSION
    """The ACL version that this znode must have."""

    @property
    def judged_by(self) -> str:
        """The znode whose ACL must permit this change."""
        return parent_of(self.path) if self.action in {CREATE, DELETE} else self.path

    @property
    def needs(self) -> int:
        """The permissions that this change needs on that znode."""
        return _NEEDS[self.action] if self.guard else wire.PERMISSIONS["create"]

    def as_step(self) -> Step:
        # The digest of a plan must also change with the values that it writes.
        written = self.wanted and (self.wanted.data, _describe(self.wanted.acl, self.wanted.kind))
        seen = self.guard and (self.guard[0], *self.guard[1], self.acl_version)
        return Step(
            self.action, self.path, hashlib.sha256(ascii((written, seen)).encode()).hexdigest()
        )


@lru_cache(maxsize=1024)
def _describe(acl: Acl, kind: Kind) -> str:
    return ascii((acl, kind))


def split(client: Client, changes: list[Change], server: ServerDescription) -> list[list[Change]]:
    """Divide the changes of one stage into as few requests as fit. Raise ClientError if one change alone does not."""
    if changes and changes[0].action in ACL_ACTIONS:
        return [[change] for change in changes]
    bytes_max = server.request_bytes_max - _FRAMING_BYTES
    sizes = [
        sum(wire.MULTI_HEADER.size + len(body) for _, body in encode(client, change, server))
        for change in changes
    ]
    for change, size in zip(changes, sizes, strict=True):
        if size > bytes_max:
            raise ClientError(
                f"{change.path} needs a request of {size + _FRAMING_BYTES:,} bytes, "
                f"but the server's limit is {server.request_bytes_max:,}",
                failure=Failure.TOO_LARGE,
            )
    # ZooKeeper's limit also applies to its record of the transaction, which is larger than the request.
    return [
        changes[part]
        for part in wire.split_by_size(sizes, bytes_max // (1 if server.is_raftkeeper else 2))
    ]


def encode(client: Client, change: Change, server: ServerDescription) -> list[Operation]:
    """Return the operations of a create, an overwrite or a delete."""
    operations = []
    if change.guard and server.is_raftkeeper:
        guarded, seen = change.guard
        operations.append(check_operation(client.server_path(guarded), seen, change.acl_version))
    path, wanted = client.server_path(change.path), change.wanted
    version = change.guard[1].version if change.guard else ANY_VERSION
    if wanted is None:
        operations.append((wire.DELETE, wire.delete_body(path, version)))
    elif change.action == SET:
        operations.append(encode_overwrite(path, wanted.data, version))
    else:
        operations.append(encode_create(path, wanted))
    return operations


def encode_overwrite(server_path: str, data: bytes | None, version: int) -> Operation:
    body = wire.string(server_path) + wire.nullable_buffer(data) + struct.pack(">i", version)
    return wire.SET_DATA, body


def encode_create(server_path: str, znode: Znode) -> Operation:
    mode = _MODES.get(znode.kind.name, CreateMode.PERSISTENT)
    operation, rest = create_operation(znode.data, znode.acl, mode, znode.kind.ttl_ms)
    return operation, wire.string(server_path) + rest


def rehearse(
    client: Client, transactions: Sequence[list[Operation]], path: str
) -> list[tuple[int, int]]:
    """Let the server judge transactions without making them. `path` is any within the client's confinement.

    Returns:
        The position and the error of the first operation that fails in each, or (0, OK) if none does.
    """
    # No znode can be deleted twice, so the server always rolls the transaction back.
    failing = [(wire.DELETE, wire.delete_body(client.server_path(path), 0))] * 2
    replies = client.send_idempotent([multi_request([*one, *failing]) for one in transactions])
    failures = (find_failure(*reply) for reply in replies)
    return [
        failure if failure[0] < len(one) else (0, wire.OK)
        for one, failure in zip(transactions, failures, strict=True)
    ]


def describe_rejection(change: Change, error: int) -> ClientError:
    if error in {wire.BAD_VERSION, wire.NODE_EXISTS, wire.NO_NODE, wire.NOT_EMPTY}:
        return ClientError(
            f"another client changed {change.path}, or its parent, after the plan was made",
            "repeat the command for a new plan",
            Failure.PLAN_CHANGED,
        )
    return ClientError(
        f"cannot {change.action} {change.path}: {wire.describe_error(error)}",
        AUTH_HINT if error == wire.NO_AUTH else "",
        failure_of(error),
    )

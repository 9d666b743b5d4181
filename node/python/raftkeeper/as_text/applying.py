"""Plans the changes that make a live subtree match a file, and makes them.

Invariants:

1.  Only the znodes of the plan are written. One that exists is written only if it has the czxid and the version that
    the plan saw, and a new one only under the parent that the plan saw.
2.  A znode is created with its final ACL, and never with one whose hash is masked.
3.  No ephemeral znode is written or deleted, and no ancestor of one is deleted.
4.  Whatever can be known to fail is refused before the first change.

Values, creates and deletes are one transaction if they fit. A transaction cannot change an ACL, so those changes
precede it, and a new value is never readable under the former ACL.
"""

import hashlib
import struct
from collections import Counter
from collections.abc import Iterator, Sequence
from typing import Final, NamedTuple

from raftkeeper.as_text.comparison import Differences
from raftkeeper.as_text.model import CONTAINER, TTL, Acl, Live, Znode
from raftkeeper.as_text.reading import Document
from raftkeeper.client.description import ServerDescription
from raftkeeper.client.errors import ClientError, ConnectionLost
from raftkeeper.client.znodes.client import ANY_VERSION, Client, CreateMode, create_operation
from raftkeeper.client.znodes.deletion import Forbidden, check_permissions, lets_anyone_delete
from raftkeeper.process.progress import Progress
from raftkeeper.protocol import wire
from raftkeeper.protocol.acls import format_acl_entry, parse_acl_entry
from raftkeeper.protocol.failures import Failure, failure_of
from raftkeeper.protocol.paths import has_sequence_number, parent_of
from raftkeeper.protocol.plans import EnsembleRef, Plan, Step
from raftkeeper.protocol.transactions import (
    Operation,
    Seen,
    check_operation,
    find_failure,
    multi_request,
)
from raftkeeper.text.wording import count

SET_ACL: Final = "change the ACL of"
CREATE: Final = "create"
SET: Final = "overwrite"
DELETE: Final = "delete"
APPLYING: Final = "Applying changes"
NAMED_MAX: Final = 10

_FRAMING_BYTES: Final = 32
"""The size of a request's header, and of the end of a multi."""
_MODES: Final = {CONTAINER: CreateMode.CONTAINER, TTL: CreateMode.TTL}


class Change(NamedTuple):
    """One step of a plan, with what is needed to make it."""

    action: str
    path: str
    wanted: Znode | None
    guard: tuple[str, Seen] | None
    """The znode that must be as the plan saw it. None for a create under a znode that the plan creates."""

    def as_step(self) -> Step:
        # The digest of a plan must also change with the values that it writes.
        state = hashlib.sha256(ascii((self.wanted, self.guard)).encode()).hexdigest()
        return Step(self.action, self.path, state)


class Prepared(NamedTuple):
    """A plan, and the requests that carry it out."""

    plan: Plan
    requests: list[list[Change]]


def prepare(
    client: Client,
    document: Document,
    found: Differences,
    target: ServerDescription,
    *,
    prune: bool,
    acls: bool,
) -> Prepared:
    """Plan the changes, without making any. Raise ClientError if the file cannot be applied."""
    if found.ephemeral:
        raise ClientError(
            f"nothing was changed, because {found.ephemeral[0]} is an ephemeral znode of a live session",
            hint="remove it from the file",
            failure=Failure.NODE_EXISTS,
        )
    parents = dict(found.parents)
    if found.missing[:1] == [document.root]:
        parents[parent_of(document.root)] = _stat_of_parent(client, document.root)
    wanted = document.znodes
    acl_changes = [
        Change(SET_ACL, one.path, wanted[one.path], _guard(one, one.acl_version))
        for one in (found.acls if acls else ())
    ]
    prunable = [one for one in found.extra if one.path not in found.in_use]
    deletes = [
        Change(DELETE, one.path, None, _guard(one, one.stat.version))
        for one in (reversed(prunable) if prune else ())
    ]
    creates = [
        Change(CREATE, path, wanted[path], _parent_guard(path, parents)) for path in found.missing
    ]
    sets = [
        Change(SET, one.path, wanted[one.path], _guard(one, one.stat.version))
        for one in found.values
    ]
    _check_acls([*acl_changes, *creates], target)
    _check_deletes(client, deletes, acl_changes)
    # If a deletion that takes several transactions is interrupted, the new values are there, and nothing is lost yet.
    requests = [[one] for one in acl_changes] + _split(client, [*creates, *sets, *deletes], target)

    warnings = list(_describe_omissions(found, prunable, prune=prune, acls=acls))
    warnings += _describe_collisions(found.missing, parents)
    if len(requests) > 1:
        warnings.append(
            f"This takes {len(requests):,} transactions. Clients can see the subtree in between, and if one of them "
            "changes a znode of the plan, the file stays partly applied."
        )
    steps = tuple(change.as_step() for request in requests for change in request)
    title = f"Make {document.root} match the file"
    ensemble = EnsembleRef(target.cluster_id, client.session.server.addresses)
    return Prepared(Plan(title, "znode", ensemble, steps, None, tuple(warnings)), requests)


def execute(
    client: Client, prepared: Prepared, target: ServerDescription, progress: Progress
) -> None:
    """Make the changes of a plan. Raise a ClientError that says how many were made if one fails."""
    done = 0
    for changes in prepared.requests:
        try:
            failed, error = _send(client, changes, target)
        except ConnectionLost as lost:
            # A create cannot be resent: its own first attempt would look like another client's znode.
            raise ClientError(
                f"the connection was lost after {count(done, 'change')}, and {len(changes):,} more may have been made",
                hint="repeat the command for a new plan",
                failure=Failure.INCOMPLETE,
            ) from lost
        if error != wire.OK:
            raise _describe_failure(failed, error, done)
        done += len(changes)
        progress(APPLYING, done, len(prepared.plan.steps))


def _stat_of_parent(client: Client, root: str) -> wire.Stat:
    if not client.exists(parent := parent_of(root)):
        if not client.exists("/"):
            raise ClientError(
                f"nothing was changed, because the chroot {client.server_path('/')} does not exist",
                hint="connect without the chroot, and create it first",
                failure=Failure.NO_NODE,
            )
        raise ClientError(
            f"nothing was changed, because {parent} does not exist, and the file does not say what its ACL should be",
            hint=f"create it first, for example with `raftkeeper create --parents {parent}`",
            failure=Failure.NO_NODE,
        )
    return client.stat(parent)


def _guard(live: Live, version: int) -> tuple[str, Seen]:
    return live.path, Seen(live.stat.czxid, version)


def _parent_guard(path: str, parents: dict[str, wire.Stat]) -> tuple[str, Seen] | None:
    stat = parents.get(parent := parent_of(path))
    # The root is never recreated, and a confined application may not check it.
    return None if stat is None or parent == "/" else (parent, Seen(stat.czxid, ANY_VERSION))


def _check_acls(changes: Sequence[Change], target: ServerDescription) -> None:
    """Raise ClientError if an ACL that would be written has a masked hash, or an entry that can match nobody."""
    paths: dict[Acl, str] = {one.wanted.acl: one.path for one in reversed(changes) if one.wanted}
    for acl, path in paths.items():
        try:
            for entry in acl:
                parse_acl_entry(format_acl_entry(entry), target.digest_algorithm)
        except ValueError as error:
            raise ClientError(
                f"nothing was changed, because the ACL of {path} cannot be written: {error}",
                hint="correct the entry in the file, or export it with an identity that has the admin permission",
                failure=Failure.INVALID_FILE,
            ) from error


def _check_deletes(
    client: Client, deletes: Sequence[Change], acl_changes: Sequence[Change]
) -> None:
    """Raise ClientError unless the session may make the deletes, as a recursive delete does."""
    opened = {one.path for one in acl_changes if one.wanted and lets_anyone_delete(one.wanted.acl)}
    try:
        check_permissions(
            client, (one.path for one in deletes if parent_of(one.path) not in opened)
        )
    except Forbidden as error:
        raise ClientError(
            f"nothing was changed, because the ACL of {error.path} denies the permission to delete its children",
            hint="pass credentials with --auth, or apply the file without --prune",
        ) from error


def _split(client: Client, changes: list[Change], target: ServerDescription) -> list[list[Change]]:
    """Divide changes into as few transactions as fit. Raise ClientError if one change alone does not."""
    bytes_max = target.request_bytes_max - _FRAMING_BYTES
    sizes = [
        sum(wire.MULTI_HEADER.size + len(body) for _, body in _encode(client, change, target))
        for change in changes
    ]
    for change, size in zip(changes, sizes, strict=True):
        if size > bytes_max:
            raise ClientError(
                f"nothing was changed, because {change.path} needs a request of {size + _FRAMING_BYTES:,} bytes, "
                f"but the server's limit is {target.request_bytes_max:,}",
                failure=Failure.TOO_LARGE,
            )
    # ZooKeeper's limit also applies to its record of the transaction, which is larger than the request.
    return [
        changes[part]
        for part in wire.split_by_size(sizes, bytes_max // (1 if target.is_raftkeeper else 2))
    ]


def _encode(client: Client, change: Change, target: ServerDescription) -> list[Operation]:
    """Return the operations of a create, an overwrite or a delete."""
    operations = []
    if change.guard and target.is_raftkeeper:
        operations.append(check_operation(client.server_path(change.guard[0]), change.guard[1]))
    path, wanted = client.server_path(change.path), change.wanted
    version = change.guard[1].version if change.guard else ANY_VERSION
    if wanted is None:
        return [*operations, (wire.DELETE, wire.delete_body(path, version))]
    if change.action == SET:
        body = wire.string(path) + wire.nullable_buffer(wanted.data) + struct.pack(">i", version)
        return [*operations, (wire.SET_DATA, body)]
    mode = _MODES.get(wanted.kind.name, CreateMode.PERSISTENT)
    operation, rest = create_operation(wanted.data, wanted.acl, mode, wanted.kind.ttl_ms)
    return [*operations, (operation, wire.string(path) + rest)]


def _send(
    client: Client, changes: Sequence[Change], target: ServerDescription
) -> tuple[Change, int]:
    """Send one request. Return the change that failed and its error, which is OK if none did."""
    first = changes[0]
    if (first.action == SET_ACL or not target.is_raftkeeper) and (
        recreated := _find_recreated(client, changes)
    ):
        return recreated, wire.BAD_VERSION
    if first.action == SET_ACL:
        assert first.wanted is not None
        assert first.guard is not None
        rest = wire.encode_acl(first.wanted.acl) + struct.pack(">i", first.guard[1].version)
        request = wire.path_request(wire.SET_ACL, client.server_path(first.path)) + rest
        return first, client.session.send([request])[0].error
    parts = [(change, one) for change in changes for one in _encode(client, change, target)]
    (reply,) = client.session.send([multi_request([operation for _, operation in parts])])
    position, error = find_failure(*reply)
    return parts[position][0], error


def _find_recreated(client: Client, changes: Sequence[Change]) -> Change | None:
    """Return a change whose guard has another czxid now. This stands in where a request cannot compare it."""
    guards = {change.guard: change for change in changes if change.guard}
    requests = [wire.read_request(wire.EXISTS, client.server_path(path)) for path, _ in guards]
    replies = client.send_idempotent(requests)
    for ((_, seen), change), (error, body) in zip(guards.items(), replies, strict=True):
        if error != wire.OK or wire.parse_stat(body).czxid != seen.czxid:
            return change
    return None


def _describe_failure(change: Change, error: int, done: int) -> ClientError:
    outcome = f"stopped after {count(done, 'change')}" if done else "nothing was changed"
    if error in {wire.BAD_VERSION, wire.NODE_EXISTS, wire.NO_NODE, wire.NOT_EMPTY}:
        reason = f"another client changed {change.path}, or its parent, after the plan was made"
        return ClientError(
            f"{outcome}, because {reason}",
            "repeat the command for a new plan",
            Failure.INCOMPLETE if done else Failure.PLAN_CHANGED,
        )
    hint = "pass credentials with --auth" if error == wire.NO_AUTH else ""
    reason = f"cannot {change.action} {change.path}: {wire.describe_error(error)}"
    return ClientError(
        f"{outcome}; {reason}", hint, Failure.INCOMPLETE if done else failure_of(error)
    )


def _describe_omissions(
    found: Differences, prunable: Sequence[Live], *, prune: bool, acls: bool
) -> Iterator[str]:
    """Yield a sentence for each kind of difference that will remain."""
    if prunable and not prune:
        yield f"Not in the file, and kept without --prune: {_name([one.path for one in prunable])}."
    if in_use := [one.path for one in found.extra if one.path in found.in_use]:
        yield f"Not in the file, but kept for the ephemeral znodes below them: {_name(in_use)}."
    if found.acls and not acls:
        yield f"The ACL differs, and is kept without --acls: {_name([one.path for one in found.acls])}."
    if found.kinds:
        paths = [one.path for one in found.kinds]
        yield f"The kind or the TTL differs, and cannot be changed in place: {_name(paths)}."


def _describe_collisions(created: Sequence[str], parents: dict[str, wire.Stat]) -> Iterator[str]:
    """Name the new znodes whose sequence numbers their parents have yet to issue."""
    counters = Counter(map(parent_of, created))
    for parent, stat in parents.items():
        counters[parent] += wire.count_creations(stat.cversion, stat.children)
    numbered = filter(has_sequence_number, created)
    if ahead := [path for path in numbered if int(path[-10:]) >= counters[parent_of(path)]]:
        yield (
            "The parent's sequence counter is behind these names, so later sequential znodes will sort before them, "
            f"and one will collide with each: {_name(ahead)}. `raftkeeper restore` keeps the counters."
        )


def _name(paths: Sequence[str]) -> str:
    more = f" and {len(paths) - NAMED_MAX:,} more" if len(paths) > NAMED_MAX else ""
    return ", ".join(paths[:NAMED_MAX]) + more

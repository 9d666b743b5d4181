"""Refuses a plan that the server would stop halfway. Nothing is changed.

Each step is judged by the ACL that it will meet, which an earlier step may have written.
"""

from collections.abc import Iterable, Mapping, Sequence
from itertools import batched

from raftkeeper.as_text.changes import (
    ACL_ACTIONS,
    AUTH_HINT,
    CREATE,
    DELETE,
    NARROW_ACL,
    SET,
    SET_ACL,
    Change,
    describe_rejection,
    encode_create,
    encode_overwrite,
    rehearse,
)
from raftkeeper.as_text.identities import Identities
from raftkeeper.as_text.model import TTL, Acl, Znode
from raftkeeper.client.description import ServerDescription
from raftkeeper.client.errors import ClientError
from raftkeeper.client.znodes.client import ANY_VERSION, OPEN_ACL, Client
from raftkeeper.client.znodes.deletion import Forbidden, check_permissions
from raftkeeper.client.znodes.subtree import BATCH
from raftkeeper.protocol import wire
from raftkeeper.protocol.acls import (
    ANYONE,
    READ,
    format_acl_entry,
    format_masked_acl,
    parse_acl_entry,
)
from raftkeeper.protocol.failures import Failure, failure_of
from raftkeeper.protocol.transactions import Operation


def check_entries(changes: Sequence[Change], server: ServerDescription) -> None:
    """Raise ClientError if an ACL of the file has a masked hash, or an entry that can match nobody."""
    paths: dict[Acl, str] = {one.wanted.acl: one.path for one in reversed(changes) if one.wanted}
    for acl, path in paths.items():
        try:
            for entry in acl:
                parse_acl_entry(format_acl_entry(entry), server.digest_algorithm, allows_auth=False)
        except ValueError as error:
            raise ClientError(
                f"the ACL of {path} cannot be written: {error}",
                hint="correct the entry in the file, or export it with an identity that has the admin permission",
                failure=Failure.INVALID_FILE,
            ) from error


def check_supported(client: Client, changes: Sequence[Change]) -> None:
    """Raise ClientError if the server rejects an ACL or a TTL that would be written, as its settings may make it."""
    samples: dict[Znode, str] = {}
    written = {one.wanted[1:]: one.path for one in changes if one.wanted and one.action != SET}
    for (acl, kind), path in written.items():
        if any(entry.scheme != "digest" and entry[1:] != ANYONE for entry in acl):
            samples[Znode(b"", acl)] = path
        if kind.name == TTL:
            samples[Znode(b"", OPEN_ACL, kind._replace(ttl_ms=1))] = path
    for some in batched(samples.items(), BATCH, strict=False):
        # The server checks these before it looks at the tree, so it does not matter whether the znode exists.
        creates = [[encode_create(client.server_path(path), znode)] for znode, path in some]
        failures = rehearse(client, creates, some[0][1])
        for (znode, path), (_, error) in zip(some, failures, strict=True):
            if error == wire.INVALID_ACL:
                raise ClientError(
                    f"the server rejects the ACL {format_masked_acl(znode.acl)} for {path}",
                    "correct the entries. `sasl` needs SASL on the server, and `x509` a client with a certificate",
                    failure_of(error),
                )
            if error == wire.UNIMPLEMENTED:
                raise ClientError(
                    f"{path} has a TTL, but the server has TTL znodes disabled",
                    "enable features.ttl_nodes, or extendedTypesEnabled on ZooKeeper",
                    failure_of(error),
                )


def check_writable(identities: Identities, changes: Iterable[Change]) -> None:
    """Raise ClientError unless the file's ACLs permit these overwrites. No ACL on the way there can permit more."""
    for change in changes:
        assert change.wanted is not None
        _require(identities, change, change.wanted.acl, is_live=False)


def check_permitted(
    client: Client,
    server: ServerDescription,
    identities: Identities,
    changes: Sequence[Change],
    live: Mapping[str, Acl | None],
) -> None:
    """Raise ClientError unless the session may make these changes, in this order. `live` has the known ACLs."""
    written: dict[str, Acl] = {}
    parents = {change.judged_by for change in changes if change.action == CREATE}
    judged: set[tuple[str, str]] = set()
    doubtful: list[Change] = []
    for change in changes:
        holder = change.judged_by
        if (change.action, holder) not in judged:
            if holder != change.path:
                judged.add((change.action, holder))  # One child stands for its siblings.
            if holder in written:
                _require(identities, change, written[holder], is_live=False)
            elif change.action in ACL_ACTIONS:
                _require(identities, change, live[holder] or (), is_live=True)
            elif (acl := live.get(holder)) is None or identities.find_lacking(
                acl, change.needs & ~READ
            ):
                doubtful.append(change)
        if change.action in ACL_ACTIONS:
            judged -= {(CREATE, holder), (DELETE, holder)}
        if change.action in ACL_ACTIONS or (change.action == CREATE and change.path in parents):
            assert change.wanted is not None
            written[change.path] = change.wanted.acl
    _ask_server(client, server, doubtful)


def _require(identities: Identities, change: Change, acl: Acl, *, is_live: bool) -> None:
    # The session has read the live znode.
    lacking = identities.find_lacking(acl, change.needs & ~READ if is_live else change.needs)
    if not lacking:
        return
    hint = AUTH_HINT
    if not is_live:
        hint = "give one of your identities that permission in the file"
        if change.action != CREATE:
            hint += ", or change the ACL in an `apply` of its own"
    action = SET_ACL if change.action == NARROW_ACL else change.action
    raise ClientError(
        f"cannot {action} {change.path}: your identities lack the {lacking[0]} permission in the ACL that "
        f"{change.judged_by} {'has' if is_live else 'would have by then'}, {format_masked_acl(acl)}",
        hint,
        Failure.NO_AUTH,
    )


def _ask_server(client: Client, server: ServerDescription, changes: Sequence[Change]) -> None:
    """Raise ClientError if the server would refuse one of these changes now. It alone can judge a masked ACL."""
    try:
        check_permissions(client, (one.path for one in changes if one.action == DELETE))
    except Forbidden as forbidden:
        hint = f"{AUTH_HINT}, or apply the file without --prune"
        raise ClientError(str(forbidden), hint) from forbidden
    writes = [one for one in changes if one.action != DELETE]
    operations = [_without_value(client, one) for one in writes]
    sizes = [wire.MULTI_HEADER.size + len(body) for _, body in operations]
    # A quarter of the limit leaves room for the operations that make it fail, and for ZooKeeper's record of it.
    for part in wire.split_by_size(sizes, server.request_bytes_max // 4):
        ((position, error),) = rehearse(client, [operations[part]], writes[part.start].path)
        if error != wire.OK:
            raise describe_rejection(writes[part.start + position], error)


def _without_value(client: Client, change: Change) -> Operation:
    """Encode a create or an overwrite for a rehearsal, which is logged like any other transaction."""
    path = client.server_path(change.path)
    if change.action == SET:
        return encode_overwrite(path, b"", ANY_VERSION)
    return encode_create(path, Znode(b"", OPEN_ACL))

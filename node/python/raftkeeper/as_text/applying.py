"""Makes the changes of a plan."""

import struct
from collections.abc import Sequence
from typing import Final

from raftkeeper.as_text.changes import ACL_ACTIONS, Change, describe_rejection, encode
from raftkeeper.as_text.planning import Prepared
from raftkeeper.client.description import ServerDescription
from raftkeeper.client.outcome import Outcome
from raftkeeper.client.znodes.client import ANY_VERSION, Client
from raftkeeper.process.progress import Progress
from raftkeeper.protocol import wire
from raftkeeper.protocol.transactions import find_failure, multi_request

APPLYING: Final = "Applying changes"


def execute(client: Client, prepared: Prepared, outcome: Outcome, progress: Progress) -> None:
    """Send the requests of a plan, and count their changes in `outcome`. Raise ClientError if one fails."""
    for changes in prepared.requests:
        if changes[0].action in ACL_ACTIONS:
            _set_acl(client, changes[0], outcome)
        else:
            _write(client, changes, prepared.server, outcome)
        progress(APPLYING, outcome.made, len(prepared.plan.steps))


def _set_acl(client: Client, change: Change, outcome: Outcome) -> None:
    assert change.wanted is not None
    _check_guards(client, [change])
    rest = wire.encode_acl(change.wanted.acl) + struct.pack(">i", change.acl_version)
    request = wire.path_request(wire.SET_ACL, client.server_path(change.path)) + rest
    outcome.send(1)
    ((error, _),) = client.session.send([request])
    outcome.settle(1, error)
    if error != wire.OK:
        raise describe_rejection(change, error)


def _write(
    client: Client, changes: Sequence[Change], server: ServerDescription, outcome: Outcome
) -> None:
    if not server.is_raftkeeper:
        _check_guards(client, changes)
    parts = [(change, one) for change in changes for one in encode(client, change, server)]
    request = multi_request([operation for _, operation in parts])
    outcome.send(len(changes))
    # A create cannot be resent: its own first attempt would look like another client's znode.
    (reply,) = client.session.send([request])
    position, error = find_failure(*reply)
    outcome.settle(len(changes), error)
    if error != wire.OK:
        raise describe_rejection(parts[position][0], error)


def _check_guards(client: Client, changes: Sequence[Change]) -> None:
    """Raise ClientError if a guarded znode has changed. This stands in where a request cannot compare it."""
    guards = {change.guard: change for change in changes if change.guard}
    requests = [wire.read_request(wire.EXISTS, client.server_path(path)) for path, _ in guards]
    replies = client.send_idempotent(requests)
    for ((_, seen), change), (error, body) in zip(guards.items(), replies, strict=True):
        if error != wire.OK:
            raise describe_rejection(change, error)
        stat = wire.parse_stat(body)
        if (
            stat.czxid != seen.czxid
            or seen.version not in {ANY_VERSION, stat.version}
            or change.acl_version not in {ANY_VERSION, stat.aversion}
        ):
            raise describe_rejection(change, wire.BAD_VERSION)

"""Plans and executes a recursive delete, for the command line and the console.

Invariants:

1.  Nothing is deleted unless the session may list every znode, and delete it.
2.  Only the znodes of the plan are deleted, each only if it has the czxid and the version that the plan saw. A znode
    that is created, recreated or changed later survives, and stops the deletion.

A plan that fits in one transaction is deleted whole or not at all.
"""

from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, replace
from typing import Final

from raftkeeper.client.errors import ClientError, ListError, ZnodeError
from raftkeeper.client.znodes.subtree import BATCH, Sender, Visited, list_first_children, walk
from raftkeeper.progress import Progress, no_progress
from raftkeeper.protocol import wire
from raftkeeper.protocol.acls import ANYONE
from raftkeeper.protocol.paths import child_path, has_sequence_number, parent_of
from raftkeeper.protocol.plans import EnsembleRef, Plan, Step
from raftkeeper.protocol.system_paths import CONFIG, QUOTA, ZOOKEEPER
from raftkeeper.protocol.transactions import Seen, check_operation, find_failure, multi_request
from raftkeeper.wording import count

TRANSACTION_BYTES_MAX: Final = 256 * 1024
"""The size of one transaction. It is well below the default request limit, and delays other writes only briefly."""
NAMED_LOCKS_MAX: Final = 10
LISTING: Final = "Listing znodes"
DELETING: Final = "Deleting znodes"

_UNDELETABLE: Final = frozenset({"/", ZOOKEEPER, CONFIG, QUOTA})
_STEP_BYTES: Final = 2 * (wire.MULTI_HEADER.size + 8) + wire.STAT_BYTES
"""The size of a step's two operations, without its path."""
_NO_VERSION: Final = -2


@dataclass(frozen=True, slots=True)
class Limits:
    """What a transaction may contain on the server."""

    has_check_stat: bool
    """Whether the server can compare a czxid in a transaction. ZooKeeper cannot."""
    request_bytes_max: int = TRANSACTION_BYTES_MAX
    znodes_max: int = 0
    """The user's limit for one transaction, or 0."""


class Stopped(ZnodeError):
    """A deletion has stopped at a znode, after the transactions that deleted `deleted` others."""

    def __init__(self, error: int, path: str, deleted: int) -> None:
        changes = {wire.NOT_EMPTY: "gained a child", wire.BAD_VERSION: "was changed or recreated"}
        reason = (
            f"{path} {changes[error]}"
            if error in changes
            else f"{path}: {wire.describe_error(error)}"
        )
        done = (
            f"stopped after deleting {count(deleted, 'znode')}"
            if deleted
            else "nothing was deleted"
        )
        super().__init__(error, path, f"{done}, because {reason}")
        self.deleted = deleted


class Forbidden(ZnodeError):
    """An ACL forbids a part of a deletion, which has not begun. `path` is the znode that has the ACL."""

    def __init__(self, path: str, action: str) -> None:
        message = f"nothing was deleted, because the ACL of {path} denies the permission to {action} its children"
        super().__init__(wire.NO_AUTH, path, message)


def check_deletable(sender: Sender, root: str) -> None:
    """Raise ClientError if the server manages `root` itself."""
    if sender.server_path(root) in _UNDELETABLE:
        raise ClientError(f"{root} cannot be deleted; delete the subtrees under it instead")


def plan_deletion(
    sender: Sender, root: str, target: EnsembleRef, limits: Limits, progress: Progress = no_progress
) -> Plan:
    """List a subtree and check its permissions, changing nothing. The steps have children before their parents.

    Raises:
        Forbidden: An ACL forbids listing or deleting a part of the subtree.
        ListError: A znode has too many children to list.
        ZnodeError: `root` does not exist.
    """
    steps: list[Step] = []

    def add_step(znode: Visited) -> None:
        steps.append(Step("delete", znode.path, Seen.of(znode.stat).as_number()))
        if len(steps) % BATCH == 0:
            progress(LISTING, len(steps), 0)

    warnings = check_subtree(sender, root, add_step)
    steps.reverse()
    plan = Plan(f"Delete {root} and all its descendants", "znode", target, tuple(steps))
    if (transactions := sum(1 for _ in _split(sender, plan.steps, limits))) > 1:
        warnings.append(
            f"This takes {transactions:,} transactions. If another client adds, recreates or changes a znode "
            "meanwhile, that znode stays, and the deletion stops with the subtree partly deleted."
        )
    return replace(plan, warnings=tuple(warnings))


def check_subtree(
    sender: Sender,
    root: str,
    visit: Callable[[Visited], None] = lambda _: None,
    *,
    skips_wide: bool = False,
) -> list[str]:
    """Check that the session may delete a subtree, and return a warning about its ephemeral znodes, if any.

    `visit` gets each znode, parents first. With `skips_wide`, a znode with too many children to list is checked, but
    not its descendants. The errors are those of `plan_deletion`.
    """
    witnesses = [root]
    ephemerals: Counter[str] = Counter()
    first_ephemerals: dict[str, str] = {}

    def on_error(error: ZnodeError) -> None:
        if error.error == wire.NO_AUTH:
            raise Forbidden(error.path, "list") from error
        if not (skips_wide and isinstance(error, ListError) and error.is_too_large):
            raise error
        witnesses.extend(list_first_children(sender, [error.path], 1))

    try:
        for znode in walk(sender, root, on_error):
            visit(znode)
            if znode.children:
                witnesses.append(child_path(znode.path, znode.children[0]))
            if znode.stat.is_ephemeral:
                ephemerals[parent_of(znode.path)] += 1
                first_ephemerals.setdefault(parent_of(znode.path), znode.path)
    except ListError as error:
        on_error(error)  # The walk itself raises the root's error.
    _check_permissions(sender, witnesses)
    return [_describe_ephemerals(ephemerals, first_ephemerals)] if ephemerals else []


def _check_permissions(sender: Sender, witnesses: Sequence[str]) -> None:
    """Raise Forbidden unless the session may delete the children of each witness's parent. Nothing is changed.

    Only the server knows all of a session's identities, so it is asked wherever the ACL is not open to anyone.
    """
    for start in range(0, len(witnesses), BATCH):
        paths = [sender.server_path(path) for path in witnesses[start : start + BATCH]]
        requests = [wire.path_request(wire.GET_ACL, parent_of(path)) for path in paths]
        doubtful = [
            path
            for path, (error, body) in zip(paths, sender.send_idempotent(requests), strict=True)
            if error != wire.OK or not _lets_anyone_delete(wire.parse_acl(body))
        ]
        # The server checks the permission before the version. No znode can be deleted twice, so this always fails.
        probes = [
            multi_request([(wire.DELETE, wire.delete_body(path, _NO_VERSION))] * 2)
            for path in doubtful
        ]
        for path, reply in zip(doubtful, sender.send_idempotent(probes), strict=True):
            if find_failure(*reply)[1] == wire.NO_AUTH:
                raise Forbidden(parent_of(path), "delete")


def execute_deletion(
    sender: Sender, plan: Plan, limits: Limits, progress: Progress = no_progress
) -> None:
    """Delete the znodes of a plan. Those that are already gone are skipped, so a transaction can be resent.

    Raises:
        Stopped: A znode differs from the plan, or the server rejected a transaction.
    """
    for part in _split(sender, plan.steps, limits):
        pending, needs_comparison = plan.steps[part], not limits.has_check_stat
        while pending := _compare(sender, pending, part.start) if needs_comparison else pending:
            position, error = _delete(sender, pending, limits)
            if error == wire.OK:
                break
            if error != wire.NO_NODE:
                raise Stopped(error, pending[position].subject, part.start)
            # An ephemeral znode or an emptied container has gone by itself, and others may have too.
            pending, needs_comparison = pending[:position] + pending[position + 1 :], True
        progress(DELETING, part.stop, len(plan.steps))


def _split(sender: Sender, steps: Sequence[Step], limits: Limits) -> Iterator[slice]:
    """Yield the steps of each transaction."""
    # Half of the server's limit leaves room for the framing.
    bytes_max = min(TRANSACTION_BYTES_MAX, limits.request_bytes_max // 2)
    least_bytes = -(-bytes_max // limits.znodes_max) if limits.znodes_max else 0
    sizes = (_STEP_BYTES + 2 * len(sender.server_path(step.subject).encode()) for step in steps)
    return wire.split_by_size([max(size, least_bytes) for size in sizes], bytes_max)


def _compare(sender: Sender, steps: tuple[Step, ...], deleted: int) -> tuple[Step, ...]:
    """Return the steps whose znodes still exist. Raise Stopped if one is not as the plan saw it."""
    requests = [wire.read_request(wire.EXISTS, sender.server_path(step.subject)) for step in steps]
    remaining = []
    for step, (error, body) in zip(steps, sender.send_idempotent(requests), strict=True):
        if error == wire.NO_NODE:
            continue
        if error != wire.OK or Seen.of(wire.parse_stat(body)).as_number() != step.precondition:
            raise Stopped(error or wire.BAD_VERSION, step.subject, deleted)
        remaining.append(step)
    return tuple(remaining)


def _delete(sender: Sender, steps: Sequence[Step], limits: Limits) -> tuple[int, int]:
    """Send one transaction. Return the position of the step that failed and its error, which is OK if none did."""
    operations = []
    for step in steps:
        path, seen = sender.server_path(step.subject), Seen.from_number(int(step.precondition))
        if limits.has_check_stat:
            operations.append(check_operation(path, seen))
        operations.append((wire.DELETE, wire.delete_body(path, seen.version)))
    (reply,) = sender.send_idempotent([multi_request(operations)])
    position, error = find_failure(*reply)
    return position * len(steps) // len(operations), error


def _lets_anyone_delete(acl: bytes) -> bool:
    entries = wire.decode_acl(acl, "replace")
    return any(
        one[1:] == ANYONE and one.permissions & wire.PERMISSIONS["delete"] for one in entries
    )


def _describe_ephemerals(counts: Counter[str], first: dict[str, str]) -> str:
    """Name the ephemeral znodes, by parent. Sequential ones come first, because locks and elections use those."""
    parents = sorted(counts, key=lambda parent: not has_sequence_number(first[parent]))
    names = [
        first[parent]
        + (f" and {count(counts[parent] - 1, 'sibling')}" if counts[parent] > 1 else "")
        for parent in parents[:NAMED_LOCKS_MAX]
    ]
    if others := sum(counts[parent] for parent in parents[NAMED_LOCKS_MAX:]):
        names.append(f"{others:,} more")
    return (
        f"This deletes {count(counts.total(), 'ephemeral znode')} of live sessions, which cannot be restored: "
        f"{'; '.join(names)}. If one is a lock, another client can acquire it while its holder still acts."
    )

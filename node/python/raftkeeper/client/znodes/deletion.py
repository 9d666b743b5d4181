"""Plans and executes a recursive delete, or that of the matches of a search, for the command line and the console.

Invariants:

1.  Nothing is deleted unless the session may list every znode, and delete it.
2.  Only the znodes of the plan are deleted, each only if it has the czxid, the data version and the ACL version
    that the plan saw. A znode that is created, recreated or changed later survives, and stops the deletion.

A plan that fits in one transaction is deleted whole or not at all.
"""

from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass, replace
from typing import Final, NoReturn

from raftkeeper.client.description import ServerDescription
from raftkeeper.client.errors import ClientError, InvalidArgument, ListError, ZnodeError
from raftkeeper.client.outcome import Outcome
from raftkeeper.client.znodes.subtree import BATCH, PLAIN_READS, ReadOptions, Sender, Visited, walk
from raftkeeper.process.progress import Progress, no_progress
from raftkeeper.protocol import wire
from raftkeeper.protocol.acls import ANYONE
from raftkeeper.protocol.failures import Failure
from raftkeeper.protocol.paths import child_path, has_sequence_number, is_within, parent_of
from raftkeeper.protocol.plans import EnsembleRef, Plan, Step
from raftkeeper.protocol.system_paths import CONFIG, QUOTA, ZOOKEEPER, is_reserved
from raftkeeper.protocol.transactions import Seen, check_operation, find_failure, multi_request
from raftkeeper.text.wording import count

TRANSACTION_BYTES_MAX: Final = 256 * 1024
"""The size of one transaction. It is well below the default request limit, and delays other writes only briefly."""
NAMED_LOCKS_MAX: Final = 10
PLANNED_ZNODES_MAX: Final = 5_000_000
"""The size of the largest plan, which takes about 2 GiB."""
PLANNED_ZNODE_BYTES: Final = 400
DELETING: Final = "Deleting znodes"

_UNDELETABLE: Final = frozenset({"/", ZOOKEEPER, CONFIG, QUOTA})
_STEP_BYTES: Final = 2 * (wire.MULTI_HEADER.size + 8) + wire.STAT_BYTES
"""The size of a step's two operations, without its path."""
_NO_VERSION: Final = -2
_SEEN_BITS: Final = 96


@dataclass(frozen=True, slots=True)
class Limits:
    """What a transaction may contain on the server."""

    server: ServerDescription
    znodes_max: int = 0
    """The user's limit for one transaction, or 0."""


class Stopped(ZnodeError):
    """A znode differs from the plan, or the server has rejected its deletion."""

    def __init__(self, error: int, path: str) -> None:
        changes = {wire.NOT_EMPTY: "gained a child", wire.BAD_VERSION: "was changed or recreated"}
        super().__init__(error, path, f"{path} {changes[error]}" if error in changes else "")
        if error in changes:
            self.failure = Failure.PLAN_CHANGED


class PlanTooLarge(ClientError):
    """A subtree has too many znodes for a plan."""

    failure = Failure.TOO_LARGE


class Forbidden(ZnodeError):
    """An ACL forbids a part of a deletion, which has not begun. `path` is the znode that has the ACL."""

    def __init__(self, path: str, action: str) -> None:
        message = f"the ACL of {path} denies the permission to {action} its children"
        super().__init__(wire.NO_AUTH, path, message)


def check_deletable(sender: Sender, root: str) -> None:
    """Raise ClientError if the server manages `root` itself."""
    if sender.server_path(root) in _UNDELETABLE:
        raise InvalidArgument(f"{root} cannot be deleted; delete the subtrees under it instead")


def plan_deletion(
    sender: Sender,
    root: str,
    target: EnsembleRef,
    limits: Limits,
    options: ReadOptions = PLAIN_READS,
) -> Plan:
    """List a subtree and check its permissions, changing nothing. The steps have children before their parents.

    Raises:
        Forbidden: An ACL forbids listing or deleting a part of the subtree.
        ListError: A znode has too many children to list, or `root` does not exist.
        PlanTooLarge: The plan would not fit in memory.
    """
    if limits.server.is_raftkeeper:
        _check_plan_size(root, _count_descendants(sender, root) + 1, options)
    steps: list[Step] = []
    warnings = check_subtree(
        sender, root, options, lambda one: steps.append(_step(one.path, one.stat))
    )
    plan = Plan(f"Delete {root} and all its descendants", "znode", target, tuple(reversed(steps)))
    return _with_warnings(sender, plan, limits, warnings)


def plan_matches(
    sender: Sender,
    matches: Iterable[tuple[str, wire.Stat]],
    title: str,
    target: EnsembleRef,
    limits: Limits,
    *,
    deletes_ephemerals: bool,
    is_in_use: Callable[[str], bool],
) -> Plan:
    """Plan to delete the znodes that a walk has selected, and check the permissions, changing nothing.

    A znode is left out if the server manages it, if it has a child that stays, or if `is_in_use`, which is
    called after the walk, says so.

    Raises:
        Forbidden: An ACL forbids deleting one of the znodes.
    """
    candidates: list[tuple[Step, int]] = []
    ephemerals, kept_ephemerals = _Ephemerals(), 0
    for path, stat in matches:
        absolute = sender.server_path(path)
        if path == "/" or is_within(absolute, ZOOKEEPER) or is_reserved(absolute):
            continue
        if stat.is_ephemeral and not deletes_ephemerals:
            kept_ephemerals += 1
            continue
        if stat.is_ephemeral:
            ephemerals.add(path)
        candidates.append((_step(path, stat), stat.children))
    steps: list[Step] = []
    planned_children: Counter[str] = Counter()
    kept_parents = kept_in_use = 0
    while candidates:
        step, children = candidates.pop()
        if planned_children.pop(step.subject, 0) < children:
            kept_parents += 1
        elif is_in_use(step.subject):
            kept_in_use += 1
        else:
            steps.append(step)
            planned_children[parent_of(step.subject)] += 1
    check_permissions(sender, (step.subject for step in steps))
    warnings = ephemerals.describe()
    if kept_parents:
        warnings.append(
            f"This keeps {count(kept_parents, 'matching znode')} with children that stay."
        )
    if kept_in_use:
        warnings.append(
            f"This keeps {count(kept_in_use, 'matching znode')} whose children may have changed recently."
        )
    if kept_ephemerals:
        warnings.append(
            f"This keeps {count(kept_ephemerals, 'ephemeral znode')}, which only --ephemeral deletes."
        )
    return _with_warnings(sender, Plan(title, "znode", target, tuple(steps)), limits, warnings)


def check_subtree(
    sender: Sender,
    root: str,
    options: ReadOptions,
    visit: Callable[[Visited], None] = lambda _: None,
    *,
    find_child: Callable[[str], list[str]] | None = None,
) -> list[str]:
    """Check that the session may delete a subtree, and return the warnings about it. This holds little memory.

    `visit` gets each znode, parents first. With `find_child`, which returns the path of any child, a znode with too
    many children to list is checked, but not its descendants. The errors are those of `plan_deletion`.
    """
    witnesses, ephemerals, warnings = [root], _Ephemerals(), list[str]()

    def on_error(error: ZnodeError) -> None:
        if not (find_child and isinstance(error, ListError) and error.is_too_large):
            forbid_unreadable(error)
        witnesses.extend(find_child(error.path))
        warnings.append(
            f"{error.path} has too many children to list, so ephemeral znodes and ACLs below it were not checked."
        )

    try:
        for znode in walk(sender, root, on_error, options):
            visit(znode)
            if znode.children:
                witnesses.append(child_path(znode.path, znode.children[0]))
                if len(witnesses) >= BATCH:
                    check_permissions(sender, witnesses)
                    witnesses.clear()
            if znode.stat.is_ephemeral:
                ephemerals.add(znode.path)
    except ListError as error:
        on_error(error)  # The walk itself raises the root's error.
    check_permissions(sender, witnesses)
    return ephemerals.describe() + warnings


def forbid_unreadable(error: ZnodeError) -> NoReturn:
    """Stop the planning of a deletion at a znode that a walk cannot read."""
    if error.error == wire.NO_AUTH:
        raise Forbidden(error.path, "list") from error
    raise error


def check_permissions(sender: Sender, doomed: Iterable[str]) -> None:
    """Raise Forbidden unless the session may delete each of these znodes. Nothing is changed.

    Only the server knows all of a session's identities, so it is asked wherever the ACL is not open to anyone.
    """
    # The permission is the parent's, so one child stands for its siblings.
    witnesses = list({parent_of(path): path for path in doomed}.values())
    for start in range(0, len(witnesses), BATCH):
        paths = [sender.server_path(path) for path in witnesses[start : start + BATCH]]
        requests = [wire.path_request(wire.GET_ACL, parent_of(path)) for path in paths]
        doubtful = [
            path
            for path, (error, body) in zip(paths, sender.send_idempotent(requests), strict=True)
            if error != wire.OK
            or not lets_anyone_delete(wire.decode_acl(wire.parse_acl(body), "replace"))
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
    sender: Sender, plan: Plan, limits: Limits, outcome: Outcome, progress: Progress = no_progress
) -> None:
    """Delete the znodes of a plan. Those that are already gone are skipped, so a transaction can be resent.

    Raises:
        Stopped: A znode differs from the plan, or the server rejected a transaction.
    """
    for part in _split(sender, plan.steps, limits):
        _delete_part(sender, plan.steps[part], limits, outcome)
        progress(DELETING, part.stop, len(plan.steps))


def check_unchanged(sender: Sender, plan: Plan) -> None:
    """Raise Stopped if a znode of a plan was changed or recreated. Nothing is deleted."""
    for start in range(0, len(plan.steps), BATCH):
        _compare(sender, plan.steps[start : start + BATCH])


def read_precondition(step: Step) -> tuple[Seen, int]:
    """Return the znode that a step of a deletion expects, and its ACL version."""
    acl_version, seen = divmod(int(step.precondition), 1 << _SEEN_BITS)
    return Seen.from_number(seen), acl_version


def _delete_part(sender: Sender, steps: tuple[Step, ...], limits: Limits, outcome: Outcome) -> None:
    pending = steps if limits.server.is_raftkeeper else _compare(sender, steps)
    while pending:
        sent, resends = len(pending), sender.resends
        outcome.send(sent)
        position, error = _delete(sender, pending, limits)
        was_resent = sender.resends != resends
        outcome.settle(sent, error, was_resent=was_resent)
        if error == wire.OK:
            return
        if error != wire.NO_NODE:
            raise Stopped(error, pending[position].subject)
        # An ephemeral znode or an emptied container has gone by itself, and others may have too.
        pending = _compare(sender, pending[:position] + pending[position + 1 :])
        if was_resent:
            # A transaction is atomic, so any znode that remains proves that the first attempt failed too.
            outcome.settle(sent, error if pending else wire.OK)


def _step(path: str, stat: wire.Stat) -> Step:
    return Step("delete", path, _as_precondition(stat))


def _as_precondition(stat: wire.Stat) -> int:
    """Return what a step compares as one number, because a plan can have millions of steps."""
    return stat.aversion << _SEEN_BITS | Seen.of(stat).as_number()


def _count_descendants(sender: Sender, root: str) -> int:
    """Return the number of descendants, or 0 after an error, which the walk meets too."""
    request = wire.path_request(wire.GET_ALL_CHILDREN_NUMBER, sender.server_path(root))
    ((error, body),) = sender.send_idempotent([request])
    return int.from_bytes(body[:4], "big") if error == wire.OK else 0


def _check_plan_size(root: str, znodes: int, options: ReadOptions) -> None:
    if znodes > PLANNED_ZNODES_MAX:
        raise PlanTooLarge(
            f"{root} has {znodes:,} znodes, but a plan can have {PLANNED_ZNODES_MAX:,}"
        )
    if not options.fits(znodes * PLANNED_ZNODE_BYTES):
        raise PlanTooLarge(f"not enough memory in this container for a plan of {znodes:,} znodes")


def _with_warnings(sender: Sender, plan: Plan, limits: Limits, warnings: list[str]) -> Plan:
    if (transactions := sum(1 for _ in _split(sender, plan.steps, limits))) > 1:
        warnings.append(
            f"This takes {transactions:,} transactions. If another client adds, recreates or changes a znode "
            "meanwhile, that znode stays, and the deletion stops with the subtree partly deleted."
        )
    return replace(plan, warnings=tuple(warnings))


def _split(sender: Sender, steps: Sequence[Step], limits: Limits) -> Iterator[slice]:
    """Yield the steps of each transaction."""
    # Half of the server's limit leaves room for the framing.
    bytes_max = min(TRANSACTION_BYTES_MAX, limits.server.request_bytes_max // 2)
    least_bytes = -(-bytes_max // limits.znodes_max) if limits.znodes_max else 0
    sizes = (_STEP_BYTES + 2 * len(sender.server_path(step.subject).encode()) for step in steps)
    return wire.split_by_size([max(size, least_bytes) for size in sizes], bytes_max)


def _compare(sender: Sender, steps: tuple[Step, ...]) -> tuple[Step, ...]:
    """Return the steps whose znodes still exist. Raise Stopped if one is not as the plan saw it."""
    requests = [wire.read_request(wire.EXISTS, sender.server_path(step.subject)) for step in steps]
    remaining = []
    for step, (error, body) in zip(steps, sender.send_idempotent(requests), strict=True):
        if error == wire.NO_NODE:
            continue
        if error != wire.OK or _as_precondition(wire.parse_stat(body)) != step.precondition:
            raise Stopped(error or wire.BAD_VERSION, step.subject)
        remaining.append(step)
    return tuple(remaining)


def _delete(sender: Sender, steps: Sequence[Step], limits: Limits) -> tuple[int, int]:
    """Send one transaction. Return the position of the step that failed and its error, which is OK if none did."""
    operations = []
    for step in steps:
        path, (seen, acl_version) = sender.server_path(step.subject), read_precondition(step)
        if limits.server.is_raftkeeper:
            operations.append(check_operation(path, seen, acl_version))
        operations.append((wire.DELETE, wire.delete_body(path, seen.version)))
    (reply,) = sender.send_idempotent([multi_request(operations)])
    position, error = find_failure(*reply)
    return position * len(steps) // len(operations), error


def lets_anyone_delete(entries: Iterable[wire.AclEntry]) -> bool:
    return any(
        one[1:] == ANYONE and one.permissions & wire.PERMISSIONS["delete"] for one in entries
    )


class _Ephemerals:
    """The ephemeral znodes of a deletion, by parent."""

    def __init__(self) -> None:
        self._counts: Counter[str] = Counter()
        self._first: dict[str, str] = {}

    def add(self, path: str) -> None:
        self._counts[parent := parent_of(path)] += 1
        self._first.setdefault(parent, path)

    def describe(self) -> list[str]:
        """Return a warning, if there are any. Sequential ones come first, because locks and elections use those."""
        counts, first = self._counts, self._first
        if not counts:
            return []
        parents = sorted(counts, key=lambda parent: not has_sequence_number(first[parent]))
        names = [
            first[parent]
            + (f" and {count(counts[parent] - 1, 'sibling')}" if counts[parent] > 1 else "")
            for parent in parents[:NAMED_LOCKS_MAX]
        ]
        if others := sum(counts[parent] for parent in parents[NAMED_LOCKS_MAX:]):
            names.append(f"{others:,} more")
        warning = (
            f"This deletes {count(counts.total(), 'ephemeral znode')} of live sessions, which cannot be restored: "
            f"{'; '.join(names)}. If one is a lock, another client can acquire it while its holder still acts."
        )
        return [warning]

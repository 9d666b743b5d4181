"""Finds the sequence counters of a source that does not reveal them, such as ClickHouse Keeper.

Invariant: a copied counter is never lower than the source's. Otherwise the target would assign a number twice, and
ClickHouse would acknowledge an insert that an older part covers. A higher counter only leaves a gap in the numbers.
For the znodes in which a gap does harm, see `clickhouse_logs`.

In Keeper, the counter and the cversion start equal, also in a znode from a ZooKeeper snapshot. Creating a child
increments both, and deleting or writing a child increments only the cversion. Nothing shows how many deletions the
cversion includes, so none may be subtracted. Only Keeper's converter can put the counter ahead: see `RECOUNTED_MAX`.

See docs/design/migration.md#hidden-sequence-counters.
"""

import re
from collections.abc import Mapping, Sequence
from typing import Final

from raftkeeper.client.errors import ClientError
from raftkeeper.protocol.paths import parent_of
from raftkeeper.protocol.problems import COUNTER_WARNING_PERCENT
from raftkeeper.protocol.wire import Stat, ZnodeMetadata
from raftkeeper.transfer.clickhouse_logs import find_log_counters
from raftkeeper.transfer.findings import BLOCK_NUMBER_LIMIT, Findings, PathReport
from raftkeeper.transfer.reading import TreeReader

WRAP: Final = 1 << 31
"""The value at which a cversion, and the sequence number of a ZooKeeper client, become negative."""
CVERSION_LIMIT: Final = WRAP * COUNTER_WARNING_PERCENT // 100
"""The lowest cversion that is rejected. The target would start with a counter that it reports as near its limit."""
RECOUNTED_MAX: Final = 1_000_000
"""The most children of one znode that ZooKeeper is assumed to create and delete while it writes one snapshot.

Keeper's converter replays their creations, which the snapshot may already count. That increments only the counter.
"""

_PADDED_NUMBER: Final = re.compile(r"(?<![0-9])(?<!-[0-9a-f]{4}-[0-9a-f]{2})0[0-9]{9}\Z")
"""A sequence number below 10^9, but not the end of a UUID. The leading zero distinguishes it from a timestamp."""
_LONG_NUMBER: Final = re.compile(r"[A-Za-z_]-(-?[1-9][0-9]{9})\Z")
"""A number after a word, as in `log-N`. A ClickHouse partition ID, such as `202601-3000000000`, has no word."""
_PATCH_PARTITION: Final = re.compile(r"patch-[0-9a-f]{32}-")
"""The start of the partition ID of a lightweight update. Its hash may end like a word, and a partition ID follows."""


async def find_safe_counters(
    source: TreeReader,
    heads: Mapping[str, ZnodeMetadata | None],
    listed: Mapping[str, Sequence[str]],
    findings: Findings,
) -> dict[str, int]:
    """Return a counter for each existing znode that is at least the source's, or none if the source reveals them.

    Args:
        source: The source of the copy.
        heads: The metadata of the znodes.
        listed: The children of those znodes that the caller has already listed.
        findings: Receives the warnings about gaps, which replace any earlier ones about these znodes.

    Raises:
        ClientError: No safe counter is known for a znode.
    """
    if not source.dialect.hides_counters:
        return {}
    stats = {path: head.stat for path, head in heads.items() if head is not None}
    unlisted = [path for path, stat in stats.items() if stat.children and path not in listed]
    # An unreadable znode is reported when its data is read.
    names = {**listed, **await source.names(unlisted, PathReport())}
    counters = {
        path: bound_counter(path, stat, names.get(path, ())) for path, stat in stats.items()
    }
    # Each child has taken a number, so a bound that does not exceed their count is exact.
    bounds = {path: bound for path, bound in counters.items() if bound > stats[path].children}
    findings.drop_warnings(stats)
    for path, bound in bounds.items():
        if bound >= BLOCK_NUMBER_LIMIT and parent_of(path).endswith("/block_numbers"):
            findings.high_block_numbers.add(path, f"continues at {bound:,}")
    return counters | await find_log_counters(source, stats, names, bounds, findings.log_gaps)


def bound_counter(path: str, stat: Stat, children: Sequence[str]) -> int:
    """Return an upper bound of a znode's sequence counter. Raise ClientError if none is known."""
    # Creating each child has incremented the cversion, so a lower one has wrapped. A server's own znodes (czxid 0) have
    # children that no request has created, and ZooKeeper even subtracts those.
    cversion_min = stat.children if stat.czxid else -stat.children
    if stat.cversion < cversion_min:
        raise _no_safe_counter(
            path, f"its cversion has wrapped to {stat.cversion}, expected at least {cversion_min}"
        )
    if stat.cversion >= CVERSION_LIMIT:
        raise _no_safe_counter(
            path, f"its cversion is {stat.cversion}, expected less than {CVERSION_LIMIT}"
        )
    creations_max = max(stat.cversion, stat.children)
    deletions_max = creations_max - stat.children
    bound = creations_max + min(deletions_max, RECOUNTED_MAX)
    # The names are evidence that does not depend on the cversion.
    for name in children:
        if padded := _PADDED_NUMBER.search(name):
            # A higher number is no reason to refuse, because a client may have chosen the name itself.
            bound = max(bound, int(padded[0]) + 1)
        elif _has_wrapped_number(name):
            # After 2^32 changes, the cversion looks valid again. Older Keepers then assign negative numbers.
            raise _no_safe_counter(
                path,
                f"its child {name!r} shows that the cversion {stat.cversion} has wrapped,"
                f" expected a number from 0 to {stat.cversion}",
            )
    return bound


def _has_wrapped_number(name: str) -> bool:
    long = _LONG_NUMBER.search(name)
    if long is None or _PATCH_PARTITION.match(name):
        return False
    return not 0 <= int(long[1]) < WRAP - 1


def _no_safe_counter(path: str, reason: str) -> ClientError:
    return ClientError(
        f"no safe sequence counter is known for {path!r}: {reason}. Keep using the source. If it is ZooKeeper or"
        " RaftKeeper 2.x, let it respond to srvr. Otherwise recreate the znode as the runbook page"
        " sequence-counter-near-limit describes. Then rerun with --resume"
    )

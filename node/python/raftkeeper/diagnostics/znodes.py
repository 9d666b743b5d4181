"""Queries for znode metadata and subtree sizes.

Every member has the whole tree, but knows only the watches of its own clients.
"""

from dataclasses import replace
from typing import Literal

from raftkeeper.client.admin import AdminError
from raftkeeper.diagnostics.fanout import Members
from raftkeeper.diagnostics.reports import (
    ChildList,
    ChildrenReport,
    Overview,
    UsageReport,
    ZnodeReport,
)
from raftkeeper.protocol import admin_routes as routes
from raftkeeper.protocol.admin_models.tree import (
    ChildListUsage,
    ChildrenQuery,
    UsageQuery,
    Watch,
    ZnodeQuery,
)
from raftkeeper.protocol.problems import CHILD_LIST_WARNING_FRACTION, JAVA_LIST_BYTES_MAX

SCAN_TIMEOUT_MS = 60_000
"""How long a usage scan may make no progress."""


def collect_znode(members: Members, path: str) -> ZnodeReport:
    """Return the most up-to-date member's view of a znode, with the watches of all members."""
    responses = members.ask_all(routes.ZNODE, ZnodeQuery(path=path))
    views = responses.by_member.values()
    znode = replace(
        responses.best(),
        watches=tuple(watch for view in views for watch in view.watches),
        watch_count=sum(view.watch_count for view in views),
    )
    return ZnodeReport(
        collected_ms=responses.collected_ms, failures=responses.failures, znode=znode
    )


def find_watches(members: Members, path: str) -> tuple[Watch, ...] | None:
    """Return all watches on a znode, or None if it was deleted after it was listed or its ACL denies access."""
    try:
        return collect_znode(members, path).znode.watches
    except AdminError as error:
        if error.code not in {"NO_NODE", "NO_AUTH"}:
            raise
        return None


def collect_children(members: Members, query: ChildrenQuery) -> ChildrenReport:
    """Return a page of children from the most up-to-date member."""
    responses = members.ask_one(routes.CHILDREN, query)
    return ChildrenReport(
        collected_ms=responses.collected_ms, failures=responses.failures, **vars(responses.best())
    )


def collect_usage(members: Members, query: UsageQuery, overview: Overview) -> UsageReport:
    """Scan a subtree, preferably on a follower that is in sync, to keep the work off the leader."""
    followers = {
        member.id: member.endpoint
        for member in overview.members
        if member.reachable and member.in_sync and member.role != "leader"
    }
    scanners = replace(members, endpoints={**followers, **members.endpoints})
    responses = scanners.ask_one(routes.USAGE, query, work_s=query.timeout_ms / 1000)
    ((member_id, usage),) = responses.by_member.items()
    return UsageReport(
        collected_ms=responses.collected_ms,
        failures=responses.failures,
        member_id=member_id,
        total=usage.total,
        subtrees=usage.subtrees,
        child_lists=tuple(map(rate_child_list, usage.child_lists)),
        child_list_limit_bytes=JAVA_LIST_BYTES_MAX,
        state_limit_bytes=overview.summary.state_limit_bytes if overview.summary else 0,
        is_restricted=bool(members.headers) or overview.access != "admin",
    )


def rate_child_list(usage: ChildListUsage) -> ChildList:
    """Compare the size of a child list with the largest response that Java clients accept by default."""
    fraction = usage.response_bytes / JAVA_LIST_BYTES_MAX
    level: Literal["ok", "warning", "exceeded"] = "ok"
    if fraction >= CHILD_LIST_WARNING_FRACTION:
        level = "exceeded" if fraction > 1 else "warning"
    return ChildList(**vars(usage), limit_fraction=round(fraction, 4), level=level)

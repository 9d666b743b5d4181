"""The `Diagnostics` client, which the diagnostic commands and the console use to query and manage an ensemble."""

import copy
from collections.abc import Callable, Hashable, Sequence
from dataclasses import asdict
from typing import Self

from raftkeeper.client.admin import Access, znode_auth
from raftkeeper.diagnostics import (
    bundle,
    load,
    locks,
    reports,
    session_list,
    sessions,
    timeline,
    znodes,
)
from raftkeeper.diagnostics.fanout import Fanout, Members, no_response
from raftkeeper.diagnostics.membership import MemberTracker, query_order
from raftkeeper.diagnostics.poller import Poller
from raftkeeper.protocol import admin_routes as routes
from raftkeeper.protocol.admin_models import member as member_models
from raftkeeper.protocol.admin_models import sessions as session_models
from raftkeeper.protocol.admin_models import tree
from raftkeeper.protocol.admin_models.route import NoParameters

MEMBERSHIP_AGE_S = 5.0
"""How long the discovered addresses and roles of the members are cached."""


class Diagnostics:
    """Queries and manages a whole ensemble through its members' admin APIs.

    Methods are thread-safe, and block for at most a small multiple of `Access.timeout_s`. Queries work without a
    quorum. Members that do not respond are listed in the report's `failures`.

    Every method except `overview` and `series` raises AdminError if no member responds or the request is
    rejected. Its `code` is UNREACHABLE or an admin API error code, such as NO_NODE or NO_AUTH.
    """

    def __init__(self, access: Access, *, refresh_s: float = 1.0, is_shared: bool = False) -> None:
        """Create the client without contacting any member.

        Args:
            access: The credentials, the deadline for each member, and at least one admin address.
                The other members are discovered.
            refresh_s: How long callers share one result of `overview`, `series`, `activity` or
                `events`, so that more viewers do not add load.
            is_shared: Whether the overview is for viewers without the token's rights. Its problems
                then name only the paths that an anonymous client may see.
        """
        self._fanout = Fanout(access)
        self._tracker = MemberTracker(
            self._fanout, access.endpoints, znode_auth() if is_shared else None
        )
        self._endpoints = access.endpoints
        self._poller = Poller()
        self._series = load.SeriesHistory()
        self._refresh_s = refresh_s
        self._headers: dict[str, str] = {}

    def with_credentials(self, credentials: Sequence[str]) -> Self:
        """Return a copy of this client that checks ACLs with these `user:password` digest credentials.

        With no credentials, the copy has the rights of an anonymous client. The copy shares this client's result
        cache, so it is cheap to create.
        """
        view = copy.copy(self)
        view._headers = znode_auth(credentials)
        return view

    def overview(self) -> reports.Overview:
        """Return the health of the ensemble, and whether each member can be stopped. Never raises."""
        return self._poller.get("overview", self._tracker.observe, self._refresh_s)

    def can_stop(self, member_id: int) -> reports.StopCheck:
        """Check whether a member can be stopped without an outage. The result is never cached."""
        overview = self._tracker.observe()
        self._members(overview).only(member_id)
        return next(check for check in overview.stop_checks if check.member_id == member_id)

    def endpoint_of(self, member_id: int) -> str:
        """Return the admin address at which a member has just responded under its ID."""
        overview = self._tracker.observe()
        endpoint = self._members(overview).only(member_id).endpoints[member_id]
        if failures := [one for one in overview.failures if one.member_id == member_id]:
            raise no_response(failures)
        return endpoint

    def support_bundle(self) -> tuple[dict[str, str], list[reports.Failure]]:
        """Return the files of a support bundle by relative path, and the members that are missing from it."""
        return bundle.collect_bundle(self._fanout, self._tracker.observe(), self._endpoints)

    def series(self, *, since_ms: int = 0) -> reports.SeriesReport:
        """Return up to ten minutes of throughput, latency and memory samples of each member. Never raises.

        Samples that an earlier call fetched are included even if their member has since stopped or restarted.
        """

        def collect() -> reports.SeriesReport:
            overview = self._poller.get("overview", self._tracker.observe, MEMBERSHIP_AGE_S)
            members = Members(self._fanout, query_order(overview), {})
            return self._series.collect(members, since_ms)

        return self._poller.get(("series", since_ms), collect, self._refresh_s)

    def znode(self, path: str) -> reports.ZnodeReport:
        """Return a znode's Stat and ACL, and its watches on all members."""
        return znodes.collect_znode(self._members(), path)

    def children(
        self, path: str, *, cursor: str | None = None, contains: str = "", limit: int = 100
    ) -> reports.ChildrenReport:
        """Return a page of children with their Stats, optionally only those whose name includes `contains`."""
        query = tree.ChildrenQuery(path=path, cursor=cursor, contains=contains, limit=limit)
        return znodes.collect_children(self._members(), query)

    def lock(self, path: str, *, limit: int = 50) -> reports.LockReport:
        """Return up to `limit` holders and `limit` waiters of the lock at `path`."""
        return locks.collect_lock(self._members(), path, limit)

    def usage(
        self, path: str = "/", *, depth: int = 3, limit: int = 20, max_age_s: float = 0.0
    ) -> reports.UsageReport:
        """Scan a subtree on a follower for its largest subtrees and child lists.

        Args:
            path: The root of the subtree.
            depth: The number of levels below `path` for which subtrees are listed.
            limit: The maximum length of each list.
            max_age_s: Reuse a result up to this old. Scanning a large tree takes seconds.
        """
        query = tree.UsageQuery(
            path=path, depth=depth, limit=limit, timeout_ms=znodes.SCAN_TIMEOUT_MS
        )
        return self._shared(
            ("usage", query),
            lambda members: znodes.collect_usage(members, query, self.overview()),
            max_age_s,
        )

    def sessions(
        self,
        *,
        order: reports.SessionOrder = "requests",
        address: str | None = None,
        cursor: str | None = None,
        limit: int = 50,
    ) -> reports.SessionsReport:
        """List sessions, optionally only those whose IP address is `address` or starts with it.

        With `order="id"`, all sessions are listed, and `cursor` selects the page. Any other order ranks the
        sessions by that metric, highest first. Those without a connection have no load.
        """
        query = session_models.SessionsQuery(
            order=order, address=address, cursor=cursor, limit=limit
        )
        return session_list.list_sessions(self._members(), query)

    def ended_sessions(
        self, *, terminated: bool = False, limit: int = 50
    ) -> reports.EndedSessionsReport:
        """List the most recently ended sessions. With `terminated`, omit sessions that were closed by their client."""
        query = session_models.EndedSessionsQuery(terminated=terminated, limit=limit)
        return timeline.collect_ended_sessions(self._members(), query)

    def session(self, session_id: str, *, limit: int = 100) -> reports.SessionReport:
        """Describe a live session with up to `limit` ephemeral znodes and watches, or explain why it ended."""
        return sessions.collect_session(self._members(), sessions.parse_id(session_id), limit)

    def events(
        self, *, since_ms: int = 0, kind: reports.TimelineKind | None = None, limit: int = 100
    ) -> reports.TimelineReport:
        """Return the latest `limit` entries of the merged timeline.

        Routine events (successful snapshots and sessions closed by their client) are omitted unless `kind` selects
        them. Without `kind`, runs of expiries and of repeated warnings are folded.
        """
        return self._shared(
            ("events", since_ms, kind, limit),
            lambda members: timeline.collect_timeline(members, since_ms, kind, limit),
        )

    def activity(self, *, limit: int = 20) -> reports.ActivityReport:
        """Return the sources of the load, the hottest paths, the latest slow requests and the throttles."""
        return self._shared(
            ("activity", limit), lambda members: load.collect_activity(members, limit)
        )

    def preview_close(self, session_id: str) -> reports.ClosePreview:
        """Describe what closing a session would delete, and which clients would be notified."""
        return sessions.preview_close(self._members(), sessions.parse_id(session_id))

    def close_session(self, session_id: str) -> session_models.Session:
        """Close a session and delete its ephemeral znodes. Requires a quorum.

        Returns:
            The session as it was before it was closed.
        """
        request = session_models.CloseSession(id=sessions.parse_id(session_id))
        members = self._members(self._tracker.observe())
        try:
            closed = members.ask_one(
                routes.CLOSE_SESSION, request, work_s=request.timeout_ms / 1000
            )
        finally:
            self._poller.clear()
        return closed.best().session

    def throttle(
        self, target: str, requests_per_second: int, *, duration_ms: int = 600_000
    ) -> reports.ThrottlesReport:
        """Limit the request rate of a session or an IP address.

        The limit is set on all members, because a client can reconnect to any of them. Each enforces it separately.
        """
        request = session_models.SetThrottle(
            target=sessions.parse_target(target),
            requests_per_second=requests_per_second,
            duration_ms=duration_ms,
        )
        responses = self._members().ask_all(routes.SET_THROTTLE, request)
        self._poller.clear()
        return load.report_throttles(responses)

    def unthrottle(self, target: str) -> reports.ThrottlesReport:
        """Remove the throttle of a session ID or an IP address from every member."""
        request = session_models.ThrottleTarget(target=sessions.parse_target(target))
        responses = self._members().ask_all(routes.REMOVE_THROTTLE, request)
        self._poller.clear()
        return load.report_throttles(responses)

    def log_level(
        self,
        level: member_models.LogLevelName | None = None,
        *,
        member_id: int | None = None,
        duration_ms: int = 0,
    ) -> reports.LogLevelsReport:
        """Return the log levels, after setting them to `level` if it is given.

        Args:
            level: The new level.
            member_id: The member to query or change. Default: all members.
            duration_ms: When to restore the configured level. With 0, the level lasts until a
                restart or SIGHUP.
        """
        members = self._members() if member_id is None else self._members().only(member_id)
        if level is None:
            responses = members.ask_all(routes.LOG_LEVEL, NoParameters())
        else:
            request = member_models.SetLogLevel(level=level, duration_ms=duration_ms)
            responses = members.ask_all(routes.SET_LOG_LEVEL, request)
            self._poller.clear()
        return reports.LogLevelsReport(
            collected_ms=responses.collected_ms,
            failures=responses.failures,
            members=tuple(
                reports.MemberLogLevel(member_id=member, **asdict(response))
                for member, response in sorted(responses.by_member.items())
            ),
        )

    def _shared[T](
        self,
        key: tuple[Hashable, ...],
        collect: Callable[[Members], T],
        max_age_s: float | None = None,
    ) -> T:
        # Different credentials can see different paths. Include the credential headers in the cache key, so that
        # one user never receives another user's result.
        return self._poller.get(
            (*key, *self._headers.values()),
            lambda: collect(self._members()),
            self._refresh_s if max_age_s is None else max_age_s,
        )

    def _members(self, overview: reports.Overview | None = None) -> Members:
        if overview is None:
            overview = self._poller.get("overview", self._tracker.observe, MEMBERSHIP_AGE_S)
            if overview.summary is None:
                overview = self.overview()
        if overview.summary is None:
            raise no_response(overview.failures)
        return Members(self._fanout, query_order(overview), self._headers)

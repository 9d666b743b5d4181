"""HTTP handlers that describe, close and throttle sessions, and report the load that they cause."""

import re
from functools import partial
from typing import TYPE_CHECKING

from raftkeeper.admin.api_messages import bad_request
from raftkeeper.admin.errors import AdminApiError, Code
from raftkeeper.admin.node_access import NodeAccess
from raftkeeper.admin.routing import Call, Handlers
from raftkeeper.admin.time_series import TimeSeries
from raftkeeper.admin.tree_access import TreeAccess, when_consistent
from raftkeeper.protocol import admin_routes as routes
from raftkeeper.protocol.addresses import parse_client_ip, why_no_client_has
from raftkeeper.protocol.admin_models import sessions as models
from raftkeeper.protocol.admin_models.fields import SESSION_ID_PATTERN
from raftkeeper.protocol.admin_models.route import NoParameters
from raftkeeper.protocol.wire import format_hex

if TYPE_CHECKING:
    from raftkeeper import _engine


class SessionsApi:
    """Handles the session, activity and throttle endpoints of one node."""

    def __init__(self, node: NodeAccess, series: TimeSeries) -> None:
        self._node = node
        self._series = series

    def handlers(self) -> Handlers:
        return {
            routes.SESSIONS: self._sessions,
            routes.SESSION: self._session,
            routes.CLOSE_SESSION: self._close,
            routes.ENDED_SESSIONS: self._ended,
            routes.HOT_PATHS: self._hot_paths,
            routes.SLOW_REQUESTS: self._slow_requests,
            routes.THROTTLES: self._throttles,
            routes.SET_THROTTLE: self._set_throttle,
            routes.REMOVE_THROTTLE: self._remove_throttle,
        }

    async def _sessions(self, call: Call[models.SessionsQuery]) -> models.Sessions:
        query, inspector = call.params, self._node.tree_inspector()
        address = None if query.address is None else _parse_address(query.address, "an IP address")
        rows: list[_engine.SessionInfo] = []
        cursor = None
        if query.ids is not None:
            ids = dict.fromkeys(map(_parse_session, query.ids.split(",")))
            found = [await when_consistent(partial(inspector.session, one, limit=1)) for one in ids]
            rows = [row for row in found if row is not None]
        elif query.order == "id":
            page = await when_consistent(
                lambda: inspector.sessions(
                    limit=query.limit,
                    cursor=None if query.cursor is None else _parse_session(query.cursor),
                    local_only=query.local,
                    address=address,
                )
            )
            rows, cursor = page["sessions"], page["cursor"]
        elif query.cursor is None:
            rows = inspector.top_sessions(query.order, limit=query.limit, address=address)
        else:
            raise bad_request(f"'cursor' requires 'order' to be 'id', not {query.order!r}")
        return models.Sessions(
            sessions=tuple(map(self._describe_session, rows)),
            total=inspector.sessions(limit=1)["total"],
            cursor=None if cursor is None else format_hex(cursor),
        )

    async def _session(self, call: Call[models.SessionQuery]) -> models.SessionDetail:
        found = await self._find(call.params.id, call.params.limit)
        access = TreeAccess(self._node.inspector(), call)
        return models.SessionDetail(
            session=self._describe_session(found),
            ephemeral_paths=tuple(
                [await access.visible_path(path) for path in found["ephemeral_paths"]]
            ),
            watches=tuple([await access.describe_watch(watch) for watch in found["watches"]]),
            disconnects=self._disconnects(found["session"], call.params.limit),
        )

    async def _close(self, call: Call[models.CloseSession]) -> models.ClosedSession:
        found = await self._find(call.params.id, 1)
        inspector, session = self._node.inspector(), found["session"]

        def is_closed() -> bool:
            try:
                return inspector.session(session, limit=1) is None
            except BlockingIOError:
                return False

        try:
            inspector.close_session(session)
        except OSError as error:
            raise AdminApiError(
                Code.NOT_SERVING if self._node.status().leader_id else Code.NO_LEADER,
                str(error),
                "closing a session is a write, which needs a quorum; retry, or use another member",
            ) from error
        try:
            await self._node.operations().wait(is_closed, call.params.timeout_ms / 1000)
        except TimeoutError as error:
            raise AdminApiError(
                Code.OUTCOME_UNKNOWN,
                f"session {format_hex(session)} was not closed within {call.params.timeout_ms} ms, "
                "but the request may still take effect",
                "check that the ensemble has a quorum; it is safe to retry",
            ) from error
        return models.ClosedSession(session=self._describe_session(found))

    async def _ended(self, call: Call[models.EndedSessionsQuery]) -> models.EndedSessions:
        query = call.params
        session = None if query.id is None else _parse_session(query.id)
        if query.terminated and session is None:
            rows = self._node.inspector().terminated_sessions(limit=query.limit)
        else:
            rows = self._node.inspector().ended_sessions(limit=query.limit, session=session)
        ended = tuple(
            models.EndedSession(
                id=format_hex(row["session"]),
                cause=row["cause"],
                time_ms=row["time_ms"],
                zxid=format_hex(row["zxid"]),
                timeout_ms=row["timeout_ms"],
                address=row["address"],
                member_id=row["member"],
                ephemerals=row["ephemerals"],
                idle_ms=row["idle_ms"],
                disconnect_reason=row["disconnect_reason"],
            )
            for row in rows
        )
        return models.EndedSessions(
            sessions=ended, disconnects=self._disconnects(session, query.limit)
        )

    async def _hot_paths(self, call: Call[models.ActivityQuery]) -> models.HotPaths:
        inspector = self._node.inspector()
        access, found = TreeAccess(inspector, call), inspector.hot_paths(limit=call.params.limit)
        since_zxid = self._series.zxid_before(
            self._node.view.clock.now_us() - 1000 * found["window_ms"]
        )

        async def describe(row: _engine.Hot) -> models.HotPath:
            return models.HotPath(
                path=await access.visible_path(row["name"], since_zxid),
                reads=row["reads"],
                writes=row["writes"],
                bytes=row["bytes"],
                session=format_hex(row["session"]),
            )

        def sources(rows: list[_engine.Hot]) -> tuple[models.HotSource, ...]:
            return tuple(
                models.HotSource(
                    name=row["name"], reads=row["reads"], writes=row["writes"], bytes=row["bytes"]
                )
                for row in rows
            )

        return models.HotPaths(
            window_ms=found["window_ms"],
            paths=tuple([await describe(row) for row in found["paths"]]),
            parents=tuple([await describe(row) for row in found["parents"]]),
            addresses=sources(found["addresses"]),
            identities=sources(found["identities"]),
            operations=sources(found["operations"]),
        )

    async def _slow_requests(self, call: Call[models.ActivityQuery]) -> models.SlowRequests:
        inspector = self._node.inspector()
        access, found = (
            TreeAccess(inspector, call),
            inspector.slow_requests(limit=call.params.limit),
        )
        requests = [
            models.SlowRequest(
                time_ms=self._wall_ms(row["time_us"]),
                operation=row["operation"],
                path=await access.visible_path(
                    row["path"], self._series.zxid_before(row["time_us"] - row["latency_us"])
                ),
                session=format_hex(row["session"]),
                address=row["address"],
                latency_ms=row["latency_us"] / 1000,
                request_bytes=row["request_bytes"],
            )
            for row in found["requests"]
        ]
        return models.SlowRequests(
            threshold_ms=found["threshold_us"] // 1000,
            total=found["total"],
            requests=tuple(requests),
        )

    async def _throttles(self, _call: Call[NoParameters]) -> models.Throttles:
        return self._list_throttles(changed=False)

    async def _set_throttle(self, call: Call[models.SetThrottle]) -> models.Throttles:
        limit = call.params
        target = _parse_target(limit.target)
        if isinstance(target, int):
            await self._find(limit.target, 1)
        elif reason := why_no_client_has(target):
            raise bad_request(reason)
        try:
            self._node.inspector().throttle(
                target, requests_per_second=limit.requests_per_second, duration_ms=limit.duration_ms
            )
        except ValueError as error:
            raise AdminApiError(
                Code.TOO_MANY_OPERATIONS, str(error), "remove a throttle, or wait until one expires"
            ) from error
        return self._list_throttles(changed=True)

    async def _remove_throttle(self, call: Call[models.ThrottleTarget]) -> models.Throttles:
        removed = self._node.inspector().unthrottle(_parse_target(call.params.target))
        return self._list_throttles(changed=removed)

    def _list_throttles(self, *, changed: bool) -> models.Throttles:
        throttles = tuple(
            models.Throttle(
                target=row["address"] or format_hex(row["session"] or 0),
                requests_per_second=row["requests_per_second"],
                remaining_ms=row["remaining_ms"],
            )
            for row in self._node.inspector().throttles()
        )
        return models.Throttles(changed=changed, throttles=throttles)

    async def _find(self, session: str, limit: int) -> _engine.SessionDetail:
        inspector = self._node.tree_inspector()
        found = await when_consistent(
            lambda: inspector.session(_parse_session(session), limit=limit)
        )
        if found is None:
            raise AdminApiError(
                Code.UNKNOWN_SESSION,
                f"session {session} does not exist",
                "if it ended recently, /v1/ended-sessions shows the cause",
            )
        return found

    def _disconnects(self, session: int | None, limit: int) -> tuple[models.Disconnect, ...]:
        return tuple(
            models.Disconnect(
                session=format_hex(row["session"]),
                address=row["address"],
                time_ms=self._wall_ms(row["time_us"]),
                reason=row["reason"],
            )
            for row in self._node.inspector().closed_connections(limit=limit, session=session)
        )

    def _describe_session(self, row: _engine.SessionInfo) -> models.Session:
        return models.Session(
            id=format_hex(row["session"]),
            timeout_ms=row["timeout_ms"],
            ephemerals=row["ephemerals"],
            address=row["address"],
            member_id=row["member"],
            connection=self._describe_connection(row["connection"]) if row["connection"] else None,
        )

    def _describe_connection(self, row: _engine.ConnectionInfo) -> models.Connection:
        return models.Connection(
            port=row["port"],
            identities=tuple(
                models.Identity(scheme=scheme, id=name) for scheme, name in row["identities"]
            ),
            established_ms=self._wall_ms(row["established_us"]),
            idle_ms=row["idle_ms"],
            requests=row["requests"],
            writes=row["writes"],
            received_bytes=row["received_bytes"],
            sent_bytes=row["sent_bytes"],
            requests_per_second=round(row["requests_per_second"], 1),
            bytes_per_second=round(row["bytes_per_second"], 1),
            queued=row["queued"],
            watches=row["watches"],
            throttle=row["throttle"],
        )

    def _wall_ms(self, monotonic_us: int) -> int:
        clock = self._node.view.clock
        return clock.wall_ms() - (clock.now_us() - monotonic_us) // 1000


def _parse_session(text: str) -> int:
    """Convert a validated hexadecimal session ID to the signed integer that the engine uses."""
    return int.from_bytes(int(text, 16).to_bytes(8), signed=True)


def _parse_address(text: str, expected: str) -> str:
    try:
        return parse_client_ip(text)
    except ValueError as error:
        raise bad_request(f"{text[:60]!r} is not {expected}") from error


def _parse_target(text: str) -> int | str:
    if re.fullmatch(SESSION_ID_PATTERN, text):
        return _parse_session(text)
    return _parse_address(text, "a hexadecimal session ID or an IP address")

"""Lists and ranks the sessions of all members.

A member ranks only the sessions that are connected to it, and filters only by a whole address. Sessions without a
connection, and those of a partial address, are found by paging through all sessions on one member.
"""

import re
from collections.abc import Callable, Iterable, Iterator
from dataclasses import replace

from raftkeeper.client.admin import AdminError
from raftkeeper.diagnostics.fanout import Members, merge_failures, now_ms
from raftkeeper.diagnostics.reports import SessionsReport
from raftkeeper.diagnostics.sessions import find_sessions, merge_views, parse_address
from raftkeeper.protocol import admin_routes as routes
from raftkeeper.protocol.admin_models.fields import PAGE_ROWS_MAX
from raftkeeper.protocol.admin_models.sessions import Session, Sessions, SessionsQuery

PAGES_MAX = 20
"""Maximum number of pages that one listing scans. A list in ID order then has a cursor to continue from."""

_RANKS: dict[str, Callable[[Session], float]] = {
    "requests": lambda one: one.connection.requests_per_second if one.connection else -1,
    "bytes": lambda one: one.connection.bytes_per_second if one.connection else -1,
    "watches": lambda one: one.connection.watches if one.connection else -1,
    "ephemerals": lambda one: one.ephemerals,
}


def list_sessions(members: Members, query: SessionsQuery) -> SessionsReport:
    """Return one page of all sessions in ID order, or the top sessions in any other order, connected or not.

    `query.address` is an IP address or the start of one. Raises AdminError if it is neither.
    """
    address = parse_address(query.address or "")
    prefix = "" if address else (query.address or "").strip().lower()
    if not re.fullmatch(r"[0-9a-f:.]*", prefix):
        message = f"{prefix[:60]!r} is not an IP address, or the start of one"
        raise AdminError(message, code="BAD_REQUEST")
    query = replace(query, address=address)

    def matching(sessions: Iterable[Session]) -> list[Session]:
        return [one for one in sessions if (one.address or "").startswith(prefix)]

    if query.order == "id":
        return _list_by_id(members, query, matching)
    report = rank_connected(members, replace(query, limit=PAGE_ROWS_MAX) if prefix else query)
    ranked = {one.id: one for one in matching(report.sessions)}
    # Only by its ephemeral znodes can a session without a connection outrank one that has a connection.
    has_room = len(ranked) < query.limit or query.order == "ephemerals"
    others: list[Session] = []
    if has_room and len(report.sessions) < report.total:
        for page in _scan(members, query):
            others += [one for one in matching(page.sessions) if one.id not in ranked]
        if prefix and page.cursor and not (ranked or others):
            raise AdminError(
                f"none of the first {PAGES_MAX * PAGE_ROWS_MAX:,} of {page.total:,} sessions is from {prefix}, and "
                "the others were not searched; give the whole address, or list the sessions by ID",
                code="BAD_REQUEST",
            )
    others.sort(key=lambda one: -one.ephemerals)
    found, failures = find_sessions(members, [one.id for one in others[: query.limit]])
    sessions = sorted((found | ranked).values(), key=_RANKS[query.order], reverse=True)
    return replace(
        report,
        failures=merge_failures(report.failures, failures),
        sessions=tuple(sessions[: query.limit]),
    )


def rank_connected(members: Members, query: SessionsQuery) -> SessionsReport:
    """Return the connected sessions that rank highest by `query.order`."""
    responses = members.ask_all(routes.SESSIONS, query)
    found = merge_views(one for page in responses.by_member.values() for one in page.sessions)
    sessions = sorted(found.values(), key=_RANKS[query.order], reverse=True)
    return SessionsReport(
        collected_ms=responses.collected_ms,
        failures=responses.failures,
        sessions=tuple(sessions[: query.limit]),
        total=responses.best().total,
        cursor=None,
    )


def _list_by_id(
    members: Members, query: SessionsQuery, matching: Callable[[Iterable[Session]], list[Session]]
) -> SessionsReport:
    collected_ms, total, cursor = now_ms(), 0, None
    sessions: list[Session] = []
    for page in _scan(members, query):
        sessions += matching(page.sessions)
        total, cursor = page.total, page.cursor
        if len(sessions) > query.limit:
            sessions, cursor = sessions[: query.limit], sessions[query.limit].id
            break
    found, failures = find_sessions(members, [one.id for one in sessions])
    return SessionsReport(
        collected_ms=collected_ms,
        failures=failures,
        sessions=tuple(found.get(one.id, one) for one in sessions),
        total=total,
        cursor=cursor,
    )


def _scan(members: Members, query: SessionsQuery) -> Iterator[Sessions]:
    """Yield up to PAGES_MAX pages of sessions in ID order, as the most up-to-date member knows them."""
    query = replace(query, order="id", limit=PAGE_ROWS_MAX)
    for _ in range(PAGES_MAX):
        page = members.ask_one(routes.SESSIONS, query).best()
        yield page
        if page.cursor is None:
            return
        query = replace(query, cursor=page.cursor)

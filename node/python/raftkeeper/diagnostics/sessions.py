"""Merges the members' views of sessions.

Every member knows every session and its ephemeral znodes. Only the member that serves a session
knows its identities, load and watches.
"""

import re
from collections.abc import Callable, Iterable, Sequence
from functools import cache, partial
from typing import Literal

from raftkeeper.client.admin import AdminError
from raftkeeper.diagnostics import timeline
from raftkeeper.diagnostics.fanout import Members, merge_failures
from raftkeeper.diagnostics.reports import (
    ClosePreview,
    DeletedEphemeral,
    Failure,
    SessionReport,
)
from raftkeeper.diagnostics.session_end import explain_end
from raftkeeper.diagnostics.znodes import find_watches
from raftkeeper.protocol import admin_routes as routes
from raftkeeper.protocol.addresses import parse_client_ip, why_no_client_has
from raftkeeper.protocol.admin_models.sessions import (
    EndedSessionsQuery,
    Session,
    SessionQuery,
    SessionsQuery,
)
from raftkeeper.protocol.admin_models.tree import Watch
from raftkeeper.protocol.paths import parent_of
from raftkeeper.text.wording import count, duration

IDS_PER_REQUEST = 200

PREVIEW_ZNODES_MAX = 100
PREVIEW_WATCH_CHECKS_MAX = 10
"""Number of ephemeral znodes whose watches are looked up when previewing the effect of closing a session.

Each lookup costs one request per member.
"""


def parse_id(text: str) -> str:
    """Return a session ID in the API's format.

    Applications log IDs in hexadecimal with the prefix 0x, or as signed decimal numbers.

    Raises:
        AdminError: The text is not a 64-bit number in either format.
    """
    text = text.strip()
    if re.fullmatch(r"0[xX]0{0,16}[0-9a-fA-F]{1,16}", text):
        return hex(int(text, 16))
    if re.fullmatch(r"-?[0-9]{1,20}", text) and -(2**63) <= int(text) < 2**64:
        return hex(int(text) % 2**64)
    raise AdminError(
        f"{text[:40]!r} is not a valid session ID",
        code="BAD_REQUEST",
        hint="use a hexadecimal ID such as 0x1a2b, or a decimal ID",
    )


def parse_address(text: str) -> str | None:
    """Return the IP address in `text`, or None if it is not one.

    The forms that logs use are accepted too, such as /10.0.3.7:41234 and [::1]:41234.
    """
    try:
        return parse_client_ip(_split_port(text)[0])
    except ValueError:
        return None


def parse_target(text: str) -> str:
    """Return the IP address or session ID of a client in the API's format.

    Raises:
        AdminError: It is neither, or has a port. That names one connection, whereas an address names all of them.
    """
    address = parse_address(text)
    if address and (port := _split_port(text)[1]):
        raise AdminError(
            f"a throttle cannot be limited to port {port}. Give the session ID of that client, or {address} without "
            "the port for every client of that address",
            code="BAD_REQUEST",
        )
    if address and (reason := why_no_client_has(address)):
        raise AdminError(reason, code="BAD_REQUEST")
    try:
        return address or parse_id(text)
    except AdminError:
        message = f"expected a session ID or an IP address, got {text[:60]!r}"
        raise AdminError(message, code="BAD_REQUEST") from None


def _split_port(text: str) -> tuple[str, str | None]:
    text = text.strip().removeprefix("/")
    if match := re.fullmatch(r"(?:([0-9.]+)|\[(.*)\])(?::([0-9]+))?", text):
        return match[1] or match[2], match[3]
    return text, None


def merge_views(views: Iterable[Session]) -> dict[str, Session]:
    """Merge the members' descriptions of sessions into one description per session ID.

    Where members disagree, prefer the member that holds the session's newest connection.
    """

    def rank(view: Session) -> tuple[int, bool]:
        return view.connection.established_ms if view.connection else -1, view.address is not None

    merged: dict[str, Session] = {}
    for view in views:
        if view.id not in merged or rank(view) > rank(merged[view.id]):
            merged[view.id] = view
    return merged


def find_sessions(
    members: Members, ids: Sequence[str]
) -> tuple[dict[str, Session], tuple[Failure, ...]]:
    """Look up sessions by ID. Return those that exist, keyed by ID, and the members that did not respond."""
    views: list[Session] = []
    failures: tuple[Failure, ...] = ()
    for start in range(0, len(ids), IDS_PER_REQUEST):
        query = SessionsQuery(ids=",".join(ids[start : start + IDS_PER_REQUEST]))
        responses = members.ask_all(routes.SESSIONS, query)
        views += [view for page in responses.by_member.values() for view in page.sessions]
        failures = merge_failures(failures, responses.failures)
    return merge_views(views), failures


def collect_session(members: Members, session_id: str, limit: int) -> SessionReport:
    """Describe a live or recently ended session. Raises AdminError if no member remembers it."""
    try:
        responses = members.ask_all(routes.SESSION, SessionQuery(id=session_id, limit=limit))
    except AdminError as error:
        if error.code != "UNKNOWN_SESSION":
            raise
        return _collect_ended_session(members, session_id)
    details = responses.by_member
    session = merge_views(detail.session for detail in details.values())[session_id]
    state, explanation = _describe_state(session, responses.failures)
    disconnects = timeline.describe_disconnects({m: d.disconnects for m, d in details.items()})
    since_ms = responses.collected_ms - timeline.BEFORE_MS
    events, failures = timeline.collect_context(members, since_ms, None)
    return SessionReport(
        collected_ms=responses.collected_ms,
        failures=merge_failures(responses.failures, failures),
        id=session_id,
        state=state,
        explanation=explanation,
        session=session,
        ended=None,
        ephemeral_paths=responses.best().ephemeral_paths,
        watches=tuple(watch for detail in details.values() for watch in detail.watches),
        timeline=timeline.in_order([*events, *disconnects]),
    )


def preview_close(members: Members, session_id: str) -> ClosePreview:
    """List the ephemeral znodes of a live session, and the other sessions that watch them."""
    responses = members.ask_all(
        routes.SESSION, SessionQuery(id=session_id, limit=PREVIEW_ZNODES_MAX)
    )
    session = merge_views(detail.session for detail in responses.by_member.values())[session_id]
    watches_on = cache(partial(find_watches, members))
    ephemerals = tuple(
        DeletedEphemeral(
            path=path,
            watchers=_find_watchers(watches_on, path, session_id)
            if position < PREVIEW_WATCH_CHECKS_MAX
            else None,
        )
        for position, path in enumerate(responses.best().ephemeral_paths)
    )
    effects = ["The client sees its session expire. Most clients then open a new session."]
    if session.ephemerals:
        effects.append(
            f"{count(session.ephemerals, 'ephemeral znode')} will be deleted. The client loses the "
            "locks and leadership that it holds, and may keep working until it notices."
        )
    if watchers := {watcher for znode in ephemerals for watcher in znode.watchers or ()}:
        effects.append(f"At least {count(len(watchers), 'other session')} will be notified.")
    return ClosePreview(
        collected_ms=responses.collected_ms,
        failures=responses.failures,
        session=session,
        ephemerals=ephemerals,
        effects=tuple(effects),
    )


def _find_watchers(
    watches_on: Callable[[str], Sequence[Watch] | None], path: str, owner: str
) -> tuple[str, ...] | None:
    """Return the other sessions that the deletion of `path` notifies, or None if there may be some that are unknown."""
    parent = parent_of(path)
    own, of_parent = watches_on(path), watches_on(parent)
    watches = [*(own or ())] + [
        watch
        for watch in of_parent or ()
        if watch.path == parent and {"children", "persistent"} & {*watch.kinds}
    ]
    watchers = tuple(dict.fromkeys(watch.session for watch in watches if watch.session != owner))
    return None if not watchers and None in (own, of_parent) else watchers


def _describe_state(
    session: Session, failures: Sequence[Failure]
) -> tuple[Literal["connected", "disconnected", "unknown"], str]:
    if session.connection is not None:
        idle = duration(session.connection.idle_ms)
        return "connected", (
            f"The client is connected to member {session.member_id}, and was last active {idle} ago."
        )
    if any(session.member_id in {None, failure.member_id} for failure in failures):
        return "unknown", "The session is alive, but the member that may serve it did not respond."
    return "disconnected", (
        "The client is not connected. Unless it reconnects, the leader expires the session after "
        f"{duration(session.timeout_ms)} without contact."
    )


def _collect_ended_session(members: Members, session_id: str) -> SessionReport:
    responses = members.ask_all(routes.ENDED_SESSIONS, EndedSessionsQuery(id=session_id))
    records = timeline.merge_ended(responses.by_member.values())
    if not records:
        raise AdminError(
            f"session {session_id} does not exist, and is not among the recently ended sessions",
            code="UNKNOWN_SESSION",
            hint="members remember only recently ended sessions; search the members' logs for the session ID",
        )
    ended = records[0]
    silence_ms = max(ended.timeout_ms or 0, ended.idle_ms or 0)
    since_ms = ended.time_ms - silence_ms - timeline.BEFORE_MS
    events, failures = timeline.collect_context(
        members, since_ms, ended.time_ms + timeline.AFTER_MS
    )
    disconnects = timeline.describe_disconnects(
        {member: response.disconnects for member, response in responses.by_member.items()}
    )
    return SessionReport(
        collected_ms=responses.collected_ms,
        failures=merge_failures(responses.failures, failures),
        id=session_id,
        state="ended",
        explanation=explain_end(
            ended, events, is_member_available=ended.member_id in responses.by_member
        ),
        session=None,
        ended=ended,
        ephemeral_paths=(),
        watches=(),
        timeline=timeline.in_order([*events, *disconnects, timeline.describe_end(ended)]),
    )

"""Text formatting shared by the diagnostic commands. Tables and paragraphs are escaped for the terminal."""

from collections.abc import Iterable, Sequence
from datetime import UTC, datetime
from itertools import groupby

from raftkeeper.cli.output import format_table, paragraph, terminal_safe
from raftkeeper.client.health import Health
from raftkeeper.diagnostics.load import may_be_cut
from raftkeeper.diagnostics.reports import (
    ActiveThrottle,
    MemberSlowRequest,
    PathLoad,
    Rates,
    SourceLoad,
    TimelineEntry,
)
from raftkeeper.protocol.admin_models.sessions import Session
from raftkeeper.protocol.admin_models.tree import Watch
from raftkeeper.protocol.problems import Problem
from raftkeeper.text.wording import duration, format_size

Rows = list[Sequence[object]]
"""The rows of a table, starting with the header. Only the last column may be arbitrarily wide."""


def bullets(items: Iterable[str]) -> str:
    return "\n".join(paragraph(item, "- ") for item in items)


def format_health(health: Health, reason: str, problems: Sequence[Problem]) -> list[str]:
    """Return the health with its reason, followed by one paragraph for each further problem."""
    texts = [
        f"{one.message}{one.path and ': '}{one.path}; see docs/runbook/{one.runbook}.md"
        for one in problems
    ]
    first, *others = texts or [reason]
    return [paragraph(f"{health.capitalize()}: {first}"), *(paragraph(one, "- ") for one in others)]


def section(title: str, rows: Rows, empty: str = "") -> str:
    """Format a table under a title. If the table has no data rows, show the text `empty` instead."""
    return f"{terminal_safe(title)}\n{format_table(rows)}" if len(rows) > 1 else paragraph(empty)


def format_clock(time_ms: int) -> str:
    """Format the time of day in UTC."""
    return f"{datetime.fromtimestamp(time_ms / 1000, UTC):%H:%M:%S}"


def format_rate(per_second: float) -> str:
    return f"{per_second:,.0f}" if per_second >= 10 else f"{round(per_second, 1):g}"


def describe_client(session: Session | None) -> str:
    """Return a client's address and authenticated identities. The result is not escaped for the terminal."""
    if session is None:
        return ""
    if session.connection is None:
        return f"{session.address or 'unknown address'} (no connection)"
    identities = [
        f"{one.scheme}:{one.id}" for one in session.connection.identities if one.scheme != "ip"
    ]
    return " ".join([session.address or "unknown address", *identities])


def session_rows(sessions: Iterable[Session]) -> Rows:
    rows: Rows = [("SESSION", "ON", "REQ/S", "KIB/S", "WATCH", "EPHEM", "CLIENT")]
    for session in sessions:
        load: tuple[object, ...] = (None, None, None)
        if connection := session.connection:
            rates = connection.requests_per_second, connection.bytes_per_second / 1024
            load = (*map(format_rate, rates), f"{connection.watches:,}")
        ephemerals = f"{session.ephemerals:,}"
        rows.append((session.id, session.member_id, *load, ephemerals, describe_client(session)))
    return rows


def path_rows(paths: Iterable[PathLoad], heading: str = "PATH") -> Rows:
    rows: Rows = [("READS/S", "WRITES/S", "KIB/S", "BUSIEST SESSION", heading)]
    return rows + [(*_format_load(load), load.session_id, _mark_cut(load.path)) for load in paths]


def _mark_cut(path: str) -> str:
    return f"{path}... (cut)" if may_be_cut(path) else path


def source_rows(sources: Iterable[SourceLoad], heading: str) -> Rows:
    rows: Rows = [("READS/S", "WRITES/S", "KIB/S", heading)]
    return rows + [(*_format_load(load), load.name) for load in sources]


def _format_load(load: Rates) -> Iterable[str]:
    rates = load.reads_per_second, load.writes_per_second, load.bytes_per_second / 1024
    return map(format_rate, rates)


def slow_request_rows(requests: Iterable[MemberSlowRequest]) -> Rows:
    rows: Rows = [("TIME", "LATENCY", "MEMBER", "SIZE", "SESSION", "REQUEST")]
    rows += [
        (
            format_clock(request.time_ms),
            duration(request.latency_ms),
            request.member_id,
            format_size(request.request_bytes),
            request.session,
            f"{request.operation} {_mark_cut(request.path)}",
        )
        for request in requests
    ]
    return rows


def throttle_rows(throttles: Iterable[ActiveThrottle]) -> Rows:
    rows: Rows = [("TARGET", "REQ/S", "ENDS IN", "MEMBERS")]
    rows += [
        (
            one.target,
            f"{one.requests_per_second:,}",
            duration(one.remaining_ms),
            _describe_enforcement(one),
        )
        for one in throttles
    ]
    return rows


def _describe_enforcement(throttle: ActiveThrottle) -> str:
    members, others = join_ids(throttle.member_ids), join_ids(throttle.unlimited_member_ids)
    return f"{members} (not enforced on {others}; set it again)" if others else members


def watch_rows(watches: Iterable[Watch]) -> Rows:
    rows: Rows = [("SESSION", "ADDRESS", "KIND", "PATH")]
    rows += [(watch.session, watch.address, ",".join(watch.kinds), watch.path) for watch in watches]
    return rows


def join_ids(member_ids: Iterable[int]) -> str:
    return ",".join(map(str, member_ids))


def format_timeline(entries: Sequence[TimelineEntry]) -> str:
    """Format timeline entries as one table per day, with long messages wrapped."""
    days = []
    for day, group in groupby(
        entries, lambda e: datetime.fromtimestamp(e.time_ms / 1000, UTC).date()
    ):
        rows = [(str(day), "MEMBER", "KIND", "EVENT (times are UTC)")]
        rows += [
            (
                f"{format_clock(e.time_ms)}.{e.time_ms % 1000:03}",
                join_ids(e.member_ids) or "-",
                e.kind,
                e.message,
            )
            for e in group
        ]
        *widths, _ = (max(map(len, column)) + 2 for column in zip(*rows, strict=True))
        days.append(
            "\n".join(
                paragraph(row[-1], "".join(map(str.ljust, row[:-1], widths, strict=True)))
                for row in rows
            )
        )
    return "\n\n".join(days)

"""Merges the members' load statistics. Each member measures only its own clients."""

from collections import defaultdict
from collections.abc import Callable, Iterable, Sequence
from dataclasses import asdict, replace

from raftkeeper.client.admin import AdminError
from raftkeeper.diagnostics.fanout import (
    Members,
    Responses,
    merge_failures,
    now_ms,
    to_failure,
)
from raftkeeper.diagnostics.reports import (
    ActiveThrottle,
    ActivityReport,
    MemberSeries,
    MemberSlowRequest,
    PathLoad,
    Rates,
    SeriesReport,
    SessionsReport,
    SourceLoad,
    ThrottlesReport,
)
from raftkeeper.diagnostics.session_list import rank_connected
from raftkeeper.protocol import admin_routes as routes
from raftkeeper.protocol.admin_models.member import SERIES_MS, SeriesQuery
from raftkeeper.protocol.admin_models.route import NoParameters
from raftkeeper.protocol.admin_models.sessions import (
    ActivityQuery,
    HotPath,
    HotSource,
    SessionsQuery,
    Throttles,
)

PATHS_PER_MEMBER_MIN = 50
"""Minimum number of busiest paths to request from each member, even if fewer are shown.

A path can be the busiest in the ensemble without being the busiest on any single member.
"""


RECORDED_PATH_BYTES_MAX = 256
"""Members record only this much of a request's path (`NAME_BYTES_MAX` in the engine), in whole characters."""


def may_be_cut(path: str) -> bool:
    """Return whether a hot path or the path of a slow request may be only the start of the requested one."""
    # A character of a path has at most three bytes.
    return len(path.encode(errors="replace")) + 3 > RECORDED_PATH_BYTES_MAX


class SeriesHistory:
    """Keeps each member's samples, so that they remain available when the member stops or restarts."""

    def __init__(self) -> None:
        self._kept: dict[int, MemberSeries] = {}

    def collect(self, members: Members, since_ms: int) -> SeriesReport:
        """Return each member's load samples since the Unix time `since_ms`. Never raises."""
        kept = {member: one for member, one in self._kept.items() if member in members.endpoints}
        try:
            responses = members.ask_all(routes.SERIES, SeriesQuery(since_ms=since_ms))
        except AdminError as error:
            failures = tuple(to_failure(*pair, error) for pair in members.endpoints.items())
        else:
            failures = responses.failures
            for member, series in responses.by_member.items():
                old = kept[member].samples if member in kept else ()
                by_time = {sample.time_ms: sample for sample in (*old, *series.samples)}
                samples = tuple(by_time[time_ms] for time_ms in sorted(by_time))
                kept[member] = MemberSeries(
                    member_id=member, interval_ms=series.interval_ms, samples=samples
                )
        # Use the members' clocks, which stamped the samples.
        newest_ms = max(
            (one.samples[-1].time_ms for one in kept.values() if one.samples), default=0
        )
        self._kept = kept = {
            member: _since(one, newest_ms - SERIES_MS) for member, one in kept.items()
        }
        recent = tuple(_since(kept[member], since_ms) for member in sorted(kept))
        return SeriesReport(collected_ms=now_ms(), failures=failures, members=recent)


def _since(series: MemberSeries, since_ms: int) -> MemberSeries:
    return replace(series, samples=tuple(one for one in series.samples if one.time_ms > since_ms))


def collect_activity(members: Members, limit: int) -> ActivityReport:
    """Return the busiest sources of load, the hottest paths and the latest slow requests, at most `limit` of each."""
    hot = members.ask_all(routes.HOT_PATHS, ActivityQuery(limit=max(limit, PATHS_PER_MEMBER_MIN)))
    try:
        clients = rank_connected(members, SessionsQuery(order="requests", limit=limit))
    except AdminError as error:
        if error.code != "NOT_SERVING":
            raise
        # A member that has not applied its log knows no sessions, but the other figures are its own.
        clients = SessionsReport(
            collected_ms=hot.collected_ms, failures=(), sessions=(), total=0, cursor=None
        )
    slow = members.ask_all(routes.SLOW_REQUESTS, ActivityQuery(limit=limit))
    throttles = report_throttles(members.ask_all(routes.THROTTLES, NoParameters()))
    slow_requests = [
        MemberSlowRequest(member_id=member, **asdict(request))
        for member, response in slow.by_member.items()
        for request in response.requests
    ]
    slow_requests.sort(key=lambda request: -request.time_ms)
    tables = hot.by_member.values()
    return ActivityReport(
        collected_ms=clients.collected_ms,
        failures=merge_failures(clients.failures, hot.failures, slow.failures, throttles.failures),
        addresses=merge_sources((table.window_ms, table.addresses) for table in tables)[:limit],
        identities=merge_sources((table.window_ms, table.identities) for table in tables)[:limit],
        operations=merge_sources((table.window_ms, table.operations) for table in tables)[:limit],
        clients=clients.sessions,
        paths=merge_paths((table.window_ms, table.paths) for table in tables)[:limit],
        parents=merge_paths((table.window_ms, table.parents) for table in tables)[:limit],
        slow_requests=tuple(slow_requests[:limit]),
        slow_threshold_ms=min(response.threshold_ms for response in slow.by_member.values()),
        throttles=throttles.throttles,
    )


def merge_paths(tables: Iterable[tuple[int, Sequence[HotPath]]]) -> tuple[PathLoad, ...]:
    """Sum each path's rates over all members, and return the busiest paths first.

    `tables` holds one (window length in milliseconds, request counts) pair for each member.
    """
    return tuple(
        PathLoad(path=row.path, session_id=row.session, **asdict(load))
        for row, load in _merge(tables, lambda row: row.path)
    )


def merge_sources(tables: Iterable[tuple[int, Sequence[HotSource]]]) -> tuple[SourceLoad, ...]:
    """Like `merge_paths`, but for addresses, identities or operations."""
    merged = _merge(tables, lambda row: row.name)
    return tuple(SourceLoad(name=row.name, **asdict(load)) for row, load in merged)


def _merge[RowT: (HotPath, HotSource)](
    tables: Iterable[tuple[int, Sequence[RowT]]], key: Callable[[RowT], str]
) -> list[tuple[RowT, Rates]]:
    """Return each key's row from its busiest member, with its total load, busiest first."""
    by_key: defaultdict[str, list[tuple[float, RowT]]] = defaultdict(list)
    for window_ms, table in tables:
        for row in table:
            by_key[key(row)].append((max(window_ms, 1) / 1000, row))
    merged = [
        (
            max((row for _, row in rows), key=lambda row: row.reads + row.writes),
            Rates(
                reads_per_second=round(sum(row.reads / window_s for window_s, row in rows), 1),
                writes_per_second=round(sum(row.writes / window_s for window_s, row in rows), 1),
                bytes_per_second=round(sum(row.bytes / window_s for window_s, row in rows), 1),
            ),
        )
        for rows in by_key.values()
    ]
    return sorted(merged, key=lambda pair: -pair[1].reads_per_second - pair[1].writes_per_second)


def report_throttles(responses: Responses[Throttles]) -> ThrottlesReport:
    """Merge the members' throttles into a report that lists each throttle once, with the members that enforce it."""
    remaining: defaultdict[tuple[str, int], dict[int, int]] = defaultdict(dict)
    for member, response in responses.by_member.items():
        for throttle in response.throttles:
            remaining[throttle.target, throttle.requests_per_second][member] = throttle.remaining_ms

    def unlimited(target: str) -> tuple[int, ...]:
        return tuple(
            member
            for member, response in sorted(responses.by_member.items())
            if all(throttle.target != target for throttle in response.throttles)
        )

    return ThrottlesReport(
        collected_ms=responses.collected_ms,
        failures=responses.failures,
        changed=any(response.changed for response in responses.by_member.values()),
        throttles=tuple(
            ActiveThrottle(
                target=target,
                requests_per_second=rate,
                remaining_ms=max(by_member.values()),
                member_ids=tuple(sorted(by_member)),
                unlimited_member_ids=unlimited(target),
            )
            for (target, rate), by_member in sorted(remaining.items())
        ),
    )

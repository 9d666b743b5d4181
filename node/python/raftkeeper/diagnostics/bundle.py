"""Collects what every reachable member knows about itself, for a bug report."""

import json
from dataclasses import asdict
from typing import Any, Final

from raftkeeper.client.admin import AdminError
from raftkeeper.diagnostics.fanout import Fanout, no_response, to_failure
from raftkeeper.diagnostics.reports import Failure, Overview
from raftkeeper.protocol import admin_routes as routes
from raftkeeper.protocol.admin_models.fields import PAGE_ROWS_MAX
from raftkeeper.protocol.admin_models.member import EventsQuery, Metrics, SeriesQuery, Settings
from raftkeeper.protocol.admin_models.route import NoParameters, Route

_FILES: Final[dict[str, tuple[Route[Any, Any], object]]] = {
    "status.json": (routes.STATUS, NoParameters()),
    "settings.txt": (routes.SETTINGS, NoParameters()),
    "metrics.txt": (routes.METRICS, NoParameters()),
    "events.json": (routes.EVENTS, EventsQuery(limit=PAGE_ROWS_MAX)),
    "series.json": (routes.SERIES, SeriesQuery()),
}
"""The files of each member. The members redact their own secrets, and no route here returns a znode's value."""


def collect_bundle(
    fanout: Fanout, overview: Overview, given: tuple[str, ...]
) -> tuple[dict[str, str], list[Failure]]:
    """Query the members in `overview`, and the nodes at `given` addresses that are not members yet.

    Returns:
        The text of each file by relative path, and the first failure of each node whose files are incomplete.

    Raises:
        AdminError: No node responded.
    """
    ids: dict[str, int | None] = {one.endpoint: one.id for one in overview.members if one.endpoint}
    for endpoint, status in fanout.ask(given, routes.SUMMARY, NoParameters()).items():
        if isinstance(status, AdminError) or status.member_id not in ids.values():
            ids.setdefault(endpoint, None)
    # A node that is not a member yet is missing from the overview, but its files are complete.
    failed = (one for one in overview.failures if one.code != "NOT_SERVING")
    failures = {one.endpoint or str(one.member_id): one for one in failed}
    files = {}
    for name, (route, request) in _FILES.items():
        for endpoint, response in fanout.ask(ids, route, request).items():
            if isinstance(response, AdminError):
                failures.setdefault(endpoint, to_failure(ids[endpoint], endpoint, response))
            else:
                node = (
                    f"member-{ids[endpoint]}"
                    if ids[endpoint]
                    else f"node-{[*ids].index(endpoint) + 1}"
                )
                files[f"{node}/{name}"] = _format(response)
    missing = list(failures.values())
    if not files:
        raise no_response(missing)
    report = {**asdict(overview), "failures": [asdict(one) for one in missing]}
    return {"overview.json": _format(report), **files}, missing


def _format(response: Any) -> str:
    if isinstance(response, Metrics):
        return response.text
    if isinstance(response, Settings):
        return "".join(f"{key} = {value}\n" for key, value in response.values.items())
    return json.dumps(response, indent=2, default=vars) + "\n"

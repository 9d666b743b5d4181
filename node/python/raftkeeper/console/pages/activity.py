"""Pages for viewing the current load and the event timeline, and for changing the members' log level."""

import asyncio
from typing import Final, get_args

from aiohttp import web

from raftkeeper.console.context import PageError, diagnostics_of, read_form, read_integer
from raftkeeper.console.rendering import reload_page, render
from raftkeeper.diagnostics.reports import TimelineKind
from raftkeeper.protocol.admin_models.member import EventKind, LogLevelName

KINDS: Final[dict[str, TimelineKind]] = {
    "session": "session",
    **{kind: kind for kind in get_args(EventKind)},
}
LEVELS: Final[dict[str, LogLevelName]] = {level: level for level in get_args(LogLevelName)}

routes = web.RouteTableDef()


@routes.get("/activity")
async def show_activity(request: web.Request) -> web.Response:
    report = await asyncio.to_thread(diagnostics_of(request).activity, limit=10)
    return render(request, "activity.html", report=report)


@routes.get("/events")
async def show_events(request: web.Request) -> web.Response:
    kind = KINDS.get(request.query.get("kind", ""))
    report = await asyncio.to_thread(diagnostics_of(request).events, kind=kind)
    return render(request, "events.html", report=report, kind=kind, kinds=KINDS)


@routes.get("/log-level")
async def show_log_level(request: web.Request) -> web.Response:
    report = await asyncio.to_thread(diagnostics_of(request).log_level)
    return render(request, "dialogs/log_level.html", report=report, levels=LEVELS)


@routes.post("/log-level")
async def set_log_level(request: web.Request) -> web.Response:
    form = await read_form(request, "level")
    if form["level"] not in LEVELS:
        raise PageError(400, "Invalid log level", f"Expected one of {', '.join(LEVELS)}.")
    minutes = read_integer(form, "minutes")
    report = await asyncio.to_thread(
        diagnostics_of(request).log_level,
        LEVELS[form["level"]],
        member_id=read_integer(form, "member") or None,
        duration_ms=minutes * 60_000,
    )
    notice = f"Set the log level to {form['level']} for {minutes} min."
    return reload_page(request, notice, report)

"""Pages that show the change history of a path and restore a subtree to an earlier point in time."""

import asyncio
from collections.abc import Callable
from dataclasses import replace
from functools import partial
from typing import Final, TypeVar

from aiohttp import web

from raftkeeper.client.admin import AdminClient
from raftkeeper.console.context import CONSOLE, PageError, read_form, read_integer, read_path
from raftkeeper.console.formats import shorten
from raftkeeper.console.rendering import link, redirect, render
from raftkeeper.history import (
    EnsembleSource,
    Point,
    SubtreeRestore,
    read_history,
    restore_subtree,
)
from raftkeeper.server.clock import SystemClock
from raftkeeper.wording import count

T = TypeVar("T")

ADMIN_TIMEOUT_S: Final = 60.0
QUEUE_TIMEOUT_S: Final = 60.0

routes = web.RouteTableDef()


@routes.get("/history")
async def show_history(request: web.Request) -> web.Response:
    """Render the history page with a placeholder for the list of changes.

    The browser loads the list in a second request, because replaying the log takes seconds.
    """
    return render(request, "history.html", path=read_path(request))


@routes.get("/history-content")
async def show_changes(request: web.Request) -> web.Response:
    path = read_path(request)
    history = await _replay(request, partial(read_history, path=path))
    return render(request, "history_content.html", path=path, history=history)


@routes.get("/restore")
async def preview_restore(request: web.Request) -> web.Response:
    replaces = "replace" in request.query
    preview = await _restore(
        request, request.query.get("point", ""), lambda _: False, replaces=replaces
    )
    return render(request, "dialogs/restore.html", preview=preview, replaces=replaces, problem="")


@routes.post("/restore")
async def restore(request: web.Request) -> web.Response:
    """Restore a subtree. Refuse if more znodes would be overwritten or deleted than were shown in the preview."""
    form = await read_form(request, "point")
    overwritten, deleted = read_integer(form, "overwritten"), read_integer(form, "deleted")
    replaces = "replace" in form

    def is_approved(preview: SubtreeRestore) -> bool:
        return preview.overwritten.count <= overwritten and preview.deleted.count <= deleted

    result = await _restore(request, form["point"], is_approved, replaces=replaces)
    if not result.applied:
        problem = "Nothing was restored, because the subtree has changed. Check the new preview."
        return render(
            request, "dialogs/restore.html", preview=result, replaces=replaces, problem=problem
        )
    restored = count(result.created.count + result.overwritten.count, "znode")
    notice = f"Restored {restored} under {shorten(result.path)} as of zxid {result.zxid:#x}."
    return redirect(request, link("tree", path=result.path), notice)


def _parse_point(text: str) -> Point:
    text = text.strip()
    try:
        if text.startswith("0x"):
            return Point.parse_zxid(text)
        return Point.parse_time(text, SystemClock.wall_ms())
    except ValueError as error:
        raise PageError(400, "Invalid restore point", str(error)) from None


async def _restore(
    request: web.Request,
    point_text: str,
    confirm: Callable[[SubtreeRestore], bool],
    *,
    replaces: bool,
) -> SubtreeRestore:
    path, point = read_path(request), _parse_point(point_text)
    client = request.app[CONSOLE].options.client

    def run(source: EnsembleSource) -> SubtreeRestore:
        target = source.client_target(client.identities, client.tls)
        return restore_subtree(source, path, point, target, replace=replaces, confirm=confirm)

    return await _replay(request, run)


async def _replay(request: web.Request, function: Callable[[EnsembleSource], T]) -> T:
    """Run a blocking replay in a thread. Replays run one at a time, because each loads the whole tree."""
    console = request.app[CONSOLE]
    # The history is built by replaying the log, so it shows znode paths regardless of their ACLs. A read-only
    # console may be shared widely, so it must not show the history.
    if console.is_read_only:
        message = "The history reveals znode paths regardless of their ACLs, so a read-only console hides it."
        raise PageError(
            403, "The history is for administrators", message, "Use `raftkeeper history`."
        )
    access = replace(console.admin_access(), timeout_s=ADMIN_TIMEOUT_S)
    try:
        await asyncio.wait_for(console.replay_lock.acquire(), QUEUE_TIMEOUT_S)
    except TimeoutError:
        raise PageError(503, "Another history query is still running", "Try again later.") from None
    try:
        if request.transport is None:
            raise web.HTTPRequestTimeout  # the browser disconnected while waiting for the lock
        return await asyncio.to_thread(function, EnsembleSource(AdminClient(access)))
    finally:
        console.replay_lock.release()

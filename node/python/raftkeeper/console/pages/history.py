"""Pages that show the change history of a path and restore a subtree to an earlier point in time."""

import asyncio
from collections.abc import Callable, Mapping
from dataclasses import replace
from functools import partial
from typing import Final, get_args

from aiohttp import web

from raftkeeper.client.admin import AdminClient
from raftkeeper.client.outcome import CHANGES
from raftkeeper.console.context import (
    CONSOLE,
    SIGN_IN,
    PageError,
    begin_confirmation,
    read_form,
    read_path,
)
from raftkeeper.console.formats import shorten
from raftkeeper.console.rendering import link, redirect, render
from raftkeeper.history.changes import read_history
from raftkeeper.history.earlier import load_point
from raftkeeper.history.model import Earlier, HistoryError, Point, ZxidRange
from raftkeeper.history.restore import FindTarget, Restore
from raftkeeper.history.sources import EnsembleSource
from raftkeeper.server.basics.clock import SystemClock
from raftkeeper.text.shell_commands import join_command
from raftkeeper.text.wording import count
from raftkeeper.transfer.findings import SubtreeRestore
from raftkeeper.transfer.subtree_merge import AclConflict, Mode, OpenParents

ADMIN_TIMEOUT_S: Final = 60.0
QUEUE_TIMEOUT_S: Final = 60.0

OPEN_PARENTS: Final = (
    "The ACL of {} now lets other clients list or delete the children. This plan therefore also restores the former "
    "ACL there, and keeps the current value."
)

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
    return render(
        request, "history_content.html", path=path, history=history, format_command=_format_command
    )


@routes.get("/restore")
async def preview_restore(request: web.Request) -> web.Response:
    return await _restore(request, dict(request.query), digest=None)


@routes.post("/restore")
async def restore(request: web.Request) -> web.Response:
    """Execute the plan that the dialog showed. If the plan has changed, show the new one instead."""
    form = await read_form(request, "plan")
    return await _restore(request, form, digest=form["plan"])


def _parse_point(fields: Mapping[str, str]) -> Point | ZxidRange:
    text = fields.get("point", "").strip()
    try:
        if "deletion" in fields:
            return ZxidRange.parse(fields["deletion"])
        if text.startswith("0x") or text.isdecimal():
            return Point.parse_zxid(text)
        # Every page shows its times in UTC.
        return Point.parse_time(text, SystemClock.wall_ms(), assumes_utc=True)
    except ValueError as error:
        raise PageError(400, "Invalid restore point", str(error)) from None


async def _restore(
    request: web.Request, fields: Mapping[str, str], digest: str | None
) -> web.Response:
    preview = None if digest is None else begin_confirmation(request, digest, CHANGES)
    path, point = read_path(request), _parse_point(fields)
    mode: Mode = next((one for one in get_args(Mode) if one == fields.get("mode")), "create")
    client = request.app[CONSOLE].options.client
    identities = client.identities + request[SIGN_IN].identities
    problem = ""

    def make_plan(earlier: Earlier, find_target: FindTarget, closed: frozenset[str]) -> Restore:
        nonlocal problem
        try:
            return Restore(earlier, find_target, mode, closed_parents=closed)
        except HistoryError as error:
            if not isinstance(cause := error.__cause__, AclConflict):
                raise
            if isinstance(cause, OpenParents) and cause.needs_overwrite and not closed:
                # An error page could not offer the way out.
                problem = OPEN_PARENTS.format(shorten(", ".join(sorted(cause.parents))))
                return make_plan(earlier, find_target, cause.parents)
            state = point if isinstance(point, ZxidRange) else earlier.zxid
            options = [cause.option] if mode == "create" else [f"--{mode}", cause.option]
            command = _format_command(path, state, *options)
            raise PageError(
                409, "An ACL prevents the restore", str(error), error.hint, command
            ) from error

    def run(source: EnsembleSource) -> Restore:
        find_target = partial(
            source.client_target, identities, client.tls, addresses=client.addresses
        )
        with load_point(source, path, point) as earlier:
            planned = make_plan(earlier, find_target, frozenset())
            if preview and planned.plan.digest == digest:
                planned.execute(preview.begin())
            else:
                planned.check_memory()
        return planned

    planned = await _replay(request, run)
    report = planned.report
    if report.applied and not planned.plan.warnings:
        message = f"{_describe_result(report)} under {shorten(path)}."
        return redirect(request, link("tree", path=path), message)
    if report.applied:
        return _render_dialog(request, planned, point, mode, "")
    if preview:
        problem = f"{preview.explain_change(planned.plan)} {problem}".rstrip()
    request.app[CONSOLE].previews.add(request[SIGN_IN], planned.plan, CHANGES)
    return _render_dialog(request, planned, point, mode, problem)


def _format_command(path: str, state: ZxidRange | int, *options: str) -> str:
    """Return the command that undoes a deletion, or restores the state at a zxid."""
    chosen = ("--deletion", str(state)) if isinstance(state, ZxidRange) else ("--zxid", hex(state))
    return join_command(["raftkeeper", "restore", path, *chosen, *options])


def _render_dialog(
    request: web.Request, planned: Restore, point: Point | ZxidRange, mode: Mode, problem: str
) -> web.Response:
    # An age such as 15m would mean another point by the time of the confirmation.
    state = (
        {"deletion": str(point)}
        if isinstance(point, ZxidRange)
        else {"point": hex(planned.report.zxid)}
    )
    return render(
        request,
        "dialogs/restore.html",
        planned=planned,
        restored=_describe_result(planned.report),
        mode=mode,
        state=state,
        problem=problem,
    )


def _describe_result(report: SubtreeRestore) -> str:
    restored = count(report.created.count + report.overwritten.count, "znode")
    deleted = count(report.deleted.count, "newer znode")
    if not report.deleted.count:
        return f"Restored {restored}"
    if report.created.count or report.overwritten.count:
        return f"Restored {restored} and deleted {deleted}"
    return f"Deleted {deleted}"


async def _replay[T](request: web.Request, function: Callable[[EnsembleSource], T]) -> T:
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

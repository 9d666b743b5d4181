"""Dialogs that create, edit and delete znodes. Edits and deletes fail if the znode changed since it was shown."""

import asyncio
from contextlib import suppress
from dataclasses import asdict
from typing import Final

from aiohttp import web

from raftkeeper.client.errors import ClientError, ZnodeError
from raftkeeper.client.outcome import DELETES
from raftkeeper.client.znodes.deletion import (
    Limits,
    Stopped,
    check_deletable,
    execute_deletion,
    plan_deletion,
)
from raftkeeper.client.znodes.subtree import ReadOptions, Sender
from raftkeeper.console.acls import check_schemes, expand_auth, format_acl, parse_acl, unmask_own
from raftkeeper.console.context import (
    CONSOLE,
    SIGN_IN,
    PageError,
    begin_confirmation,
    read_form,
    read_path,
    read_seen,
    znodes_of,
)
from raftkeeper.console.editing import (
    BASE64,
    VALUE_BYTES_MAX,
    Editable,
    fingerprint,
    from_editable,
    to_comparable,
    to_editable,
)
from raftkeeper.console.formats import shorten
from raftkeeper.console.rendering import link, redirect, render
from raftkeeper.console.znodes import Znodes
from raftkeeper.headroom.memory_guard import guard_memory
from raftkeeper.protocol import wire
from raftkeeper.protocol.acls import is_masked
from raftkeeper.protocol.paths import child_path, parent_of, why_invalid
from raftkeeper.protocol.plans import Plan
from raftkeeper.protocol.transactions import Seen
from raftkeeper.protocol.wire import AclEntry
from raftkeeper.text.text_diff import diff_lines
from raftkeeper.text.wording import count

DELETED_ZNODES_MAX: Final = 100_000
"""Maximum size of a subtree to delete, because the console holds its plan in memory."""
CONFLICT_LINES_MAX: Final = 20_000
"""Maximum length of the difference after a conflict, which a browser still shows promptly."""
VALUE_FIELDS: Final = ("value", "encoding", "newline", "binary")
RECREATED: Final = "Another client deleted this znode and created it again while you were editing."
MASKED: Final = (
    "The ACL below omits those entries of the parent whose password hash you may not read."
)

routes = web.RouteTableDef()


@routes.get("/create")
async def show_create(request: web.Request) -> web.Response:
    path = read_path(request)
    # Prefill the form with the parent's ACL, so that by default a new znode is as protected as its
    # parent.
    znodes = znodes_of(request)
    inherited, _ = await znodes.read_acl(path)
    acl, problem = inherited, ""
    if any(map(is_masked, inherited)):
        acl = unmask_own(
            inherited, await znodes.read_identities(await znodes.read_digest_algorithm())
        )
    if len(acl) < len(inherited):
        problem = MASKED
    form = {"name": "", **asdict(Editable("")), "acl": format_acl(acl) or ""}
    return render(request, "dialogs/create.html", path=path, form=form, problem=problem)


@routes.post("/create")
async def create(request: web.Request) -> web.Response:
    parent, form = read_path(request), await read_form(request, "name", "acl", *VALUE_FIELDS)
    path = child_path(parent, form["name"])
    try:
        if not form["name"] or "/" in form["name"]:
            raise ValueError("The name must not be empty or contain a slash.")
        if why := why_invalid(path):
            raise ValueError(f"The path is invalid, because {why}.")
        typed, acl = await _read_acl_editor(znodes_of(request), form)
        if len(acl) > len(typed):
            raise ValueError(
                "`auth` stands for several identities. Check their entries below, and create the znode again."
            )
        await znodes_of(request).create(path, from_editable(_read_editor(form)), acl)
    except (ValueError, ZnodeError) as error:
        return render(request, "dialogs/create.html", path=parent, form=form, problem=str(error))
    return redirect(request, link("tree", path=path), f"Created {shorten(path)}.")


@routes.get("/edit")
async def show_edit(request: web.Request) -> web.Response:
    path = read_path(request)
    data, stat = await znodes_of(request).read(path)
    if stat.data_length > VALUE_BYTES_MAX:
        raise PageError(400, "The value is too large to edit here", "Use `raftkeeper set`.")
    form = asdict(to_editable(data)) | _as_fields(Seen.of(stat))
    return render(request, "dialogs/edit.html", path=path, form=form, problem="", diff=None)


@routes.post("/edit")
async def edit(request: web.Request) -> web.Response:
    """Save a value, or show how the znode differs if it is no longer the one that the dialog opened."""
    path, form = read_path(request), await read_form(request, "version", "czxid", *VALUE_FIELDS)
    znodes, seen, diff = znodes_of(request), read_seen(form), None
    try:
        opened: bytes | None = b""
        # The user may have lost the read permission, and the write reports any other problem.
        with suppress(ZnodeError):
            current, stat = await znodes.read(path)
            opened = current if Seen.of(stat) == seen else b""
        data = from_editable(_read_editor(form), opened)
        await znodes.write(path, data, seen)
        return redirect(request, link("tree", path=path), "Saved the value.")
    except ValueError as error:
        problem = str(error)
    except ZnodeError as error:
        problem = str(error)
        if error.error == wire.BAD_VERSION:
            current, stat = await znodes.read(path)
            problem = f"Another client saved version {stat.version} while you were editing."
            if stat.czxid != seen.czxid:
                problem = RECREATED
            elif current == data:
                # The response to an earlier attempt may have been lost.
                notice = f"The znode already has this value, as version {stat.version}."
                return redirect(request, link("tree", path=path), notice)
            form |= _as_fields(Seen.of(stat))
            if form["encoding"] == BASE64:
                form["binary"] = fingerprint(form["value"])
            diff = await asyncio.to_thread(
                diff_lines, to_comparable(current), to_comparable(data), CONFLICT_LINES_MAX
            )
    return render(request, "dialogs/edit.html", path=path, form=form, problem=problem, diff=diff)


@routes.get("/acl")
async def show_acl(request: web.Request) -> web.Response:
    path = read_path(request)
    acl, stat = await znodes_of(request).read_acl(path)
    text = format_acl(acl)
    if text is None:
        raise PageError(
            400,
            "This ACL cannot be edited here",
            "The ACL contains control characters. Use `raftkeeper acl set`.",
        )
    form = {"acl": text} | _as_fields(Seen(stat.czxid, stat.aversion))
    return render(request, "dialogs/acl.html", path=path, form=form, problem="", diff=None)


@routes.post("/acl")
async def change_acl(request: web.Request) -> web.Response:
    """Show a diff of the ACL on the first submit, and apply the change when the user confirms that diff."""
    path, form = read_path(request), await read_form(request, "acl", "version", "czxid", "reviewed")
    znodes, seen, problem, diff = znodes_of(request), read_seen(form), "", None
    try:
        _, acl = await _read_acl_editor(znodes, form)
        current, stat = await znodes.read_acl(path)
        # No transaction can set an ACL, so the czxid is compared just before the write.
        if seen.czxid != stat.czxid:
            problem = RECREATED
        elif seen.version != stat.aversion and current == acl:
            # The response to an earlier attempt may have been lost.
            return redirect(request, link("tree", path=path), "The znode already has this ACL.")
        elif seen.version != stat.aversion:
            problem = "Another client changed the ACL while you were editing."
        elif form["reviewed"].splitlines() == form["acl"].splitlines():
            await znodes.write_acl(path, acl, stat.aversion)
            return redirect(request, link("tree", path=path), "Saved the ACL.")
        form |= _as_fields(Seen(stat.czxid, stat.aversion))
        diff = diff_lines(format_acl(current) or "", form["acl"])
    except (ValueError, ZnodeError) as error:
        problem = str(error)
    return render(request, "dialogs/acl.html", path=path, form=form, problem=problem, diff=diff)


@routes.get("/delete")
async def show_delete(request: web.Request) -> web.Response:
    plan, _ = await _plan_deletion(request)
    return _show_deletion(request, plan)


@routes.post("/delete")
async def delete(request: web.Request) -> web.Response:
    """Execute the plan that the dialog showed. If the plan has changed, show the new one instead."""
    form = await read_form(request, "plan", "confirm")
    preview = begin_confirmation(request, form["plan"], DELETES)
    plan, limits = await _plan_deletion(request)
    path, total = read_path(request), len(plan.steps)
    if form["plan"] != plan.digest:
        return _show_deletion(request, plan, preview.explain_change(plan))
    if total > 1 and form["confirm"].strip().replace(",", "") != str(total):
        return _show_deletion(request, plan, f"Type {total:,} to confirm.")
    outcome = preview.begin()
    try:
        await znodes_of(request).run_blocking(
            lambda sender: execute_deletion(sender, plan, limits, outcome)
        )
    except Stopped as error:
        rest, _ = await _plan_deletion(request)
        return _show_deletion(request, rest, outcome.explain(f"{error}. Check the new plan."))
    notice = f"Deleted {shorten(path)}"
    notice += f" and {count(outcome.made - 1, 'descendant')}." if outcome.made > 1 else "."
    return redirect(request, link("tree", path=parent_of(path)), notice)


async def _plan_deletion(request: web.Request) -> tuple[Plan, Limits]:
    path, znodes, console = read_path(request), znodes_of(request), request.app[CONSOLE]
    limits = Limits(await znodes.describe_server())

    def make_plan(sender: Sender) -> Plan:
        options = ReadOptions(progress=guard_memory(is_remedy=True))
        return plan_deletion(sender, path, console.ensemble, limits, options)

    try:
        await znodes.run_blocking(lambda sender: check_deletable(sender, path))
    except ClientError as error:
        raise PageError(400, "The server manages this znode", str(error)) from error
    if await znodes.count_descendants(path) >= DELETED_ZNODES_MAX:
        raise PageError(
            400, "The subtree is too large to delete here", "Use `raftkeeper delete --recursive`."
        )
    return await znodes.run_blocking(make_plan), limits


def _show_deletion(request: web.Request, plan: Plan, problem: str = "") -> web.Response:
    request.app[CONSOLE].previews.add(request[SIGN_IN], plan, DELETES)
    path = read_path(request)
    return render(request, "dialogs/delete.html", path=path, plan=plan, problem=problem)


def _read_editor(form: dict[str, str]) -> Editable:
    return Editable(
        form["value"].replace("\r\n", "\n"), form["encoding"], form["newline"], form["binary"]
    )


async def _read_acl_editor(
    znodes: Znodes, form: dict[str, str]
) -> tuple[list[AclEntry], list[AclEntry]]:
    """Return the entries that the user typed and those to write, and put the latter into the form."""
    algorithm = await znodes.read_digest_algorithm()
    typed = parse_acl(form["acl"], algorithm)
    check_schemes(typed)
    acl = expand_auth(typed, await znodes.read_identities(algorithm))
    form["acl"] = format_acl(acl) or form["acl"]
    return typed, acl


def _as_fields(seen: Seen) -> dict[str, str]:
    return {"czxid": str(seen.czxid), "version": str(seen.version)}

"""Dialogs that create, edit and delete znodes. Edits and deletes fail if the znode changed since it was shown."""

import asyncio
from contextlib import suppress
from dataclasses import asdict
from typing import Final

from aiohttp import web

from raftkeeper.client.errors import ClientError, ZnodeError
from raftkeeper.client.outcome import DELETES, Outcome
from raftkeeper.client.znodes.deletion import (
    Limits,
    Stopped,
    check_deletable,
    execute_deletion,
    plan_deletion,
)
from raftkeeper.client.znodes.subtree import ReadOptions, Sender
from raftkeeper.console.acls import expand_auth, format_acl, parse_acl
from raftkeeper.console.context import (
    CONSOLE,
    PageError,
    read_form,
    read_path,
    read_seen,
    znodes_of,
)
from raftkeeper.console.editing import (
    VALUE_BYTES_MAX,
    Editable,
    from_editable,
    to_comparable,
    to_editable,
)
from raftkeeper.console.formats import shorten
from raftkeeper.console.rendering import link, redirect, render
from raftkeeper.console.znodes import Znodes
from raftkeeper.headroom.memory_guard import guard_memory
from raftkeeper.protocol import wire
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
VALUE_FIELDS: Final = ("value", "encoding", "newline")
RECREATED: Final = "Another client deleted this znode and created it again while you were editing."

routes = web.RouteTableDef()


@routes.get("/create")
async def show_create(request: web.Request) -> web.Response:
    path = read_path(request)
    # Prefill the form with the parent's ACL, so that by default a new znode is as protected as its
    # parent.
    acl, _ = await znodes_of(request).read_acl(path)
    form = {"name": "", **asdict(Editable("")), "acl": format_acl(acl) or ""}
    return render(request, "dialogs/create.html", path=path, form=form, problem="")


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
            form |= _as_fields(Seen.of(stat))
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
    return await _delete(request, None)


@routes.post("/delete")
async def delete(request: web.Request) -> web.Response:
    """Execute the plan that the dialog showed. If the plan has changed, show the new one instead."""
    return await _delete(request, await read_form(request, "plan", "confirm"))


async def _delete(
    request: web.Request, form: dict[str, str] | None, problem: str = ""
) -> web.Response:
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
    plan = await znodes.run_blocking(make_plan)
    total = len(plan.steps)
    if form is not None and form["plan"] != plan.digest:
        problem = "Nothing was deleted, because the subtree has changed. Check the new plan."
    elif form is not None and total > 1 and form["confirm"].strip().replace(",", "") != str(total):
        problem = f"Type {total:,} to confirm."
    elif form is not None:
        outcome = Outcome(DELETES)
        try:
            await znodes.run_blocking(
                lambda sender: execute_deletion(sender, plan, limits, outcome)
            )
        except Stopped as error:
            return await _delete(request, None, outcome.explain(str(error)))
        notice = f"Deleted {shorten(path)}"
        notice += f" and {count(total - 1, 'descendant')}." if total > 1 else "."
        return redirect(request, link("tree", path=parent_of(path)), notice)
    return render(request, "dialogs/delete.html", path=path, plan=plan, problem=problem)


def _read_editor(form: dict[str, str]) -> Editable:
    return Editable(form["value"].replace("\r\n", "\n"), form["encoding"], form["newline"])


async def _read_acl_editor(
    znodes: Znodes, form: dict[str, str]
) -> tuple[list[AclEntry], list[AclEntry]]:
    """Return the entries that the user typed and those to write, and put the latter into the form."""
    algorithm = await znodes.read_digest_algorithm()
    typed = parse_acl(form["acl"], algorithm)
    acl = expand_auth(typed, await znodes.read_identities(algorithm))
    form["acl"] = format_acl(acl) or form["acl"]
    return typed, acl


def _as_fields(seen: Seen) -> dict[str, str]:
    return {"czxid": str(seen.czxid), "version": str(seen.version)}

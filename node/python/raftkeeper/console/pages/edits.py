"""Dialogs that create, edit and delete znodes. Edits and deletes fail if the znode changed since it was shown."""

from typing import Final

from aiohttp import web

from raftkeeper.client.errors import ZnodeError
from raftkeeper.console.acls import format_acl, parse_acl
from raftkeeper.console.context import (
    CONSOLE,
    PageError,
    read_form,
    read_integer,
    read_path,
    znodes_of,
)
from raftkeeper.console.formats import sentence, shorten
from raftkeeper.console.rendering import link, redirect, render
from raftkeeper.console.values import from_editable, to_editable
from raftkeeper.protocol import wire
from raftkeeper.protocol.paths import child_path, parent_of
from raftkeeper.protocol.plans import plan_deletion, versions_to_delete
from raftkeeper.wording import count, diff_lines

VALUE_BYTES_MAX: Final = 1 << 20
DELETED_ZNODES_MAX: Final = 100_000
"""Maximum size of a subtree to delete, because the console holds its plan in memory."""
MULTI_BYTES: Final = 256 * 1024
"""Size of one transaction of a recursive delete. It is well below the default request size limit."""

routes = web.RouteTableDef()


@routes.get("/create")
async def show_create(request: web.Request) -> web.Response:
    path = read_path(request)
    # Prefill the form with the parent's ACL, so that by default a new znode is as protected as its
    # parent.
    acl, _ = await znodes_of(request).read_acl(path)
    form = {"name": "", "encoding": "text", "value": "", "acl": format_acl(acl) or ""}
    return render(request, "dialogs/create.html", path=path, form=form, problem="")


@routes.post("/create")
async def create(request: web.Request) -> web.Response:
    parent, form = read_path(request), await read_form(request, "name", "encoding", "value", "acl")
    path = child_path(parent, form["name"])
    try:
        if not form["name"] or "/" in form["name"]:
            raise ValueError("The name must not be empty or contain a slash.")
        await znodes_of(request).create(path, _read_value(form), parse_acl(form["acl"]))
    except (ValueError, ZnodeError) as error:
        return render(request, "dialogs/create.html", path=parent, form=form, problem=str(error))
    return redirect(request, link("tree", path=path), f"Created {shorten(path)}.")


@routes.get("/edit")
async def show_edit(request: web.Request) -> web.Response:
    path = read_path(request)
    data, stat = await znodes_of(request).read(path)
    if len(data) > VALUE_BYTES_MAX:
        raise PageError(400, "The value is too large to edit here", "Use `raftkeeper set`.")
    encoding, value = to_editable(data)
    form = {"encoding": encoding, "value": value, "version": stat.version}
    return render(request, "dialogs/edit.html", path=path, form=form, problem="", diff=None)


@routes.post("/edit")
async def edit(request: web.Request) -> web.Response:
    path, form = read_path(request), await read_form(request, "encoding", "value", "version")
    znodes, diff = znodes_of(request), None
    try:
        data = _read_value(form)
        await znodes.write(path, data, read_integer(form, "version"))
        return redirect(request, link("tree", path=path), "Saved the value.")
    except ValueError as error:
        problem = str(error)
    except ZnodeError as error:
        problem = str(error)
        if error.error == wire.BAD_VERSION:
            current, stat = await znodes.read(path)
            problem = f"Another client saved version {stat.version} while you were editing."
            form["version"] = str(stat.version)
            diff = diff_lines(to_editable(current)[1], to_editable(data)[1])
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
    form = {"acl": text, "version": stat.aversion}
    return render(request, "dialogs/acl.html", path=path, form=form, problem="", diff=None)


@routes.post("/acl")
async def change_acl(request: web.Request) -> web.Response:
    """Show a diff of the ACL on the first submit, and apply the change when the user confirms that diff."""
    path, form = read_path(request), await read_form(request, "acl", "version", "reviewed")
    znodes, problem, diff = znodes_of(request), "", None
    try:
        acl = parse_acl(form["acl"])
        current, stat = await znodes.read_acl(path)
        form["acl"] = format_acl(acl) or form["acl"]
        if read_integer(form, "version") != stat.aversion:
            problem = "Another client changed the ACL while you were editing."
        elif form["reviewed"].splitlines() == form["acl"].splitlines():
            await znodes.write_acl(path, acl, stat.aversion)
            return redirect(request, link("tree", path=path), "Saved the ACL.")
        form["version"] = str(stat.aversion)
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
    if await znodes.count_descendants(path) >= DELETED_ZNODES_MAX:
        raise PageError(
            400, "The subtree is too large to delete here", "Use `raftkeeper delete --recursive`."
        )
    found = await znodes.list_subtree(path)
    plan, total = plan_deletion(path, console.ensemble, found), len(found)
    if form is not None and form["plan"] != plan.digest:
        problem = "Nothing was deleted, because the subtree has changed. Check the new plan."
    elif form is not None and total > 1 and form["confirm"].strip() != str(total):
        problem = f"Type {total} to confirm."
    elif form is not None:
        versions = versions_to_delete(plan)
        for part in wire.split_by_size(
            [len(one.encode()) + 20 for one, _ in versions], MULTI_BYTES
        ):
            try:
                await znodes.delete(versions[part])
            except ZnodeError as error:
                if error.error == wire.CONNECTION_LOSS:
                    raise
                done = (
                    f"Stopped after deleting {count(part.start, 'znode')}"
                    if part.start
                    else "Nothing was deleted"
                )
                return await _delete(request, None, f"{done}. {sentence(str(error))}")
        notice = f"Deleted {shorten(path)}"
        notice += f" and {count(total - 1, 'descendant')}." if total > 1 else "."
        return redirect(request, link("tree", path=parent_of(path)), notice)
    return render(
        request, "dialogs/delete.html", path=path, stat=found[0][1], plan=plan, problem=problem
    )


def _read_value(form: dict[str, str]) -> bytes:
    data = from_editable(form["encoding"], form["value"])
    if len(data) > VALUE_BYTES_MAX:
        raise ValueError(f"The value has {len(data):,} bytes; the limit is {VALUE_BYTES_MAX:,}.")
    return data

"""Pages for browsing the tree: znode details, search, lock queues and subtree sizes."""

import asyncio
import re
import time
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import replace
from functools import partial
from itertools import groupby
from typing import Final

from aiohttp import web

from raftkeeper.client.admin import AdminError
from raftkeeper.client.errors import ZnodeError
from raftkeeper.console.context import SIGN_IN, PageError, diagnostics_of, read_path, znodes_of
from raftkeeper.console.rendering import link, redirect, render
from raftkeeper.console.search import search_subtree
from raftkeeper.console.values import ShownValue, show_value
from raftkeeper.diagnostics import Diagnostics
from raftkeeper.diagnostics.locks import CHILDREN_EXAMINED_MAX, may_have_contenders
from raftkeeper.diagnostics.reports import ChildrenReport, LockReport
from raftkeeper.diagnostics.sessions import parse_address, parse_id
from raftkeeper.protocol.admin_models.fields import PAGE_ROWS_MAX
from raftkeeper.protocol.admin_models.tree import Child

PAGE_SIZE: Final = 100
FILTER_DURATION_S_MAX: Final = 1.0
"""Maximum time that one page request spends scanning a znode's children for names that match the filter."""
READ_BYTES_MAX: Final = 16 << 20
CONTENDERS_SHOWN: Final = 50
CONTENDER_BYTES_MAX: Final = 4096
"""A lock's queue shows only the size of a larger value."""
CONTENDER_TIMEOUT_S: Final = 3.0
"""How long a lock's queue waits for its values. The rest of it needs no quorum, and is shown without them."""
USAGE_ROWS: Final = 12
USAGE_AGE_S_MAX: Final = 30.0
"""How long the result of a subtree size scan is cached. Scans are expensive because they visit every znode."""

_SHORT_NUMBER: Final = re.compile(r"-?\d{1,10}")
"""A number that is more likely part of a name, such as a sequence number, than a session ID."""

routes = web.RouteTableDef()


@routes.get("/go")
async def go_to(request: web.Request) -> web.Response:
    """Redirect to the page of a path, a session ID or a client address."""
    typed = request.query.get("to", "")
    text = typed.strip()
    url = search_url = link("search", text=text)
    if text.startswith("/"):
        path = text.rstrip("/")
        # A final space is usually pasted by accident, but a name can end with one.
        if typed.endswith(" "):
            with suppress(AdminError):
                report = await asyncio.to_thread(diagnostics_of(request).znode, typed.lstrip())
                path = report.znode.path
        return redirect(request, link("tree", path=path))
    if address := parse_address(text):
        url = link("sessions", address=address)
    elif not _SHORT_NUMBER.fullmatch(text):
        with suppress(AdminError):
            url = link("session", id=parse_id(text))
    if url != search_url:
        request[SIGN_IN].possible_name = text
    return redirect(request, url)


@routes.get("/tree")
async def show_znode(request: web.Request) -> web.Response:
    path, diagnostics, query = read_path(request), diagnostics_of(request), request.query
    try:
        report, children = await asyncio.gather(
            asyncio.to_thread(diagnostics.znode, path),
            asyncio.to_thread(
                _list_children, diagnostics, path, query.get("cursor"), query.get("filter", "")
            ),
        )
    except AdminError as error:
        if error.code not in {"NO_NODE", "NO_AUTH"}:
            raise
        exists = error.code == "NO_AUTH"
        is_admin = exists and await _may_read_acl(request, path)
        return render(request, "tree_unavailable.html", path=path, exists=exists, is_admin=is_admin)
    is_lock = may_have_contenders(children.children)
    lock = await asyncio.to_thread(diagnostics.lock, path, limit=5) if is_lock else None
    lock = lock if lock and lock.holders else None
    value = await _read_value(request, path, report.znode.stat.data_length)
    return render(
        request,
        "tree.html",
        path=path,
        report=report,
        children=children,
        lock=lock,
        lock_data=await _read_contenders(request, lock) if lock else {},
        value=value if isinstance(value, ShownValue) else None,
        value_error=value if isinstance(value, PageError) else None,
    )


@routes.get("/download")
async def download_value(request: web.Request) -> web.Response:
    data, _ = await znodes_of(request).read(read_path(request))
    headers = {"Content-Disposition": 'attachment; filename="znode.bin"'}
    return web.Response(body=data or b"", content_type="application/octet-stream", headers=headers)


@routes.get("/search")
async def show_search(request: web.Request) -> web.Response:
    return render(request, "search.html", path=read_path(request))


@routes.get("/search-content")
async def show_matches(request: web.Request) -> web.Response:
    znodes = znodes_of(request) if "values" in request.query else None
    text = request.query.get("text", "")
    result = await search_subtree(diagnostics_of(request), znodes, read_path(request), text)
    return render(request, "search_content.html", result=result)


@routes.get("/lock")
async def show_lock(request: web.Request) -> web.Response:
    path = read_path(request)
    limit = CHILDREN_EXAMINED_MAX if "all" in request.query else CONTENDERS_SHOWN
    lock = await asyncio.to_thread(diagnostics_of(request).lock, path, limit=limit)
    lock_data = await _read_contenders(request, lock)
    return render(request, "lock.html", path=path, lock=lock, lock_data=lock_data)


@routes.get("/usage")
async def show_usage(request: web.Request) -> web.Response:
    return render(request, "usage.html", path=read_path(request))


@routes.get("/usage-content")
async def show_largest(request: web.Request) -> web.Response:
    path = read_path(request)
    max_age_s = 0.0 if "rescan" in request.query else USAGE_AGE_S_MAX
    usage = await asyncio.to_thread(
        diagnostics_of(request).usage, path, limit=USAGE_ROWS, max_age_s=max_age_s
    )
    return render(request, "usage_content.html", path=path, usage=usage)


def _list_children(
    diagnostics: Diagnostics, path: str, cursor: str | None, contains: str
) -> ChildrenReport:
    """Return one page of the children whose name contains `contains`, ignoring case.

    The children are sorted by name only if they all fit on one page.
    """
    deadline = time.monotonic() + FILTER_DURATION_S_MAX
    # The member's filter is much faster, but compares exactly. It gets the longest part of the text that has no case.
    parts = groupby(contains, lambda character: character.lower() == character.upper())
    exact = max(("".join(part) for is_caseless, part in parts if is_caseless), key=len, default="")
    fetch = partial(diagnostics.children, path, contains=exact)
    found: tuple[Child, ...] = ()
    start = cursor
    while True:
        room = PAGE_SIZE - len(found)
        page = fetch(cursor=start, limit=room if exact == contains else PAGE_ROWS_MAX)
        matches = _positions_of(contains, page.children)
        if len(matches) > room:
            page = fetch(cursor=start, limit=matches[room])
            matches = _positions_of(contains, page.children)
        found += tuple(page.children[position] for position in matches)
        start = page.cursor
        if not start or len(found) >= PAGE_SIZE or time.monotonic() >= deadline:
            break
    if not cursor and not page.cursor:
        found = tuple(sorted(found, key=lambda child: child.name))
    return replace(page, children=found)


def _positions_of(text: str, children: Sequence[Child]) -> list[int]:
    return [at for at, child in enumerate(children) if text.casefold() in child.name.casefold()]


async def _may_read_acl(request: web.Request, path: str) -> bool:
    """Return whether the user may read a znode's ACL. Without the read permission, that takes the admin permission."""
    try:
        await znodes_of(request).read_acl(path)
    except ZnodeError:
        return False
    return True


async def _read_contenders(request: web.Request, lock: LockReport) -> dict[str, str]:
    """Return the data that the user may read of a lock's znodes, where recipes store the client's name."""
    queue = lock.holders + lock.waiters + lock.candidates
    paths = [one.path for one in queue if one.path and 0 < one.data_length <= CONTENDER_BYTES_MAX]
    # Canceling the read would abort the session, which other users' writes share.
    reading = asyncio.gather(znodes_of(request).read_many(paths), return_exceptions=True)
    with suppress(TimeoutError):
        (result,) = await asyncio.wait_for(asyncio.shield(reading), CONTENDER_TIMEOUT_S)
        if not isinstance(result, BaseException):
            values = zip(paths, result, strict=True)
            return {path: data.decode(errors="backslashreplace") for path, data in values if data}
        if not isinstance(result, ZnodeError):
            raise result
    return {}


async def _read_value(request: web.Request, path: str, length: int) -> ShownValue | PageError:
    """Return a znode's data for display, or the error that prevented reading it.

    The error is returned rather than raised, so that the rest of the page still renders without a
    quorum.
    """
    if length > READ_BYTES_MAX:
        return PageError(200, "The value is too large to show", "Download it instead.")
    try:
        data, _ = await znodes_of(request).read(path)
    except ZnodeError as error:
        # An empty value is read only to tell it from null, which is not worth an error.
        return PageError.from_cause(error) if length else show_value(b"")
    return await asyncio.to_thread(show_value, data)

"""Rendering of templates, redirects and errors, for both full pages and htmx requests."""

from collections.abc import Callable
from typing import Any, Final
from urllib.parse import urlencode

from aiohttp import web
from aiohttp.typedefs import Handler
from heroicons.jinja import heroicon_outline
from jinja2 import Environment, PackageLoader, StrictUndefined
from markupsafe import Markup

from raftkeeper.admin.api_messages import route_of
from raftkeeper.client.admin import AdminError
from raftkeeper.client.errors import ClientError
from raftkeeper.console import formats
from raftkeeper.console.context import CONFIRMED, CONSOLE, SIGN_IN, PageError
from raftkeeper.console.values import reveal
from raftkeeper.diagnostics.load import may_be_cut
from raftkeeper.diagnostics.reports import Report
from raftkeeper.history.model import HistoryError
from raftkeeper.protocol.paths import child_path, parent_of
from raftkeeper.protocol.wire import format_hex
from raftkeeper.server.basics.clock import SystemClock
from raftkeeper.server.basics.node_error import InsufficientResources
from raftkeeper.server.logs.logger import format_without_message, get_logger
from raftkeeper.text import wording

log = get_logger(__name__)

FILTERS: Final[dict[str, Callable[..., object]]] = {
    "ancestors": formats.ancestors,
    "child_path": child_path,
    "duration": wording.duration,
    "hex": format_hex,
    "may_be_cut": may_be_cut,
    "number": formats.number,
    "parent_path": parent_of,
    "plural": wording.count,
    "sentence": formats.sentence,
    "shorten": formats.shorten,
    "show_spaces": formats.show_spaces,
    "size": wording.format_size,
    "timestamp": formats.timestamp,
}


def link(page: str, /, **query: object) -> str:
    """Return the relative URL of a page. Empty parameters are omitted."""
    present = {name: value for name, value in query.items() if value is not None and value != ""}
    return f"{page}?{urlencode(present, safe='/', errors='replace')}" if present else page


def render(
    request: web.Request, template: str, *, status: int = 200, **values: Any
) -> web.Response:
    """Render a template with `values` and the variables that the layout needs."""
    console, sign_in = request.app[CONSOLE], request.get(SIGN_IN)
    notice, notice_tone, possible_name = "", "", ""
    if sign_in is not None and not is_htmx(request):
        notice, notice_tone = sign_in.notice, sign_in.notice_tone
        sign_in.notice, sign_in.notice_tone = "", "good"
        possible_name, sign_in.possible_name = sign_in.possible_name, ""
    html = TEMPLATES.get_template(template).render(
        static_version=console.static_files.version,
        read_only=console.is_read_only,
        overview=None if sign_in is None else console.overview,
        now_ms=SystemClock.wall_ms(),
        csrf_token="" if sign_in is None else sign_in.csrf_token,
        notice=notice,
        notice_tone=notice_tone,
        possible_name=possible_name,
        query=request.query,
        own_url=link(request.path.rpartition("/")[2] or "./", **request.query),
        **values,
    )
    # htmx discards the body of a response with an error status. Always send it status 200, so that it displays
    # error pages too.
    return web.Response(
        text=html, content_type="text/html", status=200 if is_htmx(request) else status
    )


def redirect(request: web.Request, url: str, notice: str = "") -> web.Response:
    """Send the browser to a relative URL, and show `notice` there."""
    if notice:
        request[SIGN_IN].notice = notice
    if is_htmx(request):
        return web.Response(headers={"HX-Redirect": url})
    return web.Response(status=303, headers={"Location": url})


def reload_page(request: web.Request, notice: str, report: Report | None = None) -> web.Response:
    """Make htmx reload the current page after a dialog is submitted, and show `notice` on the reloaded page.

    If members are missing from the action's `report`, the notice is a warning that names them.
    """
    sign_in = request[SIGN_IN]
    sign_in.notice = notice
    if report is not None and report.failures:
        members = ", ".join(str(one.member_id or one.endpoint) for one in report.failures)
        sign_in.notice += f" These members did not confirm the change: {members}."
        sign_in.notice_tone = "warning"
    return web.Response(headers={"HX-Refresh": "true"})


def is_htmx(request: web.Request) -> bool:
    return "HX-Request" in request.headers


@web.middleware
async def show_errors(request: web.Request, handler: Handler) -> web.StreamResponse:
    """Catch exceptions from a handler and show them as a full page, dialog or fragment, depending on the request."""
    target = request.headers.get("HX-Target", "")
    try:
        response = await handler(request)
    except PageError as error:
        failure = error
    except (AdminError, ClientError, HistoryError, InsufficientResources) as error:
        failure = PageError.from_cause(error, has_outcome=CONFIRMED in request)
    except web.HTTPException:
        raise
    except Exception as error:  # noqa: BLE001  logged and shown
        exception = format_without_message(error)
        log.error("console.internal_error", page=route_of(request), exception=exception)
        failure = PageError(500, "Internal error", "The console's log has the details.")
    else:
        # The page of an outage polls its own URL, and reloads once that is a page again.
        is_back = target == "retry" and response.content_type == "text/html"
        return web.Response(headers={"HX-Refresh": "true"}) if is_back else response
    if preview := request.get(CONFIRMED):
        failure.message = preview.outcome.explain(failure.message)
    if target == "dialog" and request.method == "POST":
        response = render(request, "dialogs/problem.html", error=failure)
        response.headers["HX-Retarget"] = "#dialog-problem"
        return response
    template = {"": "error.html", "dialog": "dialogs/error.html"}.get(target, "error_region.html")
    return render(request, template, status=failure.status, error=failure, is_live=target == "live")


def _icon(name: str, size: int = 18) -> Markup:
    return Markup(heroicon_outline(name, size=size, aria_hidden="true"))  # noqa: S704  from our templates


def _finalize(value: object) -> object:
    """Escape invisible characters in every string that a template outputs (Jinja's `finalize` hook)."""
    return reveal(value) if isinstance(value, str) and not isinstance(value, Markup) else value


TEMPLATES: Final = Environment(
    loader=PackageLoader("raftkeeper.console"),
    autoescape=True,
    undefined=StrictUndefined,
    finalize=_finalize,
    trim_blocks=True,
    lstrip_blocks=True,
    auto_reload=False,
)
TEMPLATES.filters.update(FILTERS)
TEMPLATES.globals.update(icon=_icon, link=link)

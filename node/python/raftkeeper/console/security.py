"""Security checks that apply to every request to the console.

They are implemented as middleware, so that new routes are protected automatically.
"""

import asyncio
import re
import secrets
from typing import Final

from aiohttp import web
from aiohttp.typedefs import Handler
from yarl import URL

from raftkeeper.admin.api_messages import route_of
from raftkeeper.admin.http_port import protect
from raftkeeper.console.context import CONSOLE, SIGN_IN, PageError
from raftkeeper.console.rendering import is_htmx, link, redirect, render
from raftkeeper.console.sign_in import LIFETIME_S
from raftkeeper.protocol.addresses import is_loopback
from raftkeeper.server.basics import limits

COOKIE: Final = "raftkeeper"
_COOKIE_VALUE: Final = re.compile(rf"\b{COOKIE}=([\w-]+)")
BROWSER_COOKIE: Final = "raftkeeper-browser"
"""Identifies the browser to the login page, which cannot see the cookies of its earlier sign-ins."""
_BROWSER_VALUE: Final = re.compile(rf"\b{BROWSER_COOKIE}=([0-9a-f]{{32}})\b")
SHARED_PAGE: Final = re.compile(
    r"(tree|search|lock|usage|history|sessions?|ended|activity|events|runbook)(\?[!-~]*)?"
)
"""The URLs that a sign-in may lead to. Any site can link to them, so dialogs and downloads are not among them."""
LOGIN_BYTES_MAX: Final = 4096
"""Maximum size of a request body before sign-in."""

PUBLIC_PAGES: Final = frozenset({"login", "static"})
READ_ONLY_FORMS: Final = frozenset({"login", "logout", "identity"})
"""The forms that are allowed with --read-only, because they change only the user's own sign-in state."""

HEADERS: Final = {
    "Content-Security-Policy": (
        "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; "
        "connect-src 'self'; form-action 'self'; base-uri 'none'; frame-ancestors 'none'"
    ),
    "Cross-Origin-Opener-Policy": "same-origin",
    "Cross-Origin-Resource-Policy": "same-origin",
    "Referrer-Policy": "same-origin",
    "X-Content-Type-Options": "nosniff",
}


async def add_headers(_request: web.Request, response: web.StreamResponse) -> None:
    """Add the security headers to a response, and keep znode data out of the browser's cache."""
    response.headers.update(HEADERS)
    response.headers.setdefault("Cache-Control", "no-store")
    response.headers["Server"] = "RaftKeeper"


@web.middleware
async def check_request(request: web.Request, handler: Handler) -> web.StreamResponse:
    """Check a request's Host header, origin, sign-in and CSRF token, and enforce read-only mode."""
    console = request.app[CONSOLE]
    origins = _allowed_origins(request)
    if not origins:
        raise web.HTTPMisdirectedRequest(
            text="This host name is not allowed. Start the console with --public-url to allow it."
        )
    is_change = request.method not in {"GET", "HEAD"}
    if is_change and request.headers.get("Origin") not in origins:
        raise web.HTTPForbidden(text="The request did not come from one of the console's pages.")
    page = route_of(request).removesuffix("/{name}").rpartition("/")[2]
    if page in PUBLIC_PAGES:
        if is_change:
            await _receive_form(request, LOGIN_BYTES_MAX)
        return await handler(request)
    if isinstance(request.match_info.http_exception, web.HTTPNotFound):
        return render(request, "not_found.html", status=404, root=_path_to_root(request))
    if request.match_info.http_exception is not None:
        raise request.match_info.http_exception
    key = request.match_info.get("key", "")
    # Any other server on this host can set a cookie with the same name, which must not hide the console's own.
    cookies = _COOKIE_VALUE.findall(request.headers.get("Cookie", ""))
    sign_in = next(filter(None, (console.sign_ins.find(key, one) for one in cookies)), None)
    if sign_in is None:
        if is_change and is_htmx(request):
            # Leaving the page would discard what the user has typed into the dialog.
            hint = "Copy what you have typed, and sign in with a new link."
            raise PageError(401, "You are signed out", "The console ignored this request.", hint)
        wanted = request.raw_path.partition("?")[2]
        wanted = f"{page}?{wanted}" if wanted else page
        login = link("login", next=wanted if SHARED_PAGE.fullmatch(wanted) else None)
        return redirect(request, from_root(request, login))
    request[SIGN_IN] = sign_in
    protect(request)
    await console.observe()
    if is_change:
        await _receive_form(request, request.client_max_size)
        token = str((await request.post()).get("csrf", ""))
        if not secrets.compare_digest(token.encode(errors="replace"), sign_in.csrf_token.encode()):
            raise PageError(403, "The form has expired", "Reload the page and try again.")
        if console.is_read_only and page not in READ_ONLY_FORMS:
            raise PageError(
                403, "The console is read-only", "A read-only console cannot make changes."
            )
        # The console learns from the admin API whether its token is read-only. Reject edits until it has an answer.
        # Edits go through the client port, which does not check the token, so a read-only console could otherwise
        # make changes while the admin API is down.
        if not console.is_role_known and page not in READ_ONLY_FORMS:
            message = "Changes are disabled until a member accepts the console's admin credentials."
            raise PageError(503, "The console's role is unknown", message)
    return await handler(request)


async def _receive_form(request: web.Request, bytes_max: int) -> None:
    """Read and parse a request's form within the size and time limits, so that `request.post()` cannot fail."""
    size = request.content_length
    if request.body_exists and (size is None or size > bytes_max):
        raise web.HTTPRequestEntityTooLarge(bytes_max, size or 0)
    if request.body_exists and request.content_type != "application/x-www-form-urlencoded":
        raise web.HTTPUnsupportedMediaType
    try:
        async with asyncio.timeout(limits.HTTP_IDLE_TIMEOUT_S):
            await request.post()
    except ValueError, LookupError, OSError, web.RequestPayloadError:
        raise web.HTTPBadRequest(text="The form is malformed or incomplete.") from None


def from_root(request: web.Request, url: str) -> str:
    """Convert a URL that is relative to the console's root into one that is relative to the requested page."""
    return f"../{url}" if "key" in request.match_info else url


def _path_to_root(request: web.Request) -> str:
    """Return the URL of the console's root, relative to a request that matched no route."""
    url = request.app[CONSOLE].options.public_url
    path = request.raw_path.partition("?")[0]
    prefix = url.raw_path if url is not None and path.startswith(url.raw_path) else "/"
    return "../" * path.removeprefix(prefix).count("/") or "./"


def identify_browser(request: web.Request) -> str:
    """Return the value of a login request's BROWSER_COOKIE, or a new one."""
    match = _BROWSER_VALUE.search(request.headers.get("Cookie", ""))
    return match[1] if match else secrets.token_hex(16)


def write_cookie(
    request: web.Request, response: web.StreamResponse, name: str, value: str, path: str
) -> None:
    """Set a cookie for `path` below the console's root, or delete it if `value` is empty."""
    console = request.app[CONSOLE]
    url = console.options.public_url
    if url is not None and request.headers.get("Origin") != str(url.origin()):
        url = None
    response.set_cookie(
        name,
        value,
        max_age=LIFETIME_S if value else 0,
        path=f"{'/' if url is None else url.raw_path}{path}",
        secure=url is not None and url.scheme == "https",
        httponly=True,
        samesite="Strict",
    )


def _allowed_origins(request: web.Request) -> set[str]:
    """Return the origins that may submit forms, or an empty set if the Host header is not allowed.

    The Host check defends against DNS rebinding. In that attack, requests carry the attacker's domain name in the
    Host header, so they are rejected.
    """
    public_url = request.app[CONSOLE].options.public_url
    try:
        url = URL(f"http://{request.headers.get('Host', '')}")
        host = url.host or ""
    except ValueError:
        return set()
    origins = set()
    # Allow a loopback host with any port, because port forwarding can change the port.
    if is_loopback(host):
        origins.add(str(url.origin()))
    # A reverse proxy may keep the Host header or rewrite it to a loopback address. Allow the public URL's origin in
    # both cases.
    if public_url is not None and (origins or host == public_url.host):
        origins.add(str(public_url.origin()))
    return origins

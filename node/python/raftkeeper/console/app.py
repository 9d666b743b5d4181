"""The console's web server."""

import asyncio
import os
import signal
import sys
import threading
from collections.abc import AsyncIterator, Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import asynccontextmanager, suppress
from typing import Final

from aiohttp import web
from yarl import URL

from raftkeeper.admin.http_port import HttpPort
from raftkeeper.console.context import CONSOLE, Console
from raftkeeper.console.options import ConsoleError, ConsoleOptions
from raftkeeper.console.pages import (
    account,
    activity,
    edits,
    history,
    overview,
    runbook,
    sessions,
    tree,
)
from raftkeeper.console.rendering import show_errors
from raftkeeper.console.security import add_headers, check_request
from raftkeeper.protocol.addresses import format_address, is_loopback
from raftkeeper.server.basics.node_error import NodeError
from raftkeeper.server.logs.logger import set_up_logging
from raftkeeper.server.ports.listening import bind

SECTIONS: Final = (account, overview, tree, edits, history, sessions, activity, runbook)

BODY_BYTES_MAX: Final = 5 << 20
"""Maximum size of a request body. It leaves room for a 1 MiB value after base64 and URL encoding."""
THREADS: Final = 16
"""Size of the thread pool that runs blocking queries. The threads mostly wait for responses from members."""


def run_console(
    options: ConsoleOptions, announce: Callable[[str], None], *, exit_with_stdin: bool = False
) -> None:
    """Serve the console until SIGINT or SIGTERM.

    Args:
        options: The console's settings.
        announce: Called with a one-time sign-in link at startup, after each sign-in and on SIGUSR1.
        exit_with_stdin: Also stop when standard input is closed.

    Raises:
        ConsoleError: The console cannot start.
    """

    async def main() -> None:
        loop, stop = asyncio.get_running_loop(), asyncio.Event()
        loop.set_default_executor(ThreadPoolExecutor(THREADS))
        for number in (signal.SIGINT, signal.SIGTERM):
            loop.add_signal_handler(number, stop.set)

        def wait_for_end_of_input() -> None:
            with suppress(OSError):
                while os.read(sys.stdin.fileno(), 4096):
                    pass
            with suppress(RuntimeError):  # a signal may have already closed the loop
                loop.call_soon_threadsafe(stop.set)

        if exit_with_stdin:
            threading.Thread(target=wait_for_end_of_input, daemon=True).start()
        async with serving(options, announce):
            await stop.wait()

    set_up_logging("warning", "auto")
    asyncio.run(main())


@asynccontextmanager
async def serving(options: ConsoleOptions, announce: Callable[[str], None]) -> AsyncIterator[URL]:
    """Serve the console while the `async with` block runs, and yield its local URL.

    Raises:
        ConsoleError: The console cannot start.
    """
    is_wildcard = options.listen in {"0.0.0.0", "::"}
    if not (options.public_url or is_wildcard or is_loopback(options.listen)):
        raise ConsoleError(
            f"--listen {options.listen} is not a loopback address, so the console's URL is unknown",
            hint="set --public-url to the URL at which browsers reach the console",
        )
    console = Console(options, lambda token: announce(f"{options.public_url or url}login#{token}"))
    try:
        sockets = bind(options.listen, options.port, "console")
    except NodeError as error:
        raise ConsoleError(
            f"cannot listen on {format_address(options.listen, options.port)}: {error.__cause__}",
            hint="choose another port with --port, or 0 for any free port",
        ) from error
    host, number = sockets[0].getsockname()[:2]
    host = {"0.0.0.0": "127.0.0.1", "::": "::1"}.get(host, host)
    url = URL.build(scheme="http", host=host, port=number, path="/")
    port = HttpPort(console, _build_app(console), "console", None)
    await port.start(*sockets)
    loop = asyncio.get_running_loop()
    loop.add_signal_handler(signal.SIGUSR1, console.sign_ins.issue_token)
    try:
        console.sign_ins.issue_token()
        yield url
    finally:
        loop.remove_signal_handler(signal.SIGUSR1)
        await port.stop()
        await console.session_pool.close()


def _build_app(console: Console) -> web.Application:
    app = web.Application(middlewares=[show_errors, check_request], client_max_size=BODY_BYTES_MAX)
    app[CONSOLE] = console
    app.cleanup_ctx.append(overview.keep_samples)
    app.on_response_prepare.append(add_headers)
    public_url = console.options.public_url
    prefix = "" if public_url is None else public_url.path.rstrip("/")

    async def add_slash(_request: web.Request) -> web.Response:
        raise web.HTTPFound(f"{prefix}/")

    routes = [route for section in SECTIONS for route in section.routes]
    routes.append(web.get("/static/{name}", console.static_files.serve))
    # Some reverse proxies strip the path prefix and others keep it, so register each route both
    # with and without it. Without a sign-in's key, a protected page only redirects to the login page.
    for root in {base + key for base in ("", prefix) for key in ("", "/{key:[0-9a-f]{24}}")}:
        for route in routes:
            assert isinstance(route, web.RouteDef)
            app.router.add_route(route.method, root + route.path, route.handler)
    if prefix:
        app.router.add_get(prefix, add_slash)
    return app

"""Responds to liveness probes before the node starts, while it converts data or waits for a new ensemble."""

import asyncio
import json
import socket
import threading
from collections.abc import Iterator
from contextlib import AsyncExitStack, ExitStack, contextmanager

from aiohttp import web

from raftkeeper.server.clients.startup_responder import StartupResponder
from raftkeeper.server.ports.listening import bind, close_all
from raftkeeper.server.settings.config import Config


@contextmanager
def respond_to_probes(config: Config) -> Iterator[None]:
    """Respond to `ruok` on the client and HTTP ports until the `with` block exits.

    Raise NodeError if a port is in use.
    """
    with ExitStack() as stack:
        client: list[socket.socket] = []
        http: list[socket.socket] = []
        stack.callback(lambda: close_all(client + http))
        if config.client.plaintext:
            client = bind(config.client.listen, config.client.port, "client")
        if config.http.enabled:
            http = bind(config.http.listen, config.http.port, "http")
        done = threading.Event()
        thread = threading.Thread(target=lambda: asyncio.run(_serve(config, client, http, done)))
        thread.start()
        stack.callback(thread.join)
        stack.callback(done.set)
        yield


async def _serve(
    config: Config, client: list[socket.socket], http: list[socket.socket], done: threading.Event
) -> None:
    async with AsyncExitStack() as stack:
        if client:
            stack.push_async_callback(StartupResponder(client, config.four_letter.whitelist).stop)
        if http:
            application = web.Application()
            application.router.add_get("/commands/ruok", _ruok)
            runner = web.AppRunner(application, access_log=None, shutdown_timeout=1.0)
            await runner.setup()
            stack.push_async_callback(runner.cleanup)
            for sock in http:
                await web.SockSite(runner, sock).start()
        await asyncio.to_thread(done.wait)


async def _ruok(_: web.Request) -> web.Response:
    text = json.dumps({"command": "ruok", "error": None}, indent=2)
    return web.Response(text=f"{text}\n", content_type="application/json")

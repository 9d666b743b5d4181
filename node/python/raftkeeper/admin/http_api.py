"""The HTTP port: metrics, health checks and ZooKeeper's read-only AdminServer commands.

    /metrics                 Prometheus text format
    /health/live             200, or 503 if this member's disk hangs while the other members work
    /health/ready            200 if new sessions are accepted, otherwise 503 with the reason
    /commands, /commands/…   JSON in the format of ZooKeeper 3.9

The port is unauthenticated, so no endpoint may change state.
"""

import asyncio

from aiohttp import web

from raftkeeper.admin.access_policy import is_command_enabled
from raftkeeper.admin.api_messages import json_response, sending
from raftkeeper.admin.http_commands import COMMANDS, encode_pieces, find_command
from raftkeeper.admin.http_port import HttpPort
from raftkeeper.admin.monitoring import can_answer, describe_mode, why_not_live
from raftkeeper.admin.prometheus import render_metrics
from raftkeeper.server.basics import limits
from raftkeeper.server.clients.client_ports import chunk_response
from raftkeeper.server.lifecycle.serving import assess_serving
from raftkeeper.server.lifecycle.view import NodeView


class HttpApi(HttpPort):
    """Serves the HTTP port of one node."""

    def __init__(self, view: NodeView, *, metrics_only: bool = False) -> None:
        self._view = view
        application = web.Application(client_max_size=64 * 1024)
        application.router.add_get("/metrics", self._metrics)
        if not metrics_only:
            application.router.add_get("/health/live", self._live)
            application.router.add_get("/health/ready", self._ready)
            application.router.add_get("/commands", self._index)
            application.router.add_get("/commands/{name}", self._command)
        super().__init__(view, application, "http", view.config)

    async def _metrics(self, _request: web.Request) -> web.Response:
        return web.Response(
            body=await render_metrics(self._view),
            headers={"Content-Type": "text/plain; version=0.0.4; charset=utf-8"},
        )

    async def _live(self, _request: web.Request) -> web.Response:
        reason = why_not_live(self._view)
        body = {"live": not reason, "reason": reason, "version": self._view.version}
        return json_response(body, status=503 if reason else 200)

    async def _ready(self, _request: web.Request) -> web.Response:
        """Report whether new clients should be routed here. An unready node may still serve existing sessions."""
        view = self._view
        serving = assess_serving(view)
        parts = view.parts
        body = {
            "ready": serving.state.is_ready,
            "state": serving.state,
            "reason": serving.reason,
            "mode": describe_mode(view),
            "writes_rejected": parts.writer.full if parts is not None else "",
            "applied_index": parts.engine.applied_index if parts is not None else 0,
            "leader_id": parts.core.leader_id if parts is not None else 0,
        }
        return json_response(body, status=200 if serving.state.is_ready else 503)

    async def _index(self, _request: web.Request) -> web.Response:
        links = "".join(f'<a href="/commands/{name}">{name}</a>\n<br/>\n' for name in COMMANDS)
        return web.Response(text=links, content_type="text/html")

    async def _command(self, request: web.Request) -> web.StreamResponse:
        name = request.match_info["name"].lower()
        found = find_command(name)
        if found is None:
            error = f"Unknown command: {name}"
            return json_response({"command": name, "error": error}, status=404)
        full_name, command = found
        view = self._view
        four_letter = view.config.four_letter
        if not (
            view.config.http.all_commands or is_command_enabled(four_letter.whitelist, command.word)
        ):
            error = f"{full_name} is disabled: add {command.word} to four_letter.whitelist"
            return json_response({"command": full_name, "error": error}, status=403)
        if full_name == "ruok" and four_letter.ruok_while_starting:
            return json_response({"command": full_name, "error": None})
        if view.parts is None or (command.needs_data and not can_answer(view, command.word)):
            error = "This ZooKeeper instance is not currently serving requests"
            return json_response({"command": full_name, "error": error})
        fields = command.report(view, view.parts)
        return await _send(request, {"command": full_name, "error": None, **fields})


async def _send(request: web.Request, body: dict[str, object]) -> web.StreamResponse:
    """Stream a JSON response with backpressure, yielding to the event loop between chunks."""
    response = web.StreamResponse(headers={"Content-Type": "application/json; charset=utf-8"})
    await response.prepare(request)
    if request.method == "HEAD":
        return response
    for portion in chunk_response(encode_pieces(body)):
        async with sending(request, limits.COMMAND_DRAIN_TIMEOUT_S):
            await response.write(portion)
        # Yield, so that the scheduler can run other work between chunks.
        await asyncio.sleep(0)
    return response

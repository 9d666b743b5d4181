"""Request handling for the admin API's routes: role check, parameter parsing, handler call and audit logging."""

import asyncio
import json
import re
from collections.abc import Awaitable, Callable, Mapping
from dataclasses import asdict, dataclass
from typing import Any

from aiohttp import web

from raftkeeper.admin.action_text import describe_action, describe_outcome
from raftkeeper.admin.api_messages import Handler, bad_request, json_response
from raftkeeper.admin.authentication import CALLER, Caller
from raftkeeper.admin.errors import AdminApiError, Code
from raftkeeper.admin.request_parsing import parse_request
from raftkeeper.protocol.admin_models.route import Role, Route
from raftkeeper.protocol.admin_routes import ROUTES
from raftkeeper.server.lifecycle.view import NodeView
from raftkeeper.server.logs.logger import get_logger

log = get_logger(__name__)


@dataclass(slots=True)
class Call[ParamsT]:
    """An authorized request with its validated parameters."""

    params: ParamsT
    request: web.Request
    caller: Caller
    identities: tuple[tuple[str, str], ...] = ()
    """The identities used for this request's ACL checks. They are written to the audit log."""


Handlers = Mapping[Route[Any, Any], Callable[[Call[Any]], Awaitable[object]]]
"""Maps each route to its handler. A handler returns the route's response model or an HTTP response."""


def build_routes(view: NodeView, handlers: Handlers) -> list[web.RouteDef]:
    """Return an aiohttp route for each entry in `ROUTES`, served by the matching entry in `handlers`."""
    return [
        web.route(route.method, route.path, _serve(view, name, route, handlers[route]))
        for name, route in ROUTES.items()
    ]


def _serve(
    view: NodeView,
    name: str,
    route: Route[Any, Any],
    handler: Callable[[Call[Any]], Awaitable[object]],
) -> Handler:
    async def serve(request: web.Request) -> web.StreamResponse:
        call: Call[Any] = Call(None, request, request[CALLER])
        outcome = "FAILED"
        try:
            _authorize(route, call.caller)
            _check_headers(route, request)
            call.params = await parse_request(route, request)
            response = await _encode(await handler(call))
            outcome = "OK"
        except AdminApiError as error:
            outcome = error.code.name
            raise
        finally:
            if route.audited or route.method != "GET":
                _audit(view, name, route, call, outcome)
        return response

    return serve


def _authorize(route: Route[Any, Any], caller: Caller) -> None:
    if route.role is Role.ADMIN and caller.role is not Role.ADMIN:
        raise AdminApiError(
            Code.FORBIDDEN,
            f"{route.method} {route.path} requires the admin role, but the caller ({caller.name}) is read-only",
            "use a token from admin.token_file, or a certificate named in admin.tls_admin_names",
        )


def _check_headers(route: Route[Any, Any], request: web.Request) -> None:
    for header in route.headers:
        value = request.headers.get(header.name)
        # Leave the header's value out of the error message, because it can contain a password.
        if value is not None and not re.fullmatch(header.pattern, value.strip()):
            raise bad_request(f"invalid {header.name} header", header.description)


async def _encode(result: object) -> web.StreamResponse:
    if isinstance(result, web.StreamResponse):
        return result
    if isinstance(result, Mapping):
        return json_response(result)
    # Encoding a long list is slow, so yield to the event loop first. Do not indent the JSON,
    # because indentation disables Python's C encoder.
    await asyncio.sleep(0)
    return web.Response(
        text=json.dumps(result, default=vars) + "\n", content_type="application/json"
    )


def _audit(
    view: NodeView, operation: str, route: Route[Any, Any], call: Call[Any], outcome: str
) -> None:
    """Record a request in the audit log and in the node's log.

    GET requests are written to the node's log only if the audit log is disabled.
    """
    request, caller = call.request, call.caller
    # Record only validated parameters. Other input could be a misplaced secret.
    given = asdict(call.params) if call.params is not None else {}
    parameters = " ".join(
        f"{name.rstrip('_')}={value}"
        for name, value in given.items()
        if value not in {None, ""} and name not in {"timeout_ms", "limit"}
    )
    identities = ",".join(
        f"{scheme}:{name.partition(':')[0] if scheme == 'digest' else name}"
        for scheme, name in call.identities
    )
    fields = {"identities": identities, "parameters": parameters}
    fields = {name: value for name, value in fields.items() if value}
    if view.audit is not None:
        view.audit.record(
            {"user": caller.name, "ip": request.remote or "", "operation": f"admin.{operation}"}
            | fields
            | {"result": "success" if outcome == "OK" else "failure"}
        )
    if route.method != "GET":
        event = "admin.request" if outcome != Code.FORBIDDEN.name else "admin.forbidden"
        fields["action"] = describe_action(operation, call.params)
        fields["result"] = describe_outcome(outcome)
    elif view.audit is None:
        event = "admin.read"
    else:
        return
    log.info(
        event,
        principal=caller.name,
        peer=request.remote,
        method=request.method,
        path=route.path if call.params is None else request.path,
        operation=operation,
        outcome=outcome,
        **fields,
    )

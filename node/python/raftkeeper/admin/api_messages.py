"""Request parsing and JSON responses for the admin API.

Parsing is strict. Unknown fields are rejected, so that a misspelled `force` is not silently
ignored.
"""

import json
import re
from collections.abc import Awaitable, Callable, Mapping
from typing import Any

from aiohttp import web

from raftkeeper.admin.errors import AdminApiError, Code
from raftkeeper.server.logs import get_logger

log = get_logger(__name__)

TIMEOUT_MS = 10_000
"""Default timeout of an operation."""

TIMEOUT_MS_MAX = 600_000
"""Maximum timeout. It exceeds any reasonable leadership transfer or snapshot."""

_INTEGER = re.compile(r"[0-9]{1,19}")
"""Matches a decimal integer of at most 19 digits, which is enough for any non-negative 64-bit signed value."""

OPTIONAL = object()
"""Default value that marks a field as optional. An absent field is omitted from the result."""

Fields = Mapping[str, tuple[type, object]]
"""The type and default of each allowed field, by name. A default of None makes the field required."""

TIMEOUT_FIELD: Fields = {"timeout_ms": (int, TIMEOUT_MS)}


def bad_request(message: str, hint: str = "see docs/reference/admin-api.md") -> AdminApiError:
    """Return the error for a malformed request."""
    return AdminApiError(Code.BAD_REQUEST, message, hint)


async def read_body(request: web.Request, fields: Fields) -> dict[str, Any]:
    """Parse and validate a JSON body, and fill in defaults. An empty body is treated as `{}`."""
    try:
        text = await request.text()
        given = json.loads(text) if text.strip() else {}
    # ValueError covers invalid UTF-8 and invalid JSON, and RecursionError covers excessive nesting.
    except (ValueError, RecursionError) as error:
        raise bad_request(f"request body is not valid JSON: {error}") from error
    if not isinstance(given, dict):
        raise bad_request("request body must be a JSON object")
    return check_fields(given, fields)


def check_fields(given: Mapping[str, Any], fields: Fields) -> dict[str, Any]:
    """Validate the `given` request fields and fill in defaults.

    Raises:
        AdminApiError: A field is unknown, missing or of the wrong type, or `timeout_ms` is out of
            range.
    """
    unknown = sorted(set(given) - set(fields))
    if unknown:
        raise bad_request(
            f"unknown field {unknown[0]!r}", f"valid fields: {', '.join(fields) or 'none'}"
        )
    values: dict[str, Any] = {}
    for name, (kind, default) in fields.items():
        value = given.get(name, default)
        if value is OPTIONAL:
            continue
        if value is None:
            raise bad_request(f"required field {name!r} is missing")
        if type(value) is not kind:
            raise bad_request(f"{name!r} must be {_TYPE_NAMES[kind]}, not {value!r}")
        values[name] = value
    timeout_ms = values.get("timeout_ms", 1)
    if not 1 <= timeout_ms <= TIMEOUT_MS_MAX:
        raise bad_request(f"'timeout_ms' must be between 1 and {TIMEOUT_MS_MAX}")
    return values


_TYPE_NAMES = {int: "an integer", str: "a string", bool: "true or false"}


def config_index_of(request: web.Request) -> int:
    """Return the If-Config-Index header: the membership version that the caller has seen."""
    text = request.headers.get("If-Config-Index")
    if text is None:
        raise AdminApiError(
            Code.CONFIG_INDEX_REQUIRED,
            "membership changes require the If-Config-Index header",
            "set If-Config-Index to the config_index returned by /v1/members",
        )
    if not _INTEGER.fullmatch(text.strip()):
        raise bad_request(f"If-Config-Index must be an integer, not {text[:40]!r}")
    return int(text)


def member_id_of(request: web.Request) -> int:
    """Return the member ID from the request path."""
    text = request.match_info["id"]
    if not _INTEGER.fullmatch(text):
        raise bad_request(f"{text[:40]!r} is not a valid member ID")
    return int(text)


def is_set(request: web.Request, name: str) -> bool:
    """Return the value of a boolean query parameter such as `?force=1`."""
    text = request.query.get(name, "0").lower()
    if text not in {"0", "1", "true", "false"}:
        raise bad_request(f"{name} must be 0 or 1, not {text!r}")
    return text in {"1", "true"}


Handler = Callable[[web.Request], Awaitable[web.StreamResponse]]


def json_response(
    body: Mapping[str, Any], *, status: int = 200, headers: Mapping[str, str] | None = None
) -> web.Response:
    """Return an indented JSON response."""
    return web.Response(
        text=json.dumps(body, indent=2) + "\n",
        status=status,
        headers=headers,
        content_type="application/json",
    )


def error_response(error: AdminApiError) -> web.Response:
    """Return the HTTP response for a rejected request."""
    headers = {"WWW-Authenticate": "Bearer"} if error.code is Code.UNAUTHENTICATED else {}
    return json_response(error.as_json(), status=error.code.status, headers=headers)


@web.middleware
async def errors_as_json(request: web.Request, handler: Handler) -> web.StreamResponse:
    """Convert AdminApiError and routing errors to responses in the API's JSON error format."""
    try:
        return await handler(request)
    except AdminApiError as error:
        return error_response(error)
    except web.HTTPNotFound:
        return error_response(
            AdminApiError(
                Code.NOT_FOUND,
                f"unknown endpoint: {request.method} {request.path}",
                "see docs/reference/admin-api.md",
            )
        )
    except web.HTTPMethodNotAllowed as error:
        allowed = ", ".join(sorted(error.allowed_methods))
        return error_response(
            AdminApiError(
                Code.NOT_FOUND,
                f"unknown endpoint: {request.method} {request.path}",
                f"allowed methods for this path: {allowed}",
            )
        )
    except web.HTTPException:
        raise
    except Exception as error:
        log.critical("admin.internal_error", path=request.path, exc_info=error)
        raise

"""Builds a route's request model from an HTTP request, and enforces the model's types and constraints.

Parsing is strict: unknown fields are rejected, so that a misspelled `force` is not silently ignored.
"""

import json
import re
from collections.abc import Mapping
from dataclasses import MISSING, fields
from functools import cache
from typing import Any, get_type_hints

from aiohttp import web
from pydantic import ConfigDict, TypeAdapter, ValidationError

from raftkeeper.admin.api_messages import bad_request
from raftkeeper.protocol.admin_models.route import Route
from raftkeeper.server.logs.log_limiter import truncate

_INTEGER = re.compile(r"-?[0-9]{1,19}")
_BOOLEANS = {"0": False, "false": False, "1": True, "true": True}
_STRICT = ConfigDict(strict=True, str_min_length=0)
"""pydantic checks that a string is valid Unicode only if it has a constraint."""


async def parse_request[RequestT](route: Route[RequestT, Any], request: web.Request) -> RequestT:
    """Return the request's parameters as an instance of the route's request model.

    Raises:
        AdminApiError: A parameter is unknown, missing or invalid.
    """
    model: type = route.request
    parameters = {field.name.rstrip("_"): field for field in fields(model)}
    given: dict[str, Any] = {}
    if route.method != "GET":
        given = await _read_json(request)
        _reject_unknown(given, [n for n in parameters if route.location_of(n) == "body"], "field")
    in_query = [
        n for n in parameters if route.location_of(n) == "query" or n in route.also_in_query
    ]
    _reject_unknown(request.query, in_query, "query parameter")
    if len(set(request.query)) < len(request.query):
        raise bad_request("each query parameter may be given only once")
    texts, values = {**request.query, **request.match_info}, {}
    for name, field in parameters.items():
        adapter, kind = _validator_of(model, field.name)
        if name in texts:
            given[name] = _from_text(texts[name], kind)
        if name in given:
            try:
                values[field.name] = adapter.validate_python(given[name])
            except ValidationError as error:
                problem = error.errors()[0]["msg"].replace("Input should", "must")
                raise bad_request(f"{name!r} {problem}, not {_quote(given[name])}") from None
        elif field.default is MISSING:
            raise bad_request(f"required field {name!r} is missing")
    return route.request(**values)


def _from_text(text: str, kind: object) -> object:
    """Convert a path or query parameter to its type, if possible. pydantic would also accept `1_0`, `1.0` or `on`."""
    if kind in (int, int | None) and _INTEGER.fullmatch(text):
        return int(text)
    return _BOOLEANS.get(text.lower(), text) if kind in (bool, bool | None) else text


async def _read_json(request: web.Request) -> dict[str, Any]:
    """Parse the body as a JSON object. An empty body is treated as `{}`."""
    try:
        body = await request.read()
        given = json.loads(body) if body.strip() else {}
    except web.HTTPRequestEntityTooLarge as error:
        raise bad_request(f"request body exceeds {request.client_max_size} bytes") from error
    # ValueError covers invalid UTF-8 and invalid JSON, and RecursionError covers excessive nesting.
    except (ValueError, RecursionError) as error:
        raise bad_request(f"request body is not valid JSON: {error}") from error
    if not isinstance(given, dict):
        raise bad_request("request body must be a JSON object")
    return given


def _reject_unknown(given: Mapping[str, object], valid: list[str], what: str) -> None:
    if unknown := sorted(set(given) - set(valid)):
        raise bad_request(
            f"unknown {what} {_quote(unknown[0])}", f"valid {what}s: {', '.join(valid) or 'none'}"
        )


def _quote(value: object) -> str:
    if isinstance(value, list | dict):
        return "an array" if isinstance(value, list) else "an object"
    return truncate(repr(value), 80)


@cache
def _validator_of(model: type, field: str) -> tuple[TypeAdapter[Any], object]:
    """Return the validator of a request model's field, and the field's type without its constraints."""
    constrained = get_type_hints(model, include_extras=True)[field]
    return TypeAdapter(constrained, config=_STRICT), get_type_hints(model)[field]

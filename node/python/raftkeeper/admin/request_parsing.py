"""Builds a route's request model from an HTTP request, and enforces the model's types and constraints.

Parsing is strict: unknown fields are rejected, so that a misspelled `force` is not silently ignored.
"""

import json
import re
from collections.abc import Mapping
from dataclasses import MISSING, dataclass, fields
from functools import cache
from types import NoneType, UnionType
from typing import Annotated, Any, Literal, Union, get_args, get_origin, get_type_hints

from aiohttp import web

from raftkeeper.admin.api_messages import bad_request
from raftkeeper.protocol.admin_models.fields import Range, Text
from raftkeeper.protocol.admin_models.route import RequestT, Route
from raftkeeper.server.log_limiter import truncate

_INTEGER = re.compile(r"-?[0-9]{1,19}")
_BOOLEANS = {"0": False, "false": False, "1": True, "true": True}
_TYPE_NAMES = {int: "an integer", str: "a string", bool: "true or false"}
_SURROGATE = re.compile("[\ud800-\udfff]")


@dataclass(frozen=True, slots=True)
class _Parameter:
    """One field of a request model."""

    attribute: str
    kind: type
    required: bool
    nullable: bool
    choices: tuple[object, ...]
    constraint: Range | Text | None

    def from_text(self, text: str) -> object:
        """Convert the text of a path or query parameter to the parameter's type.

        Text that cannot be converted is returned unchanged, so that `problem_with` rejects it.
        """
        if self.kind is int and _INTEGER.fullmatch(text):
            return int(text)
        return _BOOLEANS.get(text.lower(), text) if self.kind is bool else text

    def problem_with(self, value: object) -> str:
        """Return the requirement that `value` violates, such as "between 1 and 64", or '' if the value is valid."""
        if value is None and self.nullable:
            return ""
        if type(value) is not self.kind:
            return _TYPE_NAMES[self.kind]
        if isinstance(value, str) and _SURROGATE.search(value):
            return "valid UTF-8"
        if self.choices and value not in self.choices:
            return f"one of {', '.join(map(str, self.choices))}"
        match self.constraint, value:
            case Range(minimum, maximum), int(number) if not minimum <= number <= maximum:
                return f"between {minimum} and {maximum}"
            case Text(length_max=length_max), str(text) if len(text) > length_max:
                return f"at most {length_max} characters long"
            case Text(pattern, expected), str(text) if not re.fullmatch(pattern, text):
                return expected
            case _:
                return ""


async def parse_request(route: Route[RequestT, Any], request: web.Request) -> RequestT:
    """Return the request's parameters as an instance of the route's request model.

    Raises:
        AdminApiError: A parameter is unknown, missing or invalid.
    """
    model: type = route.request
    parameters = _parameters_of(model)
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
    for name, text in (*request.query.items(), *request.match_info.items()):
        given[name] = parameters[name].from_text(text)
    for name, parameter in parameters.items():
        if name not in given:
            if parameter.required:
                raise bad_request(f"required field {name!r} is missing")
        elif expected := parameter.problem_with(given[name]):
            raise bad_request(f"{name!r} must be {expected}, not {_quote(given[name])}")
    return route.request(**{parameters[name].attribute: value for name, value in given.items()})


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
def _parameters_of(model: type) -> dict[str, _Parameter]:
    """Describe the fields of a request model, by their names in the API."""
    hints = get_type_hints(model, include_extras=True)
    parameters = {}
    for field in fields(model):
        kind, constraint = hints[field.name], None
        nullable = get_origin(kind) in {Union, UnionType}
        if nullable:
            (kind,) = (one for one in get_args(kind) if one is not NoneType)
        if get_origin(kind) is Annotated:
            kind, constraint = get_args(kind)
        choices = get_args(kind) if get_origin(kind) is Literal else ()
        parameters[field.name.rstrip("_")] = _Parameter(
            attribute=field.name,
            kind=type(choices[0]) if choices else kind,
            required=field.default is MISSING,
            nullable=nullable,
            choices=choices,
            constraint=constraint,
        )
    return parameters

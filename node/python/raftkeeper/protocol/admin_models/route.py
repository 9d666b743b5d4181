"""The description of one endpoint of the admin API."""

from dataclasses import dataclass
from enum import Enum
from typing import Literal


class Role(Enum):
    """The access level of a caller. An administrator can do everything that a reader can."""

    READER = "reader"
    ADMIN = "admin"


@dataclass(frozen=True, slots=True)
class Header:
    """A request header that an endpoint accepts."""

    name: str
    description: str
    pattern: str
    required: bool = False


@dataclass(frozen=True, slots=True)
class NoParameters:
    """A request without parameters."""


@dataclass(frozen=True, slots=True)
class Route[RequestT, ResponseT]:
    """An endpoint, with its request model, response model and required role."""

    method: Literal["GET", "POST", "PUT", "PATCH", "DELETE"]
    path: str
    request: type[RequestT]
    """A dataclass of all parameters. A trailing underscore is not part of a parameter's name."""
    response: type[ResponseT]
    """The model of the JSON response, or `bytes` for a download."""
    role: Role
    summary: str
    headers: tuple[Header, ...] = ()
    also_in_query: tuple[str, ...] = ()
    """Body fields that are also accepted as query parameters."""
    audited: bool = False
    """Whether requests are audited even though the method is GET, because the response reveals znodes."""

    def location_of(self, name: str) -> Literal["path", "query", "body"]:
        """Return the part of the HTTP request that carries a parameter."""
        if f"{{{name}}}" in self.path:
            return "path"
        return "query" if self.method == "GET" else "body"

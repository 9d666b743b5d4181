"""Client for the members' admin API.

The client does not retry requests. A caller that retries must reuse the operation ID. Pods are
addressed by IP, so their certificates are verified against the headless Service name and the
cluster's CA.
"""

import asyncio
import json
import socket
import ssl
from collections.abc import Mapping
from dataclasses import dataclass, field
from functools import lru_cache
from typing import Any

import aiohttp
import pydantic

from raftkeeper_operator.api.names import Names
from raftkeeper_operator.clients.keeper_models import Members, Response, Status

STATUS_DEADLINE_S = 2.0
"""Timeout for status requests, which members serve from memory."""
OPERATION_DEADLINE_S = 10.0
"""Server-side timeout for admin operations. When it expires, the member responds even if the outcome is unknown."""
GRACE_S = 2.0
"""Allowance for network latency on top of the operation timeout."""
RESPONSE_BYTES_MAX = 256 * 1024
"""Maximum response size, in case the endpoint is not a RaftKeeper node. Real responses are a few kilobytes."""
CONTEXTS_MAX = 256
"""Maximum number of cached TLS contexts, one per CA. Creating a context takes about a millisecond."""

UNREACHABLE = "UNREACHABLE"

JsonObject = dict[str, Any]


class KeeperError(Exception):
    """An admin API request failed. `code` is the member's error code, or UNREACHABLE."""

    def __init__(self, code: str, message: str, hint: str = "") -> None:
        super().__init__(message)
        self.code = code
        self.hint = hint


@dataclass(frozen=True, slots=True)
class KeeperAccess:
    """Credentials for the members of one cluster."""

    token: str = field(repr=False)
    tls: ssl.SSLContext | None = None
    """TLS context, or None for plain HTTP."""
    server_name: str = ""
    """Name to verify in the member's certificate."""
    names: Names | None = None
    """The cluster's names if it is one of several sites, whose members accept the same credentials."""


@dataclass(frozen=True, slots=True)
class Operation:
    """A request that changes the ensemble or one of its members."""

    method: str
    path: str
    body: JsonObject | None


@lru_cache(CONTEXTS_MAX)
def trust(ca_pem: str) -> ssl.SSLContext:
    """Return a TLS context that trusts the CA certificates in `ca_pem`."""
    context = ssl.create_default_context(cadata=ca_pem)
    # Strict verification, Python's default, rejects a CA certificate without a key usage extension.
    context.verify_flags &= ~ssl.VERIFY_X509_STRICT
    context.minimum_version = ssl.TLSVersion.TLSv1_2
    return context


def open_session() -> aiohttp.ClientSession:
    """Create an HTTP session for `KeeperClient`. The caller must close it."""
    # Each reconcile limits its own connections. With a shared limit, slow pods would make other clusters time out.
    connector = aiohttp.TCPConnector(limit=0)
    return aiohttp.ClientSession(connector=connector, auto_decompress=False)


class KeeperClient:
    """Admin API client, shared by all clusters.

    Each method takes the cluster's credentials and the `host:port` of a member's admin API, returns
    the decoded response, and raises `KeeperError` if the member rejects the request, cannot be reached,
    or omits a field that it must send.
    """

    def __init__(self, session: aiohttp.ClientSession) -> None:
        self._session = session

    async def status(self, access: KeeperAccess, endpoint: str) -> Status:
        """Return the member's local status, which is available without quorum."""
        return await self._get(access, endpoint, "/v1/status", Status)

    async def resolve(self, host: str) -> list[str]:
        """Return the IP addresses of a host name."""
        lookup = asyncio.get_running_loop().getaddrinfo(host, None, type=socket.SOCK_STREAM)
        try:
            return sorted({str(found[4][0]) for found in await asyncio.wait_for(lookup, GRACE_S)})
        except (OSError, TimeoutError) as error:
            why = str(error) or f"no response within {GRACE_S:g}s"
            raise KeeperError(UNREACHABLE, f"cannot resolve {host}: {why}") from error

    async def members(self, access: KeeperAccess, endpoint: str) -> Members:
        """Return the membership from the leader, after it has confirmed its leadership."""
        return await self._get(access, endpoint, "/v1/members?linearizable=1", Members)

    async def operate(
        self,
        access: KeeperAccess,
        endpoint: str,
        operation: Operation,
        operation_id: str = "",
        config_index: int = 0,
    ) -> JsonObject:
        """Run an operation. If given, `operation_id` is its idempotency key, and `config_index` its precondition."""
        body = operation.body
        headers = {}
        if operation_id:
            headers["Op-Id"] = operation_id
        if config_index:
            headers["If-Config-Index"] = str(config_index)
        if body is not None:
            body = {**body, "timeout_ms": round(OPERATION_DEADLINE_S * 1000)}
        return await self._request(
            access,
            endpoint,
            operation.method,
            operation.path,
            deadline_s=OPERATION_DEADLINE_S + GRACE_S,
            body=body,
            headers=headers,
        )

    async def _get[Model: Response](
        self, access: KeeperAccess, endpoint: str, path: str, model: type[Model]
    ) -> Model:
        body = await self._request(access, endpoint, "GET", path, deadline_s=STATUS_DEADLINE_S)
        try:
            return model.model_validate(body)
        except pydantic.ValidationError as error:
            first = error.errors()[0]
            where = ".".join(map(str, first["loc"]))
            why = f"cannot use the response of {path}: {where}: {first['msg']}"
            raise KeeperError(UNREACHABLE, f"{endpoint}: {why}") from error

    async def _request(
        self,
        access: KeeperAccess,
        endpoint: str,
        method: str,
        path: str,
        *,
        deadline_s: float,
        body: JsonObject | None = None,
        headers: Mapping[str, str] | None = None,
    ) -> JsonObject:
        scheme = "http" if access.tls is None else "https"
        try:
            async with self._session.request(
                method,
                f"{scheme}://{endpoint}{path}",
                json=body,
                headers={"Authorization": f"Bearer {access.token}", **(headers or {})},
                ssl=access.tls if access.tls is not None else True,
                server_hostname=access.server_name or None,
                timeout=aiohttp.ClientTimeout(total=deadline_s),
                allow_redirects=False,
            ) as response:
                text = await _read_bounded(response)
                status = response.status
        except (aiohttp.ClientError, OSError, TimeoutError) as error:
            why = str(error) or f"no response within {deadline_s:g}s"
            raise KeeperError(UNREACHABLE, f"{endpoint}: {why}") from error
        return _parse_response(endpoint, status, text)


async def _read_bounded(response: aiohttp.ClientResponse) -> bytes:
    """Read the response body, truncating an oversized one so that it fails to parse."""
    text = b""
    while len(text) < RESPONSE_BYTES_MAX and (chunk := await response.content.readany()):
        text += chunk
    return text


def _parse_response(endpoint: str, status: int, text: bytes) -> JsonObject:
    try:
        body = json.loads(text)
    except ValueError, RecursionError:
        body = None
    if not isinstance(body, dict):
        raise KeeperError(
            UNREACHABLE,
            f"{endpoint}: the response is not from a RaftKeeper admin API (HTTP status {status})",
        )
    if status < 300:
        return body
    error = body.get("error")
    fields = error if isinstance(error, dict) else {}
    code = str(fields.get("code", UNREACHABLE))
    message = str(fields.get("message", f"HTTP status {status}"))
    raise KeeperError(code, f"{endpoint}: {message}", str(fields.get("hint", "")))

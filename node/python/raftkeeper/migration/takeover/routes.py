"""Verifies that the switch has directed the clients' addresses to the target (docs/design/migration.md#the-switch).

A probe opens a session without credentials, so it reveals none to a server that is not the target. A held ensemble
numbers its sessions consecutively, from a start that depends on a millisecond before the hold. A session is therefore
the target's if its ID lies between those of two sessions that were opened on the target before and after it.

Invariants:

- A route passes only on this positive evidence. A refusal, silence or an error is a failure.
- A probe leaves no session on ZooKeeper, because the takeover would import it and wait for its client.
- The switch is all or nothing. If some of the servers' own addresses lead to the target, the switch evidently works on
  those addresses, and the clients of the remaining ones would be stranded.
"""

import asyncio
import ssl
from collections.abc import Awaitable, Callable, Mapping, Sequence
from dataclasses import dataclass, replace
from typing import Any, Final, NamedTuple, Self

from raftkeeper.client.errors import ClientError
from raftkeeper.client.session import CONNECT_S, Server, connected
from raftkeeper.migration.supervision.server_status import (
    PROBE_S,
    anonymous_context,
    zookeeper_modes,
)

SESSIONS_PER_ROUTE: Final = 3
"""A load balancer that was switched only in part leads some connections to the target."""
AGAIN_S: Final = 0.1
"""The pause between rounds of probes. A Service or a load balancer applies a change after its command has returned."""


class ClientRoute(NamedTuple):
    """An address to which clients connect."""

    address: str
    is_tls: bool = False

    def __str__(self) -> str:
        return f"{self.address} (TLS)" if self.is_tls else self.address


Failures = Mapping[ClientRoute, str]
"""For each route that does not lead to the target, the reason."""


@dataclass(frozen=True, slots=True)
class ClientRoutes:
    """The addresses that a switch is expected to redirect."""

    named: Sequence[ClientRoute] = ()
    """Those of a load balancer or a Service. Each must lead to the target."""
    servers: Sequence[ClientRoute] = ()
    """The source servers' own. Each must lead to the target, unless none does and there are `named` ones."""

    @property
    def all(self) -> list[ClientRoute]:
        """Every route, without duplicates."""
        return list(dict.fromkeys([*self.named, *self.servers]))

    def required(self, failures: Failures) -> list[ClientRoute]:
        """Return the routes that must lead to the target, given the result of probing `all`."""
        no_server_is_switched = all(route in failures for route in self.servers)
        if self.named and no_server_is_switched:
            # The switch works on the named addresses alone, so the servers' own are expected to stay as they are.
            return list(self.named)
        return self.all

    def problem(self, failures: Failures) -> str:
        """Return why clients would be stranded, or ''."""
        required = self.required(failures)
        broken = [f"{route}: {failures[route]}" for route in required if route in failures]
        if not broken:
            return ""
        text = f"after the switch, these addresses do not lead to the target: {'; '.join(broken)}"
        if not self.named and len(broken) == len(required):
            # Nothing that was probed has changed, so the switch probably works on an address that we were not given.
            return f"{text}. If clients use other addresses, such as a load balancer's, pass those to --route"
        return f"{text}. Correct the switch, or accept `route` if no client uses them or they are closed to this host"


Probe = Callable[[Sequence[ClientRoute]], Awaitable[Failures]]


async def await_routes(routes: ClientRoutes, probe: Probe, timeout_s: float) -> Failures:
    """Probe until `routes` have no problem or `timeout_s` has passed, and return the failures of the last round."""
    now = asyncio.get_running_loop().time
    deadline = now() + timeout_s
    while True:
        failures = await probe(routes.all)
        if not routes.problem(failures) or now() >= deadline:
            return failures
        await asyncio.sleep(AGAIN_S)


async def probe_routes(
    target: Server, contexts: Sequence[ssl.SSLContext], routes: Sequence[ClientRoute]
) -> Failures:
    """Return the routes that do not lead to the held `target`.

    Args:
        target: The target's own addresses.
        contexts: TLS settings with a client certificate that the target may accept.
        routes: The addresses to probe.

    Raises:
        ClientError: The target itself is unreachable.
    """
    # These two sessions enclose those of the probes.
    first = await _open_session(target, CONNECT_S)
    results = await asyncio.gather(*(_probe(route, contexts) for route in routes))
    last = await _open_session(target, CONNECT_S)
    failures = {}
    for route, result in zip(routes, results, strict=True):
        if isinstance(result, str):  # no session could be opened
            failures[route] = result
        elif not all(first < session < last for session in result):
            failures[route] = "another ensemble answers"
    return failures


async def _probe(route: ClientRoute, contexts: Sequence[ssl.SSLContext]) -> list[int] | str:
    """Return the IDs of sessions that were opened through `route`, or why there are none."""
    try:
        return await _try_each_context(route, contexts)
    except TimeoutError:
        # Another certificate would not end the silence, and each wait counts against the clients' sessions.
        return f"no response within {PROBE_S:g} s"


async def _try_each_context(
    route: ClientRoute, contexts: Sequence[ssl.SSLContext]
) -> list[int] | str:
    """Open sessions with the first TLS settings that the route accepts, or return why the first ones failed."""
    if not route.is_tls:
        return await _open_sessions(Server(route.address))
    reasons = []
    for context in (*contexts, anonymous_context()):
        # The certificate need not name the route, such as a Service's IP address. The session's ID names the server.
        result = await _open_sessions(Server(route.address, tls=_AnyHostContext.like(context)))
        if not isinstance(result, str):
            return result
        reasons.append(result)
    return reasons[0]


async def _open_sessions(server: Server) -> list[int] | str:
    """Return the IDs of SESSIONS_PER_ROUTE new sessions, or why one could not be opened."""
    # A session on a ZooKeeper that requires a login could not be closed, and would be awaited after the release.
    async with asyncio.timeout(PROBE_S):
        modes = await zookeeper_modes(server)
    if any(mode != "other" for mode in modes.values()):
        return "ZooKeeper still answers"
    sessions = []
    for _ in range(SESSIONS_PER_ROUTE):
        try:
            async with asyncio.timeout(PROBE_S):
                sessions.append(await _open_session(server, 0))
        except ClientError as error:
            return str(error).removeprefix(f"cannot reach {server.addresses}: ")
    return sessions


async def _open_session(server: Server, timeout_s: float) -> int:
    """Open and close a session without credentials, and return its ID."""
    anonymous = replace(server, identities=(), passes_hold=True)
    async with connected(anonymous, timeout_s) as session:
        return session.granted.session


class _AnyHostContext(ssl.SSLContext):
    """Uses the CA and the client certificate of another context, which cannot be copied, but checks no host name."""

    _original: ssl.SSLContext

    @classmethod
    def like(cls, original: ssl.SSLContext) -> Self:
        context = cls(ssl.PROTOCOL_TLS_CLIENT)
        context._original = original
        return context

    def wrap_bio(self, *arguments: Any, **options: Any) -> ssl.SSLObject:
        # A connection reads the flag only when it is created. During a cutover, only the event loop's thread uses
        # the original, so no other connection can see the change.
        original = self._original
        checks_host_name = original.check_hostname
        original.check_hostname = False
        try:
            return original.wrap_bio(*arguments, **options)
        finally:
            original.check_hostname = checks_host_name

"""The ZooKeeper ensemble that is taken over."""

import asyncio
import math
import re
import socket
import ssl
from collections.abc import AsyncIterator, Callable, Sequence
from contextlib import asynccontextmanager, suppress
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Final

from raftkeeper.client.dial import open_socket
from raftkeeper.client.errors import ClientError, ConnectionLost
from raftkeeper.client.session import CONNECT_S, RETRY_S, CannotReach, Server, describe_failure
from raftkeeper.migration.config.java_properties import parse_properties, read_properties
from raftkeeper.migration.config.members import Member
from raftkeeper.migration.config.translation import SettingReader, Translation
from raftkeeper.migration.config.zookeeper_members import parse_server_lines, read_members
from raftkeeper.migration.supervision.client_settings import SourceSettings
from raftkeeper.migration.supervision.server_status import PROBE_S, ask_server, zookeeper_modes
from raftkeeper.migration.takeover.control import SourceControl
from raftkeeper.migration.takeover.election_ports import ElectionPorts
from raftkeeper.migration.takeover.link import LeaderLink
from raftkeeper.migration.takeover.quorum_protocol import QuorumObserver
from raftkeeper.migration.takeover.routes import ClientRoute
from raftkeeper.migration.takeover.shadow import Shadow
from raftkeeper.protocol.addresses import format_address, host_of, is_wildcard
from raftkeeper.server.settings.sources import ConfigError

VOTERS_MIN: Final = 3
"""With fewer voters, none can be stopped while the source serves."""
CONTROL_S: Final = 30.0
"""The time limit for a stop, start or switch, unless writes are paused."""
RESTORE_S: Final = 180.0
"""How long the source may take to serve again. A server loads its snapshot first."""
START_AGAIN_S: Final = 10.0
"""The interval at which the start is repeated, because a stop command that timed out may still take effect."""
WATCH_S: Final = 15.0
"""How long to watch a stopped or restored server by default. A supervisor restarts ZooKeeper within seconds."""


def read_source_config(file: Path) -> list[Member]:
    """Return the members in a zoo.cfg. Raise ClientError if the fence cannot work with them."""
    try:
        settings = read_properties(file)
        if dynamic := settings.pop("dynamicConfigFile", ""):
            settings |= read_properties(file.parent / dynamic)
        members = _parse_majority(str(file), settings)
    except OSError as error:
        raise ClientError(f"cannot read {error.filename}: {error.strerror}") from error
    except ConfigError as error:
        raise ClientError(str(error)) from error
    for member in members:
        if is_wildcard(member.host):
            raise ClientError(
                f"{file}: server.{member.number} has the wildcard address {member.host}. Put its"
                " host name in a copy of the file"
            )
    return members


def _parse_majority(origin: str, settings: dict[str, str]) -> list[Member]:
    lines = read_members(SettingReader(origin, settings), Translation(origin), Path())
    advice = "Use a file conversion, or a znode copy (--znode-copy)"
    for name in settings:
        if name.startswith(("group.", "weight.", "oraclePath")):
            raise ClientError(
                f"{origin} sets {name}, but a cutover needs majority quorums. {advice}"
            )
    if (voters := sum(line.member.votes for line in lines)) < VOTERS_MIN:
        raise ClientError(
            f"{origin} lists {voters} voters, expected {VOTERS_MIN} or more. {advice}"
        )
    return [line.member for line in lines]


@asynccontextmanager
async def within(timeout_s: float, step: str) -> AsyncIterator[None]:
    """Limit the time of a step, and name the step in its ClientError."""
    try:
        async with asyncio.timeout(timeout_s):
            yield
    except TimeoutError:
        raise ClientError(f"{step} took more than {timeout_s:g} s") from None
    except (OSError, ConnectionLost) as error:
        raise ClientError(f"{step} failed: {describe_failure(error)}") from error


@dataclass(frozen=True, slots=True)
class ZooKeeperEnsemble:
    """The source's servers, and the means to reach and control them."""

    clients: Server
    """The client address of every voter."""
    members: Sequence[Member]
    control: SourceControl
    tls: ssl.SSLContext | None = None
    """The TLS settings for the quorum port."""
    credential: str = ""
    """`user:password` for DIGEST-MD5 on the quorum port."""
    watch_s: float = WATCH_S
    election_ports: ElectionPorts | None = None
    """Verifies each stop, unless `control` does that itself or the user trusts it."""

    @property
    def voters(self) -> list[Member]:
        return [member for member in self.members if member.votes]

    async def stop(self, members: Sequence[Member]) -> None:
        """Stop servers, and raise ClientError unless they are known to be dead."""
        await self.control.stop(members)
        if self.election_ports is not None:
            await self.election_ports.check_closed(members)

    async def dial(self, member: Member) -> socket.socket:
        """Connect to a member's quorum port, on which only a leader listens."""
        return await open_socket(member.host, member.port)

    async def modes(self) -> dict[str, str]:
        """Return the `zookeeper_modes` of the voters."""
        return await zookeeper_modes(self.clients)

    async def count_znodes(self) -> int:
        """Return the lowest number of znodes that a server reports, or 0 if none does."""
        responses = await asyncio.gather(
            *(ask_server(self.clients, one, "srvr") for one in self.clients.endpoints())
        )
        counts = re.findall(r"^Node count: ([0-9]{1,19})$", "\n".join(responses), re.MULTILINE)
        return min(map(int, counts), default=0)

    async def running(self) -> set[str]:
        """Return the client addresses at which a server runs, even if it is not serving."""
        endpoints = self.clients.endpoints()
        results = await asyncio.gather(*map(self._runs_at, endpoints))
        return {
            format_address(*endpoint)
            for endpoint, runs in zip(endpoints, results, strict=True)
            if runs
        }

    async def _runs_at(self, endpoint: tuple[str, int]) -> bool:
        if await ask_server(self.clients, endpoint, "srvr", PROBE_S):
            return True
        # While a server loads its snapshot, its port is open but silent. A proxy without a server hangs up.
        with suppress(OSError), await asyncio.wait_for(open_socket(*endpoint), PROBE_S) as sock:
            try:
                await asyncio.wait_for(asyncio.get_running_loop().sock_recv(sock, 1), PROBE_S)
            except TimeoutError:
                return True
        return False

    async def count_connections(self, membership: str, stopped: int = 0) -> float:
        """Return the number of connected clients, or infinity unless all but `stopped` servers report it."""
        servers = await self._with_observers(membership)
        asked = (ask_server(servers, one, "srvr", PROBE_S) for one in set(servers.endpoints()))
        responses = await asyncio.gather(*asked)
        found = re.findall(r"(?m)^Connections: (\d+)", "\n".join(responses))
        if len(found) < len(self.members) - stopped:
            # A partial sum would excuse the clients of the silent servers.
            return math.inf
        # Each server also counts the connection that asks.
        return sum(int(one) - 1 for one in found)

    async def check_observers(self, membership: str) -> None:
        """Raise ClientError unless every observer serves. One whose stop fails would abort the fence's last step."""
        observers = {one.number for one in self.members if not one.votes}
        actual = {
            one.member.number for one in parse_server_lines(membership) if not one.member.votes
        }
        if unknown := sorted(actual - observers):
            raise ClientError(f"--source-config lacks the source's observers {unknown}")
        for number, address in (await self._unlisted_observers(membership)).items():
            modes = await zookeeper_modes(replace(self.clients, addresses=address))
            if "observer" not in modes.values():
                raise ClientError(
                    f"the observer server.{number} does not serve at {address}. Start it, or list every observer"
                    " in SOURCE"
                )

    async def _unlisted_observers(self, membership: str) -> dict[int, str]:
        """Return the presumed client address of each observer by its ID, unless `clients` lists them all."""
        observers = [member for member in self.members if not member.votes]
        if not observers:
            return {}
        listed_modes = list((await self.modes()).values())
        if listed_modes.count("observer") >= len(observers):
            return {}
        published = {
            line.member.number: line.tls_address if self.clients.tls else line.client_address
            for line in parse_server_lines(membership)
        }
        port = self.clients.endpoints()[0][1]
        return {
            member.number: published.get(member.number) or format_address(member.host, port)
            for member in observers
        }

    async def _with_observers(self, membership: str) -> Server:
        observers = (await self._unlisted_observers(membership)).values()
        return replace(self.clients, addresses=",".join([self.clients.addresses, *observers]))

    async def client_routes(self, membership: str, settings: SourceSettings) -> list[ClientRoute]:
        """Return each server's client addresses: those listed, those published, and its other kind of port."""
        is_tls = self.clients.tls is not None
        servers = await self._with_observers(membership)
        routes = [
            ClientRoute(format_address(*endpoint), is_tls) for endpoint in servers.endpoints()
        ]
        lines = parse_server_lines(membership)
        plain = [line.client_address for line in lines if line.client_port]
        secure = [line.tls_address for line in lines if line.tls_port]
        if other_port := settings.other_port(is_tls=is_tls):
            # The settings are those of one server. Another that publishes its own port may differ.
            known_hosts = {host_of(address) for address in (plain if is_tls else secure)}
            for host, _ in servers.endpoints():
                if host not in known_hosts:
                    routes.append(ClientRoute(format_address(host, other_port), not is_tls))
        # Curator replaces its connection string with the published addresses.
        routes += [ClientRoute(address) for address in plain]
        routes += [ClientRoute(address, is_tls=True) for address in secure]
        return list(dict.fromkeys(routes))

    async def observe(
        self, shadow: Shadow | None, new_shadow: Callable[[int], Shadow], timeout_s: float
    ) -> LeaderLink[QuorumObserver]:
        """Find the leader, and return a link that has brought `shadow`, or a new one, up to date.

        Raises:
            CannotReach: No attempt that began within `timeout_s` succeeded.
            ClientError: The credentials, the members or the leader's data are wrong.
        """
        loop = asyncio.get_running_loop()
        deadline, reasons = loop.time() + timeout_s, {}
        while loop.time() <= deadline:
            for member in self.voters:
                link = LeaderLink(member, QuorumObserver(shadow, new_shadow, self.credential))
                try:
                    await self._attach(link)
                except (OSError, ConnectionLost) as error:
                    reasons[member] = f"{member.address}: {describe_failure(error)}"
                    if link.role.epoch:  # until UPTODATE, the state is fuzzy and may not commit
                        shadow = None
                    link.role.shadow = None  # the link is cyclic garbage, and a tree is large
                else:
                    return link
            await asyncio.sleep(RETRY_S)
        advice = "If its quorum port requires TLS or SASL, pass --quorum-ca or --quorum-auth"
        if self.tls is not None:
            advice = (
                "ZooKeeper must trust --quorum-certificate, which must name this host's IP address or host name."
                " If it also requires SASL, pass --quorum-auth"
            )
        raise CannotReach(
            f"cannot follow the source's leader ({'; '.join(reasons.values())}). {advice}. If the port is closed,"
            " use --znode-copy"
        )

    async def _attach(self, link: LeaderLink[QuorumObserver]) -> None:
        try:
            async with asyncio.timeout(CONNECT_S):
                await link.open(await self.dial(link.leader), self.tls)
            await link.synchronized()
            if link.role.membership:
                listed = _parse_majority("the leader", parse_properties(link.role.membership))
                actual = [member.number for member in listed if member.votes]
                if actual != (expected := [member.number for member in self.voters]):
                    raise ClientError(
                        f"the source's voters are {actual}, but --source-config lists {expected}"
                    )
        except BaseException:
            link.close()
            raise

    async def check_serving(self) -> None:
        """Raise ClientError unless every voter serves. Otherwise, the first step of the fence could end the quorum."""
        modes = await self.modes()
        serving = [address for address, mode in modes.items() if mode in ("leader", "follower")]
        if len(serving) != len(self.voters) or list(modes.values()).count("leader") != 1:
            listed = {format_address(*one): "not serving" for one in self.clients.endpoints()}
            found = ", ".join(f"{address} ({mode})" for address, mode in (listed | modes).items())
            raise ClientError(
                f"expected a ZooKeeper leader and {len(self.voters) - 1} followers, but found {found}."
                " List the client address of every voter, and start those that are down"
            )

    async def restore(self) -> None:
        """Direct clients to the source, start its servers, and wait until every voter serves, or raise ClientError."""
        try:
            async with within(CONTROL_S, "switching the clients to the source"):
                await self.control.switch("source")
        except ClientError:
            await self._start_all()
            raise
        await self._start_all()

    async def keep_serving(self) -> None:
        """Watch a restored source, and start a voter again if a queued stop takes effect, or raise ClientError."""
        for _ in range(math.ceil(self.watch_s / RETRY_S)):
            await asyncio.sleep(RETRY_S)
            try:
                await self.check_serving()
            except ClientError:
                await self._start_all()

    async def _start_all(self) -> None:
        loop = asyncio.get_running_loop()
        deadline = loop.time() + RESTORE_S
        while True:
            async with within(CONTROL_S, "starting the source's servers"):
                await self.control.start(self.members)
            again = loop.time() + START_AGAIN_S
            while loop.time() < again:
                with suppress(ClientError):
                    return await self.check_serving()
                await asyncio.sleep(RETRY_S)
            if loop.time() > deadline:
                return await self.check_serving()

    async def check_stopped(self, duration_s: float) -> None:
        """Raise ClientError if a source server serves clients within `duration_s`. Use it after the release."""
        loop = asyncio.get_running_loop()
        deadline = loop.time() + duration_s
        while True:
            # After the switch, the source's addresses may lead to the target, whose mode is `other`.
            modes = await self.modes()
            back = [address for address, mode in modes.items() if mode != "other"]
            if back:
                break
            if loop.time() >= deadline:
                return
            await asyncio.sleep(RETRY_S)
        raise ClientError(
            f"the migration is complete, but ZooKeeper serves again at {', '.join(back)}. Clients that reach it"
            " share no data or locks with the others. Stop and disable it now"
        )

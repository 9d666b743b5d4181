"""Implements ZooKeeper's reconfig request with the admin API's membership changes.

    server.<id>=<host>:<port>[:<port>][:<role>][;<client>[;<tls>]]     ZooKeeper
    server.<id>=<host>:<port>[;learner|participant][;<priority>]       ClickHouse Keeper

Only the first peer port is used. The client address is published unless the member already has one.
The TLS address of ZooKeeper 3.10 is ignored, because a member configures its own TLS port.
A request lists either the joining and leaving servers, or the complete new membership.

Member IDs are assigned in sequence, so a joining server must use the next free ID (see `/zookeeper/config`). It
must already be running, with an empty data directory.

Only the leader executes reconfig requests. The timeout is short, because the client's pings are blocked until the
request completes.

Safety:

1. Nothing changes until every new address has identified itself as the named server. Wrong
   addresses could partition the ensemble.
2. Joining servers are first added as learners, which do not count toward a quorum. If the leader
   fails at this point, the old voters elect another, and a retry resumes the request.
3. Once the new participants have caught up and a majority of the new voters is reachable, one joint
   change assigns all roles (see `raft/membership_change.py`). If the leader fails at this point,
   the next leader completes the change.
"""

import asyncio
import re
import struct
from collections.abc import Awaitable, Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass
from typing import Any

from raftkeeper.admin.errors import AdminApiError, Code
from raftkeeper.admin.membership_changes import MembershipChanges, NewMember, check_address
from raftkeeper.admin.node_access import NodeAccess, Views
from raftkeeper.protocol.addresses import PORT_MAX, format_address, is_address
from raftkeeper.protocol.wire import BAD_ARGUMENTS, BAD_VERSION, OK, SYSTEM_ERROR, take_whole_buffer
from raftkeeper.raft import NO_MEMBER
from raftkeeper.server.ensemble.reconfig_requests import RECONFIG_IN_PROGRESS
from raftkeeper.server.ensemble.views import MemberStatus
from raftkeeper.server.lifecycle.view import NodeView
from raftkeeper.server.logs.logger import get_logger

log = get_logger(__name__)

LEARNER_ROLES = frozenset(("observer", "learner"))
ROLES = LEARNER_ROLES | {"participant"}

_SERVER = re.compile(
    r"server\.(\d{1,9})=(\[[0-9a-fA-F:.]+\]|[^:;\[\]]+):(\d{1,5})((?::[^:;]*)*)((?:;[^;]*)*)"
)
_WILDCARD_HOSTS = ("", "0.0.0.0", "[::]", "[0:0:0:0:0:0:0:0]")
_NUMBER = re.compile(r"[0-9]{1,19}")


class ReconfigError(ValueError):
    """A reconfig request is malformed or unsupported."""


@dataclass(frozen=True, slots=True)
class Joining:
    """A server to add, or an existing member to update."""

    id: int
    address: str
    is_learner: bool
    priority: int | None = None
    """The leader priority, or None if the request specifies none. ZooKeeper's syntax has no priority."""
    client_address: str = ""


@dataclass(frozen=True, slots=True)
class Reconfig:
    """A parsed reconfig request."""

    joining: tuple[Joining, ...]
    leaving: frozenset[int] | None
    """The members to remove, or None if `joining` is the complete new membership."""
    version: int
    """The expected config version, or -1 to match any version."""


def parse_request(body: bytes) -> Reconfig:
    """Parse the body of a reconfig request (opcode 16). Raise ReconfigError if it is invalid."""
    try:
        joining, at = _string(body, 0)
        leaving, at = _string(body, at)
        members, at = _string(body, at)
        (version,) = struct.unpack_from(">q", body, at)
    except (struct.error, ValueError) as error:
        raise ReconfigError("the reconfig request is truncated or is not valid UTF-8") from error
    if members:
        # The Java client sends the member list in configuration file format, with one server per line and a
        # `version=` line. Treat newlines as commas, and skip the version line.
        lines = _split(members.replace("\n", ","))
        return Reconfig(
            _parse_servers(x for x in lines if not x.startswith("version=")), None, version
        )
    return Reconfig(
        _parse_servers(_split(joining)), frozenset(map(_member_id, _split(leaving))), version
    )


def _parse_servers(texts: Iterable[str]) -> tuple[Joining, ...]:
    """Parse servers and sort them by ID. As in ZooKeeper, the last duplicate wins."""
    servers = {server.id: server for server in map(parse_server, texts)}
    return tuple(servers[number] for number in sorted(servers))


def parse_server(text: str) -> Joining:
    """Parse one `server.N=…` specification. Raise ReconfigError if it is invalid."""
    match = _SERVER.fullmatch(text)
    if match is None or not 1 <= int(match[3]) <= PORT_MAX:
        raise ReconfigError(f"invalid server {text!r}: expected server.<id>=<host>:<port>…")
    colons = [part for part in match[4].split(":") if part]
    semicolons = [part for part in match[5].split(";") if part]
    words = [part.lower() for part in (*colons, *semicolons)]
    roles = [word for word in words if word in ROLES]
    unknown = [word for word in colons if word.lower() not in ROLES and not word.isdecimal()]
    if len(roles) > 1 or unknown:
        raise ReconfigError(f"invalid server {text!r}: the role must be participant or observer")
    priority = None
    if roles and semicolons and semicolons[0].lower() in ROLES and len(semicolons) > 1:
        if not _NUMBER.fullmatch(semicolons[1]):
            raise ReconfigError(f"invalid server {text!r}: the priority must be an integer")
        priority = int(semicolons[1])
    is_learner = bool(roles) and roles[0] in LEARNER_ROLES
    client = ""
    # A member publishes one address, to which Curator would send both its TLS and its plaintext clients.
    has_tls_port = match[5].startswith(";;") or len(semicolons) > 1
    if colons and semicolons and not has_tls_port and semicolons[0].lower() not in ROLES:
        host, _, port = semicolons[0].rpartition(":")
        client = f"{match[2] if host in _WILDCARD_HOSTS else host}:{port}"
        if not is_address(client):
            raise ReconfigError(f"invalid server {text!r}: the client address must be [host:]port")
    address = format_address(match[2], int(match[3]))
    return Joining(int(match[1]), address, is_learner, priority, client)


def _string(body: bytes, at: int) -> tuple[str, int]:
    data, end = take_whole_buffer(body, at)
    return data.decode(), end


def _split(text: str) -> list[str]:
    return [part.strip() for part in text.split(",") if part.strip()]


def _member_id(text: str) -> int:
    name = text.removeprefix("server.")
    if not _NUMBER.fullmatch(name):
        raise ReconfigError(f"{text!r} is not a valid member ID")
    return int(name)


TIMEOUT_S = 2.5
"""The time limit for a reconfig request.

A client disconnects after two thirds of its session timeout without a response. The request must time out before
that, even with the default minimum session timeout.
"""

CATCH_UP_POLL_S = 0.05
"""Polling interval while a learner catches up. Polling is needed because replication progress raises no event."""

NEW_CONFIG_NO_QUORUM = -13

_CODES = {
    Code.CONFIG_INDEX_STALE: BAD_VERSION,
    Code.CHANGE_IN_PROGRESS: RECONFIG_IN_PROGRESS,
    Code.OUTCOME_UNKNOWN: RECONFIG_IN_PROGRESS,
    Code.NOT_LEADER: RECONFIG_IN_PROGRESS,
    Code.NO_LEADER: RECONFIG_IN_PROGRESS,
    Code.NOT_CAUGHT_UP: NEW_CONFIG_NO_QUORUM,
    Code.QUORUM_AT_RISK: NEW_CONFIG_NO_QUORUM,
    Code.MEMBER_UNREACHABLE: NEW_CONFIG_NO_QUORUM,
    Code.UNKNOWN_MEMBER: BAD_ARGUMENTS,
    Code.WRONG_ROLE: BAD_ARGUMENTS,
    Code.LAST_VOTER: BAD_ARGUMENTS,
    Code.FEATURE_LEVEL_TOO_LOW: BAD_ARGUMENTS,
    Code.MEMBER_TOO_SMALL: BAD_ARGUMENTS,
    Code.BAD_REQUEST: BAD_ARGUMENTS,
}
"""The ZooKeeper error code for each admin API error code. Errors that are not listed map to SYSTEM_ERROR."""

Sleep = Callable[[float], Awaitable[None]]


class ReconfigCommand:
    """Executes reconfig requests on the leader."""

    def __init__(
        self,
        views: Views,
        changes: MembershipChanges,
        cluster_id: bytes,
        sleep: Sleep = asyncio.sleep,
    ) -> None:
        self._views = views
        self._changes = changes
        self._cluster_id = cluster_id
        self._sleep = sleep

    async def run(self, body: bytes) -> int:
        """Execute the request in `body` and return its ZooKeeper error code, 0 on success."""
        try:
            request = parse_request(body)
            async with asyncio.timeout(TIMEOUT_S):
                await self._execute(request)
        except ReconfigError as error:
            return self._reject(BAD_ARGUMENTS, str(error))
        except AdminApiError as error:
            return self._reject(_CODES.get(error.code, SYSTEM_ERROR), f"{error}; {error.hint}")
        except TimeoutError:
            return self._reject(RECONFIG_IN_PROGRESS, f"reconfig timed out after {TIMEOUT_S} s")
        log.info("reconfig.done", config_index=self._views.status().config_index)
        return OK

    @staticmethod
    def _reject(code: int, reason: str) -> int:
        log.warning("reconfig.rejected", code=code, reason=reason)
        return code

    async def _execute(self, request: Reconfig) -> None:
        """Add new members as learners, wait for them to catch up, then assign all roles atomically."""
        index = self._views.status().config_index
        if request.version not in {-1, index}:
            raise AdminApiError(
                Code.CONFIG_INDEX_STALE,
                f"config version mismatch: the request has {request.version:x}, but the current version is {index:x}",
                "read the config again and retry",
            )
        known = {member.id: member for member in self._views.members()}
        is_learner = {
            member.id: member.role == "learner"
            for member in known.values()
            if request.leaving is not None and member.id not in request.leaving
        }
        is_learner |= {server.id: server.is_learner for server in request.joining}
        voters = {member for member in is_learner if not is_learner[member]}
        if not voters:
            raise ReconfigError("the request would remove all participants")
        await self._check_joining(request.joining, known)
        for server in request.joining:
            index = await self._add_or_update(server, known.get(server.id), index)
            index = await self._publish_client_address(server, index)
        await self._wait_for_catch_up(voters)
        # `index` identifies the membership configuration that this request is based on. Pass it, so that the
        # request fails if another membership change has been committed since.
        await self._changes.set_members(
            voters, is_learner.keys() - voters, index, timeout_s=TIMEOUT_S
        )

    async def _check_joining(
        self, joining: Sequence[Joining], known: Mapping[int, MemberStatus]
    ) -> None:
        """Verify the joining servers' IDs and addresses before changing anything."""
        next_id = self._views.next_id()
        for server in joining:
            member = known.get(server.id)
            if member is None:
                # A standalone node has no peer port, so it would report the new server as unreachable.
                self._changes.check_may_grow()
                if server.id != next_id:
                    raise ReconfigError(
                        f"cannot add server.{server.id}: the next member must be server.{next_id}, "
                        "because member IDs are assigned in sequence and never reused"
                    )
                next_id += 1
            if member is None or member.address != server.address:
                check_address(server.address)
                node = await self._changes.identify_node(server.address, self._cluster_id)
                if node.member_id != (server.id if member else NO_MEMBER):
                    found = f"is member {node.member_id}" if node.member_id else "has no member ID"
                    expected = (
                        f"member {server.id}" if member else "a node with an empty data directory"
                    )
                    raise ReconfigError(
                        f"cannot use {server.address} for server.{server.id}: the node there {found}, "
                        f"but {expected} is required; check the address"
                    )
                if member is None:
                    self._changes.check_capacity(node, server.address)

    async def _add_or_update(self, server: Joining, known: MemberStatus | None, index: int) -> int:
        """Add or update a member to match `server`, and return the resulting config index."""
        if known is None:
            new = NewMember(server.address, priority=server.priority)
            result = await self._changes.add_learner(
                new, index, cluster_id=self._cluster_id, timeout_s=TIMEOUT_S
            )
            if result["member_id"] != server.id:
                raise ReconfigError(
                    f"the node at {server.address} is already member {result['member_id']}"
                )
        elif known.address != server.address or server.priority not in {None, known.priority}:
            details: dict[str, Any] = {"address": server.address}
            if server.priority is not None:
                details["priority"] = server.priority
            result = await self._changes.update(server.id, index, details, timeout_s=TIMEOUT_S)
        else:
            return index
        return int(result["config_index"])

    async def _publish_client_address(self, server: Joining, index: int) -> int:
        """Give a member without a client address the one in `server`, and return the resulting config index."""
        has_one = any(m.id == server.id and m.client_address for m in self._views.members())
        if has_one or not server.client_address:
            return index
        details = {"client_address": server.client_address}
        result = await self._changes.update(server.id, index, details, timeout_s=TIMEOUT_S)
        return int(result["config_index"])

    async def _wait_for_catch_up(self, voters: set[int]) -> None:
        """Wait until the learners among `voters` have caught up.

        On timeout they stay learners, so a retry can resume.
        """
        deadline_s = TIMEOUT_S - 0.5
        waited_s = 0.0
        while True:
            lagging = [
                member.id
                for member in self._views.members()
                if member.id in voters and member.role == "learner" and not member.caught_up
            ]
            if not lagging:
                return
            if waited_s >= deadline_s:
                raise AdminApiError(
                    Code.NOT_CAUGHT_UP,
                    f"member {lagging[0]} was added as a learner but has not caught up yet",
                    "retry later",
                )
            await self._sleep(CATCH_UP_POLL_S)
            waited_s += CATCH_UP_POLL_S


def open_reconfig(view: NodeView) -> Callable[[bytes, Callable[[int], None]], None]:
    """Return the node's reconfig handler, which takes a request body and a callback for the error code."""
    node = NodeAccess(view)
    running: set[asyncio.Task[None]] = set()

    async def execute(body: bytes, reply: Callable[[int], None]) -> None:
        code = SYSTEM_ERROR
        try:
            changes = MembershipChanges(node, node.operations(), node.discovery())
            identity = view.identity
            cluster_id = identity.cluster_id if identity is not None else b""
            code = await ReconfigCommand(node, changes, cluster_id).run(body)
        except Exception as error:  # the client must get a response even after an internal error
            log.critical("reconfig.internal_error", exc_info=error)
        finally:
            reply(code)

    def on_request(body: bytes, reply: Callable[[int], None]) -> None:
        task = asyncio.get_running_loop().create_task(execute(body, reply))
        running.add(task)
        task.add_done_callback(running.discard)

    return on_request

"""ZooKeeper's reconfig: a client's request is read, and leads to the same changes as the admin API.

    server.<id>=<host>:<port>[:<port>][:<role>][;<client>]             ZooKeeper's
    server.<id>=<host>:<port>[;learner|participant][;<priority>]       ClickHouse Keeper's

The ports between members are one here: the first. A client's address is not kept.

A request names who joins and who leaves, or the whole new list: then all others leave.

Ids come from the log here, so a server that joins must bear the next one (`/zookeeper/config` and
`raftkeeper admin members` tell it), and its node must wait with an empty disk. Only the leader carries a
request out; it must be short, as its client's pings wait behind it.

Why this is safe
----------------
1.  Nothing is done before each new address has answered as the server that the request names. A list with wrong
    addresses could part the members from each other.
2.  All who join become learners, one after the other. Learners count in no majority. If the leader stops here, the old
    voters elect another, and the same request goes on from there.
3.  When all new participants have caught up, and a majority of the participants to be is in contact, one joint change
    gives everybody the new role. `raft/membership_change.py` says why no two majorities can decide without each other.
    If the leader stops here, the next one ends the change: `tests/scenarios/scenarios/whole_list_replaced.txt` shows it.
"""

import asyncio
import re
import struct
from collections.abc import Awaitable, Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass
from typing import Any

from raftkeeper.admin.membership_changes import MembershipChanges, NewMember, check_address
from raftkeeper.admin.node_access import MemberView, NodeAccess, Views
from raftkeeper.admin.refusals import AdminRefusal, Code
from raftkeeper.raft import NO_MEMBER
from raftkeeper.server.logs import get_logger
from raftkeeper.server.view import NodeView

log = get_logger(__name__)

LEARNER_ROLES = frozenset(("observer", "learner"))
ROLES = LEARNER_ROLES | {"participant"}

_SERVER = re.compile(
    r"server\.(\d{1,9})=(\[[0-9a-fA-F:.]+\]|[^:;\[\]]+):(\d{1,5})((?::[^:;]*)*)((?:;[^;]*)*)"
)
_NUMBER = re.compile(r"[0-9]{1,19}")


class ReconfigError(ValueError):
    """The request cannot be understood, or asks for what is not done here."""


@dataclass(frozen=True, slots=True)
class Joining:
    """One server that joins, or that is a member already and changes."""

    id: int
    address: str
    is_learner: bool
    priority: int | None = None
    """None where the request, as ZooKeeper's, does not say it."""


@dataclass(frozen=True, slots=True)
class Reconfig:
    """A whole request."""

    joining: tuple[Joining, ...]
    leaving: frozenset[int] | None
    """None for all who are not in `joining`: that is the whole new list of members."""
    version: int
    """Of the config; -1 for whichever it is."""


def parse_request(body: bytes) -> Reconfig:
    """The body of op 16. ReconfigError says what is wrong with it."""
    try:
        joining, at = _string(body, 0)
        leaving, at = _string(body, at)
        members, at = _string(body, at)
        (version,) = struct.unpack_from(">q", body, at)
    except (struct.error, UnicodeDecodeError) as error:
        raise ReconfigError("the request is cut off") from error
    if members:
        # Java's client sends the lines of a file, and with them the version that it had.
        lines = _split(members.replace("\n", ","))
        return Reconfig(
            _parse_servers(x for x in lines if not x.startswith("version=")), None, version
        )
    return Reconfig(
        _parse_servers(_split(joining)), frozenset(map(_member_id, _split(leaving))), version
    )


def _parse_servers(texts: Iterable[str]) -> tuple[Joining, ...]:
    """By id, as the log gives ids out in this order. If one is named twice, the last counts, as in ZooKeeper."""
    servers = {server.id: server for server in map(parse_server, texts)}
    return tuple(servers[number] for number in sorted(servers))


def parse_server(text: str) -> Joining:
    """One `server.N=…`."""
    match = _SERVER.fullmatch(text)
    if match is None or not 1 <= int(match[3]) <= 65535:
        raise ReconfigError(f"{text!r} is not server.<id>=<host>:<port>…")
    colons = [part for part in match[4].split(":") if part]
    semicolons = [part for part in match[5].split(";") if part]
    words = [part.lower() for part in (*colons, *semicolons)]
    roles = [word for word in words if word in ROLES]
    unknown = [word for word in colons if word.lower() not in ROLES and not word.isdecimal()]
    if len(roles) > 1 or unknown:
        raise ReconfigError(f"{text!r}: the role is participant or observer")
    priority = None
    if roles and semicolons and semicolons[0].lower() in ROLES and len(semicolons) > 1:
        if not _NUMBER.fullmatch(semicolons[1]):
            raise ReconfigError(f"{text!r}: the priority is a number")
        priority = int(semicolons[1])
    is_learner = bool(roles) and roles[0] in LEARNER_ROLES
    return Joining(int(match[1]), f"{match[2]}:{match[3]}", is_learner, priority)


def _string(body: bytes, at: int) -> tuple[str, int]:
    (length,) = struct.unpack_from(">i", body, at)
    end = at + 4 + max(length, 0)
    if end > len(body):
        raise struct.error("cut off")
    return body[at + 4 : end].decode(), end


def _split(text: str) -> list[str]:
    return [part.strip() for part in text.split(",") if part.strip()]


def _member_id(text: str) -> int:
    name = text.removeprefix("server.")
    if not _NUMBER.fullmatch(name):
        raise ReconfigError(f"{text!r} is no member id")
    return int(name)


TIMEOUT_S = 2.5
"""Below two thirds of the shortest session timeout: then a client gives its connection up."""

CATCH_UP_POLL_S = 0.05
"""Between two looks at a learner that catches up: a follower's progress has no event of its own."""

OK = 0
SYSTEM_ERROR = -1
BAD_ARGUMENTS = -8
NEW_CONFIG_NO_QUORUM = -13
RECONFIG_IN_PROGRESS = -14
BAD_VERSION = -103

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
    Code.BAD_REQUEST: BAD_ARGUMENTS,
}
"""What ZooKeeper's clients know; the rest is a system error."""

Sleep = Callable[[float], Awaitable[None]]


class ReconfigCommand:
    """Carries out what clients ask for."""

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
        """The error code of the answer; 0 when it is done."""
        try:
            request = parse_request(body)
            async with asyncio.timeout(TIMEOUT_S):
                await self._carry_out(request)
        except ReconfigError as error:
            return self._refused(BAD_ARGUMENTS, str(error))
        except AdminRefusal as error:
            return self._refused(_CODES.get(error.code, SYSTEM_ERROR), f"{error}; {error.hint}")
        except TimeoutError:
            return self._refused(RECONFIG_IN_PROGRESS, f"not finished after {TIMEOUT_S} s")
        log.info("reconfig.done", config_index=self._views.status().config_index)
        return OK

    @staticmethod
    def _refused(code: int, reason: str) -> int:
        log.warning("reconfig.refused", code=code, reason=reason)
        return code

    async def _carry_out(self, request: Reconfig) -> None:
        """New members become learners first. When all have caught up, one step makes them voters and lets others go."""
        index = self._views.status().config_index
        if request.version not in {-1, index}:
            raise AdminRefusal(
                Code.CONFIG_INDEX_STALE, f"the config has version {index:x}", "read it again"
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
            raise ReconfigError("no participant would be left")
        await self._check_joining(request.joining, known)
        for server in request.joining:
            index = await self._settle(server, known.get(server.id), index)
        await self._until_caught_up(voters)
        # Nobody else may have changed anything since the beginning: the request was decided without it.
        await self._changes.set_members(
            voters, is_learner.keys() - voters, index, timeout_s=TIMEOUT_S
        )

    async def _check_joining(
        self, joining: Sequence[Joining], known: Mapping[int, MemberView]
    ) -> None:
        """Before anything is done: a list with wrong addresses could part the members from each other for good."""
        next_id = self._views.next_id()
        for server in joining:
            member = known.get(server.id)
            if member is None:
                if server.id != next_id:
                    raise ReconfigError(
                        f"the next member is server.{next_id}: ids are never used again"
                    )
                next_id += 1
            if member is None or member.address != server.address:
                check_address(server.address)
                node = await self._changes.ask_node(server.address, self._cluster_id)
                if node.member_id != (server.id if member else NO_MEMBER):
                    raise ReconfigError(f"the node at {server.address} is not server.{server.id}")

    async def _settle(self, server: Joining, known: MemberView | None, index: int) -> int:
        """It is a member with these details; the answer is the config index by then."""
        if known is None:
            new = NewMember(server.address, priority=server.priority)
            answer = await self._changes.add_learner(
                new, index, cluster_id=self._cluster_id, timeout_s=TIMEOUT_S
            )
            if answer["member_id"] != server.id:
                raise ReconfigError(f"this node is member {answer['member_id']} already")
        elif known.address != server.address or server.priority not in {None, known.priority}:
            details: dict[str, Any] = {"address": server.address}
            if server.priority is not None:
                details["priority"] = server.priority
            answer = await self._changes.update(server.id, index, details, timeout_s=TIMEOUT_S)
        else:
            return index
        return int(answer["config_index"])

    async def _until_caught_up(self, voters: set[int]) -> None:
        """Up to the deadline of the whole; then they stay learners, and the request may come again."""
        deadline_s = TIMEOUT_S - 0.5
        waited_s = 0.0
        while True:
            late = [
                member.id
                for member in self._views.members()
                if member.id in voters and member.role == "learner" and not member.caught_up
            ]
            if not late:
                return
            if waited_s >= deadline_s:
                raise AdminRefusal(
                    Code.NOT_CAUGHT_UP,
                    f"member {late[0]} is a learner now and has not caught up yet",
                    "ask again in a while",
                )
            await self._sleep(CATCH_UP_POLL_S)
            waited_s += CATCH_UP_POLL_S


def open_reconfig(view: NodeView) -> Callable[[bytes, Callable[[int], None]], None]:
    """What a node's driver calls with each request: (body, whom to tell its error code)."""
    port = NodeAccess(view)
    running: set[asyncio.Task[None]] = set()

    async def carry_out(body: bytes, reply: Callable[[int], None]) -> None:
        code = SYSTEM_ERROR
        try:
            changes = MembershipChanges(port, port.operations(), port.discovery())
            identity = view.identity
            cluster_id = identity.cluster_id if identity is not None else b""
            code = await ReconfigCommand(port, changes, cluster_id).run(body)
        except Exception as error:  # the top frame of a task: the client is answered all the same
            log.critical("reconfig.broken", exc_info=error)
        finally:
            reply(code)

    def on_request(body: bytes, reply: Callable[[int], None]) -> None:
        task = asyncio.get_running_loop().create_task(carry_out(body, reply))
        running.add(task)
        task.add_done_callback(running.discard)

    return on_request

"""HTTP handlers for membership changes. The rules are in `membership_changes`.

    GET    /v1/members                 ?linearizable=1 confirms leadership with ReadIndex
    POST   /v1/members                 {address, incarnation?, zone?, priority?}: add a learner
    POST   /v1/members/{id}/promote    {force?}
    DELETE /v1/members/{id}            ?force=1
    PATCH  /v1/members/{id}            {address?, client_address?, zone?, priority?}
    POST   /v1/members/replace         {old, new, force?}
    POST   /v1/leader/transfer         {to?, from?}

Changes require the If-Config-Index header, and accept an Op-Id header and a timeout_ms field.
"""

import asyncio
from collections import OrderedDict
from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from typing import Any

from aiohttp import web

from raftkeeper.admin.api_messages import (
    OPTIONAL,
    TIMEOUT_FIELD,
    bad_request,
    config_index_of,
    is_set,
    json_response,
    member_id_of,
    read_body,
)
from raftkeeper.admin.errors import AdminApiError, Code, not_leader
from raftkeeper.admin.membership_changes import INCARNATION_BYTES, MembershipChanges, NewMember
from raftkeeper.admin.node_access import NodeAccess
from raftkeeper.admin.node_api import describe_member
from raftkeeper.raft import NotLeader
from raftkeeper.server.logs import get_logger

log = get_logger(__name__)

READ_TIMEOUT_S = 5.0

Result = dict[str, Any]

CACHED_RESULTS_MAX = 1_000
"""Number of completed operations kept for deduplication. Only recent ones matter, as retries arrive within minutes."""

RUNNING_MAX = 32
"""Maximum number of operations in progress. Changes are serialized, so a few are enough."""

ID_LENGTH_MAX = 200


class MembershipApi:
    """Handles the membership endpoints of one node."""

    def __init__(self, node: NodeAccess) -> None:
        self._node = node
        self._operations = OperationIds()

    def routes(self) -> list[web.RouteDef]:
        return [
            web.get("/v1/members", self._members),
            web.post("/v1/members", self._add),
            web.post("/v1/members/replace", self._replace),
            web.post("/v1/members/{id}/promote", self._promote),
            web.delete("/v1/members/{id}", self._remove),
            web.patch("/v1/members/{id}", self._update),
            web.post("/v1/leader/transfer", self._transfer),
        ]

    def changes(self) -> MembershipChanges:
        node = self._node
        return MembershipChanges(node, node.operations(), node.discovery())

    async def _members(self, request: web.Request) -> web.Response:
        node = self._node
        if is_set(request, "linearizable"):
            status = node.status()
            if status.leader_id != status.member_id:
                addresses = {m.id: m.address for m in node.members()}
                raise not_leader(status.leader_id, addresses.get(status.leader_id, ""))
            try:
                await node.operations().barrier(timeout_s=READ_TIMEOUT_S)
            except (NotLeader, TimeoutError) as error:
                raise not_leader(0) from error
        return json_response(build_members(node))

    async def _add(self, request: web.Request) -> web.Response:
        body = await read_body(
            request,
            {
                "address": (str, None),
                "role": (str, "learner"),
                "incarnation": (str, ""),
                "zone": (str, OPTIONAL),
                "priority": (int, OPTIONAL),
                **TIMEOUT_FIELD,
            },
        )
        if body["role"] != "learner":
            raise bad_request(
                "new members must be added as learners",
                "add the member as a learner, then promote it",
            )
        new = NewMember(
            body["address"],
            _incarnation(body["incarnation"]),
            body.get("zone"),
            body.get("priority"),
        )
        index = config_index_of(request)
        identity = self._node.view.identity
        cluster_id = identity.cluster_id if identity is not None else b""
        changes = self.changes()
        return await self._run(
            request,
            body,
            lambda: changes.add_learner(
                new, index, cluster_id=cluster_id, timeout_s=body["timeout_ms"] / 1000
            ),
        )

    async def _promote(self, request: web.Request) -> web.Response:
        body = await read_body(request, {"force": (bool, False), **TIMEOUT_FIELD})
        member, index, changes = member_id_of(request), config_index_of(request), self.changes()
        return await self._run(
            request,
            body,
            lambda: changes.promote(
                member, index, force=body["force"], timeout_s=body["timeout_ms"] / 1000
            ),
        )

    async def _remove(self, request: web.Request) -> web.Response:
        body = await read_body(request, {"force": (bool, False), **TIMEOUT_FIELD})
        member, index, changes = member_id_of(request), config_index_of(request), self.changes()
        force = body["force"] or is_set(request, "force")
        return await self._run(
            request,
            {**body, "force": force},
            lambda: changes.remove(member, index, force=force, timeout_s=body["timeout_ms"] / 1000),
        )

    async def _replace(self, request: web.Request) -> web.Response:
        fields = {"old": (int, None), "new": (int, None), "force": (bool, False), **TIMEOUT_FIELD}
        body = await read_body(request, fields)
        index, changes = config_index_of(request), self.changes()
        return await self._run(
            request,
            body,
            lambda: changes.replace(
                body["old"],
                body["new"],
                index,
                force=body["force"],
                timeout_s=body["timeout_ms"] / 1000,
            ),
        )

    async def _update(self, request: web.Request) -> web.Response:
        member, index = member_id_of(request), config_index_of(request)
        fields = {
            "address": (str, OPTIONAL),
            "client_address": (str, OPTIONAL),
            "zone": (str, OPTIONAL),
            "priority": (int, OPTIONAL),
        }
        body = await read_body(request, {**fields, **TIMEOUT_FIELD})
        details = {name: body[name] for name in fields if name in body}
        changes = self.changes()
        return await self._run(
            request,
            body,
            lambda: changes.update(member, index, details, timeout_s=body["timeout_ms"] / 1000),
        )

    async def _transfer(self, request: web.Request) -> web.Response:
        body = await read_body(request, {"to": (int, 0), "from": (int, 0), **TIMEOUT_FIELD})
        changes = self.changes()
        return await self._run(
            request,
            body,
            lambda: changes.transfer(
                body["to"], leaving=body["from"], timeout_s=body["timeout_ms"] / 1000
            ),
        )

    async def _run(
        self, request: web.Request, body: Result, work: Callable[[], Awaitable[Result]]
    ) -> web.Response:
        """Run `work` once per Op-Id header and return its result as JSON.

        A retry that differs only in `timeout_ms` counts as the same request.
        """
        arguments = {name: value for name, value in body.items() if name != "timeout_ms"}
        fingerprint = f"{request.method} {request.path} {sorted(arguments.items())}"
        operation_id = request.headers.get("Op-Id", "")
        result, replayed = await self._operations.run(operation_id, fingerprint, work)
        log.info("admin.operation", operation_id=operation_id, replayed=replayed, **result)
        return json_response(result, headers={"Op-Replayed": "1"} if replayed else {})


def build_members(node: NodeAccess) -> dict[str, Any]:
    """Return the body of GET /v1/members. The replication progress fields are filled in only on the leader."""
    status = node.status()
    rows = [
        {
            **describe_member(member),
            "match_index": member.match_index,
            "state": member.state,
            "caught_up": member.caught_up,
            "active": member.active,
            "last_contact_ms": member.last_contact_ms,
            "link_up": member.link_up,
            "ineligible": member.ineligible,
        }
        for member in node.members()
    ]
    return {
        "leader_id": status.leader_id,
        "term": status.term,
        "config_index": status.config_index,
        "commit_index": status.commit_index,
        "is_joint": status.is_joint,
        "next_id": node.next_id(),
        "members": rows,
    }


def _incarnation(text: str) -> bytes:
    if not text:
        return b""
    try:
        incarnation = bytes.fromhex(text)
    except ValueError:
        incarnation = b""
    if len(incarnation) != INCARNATION_BYTES:
        raise bad_request(
            f"{text!r} is not a valid incarnation",
            "use the 32-digit hexadecimal incarnation that /v1/status shows on the new node",
        )
    return incarnation


@dataclass(slots=True)
class _Operation:
    fingerprint: str
    task: "asyncio.Task[Result]"


class OperationIds:
    """Makes operations idempotent by caching their results by operation ID.

    Only successes are cached, so a rejected request can be retried with the same ID. The cache is
    bounded and local to the process. After a leader change, `membership_changes` detects repeats
    from the replicated membership instead.
    """

    def __init__(self) -> None:
        self._operations: OrderedDict[str, _Operation] = OrderedDict()
        self._running = 0

    async def run(
        self, operation_id: str, fingerprint: str, work: Callable[[], Awaitable[Result]]
    ) -> tuple[Result, bool]:
        """Run `work`, unless an operation with this ID has completed or is in progress.

        A concurrent retry waits for the first attempt. The work continues if the caller is
        canceled.

        Args:
            operation_id: The caller's idempotency key. An empty ID disables deduplication.
            fingerprint: Identifies the request's content, to detect reuse of an ID.
            work: The operation.

        Returns:
            The result, and whether it was replayed from an earlier request.

        Raises:
            AdminApiError: The ID is too long or was reused, or too many operations are in progress.
        """
        if len(operation_id) > ID_LENGTH_MAX:
            raise AdminApiError(
                Code.BAD_REQUEST,
                f"operation ID is longer than {ID_LENGTH_MAX} characters",
                "use a short, unique ID, such as a UUID",
            )
        known = self._operations.get(operation_id) if operation_id else None
        if known is not None:
            if known.fingerprint != fingerprint:
                raise AdminApiError(
                    Code.OPERATION_ID_REUSED,
                    f"operation ID {operation_id!r} was already used for a different request",
                    "use a new ID for each operation; reuse an ID only to retry",
                )
            return dict(await asyncio.shield(known.task)), True
        if self._running >= RUNNING_MAX:
            raise AdminApiError(
                Code.TOO_MANY_OPERATIONS,
                f"{RUNNING_MAX} operations are already in progress",
                "wait for them to complete, then retry",
            )
        operation = _Operation(fingerprint, asyncio.ensure_future(self._count(work)))
        if operation_id:
            self._operations[operation_id] = operation
            operation.task.add_done_callback(lambda task: self._on_done(operation_id, task))
        return dict(await asyncio.shield(operation.task)), False

    async def _count(self, work: Callable[[], Awaitable[Result]]) -> Result:
        self._running += 1
        try:
            return await work()
        finally:
            self._running -= 1

    def _on_done(self, operation_id: str, task: "asyncio.Task[Result]") -> None:
        if task.cancelled() or task.exception() is not None:
            self._operations.pop(operation_id, None)
        while len(self._operations) > CACHED_RESULTS_MAX:
            oldest, operation = next(iter(self._operations.items()))
            if not operation.task.done():
                break
            self._operations.pop(oldest)

"""HTTP handlers for membership changes. The rules are in `membership_changes`."""

import asyncio
from collections import OrderedDict
from collections.abc import Awaitable, Callable
from dataclasses import asdict, dataclass
from functools import partial

from aiohttp import web

from raftkeeper.admin.api_messages import bad_request, json_response
from raftkeeper.admin.disruptions import describe_grant, judge_disruption, standing_of
from raftkeeper.admin.errors import AdminApiError, Code, ConcurrencyLimit, not_leader
from raftkeeper.admin.membership_changes import (
    INCARNATION_BYTES,
    MembershipChanges,
    NewMember,
    Result,
)
from raftkeeper.admin.node_access import NodeAccess
from raftkeeper.admin.node_api import describe_member
from raftkeeper.admin.routing import Call, Handlers
from raftkeeper.protocol import admin_routes as routes
from raftkeeper.protocol.admin_models import ensemble as models
from raftkeeper.raft import Grant, NotLeader
from raftkeeper.server.logs.logger import get_logger

log = get_logger(__name__)

READ_TIMEOUT_S = 5.0

CACHED_RESULTS_MAX = 1_000
"""Number of completed operations whose results are kept to deduplicate retries, which arrive within minutes."""

RUNNING_MAX = 32
"""Maximum number of membership operations in progress. They run one at a time, so a small limit suffices."""


class MembershipApi:
    """Handles the membership endpoints of one node."""

    def __init__(self, node: NodeAccess) -> None:
        self._node = node
        self._operations = OperationIds()

    def handlers(self) -> Handlers:
        return {
            routes.MEMBERS: self._members,
            routes.ADD_MEMBER: self._add,
            routes.REPLACE_MEMBER: self._replace,
            routes.PROMOTE_MEMBER: self._promote,
            routes.REMOVE_MEMBER: self._remove,
            routes.UPDATE_MEMBER: self._update,
            routes.REQUEST_GRANT: self._request_grant,
            routes.REVOKE_GRANT: self._revoke_grant,
            routes.FINALIZE_UPGRADE: self._finalize_upgrade,
            routes.TRANSFER_LEADERSHIP: self._transfer,
        }

    def changes(self) -> MembershipChanges:
        node = self._node
        return MembershipChanges(node, node.operations(), node.discovery())

    async def _members(self, call: Call[models.MembersQuery]) -> models.Members:
        node = self._node
        if call.params.linearizable:
            status = node.status()
            may_follow = routes.FOLLOWER_READ.name in call.request.headers
            if status.leader_id != status.member_id and not may_follow:
                addresses = {m.id: m.address for m in node.members()}
                raise not_leader(status.leader_id, addresses.get(status.leader_id, ""))
            try:
                await node.operations().barrier(timeout_s=READ_TIMEOUT_S)
            except (NotLeader, TimeoutError) as error:
                raise not_leader(0) from error
        return build_members(node)

    async def _add(self, call: Call[models.AddMember]) -> web.Response:
        body = call.params
        new = NewMember(body.address, _incarnation(body.incarnation), body.zone, body.priority)
        index, changes = _config_index_of(call.request), self.changes()
        identity = self._node.view.identity
        cluster_id = identity.cluster_id if identity is not None else b""
        return await self._run(
            call, partial(changes.add_learner, new, index, cluster_id=cluster_id)
        )

    async def _promote(self, call: Call[models.ChangeMember]) -> web.Response:
        body, index = call.params, _config_index_of(call.request)
        return await self._run(
            call, partial(self.changes().promote, body.id, index, force=body.force)
        )

    async def _remove(self, call: Call[models.ChangeMember]) -> web.Response:
        body, index = call.params, _config_index_of(call.request)
        return await self._run(
            call, partial(self.changes().remove, body.id, index, force=body.force)
        )

    async def _replace(self, call: Call[models.ReplaceMember]) -> web.Response:
        body, index = call.params, _config_index_of(call.request)
        replace = partial(self.changes().replace, body.old, body.new, index, force=body.force)
        return await self._run(call, replace)

    async def _update(self, call: Call[models.UpdateMember]) -> web.Response:
        body, index = call.params, _config_index_of(call.request)
        details = {
            name: value
            for name, value in asdict(body).items()
            if value is not None and name not in {"id", "timeout_ms"}
        }
        return await self._run(call, partial(self.changes().update, body.id, index, details))

    async def _request_grant(self, call: Call[models.GrantRequest]) -> web.Response:
        body, index = call.params, _config_index_of(call.request)
        grant = Grant(body.id, body.holder, self._node.view.clock.wall_ms())
        request = partial(
            self.changes().request_grant,
            grant,
            index,
            removal=body.removal,
            new_files=body.new_files,
        )
        return await self._run(call, request)

    async def _revoke_grant(self, call: Call[models.GrantTarget]) -> web.Response:
        index = _config_index_of(call.request)
        return await self._run(call, partial(self.changes().revoke_grant, call.params.id, index))

    async def _finalize_upgrade(self, call: Call[models.FinalizeUpgrade]) -> web.Response:
        level, index = call.params.level, _config_index_of(call.request)
        return await self._run(call, partial(self.changes().finalize_upgrade, level, index))

    async def _transfer(self, call: Call[models.Transfer]) -> web.Response:
        body = call.params
        return await self._run(call, partial(self.changes().transfer, body.to, leaving=body.from_))

    async def _run[OperationT: models.Operation](
        self, call: Call[OperationT], change: Callable[..., Awaitable[Result]]
    ) -> web.Response:
        """Run a membership change with the request's timeout, and return the result as JSON.

        Requests with the same Op-Id header run the change only once.

        A retry that differs only in `timeout_ms` counts as the same request.
        """
        request = call.request
        arguments = {**asdict(call.params), "timeout_ms": None}
        fingerprint = f"{request.method} {request.path} {arguments}"
        operation_id = request.headers.get(routes.OPERATION_ID.name, "")
        work = partial(change, timeout_s=call.params.timeout_ms / 1000)
        result, replayed = await self._operations.run(operation_id, fingerprint, work)
        log.info("admin.operation", operation_id=operation_id, replayed=replayed, **result)
        return json_response(result, headers={"Op-Replayed": "1"} if replayed else {})


def build_members(node: NodeAccess) -> models.Members:
    """Return the body of GET /v1/members. The replication progress fields are filled in only on the leader."""
    status, members = node.status(), node.members()
    leads = status.leader_id == status.member_id
    rows: list[models.MemberProgress] = [
        {
            **describe_member(member),
            "match_index": member.match_index,
            "state": member.state,
            "caught_up": member.caught_up,
            "active": member.active,
            "last_contact_ms": member.last_contact_ms,
            "feature_level": member.feature_level,
            "link_up": member.link_up,
            "ineligible": member.ineligible,
            "fault": standing_of(member).fault if leads else None,
            "unlinked": sorted(member.unlinked) if leads else None,
            "restart_blocker": standing_of(member).restart_blocker if leads else None,
            "stop": judge_disruption(member, members, status),
            "stop_with_new_files": judge_disruption(member, members, status, new_files=True),
            "removal": judge_disruption(member, members, status, removal=True),
        }
        for member in members
    ]
    return {
        "leader_id": status.leader_id,
        "term": status.term,
        "config_index": status.config_index,
        "commit_index": status.commit_index,
        "is_joint": status.is_joint,
        "next_id": node.next_id(),
        "grant": describe_grant(status),
        "members": rows,
    }


def _config_index_of(request: web.Request) -> int:
    """Return the If-Config-Index header: the membership version that the caller has seen."""
    text = request.headers.get(routes.CONFIG_INDEX.name)
    if text is None:
        raise AdminApiError(
            Code.CONFIG_INDEX_REQUIRED,
            "membership changes require the If-Config-Index header",
            "set If-Config-Index to the config_index returned by /v1/members",
        )
    return int(text)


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
    task: asyncio.Task[Result]


class OperationIds:
    """Makes operations idempotent by caching their results by operation ID.

    Only successes are cached, so a rejected request can be retried with the same ID. The cache is
    bounded and local to the process. After a leader change, `membership_changes` detects repeats
    from the replicated membership instead.
    """

    def __init__(self) -> None:
        self._operations: OrderedDict[str, _Operation] = OrderedDict()
        hint = "wait for them to complete, then retry"
        self._running = ConcurrencyLimit(RUNNING_MAX, "admin operations", hint)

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
            AdminApiError: The ID was reused, or too many operations are in progress.
        """
        known = self._operations.get(operation_id) if operation_id else None
        if known is not None:
            if known.fingerprint != fingerprint:
                raise AdminApiError(
                    Code.OPERATION_ID_REUSED,
                    f"operation ID {operation_id!r} was already used for a different request",
                    "use a new ID for each operation; reuse an ID only to retry",
                )
            return dict(await asyncio.shield(known.task)), True
        operation = _Operation(fingerprint, asyncio.ensure_future(self._count(work)))
        if operation_id:
            self._operations[operation_id] = operation
            operation.task.add_done_callback(lambda task: self._on_done(operation_id, task))
        return dict(await asyncio.shield(operation.task)), False

    async def _count(self, work: Callable[[], Awaitable[Result]]) -> Result:
        with self._running:
            return await work()

    def _on_done(self, operation_id: str, task: asyncio.Task[Result]) -> None:
        if task.cancelled() or task.exception() is not None:
            self._operations.pop(operation_id, None)
        while len(self._operations) > CACHED_RESULTS_MAX:
            oldest, operation = next(iter(self._operations.items()))
            if not operation.task.done():
                break
            self._operations.pop(oldest)

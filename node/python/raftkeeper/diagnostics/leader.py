"""Sends admin requests to the leader, whichever member that is."""

import time
import uuid

from raftkeeper.client.admin import AdminClient, AdminError
from raftkeeper.diagnostics.fanout import UNREACHABLE, Fanout, no_response
from raftkeeper.diagnostics.membership import MemberTracker, query_order
from raftkeeper.diagnostics.reports import MemberState, Overview
from raftkeeper.protocol import admin_routes as routes
from raftkeeper.protocol.admin_models import ensemble as models
from raftkeeper.protocol.admin_models.route import Route

LEADER_POLL_S = 0.1
"""Interval between polls for a leader."""

_REJECTED = frozenset({"CONFIG_INDEX_STALE", "CHANGE_IN_PROGRESS"})
"""The errors that show that a membership change was not applied, because another one came first."""

_TRANSIENT = frozenset({"NOT_LEADER", "NO_LEADER", "CHANGE_IN_PROGRESS", "UNREACHABLE"})
"""The errors after which the same request may succeed."""


class LeaderClient(AdminClient):
    """An admin client that discovers the leader from any member."""

    def find_leader(self) -> MemberState:
        """Return the leader, waiting for an election if one is in progress."""
        tracker = MemberTracker(Fanout(self.access), self.access.endpoints)
        deadline = time.monotonic() + self.access.timeout_s
        while True:
            # A hung member can use up the timeout during an election. The next round does not wait for it.
            is_last = time.monotonic() > deadline
            overview = tracker.observe(until_leader=True)
            if leader := _leader_in(overview):
                return leader
            error = _no_leader(overview)
            if error.code == "UNAUTHENTICATED" or is_last:
                raise error
            time.sleep(LEADER_POLL_S)

    def best_members(self, fanout: Fanout) -> tuple[str, models.Members | None, AdminError | None]:
        """Return an endpoint, the membership according to it if it has one, and an error if no leader is known.

        The endpoint is the leader's, or else that of the most up-to-date member.
        """
        overview = MemberTracker(fanout, self.access.endpoints).observe(until_leader=True)
        problem = None if overview.leader_id else _no_leader(overview)
        endpoint = next(iter(query_order(overview).values()), "")
        if not endpoint:
            return "", None, problem
        # A linearizable read needs the leader and its quorum. Failing that, the member's own view is better than none.
        attempts = (True, False) if _leader_in(overview) else (False,)
        for linearizable in attempts:
            try:
                query = models.MembersQuery(linearizable=linearizable)
                return endpoint, self.call(endpoint, routes.MEMBERS, query), problem
            except AdminError as error:
                problem = problem or error
        return endpoint, None, problem

    def change[OperationT: models.Operation, ResponseT](
        self, route: Route[OperationT, ResponseT], request: OperationT, config_index: int | None
    ) -> ResponseT:
        """Send a membership change to the leader, retrying across leader changes.

        Retries are safe because the request carries a config index and a unique operation ID.

        If `config_index` is None, the change applies to the latest membership. The config index can
        advance without any administrator action, for example when a member's address changes. The
        request is then retried with the new index, unless an earlier attempt may already have been
        applied.
        """
        use_latest = config_index is None
        operation_id = str(uuid.uuid4())
        deadline = time.monotonic() + self.access.timeout_s
        while True:
            leader = self.find_leader().endpoint
            try:
                if config_index is None:
                    members = self.call(leader, routes.MEMBERS, models.MembersQuery())
                    config_index = members["config_index"]
                headers = {"If-Config-Index": str(config_index), "Op-Id": operation_id}
                return self.call(leader, route, self.with_timeout(request), headers)
            except AdminError as error:
                if error.code not in _REJECTED:
                    # This attempt may have been applied. Only its config index keeps a retry from applying it again.
                    use_latest = False
                may_retry = use_latest or error.code in _TRANSIENT
                if not may_retry or time.monotonic() > deadline:
                    raise
                if use_latest:
                    config_index = None
            time.sleep(LEADER_POLL_S)

    def transfer(self, to: int) -> models.TransferResult:
        """Transfer leadership to member `to`, or to the best candidate if `to` is 0."""
        leader = self.find_leader()
        request = self.with_timeout(models.Transfer(to=to, from_=leader.id))
        return self.call(leader.endpoint, routes.TRANSFER_LEADERSHIP, request)


def _leader_in(overview: Overview) -> MemberState | None:
    leaders = (member for member in overview.members if member.role == "leader")
    return next((member for member in leaders if member.id == overview.leader_id), None)


def _no_leader(overview: Overview) -> AdminError:
    error = no_response(overview.failures)
    has_response = overview.summary or any(one.code == "NOT_SERVING" for one in overview.failures)
    if not has_response or error.code != UNREACHABLE:
        return error
    if overview.summary is None:
        # A node that is starting or waiting to be added knows nothing about the ensemble's quorum.
        return AdminError(
            f"no endpoint is a running member of an ensemble: {error}",
            code="NO_LEADER",
            hint="pass the admin addresses of the existing members: --endpoints a:8081,b:8081,c:8081",
        )
    if overview.leader_id:
        return AdminError(
            f"the leader is member {overview.leader_id}, which is not among the endpoints that responded",
            code="NOT_LEADER",
            hint="pass the admin addresses of all members: --endpoints a:8081,b:8081,c:8081",
        )
    return AdminError(
        "the ensemble has no leader, according to the endpoints that responded",
        code="NO_LEADER",
        hint="a majority of the voters must be running; see docs/runbook/quorum-lost.md",
    )

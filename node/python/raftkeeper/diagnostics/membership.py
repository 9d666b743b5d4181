"""Discovers the members and merges their summaries into an overview."""

from collections.abc import Mapping, Sequence
from dataclasses import replace

from raftkeeper.client.admin import AdminError
from raftkeeper.client.health import MemberCondition, assess_health
from raftkeeper.diagnostics.fanout import ACCESS_DENIED, Fanout, now_ms, to_failure, unknown_address
from raftkeeper.diagnostics.quorum import check_stop
from raftkeeper.diagnostics.reports import Failure, MemberState, Overview
from raftkeeper.protocol import admin_routes as routes
from raftkeeper.protocol.admin_models.member import Peer, Summary
from raftkeeper.protocol.admin_models.route import NoParameters
from raftkeeper.protocol.problems import NOT_IN_SYNC, find_waiting

Results = Mapping[str, Summary | AdminError]
"""The outcome of a summary request, by endpoint."""

_REJECTED = "the admin token or certificate was rejected"


class MemberTracker:
    """Discovers and queries the members.

    Discovered addresses are remembered, so queries still work if the configured endpoints become unreachable.
    """

    def __init__(
        self, fanout: Fanout, endpoints: Sequence[str], headers: Mapping[str, str] | None = None
    ) -> None:
        self._fanout = fanout
        self._headers = headers
        self._configured = tuple(endpoints)
        self._known: tuple[MemberState, ...] = ()
        # Requests carry the admin token. If any configured endpoint uses TLS, also use TLS for discovered members,
        # so that the token is not sent to them in plaintext.
        uses_tls = any(endpoint.startswith("https://") for endpoint in endpoints)
        self._scheme = "https://" if uses_tls else ""

    def observe(self, *, until_leader: bool = False) -> Overview:
        """Return an overview of the ensemble. Query the known endpoints first, then any newly discovered members.

        With `until_leader`, members that have not responded by the time that a leader has are reported as unreachable.
        """

        def is_enough(result: object) -> bool:
            return until_leader and isinstance(result, Summary) and result.role == "leader"

        def ask(endpoints: Sequence[str]) -> dict[str, Summary | AdminError]:
            return self._fanout.ask(
                endpoints, routes.SUMMARY, NoParameters(), self._headers, until=is_enough
            )

        collected_ms, known = now_ms(), self._known
        endpoints = (*self._configured, *(member.endpoint for member in known if member.endpoint))
        results = ask(endpoints)
        summaries = [result for result in results.values() if isinstance(result, Summary)]
        responded = {summary.member_id for summary in summaries}
        advertised = {
            peer.id: self._scheme + peer.admin_address
            for summary in reversed(summaries)
            if summary.cluster_id == _cluster_id(results)
            for peer in summary.members
            if peer.admin_address and peer.id not in responded
        }
        discovered = [endpoint for endpoint in advertised.values() if endpoint not in results]
        if not any(map(is_enough, summaries)):
            results |= ask(discovered)
        overview = build_overview(results, advertised, known, collected_ms)
        self._known = overview.members
        return overview


def build_overview(
    results: Results,
    advertised: Mapping[int, str],
    known: Sequence[MemberState],
    collected_ms: int,
) -> Overview:
    """Merge the members' summaries.

    Args:
        results: The summaries and errors.
        advertised: The admin addresses that the members reported for each other, by member ID.
        known: The members of the previous overview, for the last known state of unreachable members.
        collected_ms: The Unix time of the requests.
    """
    summaries, endpoints, errors = _split(results)
    previous = {member.id: member for member in known}
    presumed = [*advertised.items(), *((m.id, m.endpoint) for m in known if m.endpoint)]
    # A host that has lost its disk rejoins with a new ID. Requests for the old member must not go to the new one.
    taken = results.keys() - errors.keys()
    endpoints = {one: endpoint for one, endpoint in presumed if endpoint not in taken} | endpoints
    leader = _find_leader(summaries)
    newest = leader or max(summaries.values(), key=lambda one: one.applied_index, default=None)
    if newest is not None and newest.members:
        members = [
            _describe_peer(peer, leader, endpoints.get(peer.id, ""), previous.get(peer.id))
            for peer in sorted(newest.members, key=lambda peer: peer.id)
        ]
    else:
        # No member has loaded the membership yet.
        peers = {one: MemberState(id=one, endpoint=endpoints[one]) for one in summaries} | previous
        members = [_as_unreachable(peers[one]) for one in sorted(peers)]
    members = [
        _with_summary(member, summaries[member.id], collected_ms)
        if member.id in summaries
        else member
        for member in members
    ]
    cluster_ids = {
        endpoint: result.cluster_id
        for endpoint, result in results.items()
        if isinstance(result, Summary) and result.member_id
    }
    conditions = [_condition(member, members, leader, errors) for member in members] or [
        MemberCondition(
            id=None, name=endpoint, voter=False, responded=False, why_unchecked=_REJECTED
        )
        for endpoint, error in errors.items()
        if error.code in ACCESS_DENIED
    ]
    health, reason, problems = assess_health(conditions, cluster_ids)
    waiting = find_waiting(problems)
    members = [
        replace(member, role="waiting") if member.id in waiting and not member.reachable else member
        for member in members
    ]
    return Overview(
        collected_ms=collected_ms,
        failures=_failures(members, errors),
        health=health,
        reason=reason,
        problems=problems,
        leader_id=(newest.leader_id or None) if newest else None,
        access=newest.access if newest else None,
        summary=newest,
        members=tuple(members),
        stop_checks=tuple(check_stop(member, members, leader, problems) for member in members),
    )


def query_order(overview: Overview) -> dict[int, str]:
    """Return the admin addresses by member ID: the leader first, then the most up-to-date reachable members."""

    def rank(member: MemberState) -> tuple[bool, bool, int]:
        applied_index = member.summary.applied_index if member.summary else 0
        return not member.reachable, member.id != overview.leader_id, -applied_index

    return {member.id: member.endpoint for member in sorted(overview.members, key=rank)}


def _cluster_id(results: Results) -> str:
    """Return the cluster ID reported by the first endpoint that belongs to an ensemble."""
    summaries = (result for result in results.values() if isinstance(result, Summary))
    return next((summary.cluster_id for summary in summaries if summary.member_id), "")


def _split(results: Results) -> tuple[dict[int, Summary], dict[int, str], dict[str, AdminError]]:
    """Return the summaries and endpoints by member ID, and the errors by endpoint."""
    summaries, endpoints, errors = {}, {}, {}
    cluster_id = _cluster_id(results)
    for endpoint, result in results.items():
        if isinstance(result, AdminError):
            errors[endpoint] = result
        elif not result.member_id:
            message = f"{endpoint} is not a member yet: its role is {result.role}"
            errors[endpoint] = AdminError(message, code="NOT_SERVING")
        elif result.cluster_id != cluster_id:
            message = f"{endpoint} belongs to cluster {result.cluster_id}, not {cluster_id}"
            errors[endpoint] = AdminError(message, code="WRONG_CLUSTER")
        elif result.member_id not in summaries:
            summaries[result.member_id], endpoints[result.member_id] = result, endpoint
    return summaries, endpoints, errors


def _find_leader(summaries: Mapping[int, Summary]) -> Summary | None:
    """Return the leader of the latest term. A partitioned leader of an earlier term is ignored."""
    term = max((summary.term for summary in summaries.values()), default=0)
    return next((s for s in summaries.values() if s.role == "leader" and s.term == term), None)


def _describe_peer(
    peer: Peer, leader: Summary | None, endpoint: str, previous: MemberState | None
) -> MemberState:
    """Build a member's state from what the other members report about it.

    The member starts out as unreachable. If it responded, `_with_summary` then fills in its own view.
    """
    in_sync = None
    if leader is not None:
        is_replicating = bool(peer.link_up and peer.active and peer.caught_up)
        in_sync = peer.id == leader.member_id or is_replicating
    return MemberState(
        id=peer.id,
        zone=peer.zone,
        voter=peer.role != "learner",
        endpoint=endpoint,
        client_address=peer.client_address,
        in_sync=in_sync,
        lag_entries=peer.lag_entries if leader else None,
        problems=(NOT_IN_SYNC,) if in_sync is False else (),
        summary=previous.summary if previous else None,
        observed_ms=previous.observed_ms if previous else None,
    )


def _as_unreachable(member: MemberState) -> MemberState:
    return replace(
        member, role="unreachable", reachable=False, in_sync=None, lag_entries=None, problems=()
    )


def _with_summary(member: MemberState, summary: Summary, observed_ms: int) -> MemberState:
    return replace(
        member,
        role=summary.role,
        reachable=True,
        problems=tuple(filter(None, (*member.problems, summary.state.fault))),
        summary=summary,
        observed_ms=observed_ms,
    )


def _condition(
    member: MemberState,
    members: Sequence[MemberState],
    leader: Summary | None,
    errors: Mapping[str, AdminError],
) -> MemberCondition:
    summary = member.summary if member.reachable else None
    voters = [one for one in members if one.voter]
    standalone = len(members) == 1
    replication = None
    if leader and summary is leader and not standalone:
        replication = sum(bool(voter.in_sync) for voter in voters), len(voters)
    addresses = {peer.id: peer.address for peer in leader.members} if leader else {}
    error = None if summary else errors.get(member.endpoint) or unknown_address(member.id)
    is_rejected = error is not None and error.code in ACCESS_DENIED
    # Behind a tunnel, every advertised address may refuse, which says nothing about the members.
    advertised = {peer.admin_address for peer in leader.members} if leader else set()
    is_direct = any(
        one.reachable and one.endpoint.rpartition("://")[2] in advertised for one in members
    )
    return MemberCondition(
        id=member.id,
        name=f"member {member.id}",
        voter=member.voter,
        peer_address=addresses.get(member.id, ""),
        responded=member.reachable,
        error="" if error is None or is_rejected else str(error),
        refused=error is not None and error.is_port_closed and is_direct,
        why_unchecked=_REJECTED if is_rejected else "",
        state=summary.state if summary else None,
        reason=summary.reason if summary else "",
        in_sync=member.in_sync,
        standalone=standalone,
        problems=summary.problems if summary else (),
        applications=summary.applications_fingerprint if summary else "",
        replication=replication,
    )


def _failures(
    members: Sequence[MemberState], errors: Mapping[str, AdminError]
) -> tuple[Failure, ...]:
    failures = [
        to_failure(m.id, m.endpoint, errors.get(m.endpoint) or unknown_address(m.id))
        for m in members
        if not m.reachable
    ]
    attributed = {member.endpoint for member in members}
    failures += [
        to_failure(None, endpoint, error)
        for endpoint, error in errors.items()
        if endpoint not in attributed
    ]
    return tuple(failures)

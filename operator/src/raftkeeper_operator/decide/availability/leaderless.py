"""Whether the ensemble really has no leader, and for how long. `quorum.py` explains the cause.

Each of these states is a special case of the one above it (docs/reference/glossary.md):

    State             Test                       Meaning
    ---------------   ------------------------   ------------------------------------------------------------------
    No known leader   `state.ensemble is None`   No leader has answered the operator. There may still be one
    Outage            `is_outage`                The ensemble has no leader, if only for one election
    Lasting outage    `is_lasting_outage`        An election no longer explains that
"""

from raftkeeper_operator.decide.facts import Facts
from raftkeeper_operator.observe.ensemble import Member
from raftkeeper_operator.observe.observed_state import Pod

LASTING_OUTAGE_MS = 60_000
"""How long an outage must go on without progress, before an election no longer explains it."""


def is_outage(facts: Facts) -> bool:
    """Return whether there is no leader, however briefly. One that only the operator cannot reach is still a leader."""
    return facts.state.ensemble is None and not why_leader_unreachable(facts)


def why_leader_unreachable(facts: Facts) -> str:
    """Return why the operator cannot reach the ensemble's leader, or '' if it can, or there is none.

    A pod is ready only while it knows a leader, so ready pods that do not respond indicate a
    connectivity problem and not an outage.
    """
    pods = facts.state.pods
    serving = [pod for pod in pods if pod.ready]
    if facts.state.ensemble is not None:
        return ""
    if (leader := followed_leader(facts)) is not None:
        errors = "".join(f"; site {s.name}: {s.problem}" for s in facts.state.other_sites)
        if (pod := facts.state.pod(leader.pod)) and pod.status_error:
            errors = f": {pod.status_error}"
        rejecting = ", ".join(one.name for one in pods if one.node and one.node.writes_rejected)
        if rejecting and facts.node_in(leader.pod) is not None:
            # It answers, so the network is not the cause. A new leader confirms nothing until it has committed.
            return (
                f"the members follow {leader.pod}, but it cannot confirm that it leads, and "
                f"writes are rejected by {rejecting}"
            )
        return f"the members follow {leader.pod}, but the operator cannot reach it{errors}"
    # A member that responds without a leader contradicts the ready pods. A node that waits to be added does not.
    if not serving or any(pod.node and (pod.ready or pod.node.member_id) for pod in pods):
        return ""
    why = serving[0].status_error or "no response"
    return (
        f"{len(serving)} of {len(pods)} pods are ready, but the operator cannot reach them: {why}"
    )


def why_not_serving(facts: Facts, pod: Pod) -> str:
    """Return the node's reason for not serving, or ''. A node without a link to the leader believes there is none."""
    node, ensemble = pod.node, facts.state.ensemble
    if node is None:
        return ""
    leader = ensemble.member(ensemble.leader_id) if ensemble is not None else None
    is_searching = node.reason and node.config and not (node.leader_id or node.removed)
    if leader is None or not is_searching or node.corruption:
        return node.reason
    cause = f" ({node.peer_errors[0].message})" if node.peer_errors else ""
    return (
        f"it has no link to the leader, {leader.pod}{cause}; check that the two can reach each "
        "other's peer port, and that their releases and certificates are compatible"
    )


def followed_leader(facts: Facts) -> Member | None:
    """Return the leader with which one of this ensemble's nodes is in contact, or None."""
    if facts.is_isolated:
        return (
            None  # the observer disregards a leader of restored volumes, although it can reach it
        )
    for pod in facts.state.pods:
        node = pod.node
        if node is None or facts.cluster_id not in {"", node.cluster_id}:
            continue
        # A voter forgets a silent leader when it campaigns. Any other node remembers it, but becomes unready.
        votes = any(m.id == node.member_id and m.votes for m in node.config)
        is_disqualified = node.is_truncated or node.corruption or node.removed
        campaigns = votes and not is_disqualified
        leader = next((m for m in node.config if m.id == node.leader_id), None)
        if leader is not None and (pod.ready or campaigns):
            return leader
    return None


def is_lasting_outage(facts: Facts) -> bool:
    """Return whether an outage has outlasted any election. The caller must know that there is an outage."""
    return _leaderless_idle_ms(facts) >= LASTING_OUTAGE_MS


def is_waking(facts: Facts) -> bool:
    """Return whether the members are starting after a hibernation, and still have time to elect their first leader."""
    has_time = _leaderless_idle_ms(facts) < facts.desired.progress_deadline_ms
    return facts.state.previous.was_asleep and has_time


def _leaderless_idle_ms(facts: Facts) -> int:
    """Return for how long there has been neither a leader nor progress.

    A pod counts even if it reports no work now. It may have just finished its load, or missed a status request.
    """
    since_ms = facts.state.previous.leaderless_since_ms or facts.state.now_ms
    return facts.state.now_ms - max([since_ms, *(pod.progressed_ms for pod in facts.state.pods)])


def loading_pods(facts: Facts) -> tuple[Pod, ...]:
    """Return the pods that are loading their data, and still advance. An election may have to wait for them."""
    recent_ms = facts.state.now_ms - LASTING_OUTAGE_MS
    return tuple(pod for pod in facts.state.pods if pod.work and pod.progressed_ms > recent_ms)

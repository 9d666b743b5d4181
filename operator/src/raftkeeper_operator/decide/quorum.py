"""Explains why there is no leader, which members could come back, and what a person can do. Changes nothing.

The hard question is whether a majority is lost for good. If the answer is a wrong yes, a person may force a
recovery and throw away writes that were still there. If it is a wrong no, the cluster stays down. Without a
leader nobody confirms a membership, and what is known contradicts itself:

-   The status has the last membership that a leader confirmed to the operator. A later leader, which the
    operator never saw, may have changed it.
-   Each log has a membership too. The newest one may be uncommitted, and then it does not count.

So nobody looks for the right membership. The question is asked as Raft would: could any member that still has
its data be elected, if everything came back that still exists?

    for each such member:    its voters     by the membership in its own log
                             their votes    yes, unless the voter is gone, or has a newer log
    lost                     if none of them can get a majority

The log of a voter that does not answer is not known. Then the last confirmed membership counts too: as long as
a majority of it may come back, nothing is lost for good.
"""

from collections.abc import Iterable

from raftkeeper_operator.decide.facts import Facts, Slot, quorum
from raftkeeper_operator.decide.plan import Plan, wait
from raftkeeper_operator.decide.rollout import LEADERLESS_PATIENCE_MS
from raftkeeper_operator.observe.ensemble import Member, NodeStatus
from raftkeeper_operator.observe.observed_state import Pod


def explain_cluster_id_mismatch(facts: Facts) -> Plan | None:
    """The pods belong to another ensemble than this cluster's. Nothing may be changed until a person has found
    out why.
    """
    ensemble = facts.state.ensemble
    if ensemble is None or facts.cluster_id in {"", ensemble.cluster_id}:
        return None
    return wait(
        "ClusterIdMismatch",
        f"the pods belong to ensemble {ensemble.cluster_id}, but this cluster's is {facts.cluster_id}; "
        "find out where these volumes come from; until then the operator changes nothing",
    )


def why_lost(facts: Facts, member: Member) -> str:
    """Why a voter cannot come back with its data; '' when it can."""
    slot = Slot.of(member.pod)
    volume = facts.volume_at(slot)
    pod = facts.pod_at(slot)
    if pod is not None and pod.node is not None:
        node = pod.node
        if node.corruption:
            return f"its disk is damaged: {node.corruption}"
        if facts.has_other_disk(member):
            return "its disk was lost and is empty now"
        return ""
    if volume is None or volume.terminating:
        return "its volume is gone"
    if volume.lost:
        return f"its volume {volume.name} is lost"
    return ""


def why_unavailable(facts: Facts, pod: Pod | None) -> str:
    """Why a voter that can come back is not there now; '' when it is there."""
    if pod is None:
        return "its pod is not there"
    if pod.unschedulable:
        return facts.obstacle(pod)
    if pod.trouble:
        return f"its container does not run: {pod.trouble}"
    if pod.terminating:
        return "its pod is stopping"
    if pod.node is None:
        return "it does not answer"
    return ""


def previous_voters(facts: Facts) -> tuple[Member, ...]:
    """Voters of the last membership that a leader has confirmed."""
    return tuple(member for member in facts.state.previous.members if member.votes)


def logged_voters(facts: Facts) -> tuple[Member, ...]:
    """Voters of the newest membership in any log that can be read. It may be uncommitted, and from a leader
    that the operator never saw.
    """
    newest = max(_logs(facts), key=lambda node: node.config_index, default=None)
    return tuple(member for member in newest.config if member.votes) if newest else ()


def known_voters(facts: Facts) -> tuple[Member, ...]:
    """All members that may have a vote, by everything that is known."""
    known = {member.id: member for member in (*logged_voters(facts), *previous_voters(facts))}
    return tuple(known[member_id] for member_id in sorted(known))


def majority_is_lost(facts: Facts) -> bool:
    """Whether no remaining member can ever be elected, even if all volumes that still exist come back.

    A node that answers is judged by the membership in its own log. It gets no vote from a node with a newer
    log. If a voter does not answer, the membership of the last leader counts too.
    """
    nodes = _logs(facts)
    previous = previous_voters(facts)
    telling = {node.member_id for node in nodes}
    is_silent = any(v.id not in telling and not why_lost(facts, v) for v in previous)
    if is_silent and len(_remaining(facts, previous)) >= quorum(len(previous)):
        return False
    candidates = [node for node in nodes if not node.corruption]
    return bool(previous or nodes) and not any(_can_win(facts, n, nodes) for n in candidates)


def _logs(facts: Facts) -> list[NodeStatus]:
    """Nodes that report a log of this cluster's ensemble."""
    nodes = [pod.node for pod in facts.state.pods if pod.node is not None]
    return [node for node in nodes if node.cluster_id == facts.cluster_id and node.config]


def _remaining(facts: Facts, voters: Iterable[Member]) -> list[Member]:
    return [voter for voter in voters if not why_lost(facts, voter)]


def _can_win(facts: Facts, node: NodeStatus, nodes: Iterable[NodeStatus]) -> bool:
    """Whether enough voters would vote for this node. A voter with an unknown log is counted as one that would."""
    ends = {other.member_id: (other.last_term, other.last_index) for other in nodes}
    voters = [member for member in node.config if member.votes]
    own = (node.last_term, node.last_index)
    votes = sum(ends.get(voter.id, own) <= own for voter in _remaining(facts, voters))
    return votes >= quorum(len(voters))


def evidence(facts: Facts) -> tuple[str, ...]:
    """One line for each voter that is not there."""
    lines = []
    for voter in known_voters(facts):
        why = why_lost(facts, voter) or why_unavailable(facts, facts.state.pod(voter.pod))
        if why:
            lines.append(f"{voter.pod} (member {voter.id}): {why}")
    return tuple(lines)


def explain_leaderless(facts: Facts) -> Plan | None:
    """Explains why the ensemble has no leader."""
    if facts.state.ensemble is not None:
        return None
    if not facts.cluster_id:
        return _explain_bootstrap(facts)
    if facts.members_unreachable:
        return wait("MembersUnreachable", facts.members_unreachable, recheck_ms=2_000)
    lines = evidence(facts)
    if majority_is_lost(facts):
        return wait(
            "PermanentQuorumLoss",
            f"a majority of the voters is permanently lost: {'; '.join(lines)}; bring one of the volumes "
            "back, request a recovery (status.recovery names the newest data), or restore a backup",
            *lines,
        )
    since_ms = facts.state.previous.leaderless_since_ms
    if lines:
        return wait(
            "QuorumLost", f"there is no leader: {'; '.join(lines)}", *lines, recheck_ms=2_000
        )
    if since_ms and facts.state.now_ms - since_ms >= LEADERLESS_PATIENCE_MS:
        return wait(
            "NoLeader",
            "all voters answer, but there is no leader: can they reach each other on the peer port?",
            recheck_ms=2_000,
        )
    return wait("NoLeader", "no leader is known; an election takes seconds", recheck_ms=1_000)


def _explain_bootstrap(facts: Facts) -> Plan:
    lines = []
    for slot in facts.occupied_slots:
        pod = facts.pod_at(slot)
        why = why_unavailable(facts, pod) or (
            pod.node.reason if pod is not None and pod.node else ""
        )
        if why:
            lines.append(f"{slot.pod}: {why}")
    message = "; ".join(lines) or "the pods are up and elect a leader"
    return wait("Bootstrapping", f"the ensemble is being bootstrapped: {message}", *lines)

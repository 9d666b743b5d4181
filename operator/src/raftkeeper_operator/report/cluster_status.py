"""Construction of the cluster status from the observed state and the plan.

A timestamp in the status is updated only when the state it refers to changes, not on every reconcile.
"""

import re
from collections import Counter
from collections.abc import Mapping, Sequence
from dataclasses import asdict, dataclass
from datetime import UTC, datetime
from typing import Any

from raftkeeper_operator.api.names import CLIENT_PORT, CLIENT_TLS_PORT, selector
from raftkeeper_operator.api.recovery_request import REQUEST_NAME
from raftkeeper_operator.api.status import (
    HEARTBEAT_MS,
    MEMBERS_MAX,
    LostFilesStatus,
    RecoveryPhase,
    RecoveryStatus,
)
from raftkeeper_operator.decide.availability.fault_tolerance import can_lose_zone
from raftkeeper_operator.decide.availability.leaderless import why_leader_unreachable
from raftkeeper_operator.decide.availability.version_skew import level_in_use
from raftkeeper_operator.decide.facts import Facts
from raftkeeper_operator.decide.forced_recovery.recovery import explain_stalled_recovery
from raftkeeper_operator.decide.forced_recovery.recovery_requests import (
    answer_to_request,
    is_unanswered,
    request_token,
)
from raftkeeper_operator.decide.forced_recovery.survivors import recovery_options
from raftkeeper_operator.decide.plan import Plan, TransferLeadership
from raftkeeper_operator.decide.rollouts.change_order import repair_revision
from raftkeeper_operator.decide.rollouts.finalization import describe_rollback, soaking_since_ms
from raftkeeper_operator.decide.rollouts.target_template import target_revision
from raftkeeper_operator.decide.rollouts.upgrade_queue import is_rolled_out
from raftkeeper_operator.manifests.discovery import connection_string
from raftkeeper_operator.observe.ensemble import Ensemble, Member
from raftkeeper_operator.observe.fields import Object, get_field
from raftkeeper_operator.observe.observed_state import Pod
from raftkeeper_operator.observe.observer import Observation
from raftkeeper_operator.observe.spec import TRANSFER_REQUEST
from raftkeeper_operator.report.import_status import import_status

LAG_ENTRIES = 1_000
"""A member is reported as lagging if it falls more than this many committed entries behind."""
REQUESTS_MAX = 16
RETIRED_MAX = 64
"""Maximum number of retired volumes to report, to keep the status readable."""
BLOCKERS_MAX = 16
TEXT_CHARACTERS_MAX = 1_000
"""Maximum length of any text in a status. Messages quote errors, and may do so once for every member."""


@dataclass(frozen=True, slots=True)
class PlanResult:
    """A plan and the outcome of executing it."""

    plan: Plan
    failure: str = ""
    """Error message if the action was rejected or failed."""
    done: bool = False
    """Whether the action succeeded."""


def build_status(observation: Observation, result: PlanResult) -> Object:
    """Build the cluster status, excluding conditions and phase."""
    state, cluster = observation.state, observation.cluster
    ensemble, before = state.ensemble, get_field(observation.body, "status") or {}
    facts = Facts(state)
    voters = ensemble.voters if ensemble is not None else ()
    ready = sum(_is_ready(facts, voter) for voter in voters)
    if why_leader_unreachable(facts):
        # The ensemble serves, so count the last known voters by what Kubernetes says.
        pods = (state.pod(member.pod) for member in state.previous.members if member.votes)
        ready = sum(pod is not None and pod.ready for pod in pods)
    expected = state.desired.replicas
    own_voters = sum(m.votes and not m.is_foreign for m in (ensemble or state.previous).members)
    if ready < own_voters:
        # A surplus voter that is down must not leave a count that looks complete, such as 3/3 with four voters.
        expected = max(expected, own_voters)
    versions = sorted({pod.node.version for pod in state.pods if pod.node} - {""}, key=_numbers_in)
    pending = state.upgrade_queue is not None and not is_rolled_out(facts, target_revision(facts))
    status: Object = {
        "observedGeneration": state.generation,
        "observedAt": _heartbeat(facts),
        "ready": f"{ready}/{expected}",
        "clusterId": facts.cluster_id or (ensemble.cluster_id if ensemble else ""),
        "version": versions[0] if versions else before.get("version"),
        "targetVersion": cluster.target_version,
        "featureLevel": level_in_use(facts) or None,
        "rollback": describe_rollback(facts),
        "soakingSince": timestamp(since_ms) if (since_ms := soaking_since_ms(facts)) else None,
        "image": cluster.image,
        "revision": state.desired.revision,
        "repairRevision": repair_revision(facts),
        "operatorRevision": before.get("operatorRevision")
        if pending
        else cluster.operator.revision,
        "selector": ",".join(f"{k}={v}" for k, v in sorted(selector(cluster.name).items())),
        "readyReplicas": sum(pod.ready for pod in state.pods),
        "updatedReplicas": sum(pod.revision == state.desired.revision for pod in state.pods),
        "plan": describe_plan(result.plan, _failures(observation, result), before, state.now_ms),
        "rejectedPods": _rejected(facts),
        "lostFiles": _lost_files(facts),
        "retiredVolumes": _retired(observation),
        "endpoints": _endpoints(observation),
        "applications": _applications(facts),
        "requests": _requests(facts, result, before),
        "recovery": recovery_status(facts, before).model_dump(
            mode="json", by_alias=True, exclude_defaults=True
        ),
    }
    if (progress := import_status(facts)) is not None:
        status["import"] = progress.model_dump(by_alias=True, exclude_none=True)
    status |= _ensemble(facts, ensemble, before)
    return {key: value for key, value in status.items() if value not in (None, "", [], {})}


def _applications(facts: Facts) -> list[Object]:
    stored = facts.state.applications.stored if facts.state.applications is not None else None
    identities = stored.identities if stored is not None else {}
    return [{"name": name, "identity": identities[name]} for name in sorted(identities)]


def _heartbeat(facts: Facts) -> str | None:
    """Return `status.observedAt`. During an outage, the pods cannot show whether the operator is still running."""
    state = facts.state
    if state.ensemble is not None or facts.desired.hibernate:
        return None
    return timestamp(state.now_ms - state.now_ms % HEARTBEAT_MS)


def _numbers_in(version: str) -> list[int]:
    return [int(digits) for digits in re.findall("[0-9]{1,9}", version)]


def _ensemble(facts: Facts, ensemble: Ensemble | None, before: Mapping[str, Any]) -> Object:
    """Return the membership fields. Without a leader, keep the last known values to help diagnose the outage."""
    if ensemble is None:
        kept = ("configIndex", "term", "voters", "learners", "observers", "zonesSummary", "zones")
        found: Object = {key: before.get(key) for key in kept}
        found["members"] = [_last_known_member(row, facts) for row in before.get("members") or []]
        return found
    leader = ensemble.member(ensemble.leader_id)
    zones = _zones(facts, ensemble)
    last_seen = {row.get("id"): row.get("lastSeen") for row in before.get("members") or []}
    return {
        "configIndex": ensemble.config_index,
        "term": ensemble.term,
        "voters": len(facts.own_voters(ensemble)),
        "learners": len(facts.learners(ensemble)),
        "observers": len(facts.observers(ensemble)),
        "leader": _leader(leader, ensemble) if leader is not None else None,
        "members": [_member(facts, ensemble, member, last_seen) for member in ensemble.members],
        "zones": zones,
        "zonesSummary": " ".join(f"{zone['name']}:{zone['voters']}" for zone in zones),
    }


def _leader(leader: Member, ensemble: Ensemble) -> Object:
    found = {"id": leader.id, "pod": leader.pod, "since": timestamp(ensemble.leader_since_ms)}
    return found | ({"zone": leader.zone} if leader.zone else {})


def _member(
    facts: Facts, ensemble: Ensemble, member: Member, last_seen: Mapping[Any, Any]
) -> Object:
    state = facts.state
    pod = facts.pod_of(member)
    node = pod.node if pod is not None else None
    role = "leader" if member.id == ensemble.leader_id else member.role
    role = "observer" if facts.is_observer(member) else role
    row: Object = {
        "id": member.id,
        "pod": member.pod,
        "zone": member.zone,
        "role": "follower" if role == "voter" else role,
        "state": _state(facts, ensemble, member),
        "version": node.version if node else None,
        "matchIndex": member.match_index,
        "lag": max(0, ensemble.commit_index - member.match_index),
        "clients": node.clients if node else None,
        "revision": pod.revision if pod else None,
        "incarnation": member.incarnation,
        "lastFailure": describe_crash(state.pod(member.pod)),
    }
    if not member.active:
        last_contact_ms = state.now_ms - member.last_contact_ms
        row["lastSeen"] = last_seen.get(member.id) or timestamp(last_contact_ms)
    return {key: value for key, value in row.items() if value not in (None, "")}


def describe_crash(pod: Pod | None) -> str:
    """Return the time and cause of the pod's last crash, or '' if it has not crashed."""
    crash = pod.last_crash if pod is not None else None
    return f"{timestamp(crash.at_ms)}: {crash.cause}" if crash is not None else ""


def _state(facts: Facts, ensemble: Ensemble, member: Member) -> str:
    if member.role == "outgoing":
        return "Retiring"
    pod = facts.state.pod(member.pod)
    if pod is not None and pod.node is not None:
        other_incarnation = pod.node.incarnation not in {"", member.incarnation}
        if pod.node.corruption or other_incarnation:
            return "VolumeLost"
    if member.pod in facts.lost_files:
        return "FilesMissing"
    if pod is not None and pod.is_draining:
        return "Retiring"
    if not member.active or not (member.is_foreign or (pod and pod.node)):
        return "Unreachable"
    if member in facts.learners(ensemble):
        return "Joining"
    behind = ensemble.commit_index - member.match_index > LAG_ENTRIES
    return "Lagging" if behind or not member.caught_up else "Healthy"


def _last_known_member(row: Mapping[str, Any], facts: Facts) -> Object:
    """Return a member's last known status, updated with its pod's current reachability."""
    pod = str(row.get("pod") or "")
    kept = {key: value for key, value in row.items() if key not in {"lag", "clients"}}
    role = "follower" if row.get("role") == "leader" else row.get("role")
    if pod in facts.lost_files:
        member_state = "FilesMissing"
    elif facts.node_in(pod) is None or row.get("state") == "FilesMissing":
        # If a report has ended, no leader has seen the member since.
        member_state = "Unreachable"
    else:
        member_state = str(row.get("state"))
    return {**kept, "role": role, "state": member_state}


def _zones(facts: Facts, ensemble: Ensemble) -> list[Object]:
    voters_per_zone = Counter(voter.zone for voter in ensemble.voters if voter.zone)
    return [
        {
            "name": zone,
            "voters": voters_per_zone[zone],
            "canLose": can_lose_zone(facts, ensemble, zone),
        }
        for zone in sorted(voters_per_zone)
    ]


def _failures(observation: Observation, result: PlanResult) -> list[str]:
    """Return the errors of this reconcile's action and of all actions in backoff."""
    now = [result.failure] if result.failure else []
    return [*now, *(entry.message for entry in observation.state.backed_off)]


def describe_plan(
    plan: Plan, failures: Sequence[str], before: Mapping[str, Any], now_ms: int
) -> Object:
    """Build `status.plan`, preserving `since` from the previous status if the plan is unchanged."""
    blockers = list(dict.fromkeys([*plan.blocked_by, *failures]))[:BLOCKERS_MAX]
    found: Object = {
        "action": plan.name if plan.action is not None else None,
        "target": plan.target,
        "reason": str(plan.reason),
        "message": plan.message,
        "blockedBy": blockers,
    }
    found = {key: value for key, value in found.items() if value not in (None, "", [])}
    old = dict(before.get("plan") or {})
    same = all(old.get(key) == found.get(key) for key in ("action", "target", "reason"))
    found["since"] = old.get("since") if same and old.get("since") else timestamp(now_ms)
    return found


def _rejected(facts: Facts) -> list[Object]:
    rows = [
        {"pod": pod, "revision": rejection.revision, "since": timestamp(rejection.since_ms)}
        for pod, rejection in facts.rejections.items()
    ]
    return rows[:MEMBERS_MAX]


def _lost_files(facts: Facts) -> list[Object]:
    return [
        LostFilesStatus(pod=pod, **asdict(report)).model_dump(by_alias=True)
        for pod, report in facts.lost_files.items()
    ]


def _retired(observation: Observation) -> list[Object]:
    found = []
    cluster_id = Facts(observation.state).cluster_id
    for volume in observation.state.volumes:
        if not volume.retired_ms:
            continue
        row: Object = {"claim": volume.name, "retiredAt": timestamp(volume.retired_ms)}
        if volume.member_id:
            row["memberId"] = volume.member_id
        retention = observation.cluster.spec.storage.retention
        is_kept = volume.is_of_other_ensemble(cluster_id)
        if retention.when_scaled == "Quarantine" and not is_kept:
            row["deleteAfter"] = timestamp(volume.retired_ms + retention.quarantine_for_ms)
        found.append(row)
    return found[:RETIRED_MAX]


def _endpoints(observation: Observation) -> Object:
    cluster, names = observation.cluster, observation.cluster.names
    members = observation.state.ensemble.members if observation.state.ensemble else ()
    ports = cluster.client_ports
    hosts = [
        names.pod_host(member.pod) for member in members if member.votes and not member.is_foreign
    ]
    found: Object = {"members": [f"{host}:{ports[0]}" for host in sorted(hosts)]}
    if advertised := {member.client_address for member in members} - {""}:
        found["advertised"] = sorted(advertised)
    if CLIENT_PORT in ports:
        found["client"] = connection_string(cluster, CLIENT_PORT)
    if CLIENT_TLS_PORT in ports:
        found["clientTls"] = connection_string(cluster, CLIENT_TLS_PORT)
    return found


def _requests(facts: Facts, result: PlanResult, before: Mapping[str, Any]) -> list[Object]:
    """Build `status.requests`, the results of requests made through annotations."""
    state = facts.state
    rows = {str(row.get("name")): dict(row) for row in before.get("requests") or []}
    action = result.plan.action
    if isinstance(action, TransferLeadership) and action.token and result.done:
        rows[TRANSFER_REQUEST] = {
            "name": TRANSFER_REQUEST,
            "token": action.token,
            "outcome": result.plan.message,
            "at": timestamp(state.now_ms),
        }
    if (answer := answer_to_request(facts)) is not None:
        rows[REQUEST_NAME] = {
            "name": REQUEST_NAME,
            "token": state.recovery_request,
            "result": answer.result,
            "outcome": answer.message,
            "at": timestamp(state.now_ms),
        }
    return [rows[name] for name in sorted(rows)][:REQUESTS_MAX]


def recovery_status(facts: Facts, before: Mapping[str, Any]) -> RecoveryStatus:
    """Build `status.recovery`. `before` is the previous status."""
    order, options = facts.order, recovery_options(facts)
    survivor = None
    if order is not None and not order.is_complete:
        survivor = order.pod
    elif order is not None and get_field(before, "recovery", "epoch") == order.epoch:
        survivor = get_field(before, "recovery", "survivor")
    return RecoveryStatus(
        phase=_recovery_phase(facts),
        epoch=order.epoch if order is not None else None,
        survivor=survivor,
        # The answer to the pending request will change the token.
        token=None if is_unanswered(facts) else request_token(facts, options),
        blocked_by=options.blocked_by or None,
        waiting_for=options.waiting_for or None,
        copies=options.copies[:MEMBERS_MAX],
        proposed_survivor=options.proposed_survivor or None,
        loss=options.loss or None,
    )


def _recovery_phase(facts: Facts) -> RecoveryPhase | None:
    # If the ConfigMap is missing, the status is the record from which the isolation is restored.
    if facts.is_isolated or (facts.state.bootstrap is None and facts.state.previous.is_isolated):
        return "Isolated"
    if facts.is_recovering:
        return "Stalled" if explain_stalled_recovery(facts) else "Recovering"
    return "Completed" if facts.order is not None else None


def _is_ready(facts: Facts, member: Member) -> bool:
    pod = facts.pod_of(member)
    return pod is not None and pod.ready


def bounded(value: Any) -> Any:
    """Shorten every long text in a status. The middle is omitted, because a message ends with its advice."""
    if isinstance(value, dict):
        return {key: item if key == "endpoints" else bounded(item) for key, item in value.items()}
    if isinstance(value, list):
        return [bounded(item) for item in value]
    if isinstance(value, str) and len(value) > TEXT_CHARACTERS_MAX:
        kept = TEXT_CHARACTERS_MAX // 2 - 3
        return f"{value[:kept]} ... {value[-kept:]}"
    return value


def timestamp(milliseconds: int) -> str:
    """Format Unix milliseconds as an RFC 3339 timestamp."""
    return datetime.fromtimestamp(milliseconds / 1000, UTC).strftime("%Y-%m-%dT%H:%M:%SZ")

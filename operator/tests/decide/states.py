"""Builders for observed states: a healthy cluster, and small modifications of it.

IDs, incarnations and UIDs are derived from names, so that tests can refer to them directly.
"""

from dataclasses import replace
from typing import Any

from tests.model.leader import judged

from raftkeeper_operator.api.recovery_request import RecoveryRequest
from raftkeeper_operator.decide import rules
from raftkeeper_operator.decide.facts import Facts, stateful_set_sizes
from raftkeeper_operator.decide.forced_recovery.recovery import record_recovery
from raftkeeper_operator.decide.forced_recovery.recovery_requests import request_token
from raftkeeper_operator.decide.forced_recovery.survivors import recovery_options
from raftkeeper_operator.decide.plan import (
    Plan,
    RecordRecovery,
    RequestGrant,
    SetDisruptionBudget,
    StartRecovery,
)
from raftkeeper_operator.observe.desired_state import DesiredState
from raftkeeper_operator.observe.ensemble import (
    OPERATOR_HOLDER,
    Ensemble,
    HeldGrant,
    Member,
    NodeStatus,
)
from raftkeeper_operator.observe.observed_state import (
    BootstrapConfig,
    DisruptionBudget,
    ObservedState,
    Pod,
    PreviousStatus,
    Revisions,
    StatefulSet,
    Volume,
)

NOW = 1_000_000_000
LONG_AGO = NOW - 3_600_000
SUFFIX = ".x-members.ns.svc.cluster.local:2888"
GIB = 1 << 30
CLUSTER_ID = "c1"
ALL = tuple((number, f"x-{number - 1}{SUFFIX}") for number in (1, 2, 3))
"""The initial members of a three-member cluster."""
OPEN = BootstrapConfig(
    True, "rv", ",".join(f"{number}={address}" for number, address in ALL), LONG_AGO - 1
)


def make_desired(**changes: Any) -> DesiredState:
    """Return a desired state with three members in one StatefulSet."""
    values = {"replicas": 3, "revision": "v1", "address_suffix": SUFFIX, "storage_bytes": GIB}
    return DesiredState(**(values | changes))


def make_member(member_id: int, pod: str, role: str = "voter", **changes: Any) -> Member:
    """Return a healthy member whose data directory ID (incarnation) is derived from its member ID."""
    values: dict[str, Any] = {
        "id": member_id,
        "role": role,
        "address": pod + SUFFIX,
        "incarnation": f"life-{member_id}",
        "caught_up": True,
        "active": True,
        "match_index": 100,
    }
    return Member(**(values | changes))


def make_node(member_id: int, **changes: Any) -> NodeStatus:
    """Return the status of a serving member."""
    values: dict[str, Any] = {
        "state": "member",
        "member_id": member_id,
        "cluster_id": CLUSTER_ID,
        "incarnation": f"life-{member_id}",
        "memory_level": "ok",
    }
    return NodeStatus(**(values | changes))


def make_waiting(incarnation: str) -> NodeStatus:
    """Return the status of an empty node that is waiting to be added."""
    return NodeStatus(state="waiting", member_id=0, cluster_id="", incarnation=incarnation)


def make_pod(name: str, node: NodeStatus | None, **changes: Any) -> Pod:
    """Return a pod on revision v1 that has been ready for an hour."""
    stateful_set, _, ordinal = name.rpartition("-")
    values: dict[str, Any] = {
        "name": name,
        "stateful_set": stateful_set,
        "ordinal": int(ordinal),
        "uid": f"uid-{name}",
        "revision": "v1",
        "created_ms": LONG_AGO,
        "running": True,
        "ready": True,
        "ready_since_ms": LONG_AGO,
        "has_been_ready": True,
        "node": node,
    }
    return Pod(**(values | changes))


def make_volume(pod: str, member_id: int, **changes: Any) -> Volume:
    """Return a pod's bound data volume."""
    stateful_set, _, ordinal = pod.rpartition("-")
    values: dict[str, Any] = {
        "name": f"data-{pod}",
        "stateful_set": stateful_set,
        "ordinal": int(ordinal),
        "uid": f"uid-data-{pod}",
        "member_id": member_id,
        "cluster_id": CLUSTER_ID if member_id else "",
        "requested_bytes": GIB,
        "capacity_bytes": GIB,
        "expandable": True,
    }
    return Volume(**(values | changes))


def make_log(pod: str, member_id: int, **changes: Any) -> Volume:
    """Return a pod's bound log volume."""
    values: dict[str, Any] = {"name": f"log-{pod}", "uid": f"uid-log-{pod}", "is_log": True}
    return make_volume(pod, member_id, **(values | changes))


def with_logs(state: ObservedState) -> ObservedState:
    """Add a log volume to every member."""
    logs = tuple(
        make_log(volume.name.removeprefix("data-"), volume.member_id) for volume in state.volumes
    )
    stateful_sets = tuple(
        replace(stateful_set, log_bytes=GIB) for stateful_set in state.stateful_sets
    )
    state = replace(state, volumes=(*state.volumes, *logs), stateful_sets=stateful_sets)
    return want(state, log_bytes=GIB)


def make_stateful_set(name: str, replicas: int, **changes: Any) -> StatefulSet:
    """Return a StatefulSet on revision v1."""
    values: dict[str, Any] = {
        "name": name,
        "zone": name.partition("-")[2],
        "uid": f"uid-{name}",
        "resource_version": f"rv-{name}",
        "replicas": replicas,
        "revision": "v1",
        "storage_bytes": GIB,
    }
    return StatefulSet(**(values | changes))


def empty(**desired: Any) -> ObservedState:
    """Return a new cluster that has no objects yet."""
    return ObservedState(NOW, "uid-x", "x", "ns", 1, make_desired(**desired))


def healthy_cluster(**desired: Any) -> ObservedState:
    """Return a healthy, reconciled cluster named x, led by member 1."""
    state = empty(**desired)
    sizes = stateful_set_sizes("x", state.desired)
    pods = [
        f"{stateful_set}-{ordinal}"
        for stateful_set, size in sizes.items()
        for ordinal in range(size)
    ]
    pods.sort(key=lambda pod: int(pod.rpartition("-")[2]))
    zones = {stateful_set: stateful_set.partition("-")[2] for stateful_set in sizes}
    members = tuple(
        make_member(
            at,
            pod,
            "leader" if at == 1 else "voter",
            zone=zones[pod.rpartition("-")[0]],
        )
        for at, pod in enumerate(pods, 1)
    )
    ensemble = Ensemble(CLUSTER_ID, 7, 2, 100, 1, len(pods) + 1, False, False, members, LONG_AGO)
    return replace(
        state,
        stateful_sets=tuple(
            make_stateful_set(stateful_set, size) for stateful_set, size in sizes.items()
        ),
        pods=tuple(make_pod(pod, make_node(at)) for at, pod in enumerate(pods, 1)),
        volumes=tuple(make_volume(pod, at) for at, pod in enumerate(pods, 1)),
        bootstrap=BootstrapConfig(False, "rv-bootstrap", cluster_id=CLUSTER_ID),
        revisions=Revisions("v1", "", ("v1",)),
        budget=DisruptionBudget(state.desired.replicas - 1, "rv-budget"),
        ensemble=judged(ensemble, NOW),
        live_zones=frozenset(state.desired.zones),
        previous=PreviousStatus(CLUSTER_ID, members=members),
    )


# Helpers that return a modified state


def want(state: ObservedState, **changes: Any) -> ObservedState:
    """Return the state with the given changes applied to its spec."""
    return replace(state, desired=replace(state.desired, **changes))


def change_pod(state: ObservedState, name: str, **changes: Any) -> ObservedState:
    pods = tuple(replace(p, **changes) if p.name == name else p for p in state.pods)
    return replace(state, pods=pods)


def change_node(state: ObservedState, pod: str, /, **changes: Any) -> ObservedState:
    found = state.pod(pod)
    assert found is not None
    assert found.node is not None
    return change_pod(state, pod, node=replace(found.node, **changes))


def break_pod(state: ObservedState, name: str, problem: str = "CrashLoopBackOff") -> ObservedState:
    """Crash a pod's container and disconnect its member from the leader."""
    found = state.pod(name)
    assert found is not None
    state = change_pod(
        state,
        name,
        running=False,
        ready=False,
        ready_since_ms=0,
        unready_since_ms=LONG_AGO,
        problem=problem,
        node=None,
    )
    if state.ensemble is None:
        return state
    for member in state.ensemble.at(name):
        state = change_member(state, member.id, active=False, caught_up=False)
    return state


def change_member(state: ObservedState, member_id: int, **changes: Any) -> ObservedState:
    assert state.ensemble is not None
    members = tuple(
        replace(m, **changes) if m.id == member_id else m for m in state.ensemble.members
    )
    return change_ensemble(state, members=members)


def change_ensemble(state: ObservedState, **changes: Any) -> ObservedState:
    assert state.ensemble is not None
    return replace(state, ensemble=judged(replace(state.ensemble, **changes), state.now_ms))


def grant(state: ObservedState, member_id: int, holder: str = OPERATOR_HOLDER) -> ObservedState:
    return change_ensemble(state, grant=HeldGrant(member_id, holder, NOW))


def with_budget(state: ObservedState, min_available: int) -> ObservedState:
    return replace(state, budget=DisruptionBudget(min_available, "rv-budget"))


def on_nodes(nodes: str) -> ObservedState:
    """Return a healthy cluster with one voter for each letter, which names its Kubernetes node."""
    state = healthy_cluster(replicas=len(nodes))
    for ordinal, node in enumerate(nodes):
        state = change_pod(state, f"x-{ordinal}", node_name=node)
    return state


def decide_after_budget(state: ObservedState) -> Plan:
    """Return the plan that follows the change to the budget, if the operator makes one."""
    plan = rules.decide(state)
    if isinstance(plan.action, SetDisruptionBudget):
        return rules.decide(with_budget(state, plan.action.min_available))
    return plan


def decide_when_granted(state: ObservedState) -> Plan:
    """Return the plan that follows the request for a grant and any change to the budget, if the operator makes them."""
    for _ in range(3):
        plan = rules.decide(state)
        if isinstance(plan.action, RequestGrant):
            state = grant(state, plan.action.member_id)
        elif isinstance(plan.action, SetDisruptionBudget):
            state = with_budget(state, plan.action.min_available)
        else:
            return plan
    return rules.decide(state)


def add_member(state: ObservedState, member: Member) -> ObservedState:
    assert state.ensemble is not None
    return change_ensemble(state, members=(*state.ensemble.members, member))


def drop_member(state: ObservedState, member_id: int) -> ObservedState:
    assert state.ensemble is not None
    members = tuple(m for m in state.ensemble.members if m.id != member_id)
    return change_ensemble(state, members=members)


def add_pod(state: ObservedState, pod: Pod) -> ObservedState:
    return replace(state, pods=(*state.pods, pod))


def drop_pod(state: ObservedState, name: str) -> ObservedState:
    return replace(state, pods=tuple(pod for pod in state.pods if pod.name != name))


def add_volume(state: ObservedState, volume: Volume) -> ObservedState:
    return replace(state, volumes=(*state.volumes, volume))


def change_volume(state: ObservedState, name: str, **changes: Any) -> ObservedState:
    volumes = tuple(replace(v, **changes) if v.name == name else v for v in state.volumes)
    return replace(state, volumes=volumes)


def drop_volume(state: ObservedState, name: str) -> ObservedState:
    return replace(state, volumes=tuple(v for v in state.volumes if v.name != name))


def disown(state: ObservedState, name: str, **changes: Any) -> ObservedState:
    """Turn one of the cluster's volumes into a foreign claim."""
    claim = next(replace(volume, **changes) for volume in state.volumes if volume.name == name)
    return replace(drop_volume(state, name), foreign_claims=(*state.foreign_claims, claim))


def change_stateful_set(state: ObservedState, name: str, **changes: Any) -> ObservedState:
    stateful_sets = tuple(
        replace(p, **changes) if p.name == name else p for p in state.stateful_sets
    )
    return replace(state, stateful_sets=stateful_sets)


def without_budget(state: ObservedState) -> ObservedState:
    """Disable the PodDisruptionBudget, so that the operator plans no action for it."""
    return replace(want(state, pod_disruption_budget=False), budget=None)


def leaderless(state: ObservedState, since_ms: int = LONG_AGO) -> ObservedState:
    """Return the state without a leader."""
    previous = replace(state.previous, leaderless_since_ms=since_ms)
    return replace(state, ensemble=None, previous=previous)


def as_repair(state: ObservedState) -> ObservedState:
    """Record that the spec's revision was requested during the outage."""
    return replace(state, previous=replace(state.previous, repair_revision=state.desired.revision))


def with_request(
    state: ObservedState, survivor: str = "", *, accepts_older_copy: bool = False
) -> ObservedState:
    """Add a request with the current token: for a recovery from `survivor`, or else for the isolation."""
    facts = Facts(state)
    token = request_token(facts, recovery_options(facts))
    request = RecoveryRequest(state.uid, token, survivor, accepts_older_copy)
    return replace(state, recovery_request=request.text)


def with_recorded_recovery(state: ObservedState) -> ObservedState:
    """Label the volumes with the last forced recovery, as the operator does before anything else."""
    while (plan := record_recovery(Facts(state))) is not None:
        action = plan.action
        assert isinstance(action, RecordRecovery)
        state = change_volume(
            state, action.volume, recovery=action.recovery, cluster_id=action.cluster_id
        )
    return state


def proposed_survivor(state: ObservedState) -> str:
    """Return the survivor that the status proposes, after checking that a request for it is carried out."""
    survivor = recovery_options(Facts(state)).proposed_survivor
    if survivor:
        plan = rules.decide(with_request(state, survivor))
        assert isinstance(plan.action, StartRecovery), plan
        assert plan.target == survivor
    return survivor


def refusal(state: ObservedState) -> str:
    """Return the reason for which the state's request is refused."""
    plan = rules.decide(state)
    assert (plan.action, plan.reason) == (None, "RecoveryRejected"), plan
    return plan.message


def unreachable(**volume: object) -> ObservedState:
    """Return a cluster in which x-1 cannot run because the node that holds its volume was deleted."""
    state = break_pod(healthy_cluster(), "x-1")
    state = change_pod(state, "x-1", unschedulable="no node", problem="")
    return change_volume(state, "data-x-1", **{"lost": True, "lost_since_ms": LONG_AGO, **volume})

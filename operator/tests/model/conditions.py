"""Checks that compare the reported status conditions with the actual state of the model."""

from typing import TYPE_CHECKING

from tests.model.ensemble import InvariantViolation
from tests.model.invariants import is_intact

from raftkeeper_operator.api.conditions import ConditionType, Reason
from raftkeeper_operator.decide.facts import quorum
from raftkeeper_operator.decide.plan import Plan
from raftkeeper_operator.observe.ensemble import Member
from raftkeeper_operator.observe.observed_state import ObservedState
from raftkeeper_operator.report.cluster_conditions import evaluate_cluster
from raftkeeper_operator.report.verdict import Verdict

if TYPE_CHECKING:
    from tests.model.world import World

C = ConditionType


def check_conditions(world: World, state: ObservedState, plan: Plan) -> list[Verdict]:
    """Check the conditions computed from a fresh observation, and return them. Unknown conditions are skipped."""
    _, verdicts = evaluate_cluster(state, plan)
    for kind, status, reason, message in verdicts:
        needed = (m for m in world.ensemble.members if m.votes or not m.is_foreign)
        down = {member.id for member in needed} - world.ensemble.up
        if reason == Reason.RECONCILED and down and not world.desired.hibernate:
            raise InvariantViolation(f"reported as reconciled while {sorted(down)} are down")
        known = PREDICATES.get(ConditionType(kind))
        # If the pods belong to a different ensemble, the operator reports Ready=False even while they serve
        # clients. The predicate would disagree with that, so skip cluster ID mismatches.
        if known is None or status == "Unknown" or reason == Reason.CLUSTER_ID_MISMATCH:
            continue
        if world.is_isolated or reason == Reason.RECOVERING:
            # Members that have not been restarted yet may still serve.
            continue
        if reason in {Reason.IMPORTING, Reason.IMPORT_FAILED}:  # checked in tests/model/imports.py
            continue
        predicate, true_only = known
        actual = predicate(world)
        if actual != (status == "True") and (status == "True" or not true_only):
            raise InvariantViolation(
                f"{kind} is incorrectly reported as {status} ({reason}): {message}"
            )
    return verdicts


def _voters(world: World) -> list[Member]:
    return [member for member in world.ensemble.members if member.votes]


def _up(world: World) -> list[Member]:
    return [voter for voter in _voters(world) if voter.id in world.ensemble.up]


def _serves(world: World) -> bool:
    return world.ensemble.serves() and world.is_connected


def _replicated(world: World) -> bool:
    ensemble, up = world.ensemble, _up(world)
    behind = [one for one in up if one.id != ensemble.leader_id and not ensemble.caught_up(one.id)]
    return len(up) == len(_voters(world)) and not behind


def _has_desired_members(world: World) -> bool:
    wanted = sorted(slot.pod for slot in world.spec_facts().all_wanted_slots)
    return sorted(m.pod for m in world.ensemble.members if not m.is_foreign) == wanted


def _observers_serve(world: World) -> bool:
    up = {member.pod for member in world.ensemble.members if member.id in world.ensemble.up}
    return all(slot.pod in up for slot in world.spec_facts().observer_slots)


def _upgraded(world: World) -> bool:
    return all(pod.revision == world.desired.revision for pod in world.kube.pods.values())


def _tolerates_member_failure(world: World) -> bool:
    return len(_up(world)) - 1 >= quorum(len(_voters(world)))


def _tolerates_drain(world: World) -> bool:
    accepts_outage = world.desired.allow_single_node_drain and not world.may_lose_volumes
    return accepts_outage if len(_voters(world)) == 1 else _tolerates_member_failure(world)


def _tolerates_zone_failure(world: World) -> bool:
    zones = {voter.zone for voter in _voters(world)}
    left = [sum(voter.zone != zone for voter in _up(world)) for zone in zones]
    return min(left, default=0) >= quorum(len(_voters(world)))


def _disks_intact(world: World) -> bool:
    return all(is_intact(world, voter) for voter in _voters(world) if not voter.is_foreign)


def _needs_recovery(world: World) -> bool:
    """Return whether no leader is serving, and a forced recovery is needed or has stalled."""
    return not _serves(world) and (world.is_recovering or world.majority_is_gone())


PREDICATES = {
    C.READY: (_serves, False),
    C.FULLY_REPLICATED: (_replicated, True),
    C.SIZE_ALIGNED: (_has_desired_members, True),
    C.OBSERVERS_READY: (_observers_serve, True),
    C.UPGRADED: (_upgraded, True),
    C.DISRUPTION_ALLOWED: (_tolerates_drain, True),
    C.NODE_FAULT_TOLERANT: (_tolerates_member_failure, True),
    C.ZONE_FAULT_TOLERANT: (_tolerates_zone_failure, True),
    C.STORAGE_HEALTHY: (_disks_intact, True),
    C.RECOVERY_REQUIRED: (_needs_recovery, True),
}
"""Map from each condition type to `(predicate, true_only)`.

The predicate computes the correct status from the model. If `true_only` is set, a reported False is not checked.

Most conditions may be reported as False as a precaution. Ready=False must always be accurate.
"""

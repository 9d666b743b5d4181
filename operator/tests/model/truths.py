"""Whether the conditions in the status are true in the model world at that moment."""

from typing import TYPE_CHECKING

from tests.model.ensemble import Broken
from tests.model.promises import is_well

from raftkeeper_operator.api.conditions import ConditionType, Reason
from raftkeeper_operator.decide.facts import Facts, quorum
from raftkeeper_operator.decide.plan import Plan
from raftkeeper_operator.observe.ensemble import Member
from raftkeeper_operator.observe.observed_state import ObservedState
from raftkeeper_operator.report.cluster_conditions import evaluate_cluster

if TYPE_CHECKING:
    from tests.model.world import World

C = ConditionType


def check_truths(world: "World", state: ObservedState, plan: Plan) -> None:
    """Checks a state that was just observed. A condition with the value Unknown claims nothing."""
    for kind, status, reason, message in evaluate_cluster(state, plan)[1]:
        known = TRUTHS.get(ConditionType(kind))
        # Another ensemble may serve clients, although Ready is False.
        if known is None or status == "Unknown" or reason == Reason.CLUSTER_ID_MISMATCH:
            continue
        claims, true_only = known
        is_so = claims(world)
        if is_so != (status == "True") and (status == "True" or not true_only):
            raise Broken(f"{kind} is said to be {status} ({reason}), and is not: {message}")


def _voters(world: "World") -> list[Member]:
    return [member for member in world.ensemble.members if member.votes]


def _up(world: "World") -> list[Member]:
    return [voter for voter in _voters(world) if voter.id in world.ensemble.up]


def _serves(world: "World") -> bool:
    return bool(world.ensemble.leader_id) and world.ensemble.has_quorum()


def _replicated(world: "World") -> bool:
    ensemble, up = world.ensemble, _up(world)
    behind = [one for one in up if one.id != ensemble.leader_id and not ensemble.caught_up(one.id)]
    return len(up) == len(_voters(world)) and not behind


def _is_as_large_as_wanted(world: "World") -> bool:
    wanted = sorted(slot.pod for slot in Facts(world.observe()).wanted_slots)
    return sorted(member.pod for member in world.ensemble.members) == wanted


def _upgraded(world: "World") -> bool:
    return all(pod.revision == world.desired.revision for pod in world.kube.pods.values())


def _bears_one_loss(world: "World") -> bool:
    return len(_up(world)) - 1 >= quorum(len(_voters(world)))


def _bears_any_zone(world: "World") -> bool:
    zones = {voter.zone for voter in _voters(world)}
    left = [sum(voter.zone != zone for voter in _up(world)) for zone in zones]
    return min(left, default=0) >= quorum(len(_voters(world)))


def _disks_are_there(world: "World") -> bool:
    return all(is_well(world, voter) for voter in _voters(world))


def _needs_a_person(world: "World") -> bool:
    """A majority is lost. This is also accepted while a recovery is in progress, because the operator still
    knows only the old ensemble.
    """
    facts = Facts(world.observe())
    is_ordered = facts.order is not None and facts.recovered_epoch < facts.order.epoch
    return not _serves(world) and (is_ordered or world.majority_is_gone())


TRUTHS = {
    C.READY: (_serves, False),
    C.FULLY_REPLICATED: (_replicated, True),
    C.SIZE_ALIGNED: (_is_as_large_as_wanted, True),
    C.UPGRADED: (_upgraded, True),
    C.DISRUPTION_ALLOWED: (_bears_one_loss, True),
    C.ZONE_FAULT_TOLERANT: (_bears_any_zone, True),
    C.STORAGE_HEALTHY: (_disks_are_there, True),
    C.RECOVERY_REQUIRED: (_needs_a_person, True),
}
"""What each condition claims, and whether only its True does. False may be said out of caution (somebody is just
coming back), but that nobody serves must be so.
"""

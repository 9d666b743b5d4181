"""Keeps the operator from freeing the Kubernetes nodes that hold the last copies of the data.

Only a pod keeps a drain or an autoscaler from deleting a node with its local volume. While there are
`Facts.volumes_at_risk`, these invariants hold:

1.  The PodDisruptionBudget stays closed below three voters, with or without a leader. See `disruptions.py`.
2.  A hibernation waits. `Facts.desired` postpones it, so the cluster is run as usual.
3.  A sole voter does not get larger requests, with which it may not fit on its node. Its StatefulSet keeps the old
    template too, because a pod that someone deletes would get the new one. A repair is never held.

A volume that the operator cannot read is at risk. None is if the spec states that nodes are never deleted, which every
wait names. `local_volumes.py` covers the restarts that are certain to strand a volume, whatever the spec states.

The tests are in test_last_copies.py, of the rules and of the model.

See docs/design/operator.md#local-volumes.
"""

from dataclasses import replace
from typing import Final

from raftkeeper_operator.api.conditions import Reason
from raftkeeper_operator.decide.availability.leaderless import is_lasting_outage, is_outage
from raftkeeper_operator.decide.facts import Facts, Slot
from raftkeeper_operator.decide.plan import Plan, wait
from raftkeeper_operator.observe.observed_state import BOOTSTRAP_SUFFIX

HOW_TO_ACCEPT: Final = (
    "set spec.disruption.nodesAreNeverDeleted to true if no drain or autoscaler deletes these nodes"
)


def describe_risk(facts: Facts) -> str:
    """Return a noun phrase for the volumes at risk, of which there must be some."""
    if nodes := sorted({volume.local_node for volume in facts.volumes_at_risk} - {""}):
        return f"the local volumes on {', '.join(nodes)}"
    return (
        "volumes that may be local (they are host paths, or the operator may not read "
        "PersistentVolumes and Nodes)"
    )


# Invariant 1: drains


def has_last_copies(facts: Facts) -> bool:
    """Return whether the loss of one volume at risk may cost the majority. Unknown voters count as too few."""
    if not facts.volumes_at_risk:
        return False
    voters = facts.last_voters
    return len(voters) < 3 if voters else any(one.member_id for one in facts.volumes_at_risk)


def explain_held_drain(facts: Facts) -> str:
    """Return why the node of a sole voter is not drained, and the steps that end that."""
    return (
        f"a drained node may be deleted with {describe_risk(facts)}. "
        f"{_how_to_get_copies(facts)}, or {HOW_TO_ACCEPT}"
    )


def _how_to_get_copies(facts: Facts) -> str:
    if facts.desired.replicas < 3:
        return f"Raise replicas to 3{replicas_caveat(facts)}"
    return "Let the other voters join"


# Invariant 2: hibernation


def explain_held_hibernation(facts: Facts) -> Plan | None:
    """Report a hibernation that waits for the user's word about the nodes, or return None."""
    if not facts.is_hibernation_held:
        return None
    return wait(
        Reason.HELD_BY_LOCAL_VOLUME.value,
        "the hibernation is on hold, and the members keep running: no pod would protect "
        f"{describe_risk(facts)}. Set spec.hibernate to false, or {HOW_TO_ACCEPT}",
    )


def mention_held_hibernation(facts: Facts, plan: Plan) -> Plan:
    """Return `plan`, changed so that it names a held hibernation, unless it has an action."""
    hold = explain_held_hibernation(facts)
    if hold is None or plan.action is not None:
        return plan
    return hold if plan.idle else replace(plan, message=f"{plan.message}. Also, {hold.message}")


def replicas_caveat(facts: Facts) -> str:
    """Return the suffix for advice to change `replicas`, which the CRD rejects even if a hibernation is postponed."""
    return " (set spec.hibernate to false first)" if facts.state.desired.hibernate else ""


def hibernation_warning(facts: Facts) -> str:
    """Return the warning for a cluster that is hibernated although its volumes are at risk, as a suffix, or ''."""
    if not facts.volumes_at_risk:
        return ""
    return (
        f". No pod protects {describe_risk(facts)}: if an autoscaler or a pool upgrade deletes "
        "these nodes, the data is lost"
    )


# Invariant 3: larger requests


def held_requests(facts: Facts, pod: str, revision: str) -> list[str]:
    """Return the resources of which the target requests more than `revision`, if that keeps it from the pod."""
    state = facts.state
    target = state.revisions.target(facts.desired.revision)
    voters = [voter.pod for voter in facts.last_voters]
    # The voter that remains after a scale-down would otherwise get the template while it still has company.
    ends_alone = facts.desired.replicas == 1 and not facts.desired.site
    if pod not in voters or not (len(voters) == 1 or ends_alone):
        return []
    if target == state.revisions.good:
        return []  # a revert is a repair
    if set(facts.volumes_at(Slot.of(pod))).isdisjoint(facts.volumes_at_risk):
        return []
    if any(_needs_repair(facts, voter) for voter in voters):
        return []
    before = state.requests.get(revision.removesuffix(BOOTSTRAP_SUFFIX), {})
    wanted = state.requests.get(target, {})
    return sorted(name for name, amount in wanted.items() if amount > before.get(name, 0))


def _needs_repair(facts: Facts, name: str) -> bool:
    """Return whether a voter is known to need another template. Neither silence nor a restart shows that."""
    if is_outage(facts) and facts.state.previous.repair_revision == facts.desired.revision:
        return True
    pod = facts.state.pod(name)
    if pod is None:
        return name in facts.rejections
    has_alarm = pod.node is not None and pod.node.memory_level == "alarm"
    if has_alarm or pod.problem or pod.cannot_start or facts.ran_out_of_memory(pod):
        return True
    runs_in_vain = pod.running and not (pod.ready or pod.is_on_failed_node)
    return runs_in_vain and is_outage(facts) and is_lasting_outage(facts)


def are_templates_held(facts: Facts) -> bool:
    """Return whether the StatefulSets must keep their templates. The observers' follows the voter's."""
    for voter in facts.last_voters:
        owner = facts.state.stateful_set(Slot.of(voter.pod).stateful_set)
        if owner is not None and held_requests(facts, voter.pod, owner.revision):
            return True
    return False


def explain_held_requests(facts: Facts) -> Plan | None:
    """Report a sole voter that keeps its smaller requests, or return None if there is none."""
    for pod in facts.voter_pods:
        if resources := held_requests(facts, pod.name, pod.revision):
            return wait(
                Reason.HELD_BY_LOCAL_VOLUME.value,
                f"the rollout is on hold: {pod.name} is, or is about to be, the only voter. With a larger request for "
                f"{' and '.join(resources)}, it may not fit on its node, and no pod would protect "
                f"{describe_risk(facts)}. {_how_to_get_copies(facts)}, revert the requests, or "
                f"{HOW_TO_ACCEPT}",
                f"{pod.name} must keep its node",
                target=pod.name,
            )
    return None

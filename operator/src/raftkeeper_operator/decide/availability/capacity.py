"""Questions about room: which pods lack a node or a share of the quota, and which nodes they could use.

Nothing here plans an action. `giving_way.py` makes room for a voter, and `pods_not_running.py` reports a lack of it.

A *pending voter* is a voter's slot whose pod is unschedulable, is refused by Kubernetes, or is being recreated. The
variable `pending` is always such a slot. A *non-member* is a pod that is known to hold no member's data.

Only the scheduler knows whether a pod fits. What the operator does not know therefore counts as allowed.

See docs/design/operator.md#members-come-before-new-pods.
"""

from typing import Final

from raftkeeper_operator.decide.availability.quorum import known_voters
from raftkeeper_operator.decide.facts import Facts, Slot
from raftkeeper_operator.observe.observed_state import Pod

SCHEDULING_RACE_MS: Final = 30_000
"""A pod that was scheduled within this time of the creation of a pending voter's pod may have taken its place."""
STOPPING_MS: Final = 60_000
"""How long a terminating pod may be unready, and still be expected to make room for its successor."""


# Who needs room


def waits_for_room(facts: Facts, slot: Slot) -> bool:
    """Return whether Kubernetes refuses the slot's pod or has found no node for it, and room would help it."""
    if _has_lost_volume(facts, slot):
        return False
    pod = facts.pod_at(slot)
    if pod is None:
        return bool(facts.creation_error(slot))
    return bool(pod.unschedulable) and not pod.terminating


def lacks_room_on_new_revision(facts: Facts, slot: Slot) -> bool:
    """Return whether the slot waits for room with scheduling requirements that have not been proven yet."""
    return lacks_room_on(facts, slot, facts.state.revisions.target(facts.desired.revision))


def lacks_room_on(facts: Facts, slot: Slot, revision: str) -> bool:
    """Return whether the slot waits for room on this revision, and its scheduling requirements are not proven."""
    source = facts.pod_at(slot) or facts.state.stateful_set(slot.stateful_set)
    has_revision = source is not None and source.revision == revision
    is_unproven = revision in facts.state.revisions.other_requirements
    return has_revision and is_unproven and waits_for_room(facts, slot)


def is_restarting(facts: Facts, slot: Slot) -> bool:
    """Return whether the slot's pod is being recreated, and is about to need a node."""
    stateful_set, pod = facts.state.stateful_set(slot.stateful_set), facts.pod_at(slot)
    if stateful_set is None or slot.ordinal >= stateful_set.replicas:
        return False
    if _has_lost_volume(facts, slot):
        return False
    if pod is None:
        return True
    # A pod on a failed node stays terminating until someone intervenes, and has been unready for minutes.
    unready_ms = facts.state.now_ms - pod.unready_since_ms if pod.unready_since_ms else 0
    return pod.terminating and unready_ms < STOPPING_MS


def _has_lost_volume(facts: Facts, slot: Slot) -> bool:
    return any(volume.lost for volume in facts.volumes_at(slot))


def voter_slots(facts: Facts) -> list[Slot]:
    """Return the slots of this cluster's voters. Without a leader, these are all that may be voters."""
    ensemble = facts.state.ensemble
    voters = ensemble.voters if ensemble is not None else known_voters(facts)
    return [Slot.of(voter.pod) for voter in voters if facts.is_ours(voter)]


def pending_voters(facts: Facts) -> list[Slot]:
    """Return the slots that need room, and to which non-members give way."""
    ensemble, slots = facts.state.ensemble, voter_slots(facts)
    if ensemble and len(ensemble.voters) % 2 == 0 and set(slots) < set(facts.wanted_slots):
        # A voter has been removed, and the next member restores the fault tolerance.
        slots.append(next(slot for slot in facts.wanted_slots if slot not in slots))
    return [slot for slot in slots if waits_for_room(facts, slot) or is_restarting(facts, slot)]


# Which nodes a pod could use


def _could_use(facts: Facts, slot: Slot, node: str, zone: str) -> bool:
    """Return whether the slot's volumes and zone allow its pod on this node. What is unknown counts as allowed."""
    pinned = facts.pinned_zone(slot)
    if pinned and zone and pinned != zone:
        return False
    volumes = facts.volumes_at(slot)
    return all(volume.node_names is None or node in volume.node_names for volume in volumes)


def is_taken(facts: Facts, node: str, *, ignoring: Pod | None = None) -> bool:
    """Return whether the anti-affinity of a pod that will not give way keeps other voters off the node."""
    return facts.desired.requires_own_node and any(
        pod.node_name == node and pod is not ignoring and not pod.terminating
        for pod in facts.voter_pods
        if not is_non_member(facts, Slot.of(pod.name))
    )


def usable_nodes(facts: Facts, slot: Slot) -> set[str] | None:
    """Return the nodes on which the slot's next pod could run, or None if the nodes are unknown.

    Such a node admits the pod (`KubernetesNode.admits`), and the slot's volumes and zone allow it. It may be full, or
    taken by another voter.
    """
    stateful_set = facts.state.stateful_set(slot.stateful_set)
    excluded = stateful_set.excluded_nodes if stateful_set is not None else frozenset()
    return _usable_nodes_except(facts, slot, excluded)


def _usable_nodes_except(facts: Facts, slot: Slot, excluded: frozenset[str]) -> set[str] | None:
    """Return `usable_nodes` for a pod template that these open nodes do not admit."""
    nodes = facts.state.open_nodes
    if nodes is None:
        return None
    return {node for node, zone in nodes.items() if _could_use(facts, slot, node, zone)} - excluded


def is_held_by_cordon(facts: Facts, pod: Pod) -> bool:
    """Return whether an outdated pod that the quorum needs cannot be restarted, because it would get no node again.

    A new taint on its node counts as a cordon. A spec that selects other nodes does not, because the Pending pod may
    be what makes an autoscaler add them.

    This protects the quorum, with any kind of volume. `local_volumes.py` protects the data.
    """
    ensemble, revisions = facts.state.ensemble, facts.state.revisions
    is_needed = ensemble is None or [voter.pod for voter in ensemble.voters] == [pod.name]
    is_outdated = pod.revision != revisions.target(facts.desired.revision)
    is_closed = pod.cordoned or pod.is_no_longer_admitted
    if not (is_closed and is_needed and is_outdated):
        return False
    nodes = usable_nodes(facts, Slot.of(pod.name))
    if nodes is None:
        return False  # what is unknown counts as allowed
    if pod.stateful_set == facts.observer_set:
        return not nodes  # an observer may share a voter's node
    return all(is_taken(facts, node, ignoring=pod) for node in nodes)


def describe_cordon(pod: Pod) -> str:
    """Return what keeps the successor of a pod that `is_held_by_cordon` off its node."""
    state = (
        "is cordoned"
        if pod.cordoned
        else "has a new taint, or has lost a label that the pod selects"
    )
    return f"node {pod.node_name} {state}"


def pod_competing_for_quota(facts: Facts, pod: Pod) -> str:
    """Return the name of a refused pod that could take this pod's share of a quota during its restart, or ''."""
    revisions = facts.state.revisions
    if {pod.revision, revisions.target(facts.desired.revision)} & revisions.other_requirements:
        return ""  # smaller requests may be what makes room for both
    return next(iter(facts.rejections), "")


def has_node_after_rollback(facts: Facts, slot: Slot) -> bool:
    """Return whether the last good revision allows the slot's pod on a free node. Resources are not considered."""
    old = facts.state.rollback_placement
    if old is None:
        return True  # what is unknown counts as allowed
    taken = {pod.node_name for pod in facts.voter_pods if old.requires_own_node}
    pod = facts.pod_at(slot)
    created_ms = pod.created_ms if pod is not None else facts.state.now_ms
    # A node that is newer than the pod may be the very one that it waits for, and is no reason to give up.
    older = {node for node, since_ms in old.nodes.items() if since_ms <= created_ms}
    usable = _usable_nodes_except(facts, slot, old.excluded_nodes)
    return bool(older.intersection(usable or ()) - taken)


def is_in_the_way(facts: Facts, pod: Pod, pending: Slot) -> bool:
    """Return whether the pending voter is waiting for room that this pod holds."""
    if not waits_for_room(facts, pending):
        return False
    if facts.pod_at(pending) is None:
        return True  # every pod counts toward a quota, even one that is Pending
    # An operator that cannot list nodes knows a pod's zone only from its StatefulSet.
    zone = pod.zone or facts.pinned_zone(Slot.of(pod.name))
    if not pod.node_name or not _could_use(facts, pending, pod.node_name, zone):
        return False
    # A cordoned or tainted node would not take the pending voter either. The cached state of the node may be outdated,
    # though, and a pod that was scheduled after the pending voter's creation shows that the node was open.
    usable = usable_nodes(facts, pending)
    is_closed = pod.cordoned or (usable is not None and pod.node_name not in usable)
    if is_closed and not has_taken_place(facts, pod, pending):
        return False
    return not is_taken(facts, pod.node_name, ignoring=pod)


def has_taken_place(facts: Facts, pod: Pod, pending: Slot) -> bool:
    """Return whether the pod was waiting for a node together with the pending voter's pod, and got one first."""
    waiting = facts.pod_at(pending)
    if waiting is None:
        return False
    # The bound on the creation time ends the race, if deleting the pod does not help the pending voter.
    was_waiting = pod.created_ms <= waiting.created_ms + SCHEDULING_RACE_MS
    return was_waiting and pod.scheduled_ms >= waiting.created_ms - SCHEDULING_RACE_MS


# Which pods may give way


def is_non_member(facts: Facts, slot: Slot) -> bool:
    """Return whether the slot is known to hold no member's data."""
    node, ensemble = facts.node_in(slot.pod), facts.state.ensemble
    if node is not None and node.state == "waiting":
        # The leader may have added it a moment ago.
        return ensemble is None or ensemble.of_incarnation(node.incarnation) is None
    if facts.settled is not None and not facts.settled.at(slot.pod):
        return True
    is_unused = all(volume.unbound for volume in facts.volumes_at(slot))
    return node is None and is_unused and not facts.foreign_claims_at(slot)

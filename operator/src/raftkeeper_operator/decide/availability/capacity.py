"""Rules for scarce nodes and quotas, under which the cluster's own pods compete with each other (ADR 44).

The scheduler knows nothing about members. A new pod that has found no node stays Pending, and takes the first one that
becomes free. That is the node of the next member that restarts, and the member may be able to run nowhere else. The
obvious remedies fail:

-   A lower priority for new pods needs a PriorityClass, and all pods of a StatefulSet share one template.
-   Creating a pod only once there is room never completes. A Pending pod is what makes an autoscaler add a node.

Instead, a *newcomer*, which is a pod that holds no member's data, gives way to a *claimant*, which is a voter's slot
that needs a node or a share of the quota:

    the claimant's pod stops        Pending newcomers are scaled away, before they can take its node
    a newcomer has taken the node   its empty claims are deleted, and then its pod
    the claimant's pod has a node   `scale.py` creates the newcomers again

Invariants:

1.  The pod of a voter or a learner is never stopped here. Without a leader, the membership is not certain, so a pod
    is a newcomer only on the evidence of its own disk.
2.  A claim is deleted only while its node reports that it has never held data.
3.  No newcomer is created or added to the ensemble while it would have to give way. See `why_new_member_waits`.
"""

from collections.abc import Iterator
from typing import Final

from raftkeeper_operator.decide.availability.quorum import known_voters, needs_recovery
from raftkeeper_operator.decide.facts import Facts, Slot
from raftkeeper_operator.decide.plan import (
    DeleteEmptyVolume,
    DeletePod,
    Plan,
    ScaleStatefulSet,
    act,
    wait,
)
from raftkeeper_operator.observe.ensemble import Ensemble
from raftkeeper_operator.observe.observed_state import Pod

REPORT_WAIT_MS: Final = 20_000
"""How long a non-member may keep a pending voter's node, so that it can start and report that its disk is empty."""
CONTEST_MS: Final = 30_000
"""A pod that was scheduled within this time of the creation of a pending voter's pod may have taken its place."""
STOPPING_MS: Final = 60_000
"""How long a terminating pod may be unready, and still be expected to make room for its successor."""
REASON: Final = "GivingWay"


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


def pods_needed(facts: Facts, ensemble: Ensemble) -> int:
    """Return how many new pods must be running before the next voter is added.

    A scale-up that stops halfway leaves an even number of voters, or too many in one zone. It therefore begins only
    once it can complete.
    """
    if len(ensemble.voters) % 2 == 0:
        return 1  # any further voter improves on an even number
    if is_rebuilding(ensemble):
        return 1
    return max(1, facts.desired.replicas - len(facts.own_voters(ensemble)))


def awaits_rollout(facts: Facts, ensemble: Ensemble) -> bool:
    """Return whether a scale-up must wait for a rollout that changes where the pods may run.

    Otherwise the new pods are placed by the old rules, or all on the node of the first member that has the new ones.
    """
    if len(ensemble.voters) < 3 or pods_needed(facts, ensemble) == 1:
        return False  # the rollout may need these members
    if not facts.own_voters(ensemble):
        return False  # this site has no pod that could prove the revision
    revisions = facts.state.revisions
    is_moving = revisions.target(facts.desired.revision) in revisions.other_requirements
    return is_moving and facts.desired.strategy == "Auto"


def is_rebuilding(ensemble: Ensemble) -> bool:
    """Return whether a forced recovery has left so few voters that any further copy of the data is welcome."""
    return bool(ensemble.recovery_epoch) and len(ensemble.voters) < 3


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
    """Return the ready, uncordoned nodes that the slot's volumes and zone allow, or None if the nodes are unknown."""
    nodes = facts.state.open_nodes
    if nodes is None:
        return None
    return {node for node, zone in nodes.items() if _could_use(facts, slot, node, zone)}


def is_held_by_cordon(facts: Facts, pod: Pod) -> bool:
    """Return whether an outdated pod that the quorum needs cannot be restarted, because it would get no node again.

    This protects the quorum, with any kind of volume. `local_volumes.py` protects the data.
    """
    ensemble, revisions = facts.state.ensemble, facts.state.revisions
    is_needed = ensemble is None or [voter.pod for voter in ensemble.voters] == [pod.name]
    is_outdated = pod.revision != revisions.target(facts.desired.revision)
    if not (pod.cordoned and is_needed and is_outdated):
        return False
    nodes = usable_nodes(facts, Slot.of(pod.name))
    if nodes is None:
        return False  # what is unknown counts as allowed
    if pod.stateful_set == facts.observer_set:
        return not nodes  # an observer may share a voter's node
    return all(is_taken(facts, node, ignoring=pod) for node in nodes)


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
    return bool(older.intersection(usable_nodes(facts, slot) or ()) - taken)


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
    # A cordoned node would not take the pending voter either. The cached state of the node may be outdated, though, and
    # a pod that was scheduled after the pending voter's creation shows that the node was open.
    if pod.cordoned and not has_taken_place(facts, pod, pending):
        return False
    return not is_taken(facts, pod.node_name, ignoring=pod)


def has_taken_place(facts: Facts, pod: Pod, pending: Slot) -> bool:
    """Return whether the pod was waiting for a node together with the pending voter's pod, and got one first."""
    waiting = facts.pod_at(pending)
    if waiting is None:
        return False
    # The bound on the creation time ends the contest, if deleting the pod does not help the pending voter.
    was_waiting = pod.created_ms <= waiting.created_ms + CONTEST_MS
    return was_waiting and pod.scheduled_ms >= waiting.created_ms - CONTEST_MS


# Holding non-members back


def why_new_member_waits(facts: Facts, slot: Slot) -> str:
    """Return why no new member may be created or added at this slot now, or '' (invariant 3)."""
    pod = facts.pod_at(slot)
    for pending in pending_voters_ahead_of(facts, slot):
        is_voter = pending in facts.occupied_slots
        if pod is not None and is_in_the_way(facts, pod, pending):
            return f"{pending.pod} needs its place"
        if slot in facts.occupied_slots or (pod is not None and not is_voter):
            continue  # this pod is not in the way, and restores a voter that was lost
        if pending in facts.wanted_slots or compete_for_room(facts, pending, slot):
            return f"{pending.pod} must run first"
    return ""


def must_wake_after_pending_voters(facts: Facts, stateful_set: str) -> bool:
    """Return whether a StatefulSet without a known voter must wait for a pending voter before it wakes (invariant 3).

    Without a leader, the volumes of a StatefulSet that was just emptied look like those of hibernated members.
    Their pods could take the pending voter's place, and could then not give way (invariant 1).
    """
    if facts.state.ensemble is not None:
        return False  # the membership is certain, so only members are woken
    if facts.leaderless_too_long:
        return False  # the pending voter has had its turn, and an outdated status may omit voters
    if facts.is_isolated or facts.is_recovering or needs_recovery(facts):
        return False  # a forced recovery must see every copy of the data
    has_voter = any(slot.stateful_set == stateful_set for slot in voter_slots(facts))
    return not has_voter and bool(pending_voters(facts))


def pending_voters_ahead_of(facts: Facts, slot: Slot) -> list[Slot]:
    """Return the pending voters to which a non-member at this slot gives way."""
    others = [pending for pending in pending_voters(facts) if pending != slot]
    if slot not in facts.occupied_slots or slot.stateful_set == facts.observer_set:
        return others
    # The non-member replaces a voter's lost disk. Two such pods would otherwise give way to each other in turn.
    return [pending for pending in others if not is_non_member(facts, pending)]


def compete_for_room(facts: Facts, leaving: Slot, slot: Slot) -> bool:
    """Return whether a new pod could take a place that a voter needs until that pod has replaced it.

    If not, the replacement need not wait for the voter, whose zone may be gone for good.
    """
    if facts.pod_at(leaving) is None:
        return True  # it is refused by the quota, or it is just being recreated
    theirs, ours = usable_nodes(facts, leaving), usable_nodes(facts, slot)
    if theirs is None or ours is None:
        zones = {facts.pinned_zone(leaving), facts.pinned_zone(slot)}
        return "" in zones or len(zones) == 1
    return any(not is_taken(facts, node) for node in theirs & ours)


# Giving way


def give_way(facts: Facts) -> Plan | None:
    """Remove a non-member, or restart an observer, that holds or is about to take a place that a voter needs."""
    if not facts.known_cluster_id or not pending_voters(facts):
        return None
    return facts.first_possible(sorted(_steps_to_give_way(facts), key=lambda plan: plan.action is None))


def _steps_to_give_way(facts: Facts) -> Iterator[Plan]:
    for pod in facts.state.pods:
        slot = Slot.of(pod.name)
        # An observer that was promoted by hand is a voter.
        is_observer = pod.stateful_set == facts.observer_set and slot not in voter_slots(facts)
        if pod.terminating or not (is_observer or is_non_member(facts, slot)):
            continue  # invariant 1
        for pending in pending_voters_ahead_of(facts, slot):
            if plan := _step_to_give_way(facts, pod, pending):
                yield plan
                break


def _step_to_give_way(facts: Facts, pod: Pod, pending: Slot) -> Plan | None:
    """Return the next step by which the pod gives way to the pending voter, or None if it need not or cannot."""
    slot = Slot.of(pod.name)
    if _outlives_scale_down(facts, slot):
        message = (
            f"deleting surplus pod {pod.name}, which may hold the quota that {pending.pod} needs"
        )
        return act(DeletePod(pod.name, pod.uid), REASON, message, pod.name)
    is_last = _is_above_members(facts, slot, pending)
    scaling = _withdraw(facts, slot, pending) if is_last else None
    # An observer that has joined cannot be scaled away, and its pod counts toward a quota even without a node.
    is_kept_observer = pod.stateful_set == facts.observer_set and not is_last
    holds_quota = is_kept_observer and bool(facts.creation_error(pending))
    if not pod.node_name and not holds_quota:
        # It has never run, so nothing is lost, and the voter's own Pending pod still calls the autoscaler.
        is_threat = pending in facts.wanted_slots or compete_for_room(facts, pending, slot)
        return scaling if is_threat else None
    if not is_in_the_way(facts, pod, pending):
        return None
    why = f"{pod.name} gives way to {pending.pod}, which needs its place"
    deletion = None
    if _deletion_makes_room(facts, pod, pending):
        # The StatefulSet recreates a deleted pod at once, but the scheduler tries the older pod first.
        deletion = act(DeletePod(pod.name, pod.uid), REASON, f"{why}; recreating it", pod.name)
    if not (is_last or deletion):
        return None
    return _release_claims(facts, pod, why) or scaling or deletion


def _outlives_scale_down(facts: Facts, slot: Slot) -> bool:
    """Return whether a non-member has been scaled away, but its StatefulSet does not delete it.

    The controller deletes surplus pods only after it has created the missing ones, which a quota can prevent.
    """
    stateful_set = facts.state.stateful_set(slot.stateful_set)
    if stateful_set is None or not stateful_set.creation_error:
        return False
    return slot.ordinal >= stateful_set.replicas and is_non_member(facts, slot)


def _deletion_makes_room(facts: Facts, pod: Pod, pending: Slot) -> bool:
    """Return whether to delete a pod that cannot be scaled away. A wrong guess would repeat that for good."""
    if facts.pod_at(pending) is None:
        # Its successor would take the same share of the quota, unless it gets another template. Without a leader,
        # nothing else restarts an observer.
        owner = facts.state.stateful_set(pod.stateful_set)
        return not pod.ready and owner is not None and owner.revision != pod.revision
    if facts.state.open_nodes is not None and pod.stateful_set != facts.observer_set:
        return True  # the pending voter has the same template, so it fits on that node
    return has_taken_place(facts, pod, pending)


def _release_claims(facts: Facts, pod: Pod, why: str) -> Plan | None:
    """Delete the claims of a non-member that gives way. They would tie its next pod to the pending voter's node."""
    slot = Slot.of(pod.name)
    claims = [volume for volume in facts.volumes_at(slot) if not volume.terminating]
    # Invariant 2. A label shows that a claim has held a member, or data that a forced recovery has set aside.
    if not claims or any(claim.member_id or claim.cluster_id for claim in claims):
        return None
    if not is_non_member(facts, slot):
        return None
    if pod.node is not None and pod.node.is_blank:
        message = f"{why}; deleting its empty volume {claims[0].name}"
        plan = act(DeleteEmptyVolume(claims[0].name, claims[0].uid), REASON, message, pod.name)
        return None if facts.backoff(plan) else plan
    is_starting = not pod.problem and (pod.node is None or pod.node.state == "starting")
    if is_starting and facts.state.now_ms - pod.scheduled_ms < REPORT_WAIT_MS:
        message = f"{why}; waiting for it to confirm that its volume is empty"
        return wait(REASON, message, target=pod.name, recheck_ms=500)
    return None


def _is_above_members(facts: Facts, slot: Slot, pending: Slot) -> bool:
    """Return whether scaling the slot's StatefulSet down past it would remove only non-members (invariant 1)."""
    stateful_set = facts.state.stateful_set(slot.stateful_set)
    if stateful_set is None or stateful_set.deleting or stateful_set.replicas <= slot.ordinal:
        return False
    removed = (Slot(stateful_set.name, at) for at in range(slot.ordinal, stateful_set.replicas))
    kept = {pending, *facts.occupied_slots}
    return all(one not in kept and is_non_member(facts, one) for one in removed)


def _withdraw(facts: Facts, slot: Slot, pending: Slot) -> Plan | None:
    """Return the plan that scales the slot's StatefulSet down past it, or None if `wake` would undo that."""
    stateful_set = facts.state.stateful_set(slot.stateful_set)
    assert stateful_set is not None
    if facts.state.ensemble is None and slot.ordinal == 0:
        # Without a leader, a StatefulSet that has volumes but no replicas is taken for a hibernated one.
        volumes = (v for v in facts.state.volumes if v.stateful_set == stateful_set.name)
        if not all(v.unbound or v.terminating or v.retired_ms for v in volumes):
            return None
    return act(
        ScaleStatefulSet(stateful_set.name, slot.ordinal, stateful_set.resource_version),
        REASON,
        f"withdrawing new pod {slot.pod}, which is not a member yet, until {pending.pod} runs",
        stateful_set.name,
    )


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

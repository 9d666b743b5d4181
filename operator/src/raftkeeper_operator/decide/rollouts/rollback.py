"""Rules that decide whether a rollout has failed, and roll it back to the last good revision.

A rollback only records that the spec's revision is rejected. The last good revision then is the target, and
`target_template.py` and `rollout.py` apply it like any other. A pod fails the rollout in one of these ways:

    Failure                                       Leader    When               Function
    -------------------------------------------   -------   ----------------   ---------------------------
    Its version is incompatible with its peers    Either    At once            `incompatible_new_pod`
    It cannot start, or keeps crashing            No        At once            `_pod_that_prolongs_outage`
    It is unready, and makes no progress          Either    At the deadline    `stalled_pod`
    It runs with a majority, and nobody leads     No        At the deadline    `_pod_changed_before_outage`
    Its new scheduling requirements get no room   Either    At the deadline    `_voter_that_does_not_fit`

Without a leader, `stalled_pod` blames a running pod only if it is the only voter. For the others, invariant 3 applies.

The deadline is `upgrade.progressDeadline`, which `advice_on_lack_of_room` also promises to the user. The status reports
a failure even if `_why_not_roll_back` leaves the rollback to the user.

A rollback drops the user's change until the spec changes again. Invariants:

1.  A lack of room leads to a rollback only after `progressDeadline`, even in an outage. The change may be the repair,
    and only the scheduler knows which revision would get a node (docs/design/operator.md#members-come-before-new-pods).
2.  No rollback sends a voter to nodes that are gone.
3.  Without a leader, a running pod that is not the only voter fails the rollout only if the change came before the
    outage, and a majority of the voters has run for the deadline. Nothing that a pod shows clears the change
    (docs/design/operator.md#changes-and-outages).

The tests are in test_target_template.py, test_capacity.py, test_change_order.py and test_version_skew.py.
"""

from raftkeeper_operator.api.conditions import Reason
from raftkeeper_operator.api.plan_reasons import Activity, PlanReason
from raftkeeper_operator.decide.availability.capacity import (
    has_node_after_rollback,
    is_restarting,
    lacks_room_on,
)
from raftkeeper_operator.decide.availability.leaderless import is_outage, why_not_serving
from raftkeeper_operator.decide.availability.local_volumes import (
    is_template_held,
    node_of_local_volume,
)
from raftkeeper_operator.decide.availability.pod_obstacles import why_not_running
from raftkeeper_operator.decide.availability.pods_not_running import is_overdue
from raftkeeper_operator.decide.availability.quorum import known_voters, why_lost
from raftkeeper_operator.decide.availability.version_skew import incompatible_pod, level_in_use
from raftkeeper_operator.decide.facts import Facts, Slot, quorum
from raftkeeper_operator.decide.lifecycle.application_list import would_rollback_open_tree
from raftkeeper_operator.decide.plan import Plan, RejectRevision, act, wait
from raftkeeper_operator.decide.rollouts.change_order import precedes_outage
from raftkeeper_operator.decide.rollouts.target_template import is_rolled_back, target_revision
from raftkeeper_operator.observe.observed_state import Pod

# Rolling back


def roll_back(facts: Facts) -> Plan | None:
    """Roll back a failed rollout to the last healthy revision, or wait for manual intervention."""
    if (skewed := incompatible_new_pod(facts)) is not None:
        pod, why = skewed
        return _abort_rollout(
            facts, pod.name, why, Reason.VERSION_SKEW, "is incompatible with its peers"
        )
    if (failed := failed_start(facts)) is not None:
        return _abort_rollout(facts, *failed, Reason.UPGRADE_STALLED, "failed to start")
    return None


def _abort_rollout(facts: Facts, pod: str, problem: str, reason: PlanReason, symptom: str) -> Plan:
    found = facts.state.pod(pod)
    revision = found.revision if found else _trial_revision(facts, Slot.of(pod).stateful_set)
    failure = f"{pod} {symptom} on revision {revision} ({problem})"
    revisions, why = facts.state.revisions, _why_not_roll_back(facts)
    if not why:
        return act(
            RejectRevision(facts.desired.revision, f"{pod}: {problem}", revisions.resource_version),
            Activity.ROLLING_BACK,
            f"{failure}; rolling back to {revisions.good}",
            pod,
        )
    return wait(
        reason,
        f"{failure}; {why}; change the spec to continue",
        f"{pod}: {problem}",
        target=pod,
    )


def _why_not_roll_back(facts: Facts) -> str:
    """Return why a failed rollout must wait for a human, or '' if it can be rolled back."""
    revisions, used = facts.state.revisions, level_in_use(facts)
    if not revisions.good or revisions.good not in revisions.known:
        return "no earlier revision is known to be good"
    is_level_known = revisions.good_level > 0
    if is_level_known and revisions.good_level < used:
        return (
            f"cannot roll back to {revisions.good}, which supports feature level "
            f"{revisions.good_level} while level {used} is active"
        )
    if would_rollback_open_tree(facts):
        return f"cannot roll back to {revisions.good}, which does not enforce spec.applications"
    if (pod := _voter_without_way_back(facts)) is not None:
        return f"cannot roll back to {revisions.good}, whose nodes have no place for {pod.name}"
    return "" if facts.desired.on_failure == "Rollback" else "onFailure is Pause"


def _voter_without_way_back(facts: Facts) -> Pod | None:
    """Return a voter that a rollback would take off its node, without giving it another (invariant 2)."""
    old = facts.state.rollback_placement
    if old is None:
        return None
    placed = [pod for pod in facts.member_pods if pod.node_name and pod in facts.voter_pods]
    for pod in placed:
        if pod.revision == facts.state.revisions.good:
            continue  # it is not restarted
        if pod.terminating and not is_restarting(facts, Slot.of(pod.name)):
            continue  # its node is dead, so it would block the rollback for good
        is_alone = sum(other.node_name == pod.node_name for other in placed) == 1
        may_stay = pod.node_name in old.nodes and (is_alone or not old.requires_own_node)
        if not may_stay and not has_node_after_rollback(facts, Slot.of(pod.name)):
            return pod
    return None


# Whether the rollout has failed


def incompatible_new_pod(facts: Facts) -> tuple[Pod, str] | None:
    """Return a pod on the new revision that is incompatible with its peers, and the reason."""
    target = target_revision(facts)
    if facts.state.revisions.good == target:
        return None
    return incompatible_pod(facts, target)


def failed_start(facts: Facts) -> tuple[str, str] | None:
    """Return the name of a pod that shows that the new revision cannot start, and its problem."""
    if facts.state.revisions.good == target_revision(facts):
        return None
    if (pod := _pod_that_prolongs_outage(facts) or stalled_pod(facts)) is not None:
        return pod.name, _describe_problem(facts, pod)
    if (pod := _pod_changed_before_outage(facts)) is not None:
        deadline_s = facts.desired.progress_deadline_ms // 1000
        return pod.name, f"a majority of the voters has run for {deadline_s}s without a leader"
    if (slot := _voter_that_does_not_fit(facts)) is not None:
        pod = facts.pod_at(slot)
        return slot.pod, why_not_running(facts, pod) if pod else facts.creation_error(slot)
    return None


def _describe_problem(facts: Facts, pod: Pod) -> str:
    """Return the most specific cause that is known of a pod that has not become ready."""
    if problem := pod.problem or why_not_running(facts, pod):
        return problem
    crash = pod.last_crash.cause if pod.last_crash else ""
    return crash or why_not_serving(facts, pod) or "it did not become ready"


def _trial_revision(facts: Facts, name: str) -> str:
    """Return the revision whose failure in the named StatefulSet fails the rollout.

    That is the target, unless it is held behind an earlier, unproven change. Only a rollback can undo that change.
    """
    stateful_set = facts.state.stateful_set(name)
    if stateful_set is None or stateful_set.revision == facts.state.revisions.good:
        return target_revision(facts)
    return stateful_set.revision if is_template_held(facts, name) else target_revision(facts)


def _is_on_trial(facts: Facts, pod: Pod) -> bool:
    return pod.revision == _trial_revision(facts, pod.stateful_set)


def _is_outage_with_good_revision(facts: Facts) -> bool:
    """Return whether there is an outage, however brief, and a revision to go back to. A new cluster has none."""
    return is_outage(facts) and bool(facts.state.revisions.good)


def _pod_that_prolongs_outage(facts: Facts) -> Pod | None:
    """Return a pod that cannot start or keeps crashing on the new revision, if there is no leader.

    The progress deadline protects a slow start. It is not worth an outage, and a pod that loads its data has started.
    A pod that is briefly ready in each run would also renew that deadline every time.
    """
    pods = facts.voter_pods if _is_outage_with_good_revision(facts) else ()
    for pod in pods:
        if pod.cannot_start and not pod.terminating and _is_on_trial(facts, pod):
            return pod
    return None


def stalled_pod(facts: Facts) -> Pod | None:
    """Return a voter's pod that runs the new revision but is not ready, and has stopped making progress."""
    target = target_revision(facts)
    if facts.state.revisions.good == target:
        return None
    # No pod can become ready without a leader, so measure the progress deadline from no earlier than the last
    # election.
    ensemble = facts.state.ensemble
    led_since_ms = ensemble.leader_since_ms if ensemble is not None else 0
    for pod in facts.voter_pods:
        if pod.ready or pod.terminating:
            continue
        if not _is_on_trial(facts, pod) or _is_unready_for_other_reason(facts, pod):
            continue
        since_ms = max(pod.created_ms, pod.unready_since_ms, pod.runnable_since_ms, led_since_ms)
        idle_ms = facts.state.now_ms - max(since_ms, pod.progressed_ms)
        if idle_ms >= facts.desired.progress_deadline_ms:
            return pod
    return None


def _is_unready_for_other_reason(facts: Facts, pod: Pod) -> bool:
    """Return whether the pod is unready for a reason unrelated to its pod template."""
    return (
        _is_not_expected_to_serve(facts, pod)
        or _is_blocked_by_kubernetes(facts, pod)
        or _waits_for_leader(facts, pod)
    )


def _is_not_expected_to_serve(facts: Facts, pod: Pod) -> bool:
    """Return whether the pod's node reports that it is not a voter that accepts clients."""
    ensemble, node = facts.state.ensemble, pod.node
    if node is None:
        return False
    if node.state == "waiting" or node.draining:
        return True  # it has yet to be added, or is being removed
    if ensemble is None:
        return False
    if node.member_id:
        member = ensemble.member(node.member_id)
        if member is None or not member.votes:
            return True  # it has been removed, or is a learner
    return bool(node.corruption) and not ensemble.at(pod.name)


def _is_blocked_by_kubernetes(facts: Facts, pod: Pod) -> bool:
    """Return whether Kubernetes is not running the pod, and the template is not the cause."""
    if pod.unschedulable:
        return True  # `_voter_that_does_not_fit` decides whether that is due to the template
    if pod.is_on_failed_node:
        return True
    if not why_not_running(facts, pod):
        return False
    if pod.has_been_ready:
        return True  # its node is setting it up again, as after a reboot
    if pod not in facts.member_pods:
        return True  # only a member's pod is known to have run there before
    return pod.revision not in facts.state.revisions.other_requirements


def _waits_for_leader(facts: Facts, pod: Pod) -> bool:
    """Return whether the pod runs, but cannot be ready because there is no leader. Invariant 3 covers such a pod."""
    if not pod.running:
        return False
    if facts.is_isolated or facts.is_recovering:
        return True
    # The status alone may predate a scale-up from one voter.
    voters = {voter.pod for voter in known_voters(facts)}
    is_only_voter = voters == {pod.name}  # it needs nobody else to become the leader
    return facts.state.ensemble is None and not is_only_voter


def _pod_changed_before_outage(facts: Facts) -> Pod | None:
    """Return a pod with a change that came before the outage, once a majority has run for the deadline (invariant 3).

    It does not matter whether the pod has been ready, because its peers may have dialed it. Nor does it matter whether
    it responds, because the change may cut it off from the operator too. A long partition therefore looks the same.
    """
    if not _is_outage_with_good_revision(facts):
        return None
    if facts.is_isolated or facts.is_recovering:
        return None  # the administrator has asked for this outage
    needed = quorum(len(known_voters(facts)))
    pods = _pods_that_could_elect(facts)
    if len(pods) < needed:
        return None  # the voters that are down, or have lost their data, explain the outage
    # The time is recorded only after the first reconcile of an outage.
    outage_since_ms = facts.state.previous.leaderless_since_ms or facts.state.now_ms
    majority_since_ms = sorted(_running_since_ms(facts, pod) for pod in pods)[needed - 1]
    for pod in pods:
        # The pod may have an earlier step of the same unfinished change, if the spec was edited again.
        is_changed = _is_on_trial(facts, pod) or pod.revision in facts.state.revisions.known
        if not (is_changed and precedes_outage(facts, pod.revision)):
            continue
        if not precedes_outage(facts, _trial_revision(facts, pod.stateful_set)):
            continue  # the pod is about to get the repair
        # The pod's own crashes do not extend its deadline, because the revision may be their cause.
        started_ms = max(pod.created_ms, pod.runnable_since_ms, pod.progressed_ms)
        since_ms = max(outage_since_ms, majority_since_ms, started_ms)
        if facts.state.now_ms - since_ms >= facts.desired.progress_deadline_ms:
            return pod
    return None


def _pods_that_could_elect(facts: Facts) -> list[Pod]:
    """Return the voters' pods that run on a working node, and are not known to lack their data."""
    # A pod counts once, although the known voters may include both a member and its replacement.
    intact = {voter.pod for voter in known_voters(facts) if not why_lost(facts, voter)}
    found = []
    for pod in facts.voter_pods:
        is_up = pod.running and not pod.terminating and not pod.is_on_failed_node
        is_truncated = pod.node is not None and pod.node.is_truncated
        if is_up and pod.name in intact and not is_truncated:
            found.append(pod)
    return found


def _running_since_ms(facts: Facts, pod: Pod) -> int:
    """Return the time since which the pod's node could have taken part in an election."""
    crashed_ms = pod.last_crash.at_ms if pod.last_crash else 0
    # `progressed_ms` leaves out a container that has restarted, but the majority must wait for its load too.
    idle_ms = pod.node.work_idle_ms if pod.node is not None else None
    loaded_ms = pod.progressed_ms if idle_ms is None else facts.state.now_ms - idle_ms
    return max(pod.created_ms, pod.runnable_since_ms, loaded_ms, crashed_ms)


def _voter_that_does_not_fit(facts: Facts) -> Slot | None:
    """Return a voter whose lack of room justifies a rollback of the new scheduling requirements (invariant 1)."""
    for slot in _voters_without_room(facts):
        if is_overdue(facts, slot) and _may_run_after_rollback(facts, slot):
            return slot
    return None


def _voters_without_room(facts: Facts) -> list[Slot]:
    """Return the voters that are refused or have found no node with the new scheduling requirements."""
    return [
        slot
        for slot in dict.fromkeys(facts.occupied_slots)
        if slot.stateful_set != facts.observer_set
        and lacks_room_on(facts, slot, _trial_revision(facts, slot.stateful_set))
    ]


def _may_run_after_rollback(facts: Facts, slot: Slot) -> bool:
    good = facts.state.revisions.good
    running = [pod for pod in facts.voter_pods if pod.running]
    if _is_outage_with_good_revision(facts) and all(pod.terminating for pod in running):
        return False  # a pod on a dead node only seems to run, so no voter is left
    if _is_outage_with_good_revision(facts) and not any(pod.revision == good for pod in running):
        # The old revision's nodes may be gone, and the new requirements may be the repair.
        return False
    # If its old nodes are cordoned, taken or gone, the old revision would not run either.
    return has_node_after_rollback(facts, slot)


# Reporting


def advice_on_lack_of_room(facts: Facts) -> str:
    """Return how to end an outage in which a change leaves voters without room, or '' if it leaves none."""
    slots = _voters_without_room_in_outage(facts)
    if not slots:
        return ""
    pods = ", ".join(slot.pod for slot in slots)
    advice = (
        f"the new scheduling requirements have found no room for {pods}. Unless the other voters "
        "can form a quorum, writes wait until there is room, or you revert the change"
    )
    if facts.desired.paused or facts.desired.strategy != "Auto":
        # Neither a revert nor a rollback would replace a pod.
        return f"{advice}, with upgrade.strategy set to Auto and paused set to false"
    may_run = any(_may_run_after_rollback(facts, slot) for slot in slots)
    if may_run and not _why_not_roll_back(facts):
        deadline_s = facts.desired.progress_deadline_ms // 1000
        return f"{advice}, or it is rolled back after upgrade.progressDeadline ({deadline_s}s)"
    return f"{advice}, which the operator does not roll back"


def warning_on_empty_nodes(facts: Facts) -> str:
    """Return which nodes to keep in such an outage, because they have local volumes, or '' if there are none."""
    slots = _voters_without_room_in_outage(facts)
    nodes = {node_of_local_volume(facts, slot) for slot in slots} - {""}
    if not nodes:
        return ""
    # These nodes have no voter's pod now, so the disruption budget does not hold up their drains.
    return f"Do not delete the nodes that have their volumes ({', '.join(sorted(nodes))})"


def _voters_without_room_in_outage(facts: Facts) -> list[Slot]:
    return _voters_without_room(facts) if _is_outage_with_good_revision(facts) else []


def explain_rollback(facts: Facts) -> Plan | None:
    """Report a rollback, which remains in effect until the spec changes."""
    if not is_rolled_back(facts):
        return None
    return wait(
        Reason.ROLLED_BACK,
        f"revision {facts.desired.revision} failed{rejection_reason(facts)} and was rolled back "
        f"to {target_revision(facts)}; change the spec to try again",
    )


def rejection_reason(facts: Facts) -> str:
    """Return the recorded reason for the rollback in parentheses, or '' if no reason was recorded."""
    why = facts.state.revisions.why_rejected
    return f" ({why})" if why else ""

"""Forced recovery: a majority is permanently lost, and a person has decided that the data of one survivor are
kept.

The problem: the lost writes are lost already. The danger is a disk that comes back later. If it votes together
with another old disk, there are two ensembles, and both answer clients. Why the obvious ways fail:

-   Tell every member through its admin API. Members that are down now do not hear it.
-   Make the survivor the only voter of its old ensemble. Old disks still belong to this ensemble, and are
    believed.
-   Let the operator decide. It cannot know whether a disk will be repaired, nor what a lost write is worth.

So the order is written down where every container reads it before it connects to anybody: in the bootstrap
ConfigMap, as `<epoch>@<address of the survivor>`. The survivor becomes a new ensemble with another id. All
others set their data aside.

    1. A person raises spec.recovery.forceQuorum.epoch and accepts the loss.
    2. StartRecovery writes the order. There must be no leader, and no majority that can come back.
    3. All other pods are restarted. Each sets its data aside and waits to be added.
    4. The survivor is restarted last. Now no old member can vote any more, and it leads the new ensemble.
    5. CloseBootstrap records the new ensemble as this cluster's.
    6. The ordinary rules add the waiting pods.

After step 2 there is no way back, so the recovery is finished even if the spec changes. The nodes themselves
report which steps are still missing. The order stays for ever, because an old disk may come back after months.

Source: docs/adr/0009. The node's half is in `raftkeeper/server/state/forced_recovery.py`.
"""

from dataclasses import dataclass

from raftkeeper_operator.decide.facts import Facts, Slot
from raftkeeper_operator.decide.plan import (
    CloseBootstrap,
    DeletePod,
    Plan,
    StartRecovery,
    act,
    wait,
)
from raftkeeper_operator.decide.quorum import (
    known_voters,
    logged_voters,
    majority_is_lost,
    why_lost,
    why_unavailable,
)
from raftkeeper_operator.observe.observed_state import Pod, RecoveryOrder

RECHECK_MS = 1_000
"""A survivor needs about this long to read its data, and sends no event when it is done."""


@dataclass(frozen=True, slots=True)
class Evidence:
    """What is known of the log of a remaining voter."""

    pod: str
    member_id: int
    reachable: bool
    term: int = 0
    last_index: int = 0


def gather_evidence(facts: Facts) -> tuple[Evidence, ...]:
    """All voters of the last known membership, the ones with the newest logs first.

    A log with a higher last term is newer, even if it is shorter: Raft's own rule for votes. If two logs are
    equal, a voter that the newest membership still names comes first.
    """
    named = {member.id for member in logged_voters(facts)}
    found = []
    for voter in known_voters(facts):
        pod = facts.state.pod(voter.pod)
        node = pod.node if pod is not None else None
        if node is None or node.cluster_id != facts.cluster_id or why_lost(facts, voter):
            found.append(Evidence(voter.pod, voter.id, reachable=False))
        else:
            found.append(Evidence(voter.pod, voter.id, True, node.last_term, node.last_index))
    return tuple(
        sorted(
            found,
            key=lambda one: (-one.term, -one.last_index, one.member_id not in named, one.member_id),
        )
    )


def propose_survivor(facts: Facts) -> str:
    """The pod whose data should be kept; '' while the majority is not lost, or when no voter answers."""
    if facts.state.ensemble is not None or not majority_is_lost(facts):
        return ""
    return next((one.pod for one in gather_evidence(facts) if one.reachable), "")


def accept_recovered(facts: Facts) -> Plan | None:
    """The recovered ensemble has a leader: from now on it is this cluster's ensemble."""
    bootstrap, ensemble = facts.state.bootstrap, facts.state.ensemble
    if bootstrap is None or bootstrap.order is None or ensemble is None:
        return None
    order = bootstrap.order
    is_the_one = ensemble.recovery_epoch == order.epoch and any(
        member.address == order.survivor for member in ensemble.members
    )
    if not is_the_one or bootstrap.cluster_id == ensemble.cluster_id:
        return None
    return act(
        CloseBootstrap(ensemble.cluster_id, bootstrap.resource_version, order.text),
        "Recovered",
        f"recovery {order.epoch} is done: {order.pod} leads ensemble {ensemble.cluster_id}; "
        "the other pods join it with empty disks",
        order.pod,
    )


def force_recovery(facts: Facts) -> Plan | None:
    """Starts a recovery that a person has requested, and continues one that was started."""
    force, order = facts.desired.force_quorum, facts.order
    last = max(facts.recovered_epoch, order.epoch if order else 0)
    if force is not None and force.epoch > last and facts.cluster_id:
        plan = _answer(facts)
        if plan is not None and plan.action is not None:
            return plan
    else:
        plan = None
    if order is not None and facts.recovered_epoch < order.epoch:
        return _continue_recovery(facts, order)
    return plan or _fence_latecomers(facts)


# ---- asked for -------------------------------------------------------------------------------------


def _answer(facts: Facts) -> Plan | None:
    force, bootstrap = facts.desired.force_quorum, facts.state.bootstrap
    if force is None or bootstrap is None or facts.state.ensemble is not None:
        return None
    if not force.acknowledged:
        return _refuse("the loss is not acknowledged: acknowledgeDataLoss has to be true")
    if not majority_is_lost(facts):
        return _refuse(
            "a majority of the voters can still come back, and with it everything that was acknowledged"
        )
    survivor = force.survivor or propose_survivor(facts)
    if not survivor:
        return _refuse(
            "no voter runs with its data, so none can be asked; the operator tries again. "
            "If all disks are lost, restore a backup into a new cluster"
        )
    if survivor not in {one.pod for one in gather_evidence(facts) if one.reachable}:
        return _refuse(
            f"{survivor} does not answer with its data; the survivor must be a voter that does"
        )
    state = facts.state
    return act(
        StartRecovery(
            force.epoch,
            facts.address(Slot.of(survivor)),
            facts.cluster_id,
            tuple(pod.uid for pod in state.pods),
            tuple(volume.uid for volume in state.volumes),
            bootstrap.resource_version,
        ),
        "StartingRecovery",
        f"recovery {force.epoch}: the data of {survivor} are kept; writes that "
        "it does not have are lost",
        survivor,
    )


def _refuse(why: str) -> Plan:
    return wait("RecoveryRejected", f"recovery.forceQuorum is refused: {why}")


# ---- ordered ---------------------------------------------------------------------------------------


def _continue_recovery(facts: Facts, order: RecoveryOrder) -> Plan | None:
    """Restarts every pod, the survivor last. When it leads, no member of the old ensemble can vote any more."""
    pods = sorted(facts.state.pods, key=lambda pod: (pod.name == order.pod, pod.name))
    for pod in pods:
        if pod.name == order.pod and (leaving := _still_old(facts, order)):
            return wait(
                "Recovering",
                f"recovery {order.epoch}: waiting until {', '.join(leaving)} stopped",
                target=order.pod,
                recheck_ms=RECHECK_MS,
            )
        if _must_restart(facts, order, pod):
            role = (
                "and its data become the ensemble"
                if pod.name == order.pod
                else "and sets its old data aside"
            )
            return act(
                DeletePod(pod.name, pod.uid),
                "Recovering",
                f"recovery {order.epoch}: {pod.name} is restarted, {role}",
                pod.name,
            )
    if facts.state.ensemble is not None:
        return None
    return _explain_survivor(facts, order)


def _must_restart(facts: Facts, order: RecoveryOrder, pod: Pod) -> bool:
    """Whether the pod runs without knowing of the recovery.

    Its own answer says so. If it does not answer, it counts when the pod was started. A survivor that still
    reads its data reports the old epoch until it has finished; one with damaged data does so for ever.
    """
    bootstrap, node = facts.state.bootstrap, pod.node
    was_there = bootstrap is not None and pod.uid in bootstrap.outdated_pods
    if pod.terminating:
        return False
    if node is None or node.state == "starting":
        return was_there
    if node.recovery_epoch >= order.epoch:
        return False
    is_at_work = pod.name == order.pod and (node.role == "starting" or bool(node.corruption))
    return was_there or not is_at_work


def _still_old(facts: Facts, order: RecoveryOrder) -> tuple[str, ...]:
    """Pods that are terminating and still answer as members of the old ensemble."""
    return tuple(
        pod.name
        for pod in facts.state.pods
        if pod.name != order.pod
        and pod.terminating
        and pod.node is not None
        and pod.node.recovery_epoch < order.epoch
    )


def _explain_survivor(facts: Facts, order: RecoveryOrder) -> Plan:
    pod = facts.state.pod(order.pod)
    node = pod.node if pod is not None else None
    if node is not None and (node.corruption or node.state == "waiting"):
        why = node.corruption or "its disk is empty"
        return wait(
            "RecoveryStalled",
            f"recovery {order.epoch}: the data of {order.pod} cannot be used: {why}; raise the epoch "
            "and name another survivor, or restore a backup into a new cluster",
            target=order.pod,
        )
    return wait(
        "Recovering",
        f"recovery {order.epoch}: {order.pod} starts the new ensemble: "
        f"{why_unavailable(facts, pod) or 'it reads its data'}",
        target=order.pod,
        recheck_ms=RECHECK_MS,
    )


def _fence_latecomers(facts: Facts) -> Plan | None:
    """Restarts a pod that comes back much later as a member of the old ensemble. It then sets its data aside."""
    ensemble, order = facts.state.ensemble, facts.order
    if ensemble is None or order is None or ensemble.recovery_epoch < order.epoch:
        return None
    for pod in facts.state.pods:
        node = pod.node
        # If the leader hears the member, the observed state of its pod is out of date.
        is_heard = any(member.active for member in ensemble.at(pod.name))
        if (
            node is not None
            and not is_heard
            and not pod.terminating
            and node.state == "member"
            and node.cluster_id != ensemble.cluster_id
            and node.recovery_epoch < order.epoch
        ):
            return act(
                DeletePod(pod.name, pod.uid),
                "Recovering",
                f"{pod.name} belongs to ensemble {node.cluster_id}, which was replaced by recovery "
                f"{order.epoch}; it is restarted and sets its data aside",
                pod.name,
            )
    return None

"""Rules for pods that Kubernetes is not running: report the cause, and recreate some unscheduled pods.

The scheduler normally retries an unscheduled pod when the cluster changes, but it misses one case. Suppose that
another member's anti-affinity rule kept the pod off a Kubernetes node. If that member's pod is replaced by one
without the rule, the scheduler waits five minutes before it retries. Recreating the unscheduled pod avoids this
wait, and is safe because the pod has never run.
"""

from raftkeeper_operator.decide.facts import Facts, Slot
from raftkeeper_operator.decide.plan import DeletePod, Plan, act, wait
from raftkeeper_operator.observe.observed_state import Pod

POD_START_GRACE_MS = 30_000
"""Time allowed for attaching volumes and setting up the network before a pod is reported as stuck."""


def pod_not_running(facts: Facts) -> Pod | None:
    """Return a pod that the cluster needs but whose containers Kubernetes is not running, or None."""
    wanted = {slot.pod for slot in (*facts.occupied_slots, *facts.all_wanted_slots)}
    for pod in facts.state.pods:
        if pod.ready or pod.terminating or pod.name not in wanted:
            continue
        age_ms = facts.state.now_ms - max(pod.created_ms, pod.unready_since_ms)
        if pod.unschedulable or (pod.start_blocker and age_ms >= POD_START_GRACE_MS):
            return pod
    return None


def explain_pod_not_running(facts: Facts) -> Plan | None:
    """Return a waiting plan that explains why a required pod is not created or running, or None."""
    pod = pod_not_running(facts)
    if pod is None:
        return _explain_missing_pod(facts)
    obstacle = facts.obstacle(pod)
    return wait(
        "PodUnschedulable" if pod.unschedulable else "PodNotRunning",
        f"{pod.name} cannot run: {obstacle}",
        f"{pod.name}: {obstacle}",
        target=pod.name,
    )


def rejected_pod(facts: Facts) -> tuple[str, str] | None:
    """Return the name of a pod that the cluster needs but Kubernetes refuses to create, and the error message."""
    for slot in (*facts.occupied_slots, *facts.all_wanted_slots):
        if error := facts.creation_error(slot):
            return slot.pod, error
    return None


def _explain_missing_pod(facts: Facts) -> Plan | None:
    rejected = rejected_pod(facts)
    if rejected is None:
        return None
    pod, error = rejected
    message = f"{pod} cannot be created: {error}"
    return wait("PodMissing", message, message, target=pod)


def retry_unscheduled(facts: Facts) -> Plan | None:
    """Recreate an unscheduled pod, so that the scheduler tries again immediately.

    This applies if another pod was scheduled after this pod was created, or if this pod has no
    volume claims.
    """
    latest_ms = max((pod.scheduled_ms for pod in facts.state.pods), default=0)
    return facts.first_possible(
        act(
            DeletePod(pod.name, pod.uid),
            "RetryingScheduling",
            f"recreating unscheduled pod {pod.name}, because other members have moved since it was created",
            pod.name,
        )
        for pod in facts.state.pods
        if pod.unschedulable
        and not pod.terminating
        # Timestamps have one-second resolution. Use >= to cover the case where another pod was scheduled in the
        # same second in which this pod was created.
        and (
            latest_ms >= pod.created_ms or not facts.volumes_at(Slot(pod.stateful_set, pod.ordinal))
        )
    )

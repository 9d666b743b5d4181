"""Tests of the operator during node drains, and with thousands of unrelated pods."""

import itertools
import threading
import time
from functools import partial

from e2e.framework.api import Api, Object
from e2e.framework.ensemble import (
    SHARED_NODES,
    AvailabilityWatch,
    Ensemble,
    image_of,
    is_ready,
    name_of,
)
from e2e.framework.images import NEXT_NODE_IMAGE, NODE_IMAGE
from e2e.framework.provider import Provider
from e2e.framework.shell import run
from e2e.load import Load
from harness.eviction import PodState, allows_eviction
from harness.polling import wait_until

DRAIN_TIMEOUT_S = 240
ROLLOUT_TIMEOUT_S = 420
EVICTION_ROUNDS = 5
EVICTION_INTERVAL_S = 0.1
UNRELATED_PODS = 3_000
CREATORS = 8


def test_node_drain_during_an_upgrade_disrupts_one_member_at_a_time(
    ensemble: Ensemble, load: Load, provider: Provider, next_image: str
) -> None:
    # The drain below selects pods by cluster name in all namespaces. Use a unique name, so that it does not evict
    # the pods of other tests.
    ensemble = Ensemble(ensemble.api, ensemble.namespace, "drained", ensemble.image)
    ensemble.apply()
    ensemble.wait_settled(3)
    leader = ensemble.leader()
    node = next(pod for pod in ensemble.pods() if name_of(pod) == leader)["spec"]["nodeName"]
    zone = next(member.zone for member in ensemble.members() if member.pod == leader)
    load.start(ensemble.host, NODE_IMAGE, avoid_zone=zone)
    kubectl = [*provider.kubectl, f"--kubeconfig={provider.kubeconfig}"]
    with AvailabilityWatch(ensemble) as watch:
        ensemble.change(image={"tag": NEXT_NODE_IMAGE.rpartition(":")[2]})
        try:
            run(
                *[*kubectl, "drain", node, f"--pod-selector=raftkeeper.io/cluster={ensemble.name}"],
                *["--ignore-daemonsets", "--delete-emptydir-data", f"--timeout={DRAIN_TIMEOUT_S}s"],
                timeout_s=DRAIN_TIMEOUT_S + 30,
            )
        finally:
            run(*kubectl, "uncordon", node)

        def all_upgraded() -> bool:
            return [image_of(pod) for pod in ensemble.pods() if is_ready(pod)] == [next_image] * 3

        ensemble.wait("every pod to run the new image", all_upgraded, ROLLOUT_TIMEOUT_S)
        ensemble.wait_settled(3)
    assert len(watch.most_unavailable) == 1, (
        f"unavailable at the same time: {watch.most_unavailable}"
    )
    report = load.finish(ensemble.addresses())
    assert report.counts["expired"] == 0, report
    print(report)


def test_evicting_every_voter_as_fast_as_the_budget_allows_loses_no_write_or_session(
    ensemble: Ensemble, load: Load
) -> None:
    """Each voter returns with a new IP address, while the DNS cache still has its old one."""
    ensemble.apply()
    ensemble.wait_settled(3)
    load.start(ensemble.host, NODE_IMAGE)
    voters = [member.pod for member in ensemble.voters()]
    with AvailabilityWatch(ensemble) as watch:
        for _ in range(EVICTION_ROUNDS):
            remaining = set(voters)
            while remaining:
                evicted = wait_until(
                    partial(evict_next, ensemble, remaining),
                    f"the budget to allow the eviction of one of {sorted(remaining)}",
                    timeout_s=DRAIN_TIMEOUT_S,
                    interval_s=EVICTION_INTERVAL_S,
                    retry_on=(AssertionError,),
                )
                remaining.remove(evicted)
        ensemble.wait_settled(3)
    report = load.finish(ensemble.addresses())
    print(report, *report.counts["long_gaps"], sep="\n")
    assert report.counts["expired"] == 0, report
    assert len(watch.most_unavailable) == 1, (
        f"unavailable at the same time: {watch.most_unavailable}"
    )


def evict_next(ensemble: Ensemble, remaining: set[str]) -> str | None:
    """Try to evict one of the `remaining` pods, and return its name if the budget allows that.

    The leader is last, which is the worst order: the two that must then elect a leader have both just restarted.
    """
    leader = ensemble.leader()
    name = min(remaining, key=lambda pod: (pod == leader, pod))
    pod = next((pod for pod in ensemble.pods() if name_of(pod) == name), None)
    # A pod that is still starting is the one disruption, so its eviction would test nothing.
    if pod is None or not is_ready(pod) or not ensemble.api.evict(pod):
        return None
    print(time.strftime("%H:%M:%S"), "evicted", name, "(the leader)" if name == leader else "")
    return name


def test_modeled_eviction_agrees_with_the_api_server(api: Api, namespace: str) -> None:
    """The pods have no node, so no kubelet corrects the status that this test gives them."""
    states: tuple[PodState, ...] = ("ready", "ready", "unready", "pending")
    pods = [api.create("pods", namespace, unrelated_pod(number)) for number in range(len(states))]
    selector = {"matchLabels": {"app": "foreign"}}
    budget = {"metadata": {"name": "all"}, "spec": {"selector": selector, "minAvailable": 0}}
    api.create("poddisruptionbudgets", namespace, budget)

    def has_counted(ready: int) -> bool:
        found = api.get("poddisruptionbudgets", namespace, "all")
        is_current = found["status"].get("observedGeneration") == found["metadata"]["generation"]
        return bool(is_current and found["status"]["currentHealthy"] == ready)

    for ready in (2, 1, 0):
        for pod, state in zip(pods, states, strict=True):
            condition = {"type": "Ready", "status": str(state == "ready")}
            phase = "Pending" if state == "pending" else "Running"
            status = {"phase": phase, "conditions": [condition]}
            api.patch("pods", namespace, name_of(pod), {"status": status}, "status")
        for count, policy in itertools.product(range(4), ("IfHealthyBudget", "AlwaysAllow")):
            spec = {"minAvailable": count, "unhealthyPodEvictionPolicy": policy}
            api.patch("poddisruptionbudgets", namespace, "all", {"spec": spec})
            wait_until(partial(has_counted, ready), "the budget's status")
            modeled = [
                allows_eviction(state, ready_pods=ready, min_available=count, policy=policy)
                for state in states
            ]
            assert [api.evict(pod, dry_run=True) for pod in pods] == modeled, (states, spec)
        states = (*states[1:], "unready")


def test_scaling_works_with_thousands_of_unrelated_pods(
    ensemble: Ensemble, load: Load, api: Api
) -> None:
    failures: list[BaseException] = []

    def create(first: int) -> None:
        try:
            for number in range(first, UNRELATED_PODS, CREATORS):
                api.create("pods", ensemble.namespace, unrelated_pod(number))
        except BaseException as error:
            failures.append(error)
        finally:
            api.close()

    threads = [threading.Thread(target=create, args=(first,)) for first in range(CREATORS)]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()
    assert not failures, failures
    ensemble.apply(placement=SHARED_NODES)
    ensemble.wait_settled(3)
    load.start(ensemble.host, NODE_IMAGE)
    ensemble.scale(5)
    ensemble.wait_settled(5)
    left = api.list("pods", ensemble.namespace, "app=foreign")
    assert len(left) == UNRELATED_PODS, "unrelated pods were deleted"
    report = load.finish(ensemble.addresses())
    assert report.counts["expired"] == 0, report
    print(report)


def unrelated_pod(number: int) -> Object:
    """Return a pod that never runs, because it has a scheduling gate."""
    return {
        "metadata": {"name": f"foreign-{number}", "labels": {"app": "foreign"}},
        "spec": {
            "schedulingGates": [{"name": "example.com/never"}],
            "automountServiceAccountToken": False,
            "securityContext": {"runAsNonRoot": True, "seccompProfile": {"type": "RuntimeDefault"}},
            "containers": [
                {
                    "name": "nothing",
                    "image": NODE_IMAGE,
                    "securityContext": {
                        "allowPrivilegeEscalation": False,
                        "capabilities": {"drop": ["ALL"]},
                    },
                }
            ],
        },
    }

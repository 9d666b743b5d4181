"""Tests of pod, volume and zone failures."""

import pytest

from e2e.framework.api import Api
from e2e.framework.ensemble import Ensemble, is_ready, name_of
from e2e.framework.images import NODE_IMAGE
from e2e.framework.operator_release import NAMESPACE, RELEASE, Operator
from e2e.framework.provider import Provider
from e2e.load import Load

REPLACE_TIMEOUT_S = 300


@pytest.mark.ci
@pytest.mark.shared
def test_member_with_a_lost_volume_is_replaced_by_a_new_member(
    ensemble: Ensemble, load: Load, api: Api
) -> None:
    lose_first_volume(ensemble, load, api)


def test_first_member_of_a_cluster_that_grew_from_one_is_replaced(
    ensemble: Ensemble, load: Load, api: Api
) -> None:
    ensemble.apply(replicas=1)
    ensemble.wait_settled(1)
    ensemble.scale(3)
    ensemble.wait_settled(3, timeout_s=300)
    lose_first_volume(ensemble, load, api)


def lose_first_volume(ensemble: Ensemble, load: Load, api: Api) -> None:
    """Delete the first of three members' volume under load, and check that a new member replaces it."""
    load.start(ensemble.host, NODE_IMAGE)
    before = {member.pod: member.id for member in ensemble.members()}
    claims = ensemble.claims()
    pod, claim = f"{ensemble.name}-0", f"data-{ensemble.name}-0"
    api.delete("persistentvolumeclaims", ensemble.namespace, claim)
    api.delete("pods", ensemble.namespace, pod)
    ensemble.wait("a new volume", lambda: ensemble.claims().get(claim) not in {None, claims[claim]})

    def replaced() -> bool:
        now = {member.pod: member.id for member in ensemble.voters()}
        assert now.get(pod, 0) > max(before.values()), f"voters: {now}, before: {before}"
        return True

    ensemble.wait("a replacement member", replaced, REPLACE_TIMEOUT_S)
    ensemble.wait_settled(3)
    report = load.finish(ensemble.addresses())
    assert report.counts["expired"] == 0, report
    print(report)


def test_cluster_recovers_after_a_majority_or_all_pods_are_deleted(
    ensemble: Ensemble, load: Load, api: Api
) -> None:
    ensemble.apply()
    ensemble.wait_settled(3)
    load.start(ensemble.host, NODE_IMAGE)
    ids = {member.id for member in ensemble.members()}
    for count in (2, 3):
        old = {pod["metadata"]["uid"] for pod in ensemble.pods()[:count]}
        for pod in ensemble.pods()[:count]:
            api.delete("pods", ensemble.namespace, name_of(pod), grace_s=0)

        def all_new(old: set[str] = old) -> bool:
            pods = ensemble.pods()
            new = [pod for pod in pods if pod["metadata"]["uid"] not in old and is_ready(pod)]
            return len(new) == len(pods) == 3

        ensemble.wait(f"{count} pods to be recreated", all_new)
        ensemble.wait_settled(3)
        load.wait_for_progress()
    assert {member.id for member in ensemble.members()} == ids
    report = load.finish(ensemble.addresses())
    print(report)


def test_pods_rejoin_while_the_operator_is_down(
    ensemble: Ensemble, load: Load, api: Api, operator: Operator
) -> None:
    ensemble.apply()
    ensemble.wait_settled(3)
    load.start(ensemble.host, NODE_IMAGE)
    operator.scale(0)
    for pod in ensemble.pods():
        uid = pod["metadata"]["uid"]
        api.delete("pods", ensemble.namespace, name_of(pod), grace_s=0)

        def back(uid: str = uid) -> bool:
            pods = ensemble.pods()
            return len(pods) == 3 and all(
                is_ready(item) and item["metadata"]["uid"] != uid for item in pods
            )

        ensemble.wait("the pod to be recreated", back)
        load.wait_for_progress()
    operator.scale(2)
    ensemble.wait_settled(3)
    report = load.finish(ensemble.addresses())
    assert report.counts["expired"] == 0, report
    print(report)


@pytest.mark.power
def test_cluster_survives_a_power_failure_in_the_leader_zone(
    ensemble: Ensemble, load: Load, provider: Provider
) -> None:
    ensemble.apply()
    ensemble.wait_settled(3)
    leader = ensemble.leader()
    zone = next(member.zone for member in ensemble.members() if member.pod == leader)
    ids = {member.id for member in ensemble.members()}
    load.start(ensemble.published_ips(), NODE_IMAGE, avoid_zone=zone)
    provider.stop_zone(zone)
    try:
        load.wait_for_progress(timeout_s=60)
        ensemble.wait(
            "a member to be reported as unreachable",
            lambda: any(member.state == "Unreachable" for member in ensemble.members()),
        )
    finally:
        provider.start_zone(zone)
    ensemble.wait_settled(3, timeout_s=300)
    assert {member.id for member in ensemble.members()} == ids
    report = load.finish(ensemble.addresses())
    assert report.counts["expired"] == 0, report
    print(report)


@pytest.mark.power
def test_sessions_survive_a_silent_node(
    ensemble: Ensemble, api: Api, provider: Provider, operator: Operator
) -> None:
    """The clients are as patient as the Java client, and Kubernetes takes 50 s to notice the node."""
    ensemble.apply()
    ensemble.wait_settled(3)
    holder = api.get("leases", NAMESPACE, RELEASE)["spec"]["holderIdentity"]
    spared = next(pod["spec"]["nodeName"] for pod in operator.pods() if name_of(pod) == holder)
    pod = next(name_of(pod) for pod in ensemble.pods() if pod["spec"]["nodeName"] != spared)
    zone = next(member.zone for member in ensemble.members() if member.pod == pod)
    load = Load(api, ensemble.namespace, clients=30)
    load.start(ensemble.published_ips(), NODE_IMAGE, avoid_zone=zone, patient=True)
    provider.stop_zone(zone)
    try:
        ensemble.wait("the pod to be withdrawn", lambda: pod not in ensemble.routed_pods())
        assert is_ready(api.get("pods", ensemble.namespace, pod)), "Kubernetes withdrew it first"
        assert len(ensemble.routed_pods()) == 2
        ensemble.wait_for_message("Reconciling", pod)
        ensemble.wait("clients to move", lambda: load.report().counts["reconnects"])
        ensemble.wait("Kubernetes to notice", lambda: not all(map(is_ready, ensemble.pods())))
    finally:
        provider.start_zone(zone)
    ensemble.wait_settled(3, timeout_s=300)
    ensemble.wait("the pod to be routed again", lambda: pod in ensemble.routed_pods())
    report = load.finish(ensemble.addresses())
    assert report.counts["expired"] == 0, report
    print(report)

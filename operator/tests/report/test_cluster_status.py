"""Tests for building the cluster status."""

from dataclasses import replace

from tests.decide.states import (
    NOW,
    break_pod,
    change_member,
    change_node,
    healthy_cluster,
    leaderless,
    want,
)
from tests.manifests.clusters import make_cluster

from raftkeeper_operator.decide.rules import decide
from raftkeeper_operator.manifests.pod_template import build_pod_template
from raftkeeper_operator.observe.fields import Object
from raftkeeper_operator.observe.objects import Objects
from raftkeeper_operator.observe.observed_state import Backoff, ObservedState
from raftkeeper_operator.observe.observer import Observation
from raftkeeper_operator.report.cluster_status import PlanResult, build_status, timestamp


def status_of(state: ObservedState, before: Object | None = None) -> Object:
    cluster = make_cluster()
    body = {"metadata": {}, "status": before or {}}
    seen = Observation(state, body, cluster, build_pod_template(cluster), Objects())
    return build_status(seen, PlanResult(decide(state)))


def test_last_seen_time_does_not_change_while_a_member_stays_disconnected() -> None:
    disconnected = change_member(break_pod(healthy_cluster(), "x-1"), 2, last_contact_ms=7_000)
    status = status_of(disconnected)
    seen = {row["id"]: row.get("lastSeen") for row in status["members"]}
    assert seen == {1: None, 2: timestamp(NOW - 7_000), 3: None}
    later = change_member(replace(disconnected, now_ms=NOW + 60_000), 2, last_contact_ms=1)
    assert status_of(later, status)["members"][1]["lastSeen"] == seen[2]
    assert "lastSeen" not in status_of(healthy_cluster(), status)["members"][1]


def test_plan_lists_backed_off_actions_as_blockers() -> None:
    backoffs = (Backoff("SetDisruptionBudget/2", "theirs"), Backoff("other", "no"))
    plan = status_of(replace(want(healthy_cluster(), replicas=5), backed_off=backoffs))["plan"]
    assert (plan["action"], plan["blockedBy"]) == ("ScaleStatefulSet", ["theirs", "no"])
    plan = status_of(replace(healthy_cluster(), budget=None, backed_off=backoffs))["plan"]
    assert (plan["reason"], plan["blockedBy"]) == ("ActionBackOff", ["theirs", "no"])


def test_feature_level_in_the_status_never_decreases() -> None:
    assert "featureLevel" not in status_of(healthy_cluster())
    reported = change_node(healthy_cluster(), "x-1", ensemble_feature_level=2)
    assert status_of(reported)["featureLevel"] == 2
    previous = replace(healthy_cluster().previous, feature_level=3)
    assert status_of(replace(reported, previous=previous))["featureLevel"] == 3


def test_lowest_running_version_is_found_by_number() -> None:
    state = healthy_cluster()
    for pod, version in (("x-0", "0.10.0"), ("x-1", "0.9.10"), ("x-2", "0.9.9")):
        state = change_node(state, pod, version=version)
    assert status_of(state)["version"] == "0.9.9"


def test_ready_count_does_not_look_complete_while_a_surplus_voter_is_down() -> None:
    shrinking = want(healthy_cluster(replicas=4), replicas=3)
    assert status_of(shrinking)["ready"] == "4/3"
    assert status_of(break_pod(shrinking, "x-1"))["ready"] == "3/4"


def test_only_a_cluster_without_a_leader_has_a_heartbeat() -> None:
    outage = leaderless(healthy_cluster())
    minute_ms = NOW - NOW % 60_000
    assert status_of(outage)["observedAt"] == timestamp(minute_ms)
    assert status_of(replace(outage, now_ms=NOW + 60_000))["observedAt"] != timestamp(minute_ms)
    assert "observedAt" not in status_of(healthy_cluster(), status_of(outage))
    assert "observedAt" not in status_of(want(outage, hibernate=True))

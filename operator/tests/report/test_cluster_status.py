"""The status of a cluster: a time stays the same until the fact that it belongs to changes."""

from dataclasses import replace

from tests.decide.states import NOW, break_pod, change_member, change_node, want, well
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


def test_member_that_is_away_was_last_seen_when_the_leader_last_heard_of_it() -> None:
    """The time is written once, and stays until the member is back."""
    away = change_member(break_pod(well(), "x-1"), 2, last_contact_ms=7_000)
    status = status_of(away)
    seen = {row["id"]: row.get("lastSeen") for row in status["members"]}
    assert seen == {1: None, 2: timestamp(NOW - 7_000), 3: None}
    later = change_member(replace(away, now_ms=NOW + 60_000), 2, last_contact_ms=1)
    assert status_of(later, status)["members"][1]["lastSeen"] == seen[2]
    assert "lastSeen" not in status_of(well(), status)["members"][1]


def test_what_was_refused_is_told_beside_what_is_done() -> None:
    """People want to know both."""
    refused = (Backoff("SetDisruptionBudget/2", "theirs"), Backoff("other", "no"))
    plan = status_of(replace(want(well(), replicas=5), backed_off=refused))["plan"]
    assert (plan["action"], plan["blockedBy"]) == ("ScaleStatefulSet", ["theirs", "no"])
    plan = status_of(replace(well(), budget=None, backed_off=refused))["plan"]
    assert (plan["reason"], plan["blockedBy"]) == ("ActionBackOff", ["theirs", "no"])


def test_level_in_use_never_falls() -> None:
    """Data in this format stay on the disks. The value 0 is not shown."""
    assert "featureLevel" not in status_of(well())
    told = change_node(well(), "x-1", ensemble_feature_level=2)
    assert status_of(told)["featureLevel"] == 2
    previous = replace(well().previous, feature_level=3)
    assert status_of(replace(told, previous=previous))["featureLevel"] == 3

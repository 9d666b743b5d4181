"""The order of the rules: which ones are exclusive, and that a rule that waits does not stop the others."""

from dataclasses import replace

from tests.decide.states import OPEN, break_pod, change_pod, empty, leaderless, want, well
from tests.decide.test_rollout import rolling

from raftkeeper_operator.decide.plan import (
    ApplyObject,
    FinishDeletion,
    RenewCertificate,
    ScaleStatefulSet,
)
from raftkeeper_operator.decide.rules import decide
from raftkeeper_operator.observe.observed_state import Certificate, DriftedObject


def test_nothing_to_do_is_said_so() -> None:
    """The cluster is as the spec has it."""
    plan = decide(well())
    assert (plan.action, plan.reason, plan.idle) == (None, "Reconciled", True)


def test_settled_in_zones_too() -> None:
    """The same holds with a StatefulSet for each zone."""
    assert decide(well(replicas=5, zones=("a", "b", "c"))).reason == "Reconciled"


def test_shared_storage_stall_restarts_no_pod() -> None:
    """All members run and none is ready, with a leader or without, even during a rollout."""
    state = well()
    for pod in state.pods:
        state = change_pod(state, pod.name, ready=False, unready_since_ms=1)
    for stalled in (state, leaderless(state), rolling(base=state)):
        assert decide(stalled).name not in {"DeletePod", "EvictPod"}


def test_paused_cluster_is_not_touched() -> None:
    """Whatever there is to do has to wait."""
    plan = decide(want(well(), paused=True, replicas=5, revision="v2"))
    assert (plan.action, plan.reason) == (None, "Paused")


def test_paused_cluster_can_be_deleted() -> None:
    """The finalizer is removed even while spec.paused is set."""
    plan = decide(replace(want(well(), paused=True), deleting=True))
    assert plan.action == FinishDeletion()


def test_resources_come_before_pods() -> None:
    """Pods need their Services, Secrets and configuration."""
    service = DriftedObject("Service", "x")
    state = replace(empty(), bootstrap=OPEN, drifted=(service,))
    assert decide(state).action == ApplyObject("Service", "x")
    certificate = Certificate("x-tls", 0, 0, covers_all=False)
    unmade = replace(state, drifted=(), certificates=(certificate,))
    assert decide(unmade).action == RenewCertificate("x-tls")
    unwanted = replace(service, unwanted=True)
    assert decide(replace(state, drifted=(unwanted,))).name == "CreateStatefulSet"
    orphans = replace(well(), stateful_sets=(), drifted=(service,))
    assert decide(orphans).name == "CreateStatefulSet"


def test_object_that_cannot_be_applied_keeps_no_member_from_repair() -> None:
    """For instance, a ServiceMonitor of somebody else must not keep a lost voter from being replaced."""
    state = replace(want(well(), replicas=5), drifted=(DriftedObject("ServiceMonitor", "x"),))
    assert decide(state).name == "ScaleStatefulSet"
    rolling = replace(want(well(), revision="v2"), drifted=(DriftedObject("ConfigMap", "x-v2"),))
    assert decide(rolling).name == "ApplyObject"


def test_blocked_rule_does_not_block_the_next() -> None:
    """A scale-up waits for a broken pod, and the template that repairs this pod is still rolled out."""
    state = want(break_pod(well(replicas=5), "x-4", "ImagePullBackOff"), revision="v2")
    assert decide(state).name == "SetPodTemplate"


def test_first_thing_that_waits_is_shown() -> None:
    """If no action is possible, the plan is that of the first rule that waits."""
    state = want(leaderless(well()), revision="v1")
    assert decide(change_pod(state, "x-1", ready=False)).reason == "NoLeader"


def test_hibernation_is_exclusive() -> None:
    """A hibernated cluster is not scaled, restarted or repaired."""
    plan = decide(want(well(), hibernate=True, replicas=5))
    assert plan.action == ScaleStatefulSet("x", 0, "rv-x")

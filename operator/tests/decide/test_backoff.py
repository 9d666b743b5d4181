"""An action in back-off keeps no other action from being done, and the plan still names it."""

from dataclasses import replace

import pytest
from tests.decide.states import (
    GIB,
    NOW,
    change_node,
    change_stateful_set,
    want,
    well,
)
from tests.decide.test_repair import lost

from raftkeeper_operator.decide.backoff import key_of
from raftkeeper_operator.decide.plan import (
    Action,
    ApplyObject,
    CreateBootstrapConfig,
    CreateStatefulSet,
    RenewCertificate,
    RetainVolumes,
    ScaleStatefulSet,
    SetDisruptionBudget,
    UpdateStatefulSet,
)
from raftkeeper_operator.decide.rules import decide
from raftkeeper_operator.observe.observed_state import (
    Backoff,
    Certificate,
    DriftedObject,
    ObservedState,
)

POLICY, MONITOR = (
    DriftedObject("NetworkPolicy", "x"),
    DriftedObject("ServiceMonitor", "x", missing=True),
)
OLD = Certificate("x-tls", NOW - 1, NOW + 1)
ZONES = well(zones=("a", "b", "c"))


def refuse(state: ObservedState, *actions: Action) -> ObservedState:
    """The actions of these plans are in back-off. They were decided on an older state."""
    return replace(state, backed_off=tuple(Backoff(key_of(a), f"no {a}") for a in actions))


def test_certificates_are_renewed_before_objects_are_applied() -> None:
    """Otherwise an object that is always refused would let the certificates expire."""
    state = replace(well(), drifted=(POLICY,), certificates=(OLD,))
    assert decide(state).action == RenewCertificate("x-tls")


def test_refused_object_keeps_no_other_from_being_applied() -> None:
    """Neither other objects nor a rollout have to wait. At the end the plan names the refused object."""
    state = refuse(replace(well(), drifted=(POLICY, MONITOR)), ApplyObject("NetworkPolicy", "x"))
    assert decide(state).action == ApplyObject("ServiceMonitor", "x")
    state = replace(state, drifted=(POLICY,))
    assert decide(change_stateful_set(state, "x", current=False)).action == UpdateStatefulSet(
        "x", "rv-x"
    )
    assert decide(want(state, revision="v2")).name == "SetPodTemplate"
    plan = decide(state)
    assert (plan.action, plan.reason, plan.idle) == (None, "ActionBackOff", False)
    assert "no ApplyObject" in plan.message
    assert plan.blocked_by == (state.backed_off[0].message,)


def test_what_waits_is_told_before_what_was_refused() -> None:
    """The operator measures by the plan's reason how long a drain has lasted, so this reason must stay."""
    state = want(well(replicas=5), replicas=3)
    state = change_node(replace(state, budget=None), "x-4", draining=True, clients=1)
    plan = decide(refuse(state, SetDisruptionBudget(4)))
    assert (plan.action, plan.reason) == (None, "DrainingClients")


def test_refused_certificate_keeps_no_other_from_being_renewed() -> None:
    """Objects are applied too."""
    state = replace(well(), drifted=(POLICY,), certificates=(replace(OLD, name="x-ca"), OLD))
    state = refuse(state, RenewCertificate("x-ca"))
    assert decide(state).action == RenewCertificate("x-tls")
    state = refuse(state, RenewCertificate("x-ca"), RenewCertificate("x-tls"))
    assert decide(state).action == ApplyObject("NetworkPolicy", "x")


@pytest.mark.parametrize(
    ("state", "action"),
    [
        (replace(lost(), budget=None), SetDisruptionBudget(2)),
        (want(lost(ZONES, "x-b-0"), zones=(*"abcd",)), CreateStatefulSet("x-d", "d", 0, "v1", GIB)),
    ],
    ids=["budget", "stateful_set"],
)
def test_lost_volume_is_repaired_though_a_name_is_taken(
    state: ObservedState, action: Action
) -> None:
    """The name may belong to somebody else's PodDisruptionBudget, or to the StatefulSet of another cluster."""
    refused = decide(refuse(state, action))
    assert refused.name == "AddLearner"
    repaired = replace(state, pods=well().pods, ensemble=well().ensemble)
    assert decide(repaired).action == action


def test_zone_whose_stateful_set_cannot_be_made_keeps_no_other_zone_from_growing() -> None:
    """This zone has the fewest members, so it would be first if its StatefulSet existed."""
    state = want(ZONES, zones=(*"abcd",), replicas=7)
    made = CreateStatefulSet("x-d", "d", 0, "v1", GIB)
    assert decide(state).action == made
    assert decide(refuse(state, made)).action == ScaleStatefulSet("x-a", 2, "rv-x-a")


def test_pods_do_not_get_a_template_whose_objects_cannot_be_made() -> None:
    """Pods would wait for a missing configuration. An object that is only different does not matter."""
    configuration = DriftedObject("ConfigMap", "x-config-v2", missing=True)
    state = want(replace(well(), drifted=(configuration,)), revision="v2")
    state = refuse(state, ApplyObject("ConfigMap", "x-config-v2"))
    assert decide(state).action is None
    half = change_stateful_set(state, "x", revision="v2")
    assert decide(half).action is None
    different = replace(state, drifted=(replace(configuration, missing=False),))
    different = refuse(different, ApplyObject("ConfigMap", "x-config-v2"))
    assert decide(different).name == "SetPodTemplate"


def test_first_pods_do_not_need_monitoring() -> None:
    """A refused ServiceMonitor does not stop the creation of a cluster, but a refused NetworkPolicy does."""
    bare = replace(well(), stateful_sets=(), pods=(), volumes=(), ensemble=None, drifted=(MONITOR,))
    assert decide(bare).name == "CreateStatefulSet"
    closed = refuse(replace(bare, drifted=(POLICY,)), ApplyObject("NetworkPolicy", "x"))
    assert decide(closed).name != "CreateStatefulSet"


def test_exclusive_rules_ignore_back_off() -> None:
    """Without the bootstrap ConfigMap no pod may start, and volumes must be retained before a deletion."""
    bare = replace(well(), bootstrap=None)
    plan = decide(bare)
    assert isinstance(plan.action, CreateBootstrapConfig)
    assert decide(refuse(bare, plan.action)) == plan
    kept = change_stateful_set(well(), "x", deletes_volumes=True)
    keep = RetainVolumes("x", "rv-x")
    assert decide(kept).action == keep
    assert decide(refuse(kept, keep)).reason == "Reconciled"
    assert decide(refuse(replace(kept, deleting=True), keep)).action == keep


def test_stateful_set_in_back_off_does_not_stop_hibernation() -> None:
    """Each StatefulSet is scaled down by itself."""
    state = want(well(zones=("a", "b", "c")), hibernate=True)
    refused = refuse(state, ScaleStatefulSet("x-a", 0, ""))
    assert decide(refused).action == ScaleStatefulSet("x-b", 0, "rv-x-b")

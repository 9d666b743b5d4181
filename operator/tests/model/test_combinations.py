"""Model-based tests that combine features, which the other tests examine one at a time."""

from dataclasses import replace
from typing import Any

import pytest
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st
from tests.model.ensemble import InvariantViolation
from tests.model.imports import EVENTS, ImportRun, ImportWorld
from tests.model.run import Move, Run
from tests.model.test_model import KINDS
from tests.model.world import World, first_desired, want

from raftkeeper_operator.decide.facts import Facts
from raftkeeper_operator.decide.rules import decide

CHANGEABLE: dict[str, list[Any]] = {
    "replicas": [3, 1, 5],
    "zones": [(), ("a", "b", "c"), ("a", "b", "d"), ("b",)],
    "observers": [0, 1, 2],
    "observer_zones": [(), ("a",)],
    "leader_zones": [(), ("b",)],
    "revision": ["v1", "v2"],
    "pod_disruption_budget": [True, False],
    "when_scaled": ["Retain", "Delete", "Quarantine"],
    "delete_volumes": [False, True],
    "replace_after_ms": [30_000, 4_000],
}
"""The values of each feature that a running or recreated cluster may change. Every spec draws all of them."""
SPECS = st.fixed_dictionaries({name: st.sampled_from(one) for name, one in CHANGEABLE.items()})
ORIGINS = st.sampled_from(["empty", "backup", "ensemble import", "volume import"])
MOVES = st.lists(
    st.tuples(st.sampled_from((*KINDS, *EVENTS, "observers")), st.integers(0, 59)), max_size=30
)
QUARANTINE_MS = 1_000_000_000


def start(origin: str, spec: dict[str, Any], *, log: bool = False) -> Run:
    desired = replace(first_desired(3, (), log=log), restore=origin == "backup", **spec)
    if origin.endswith("import"):
        return ImportRun(ImportWorld(desired, 3 if origin == "volume import" else 0), decide)
    return Run(World(desired), decide)


def recreate(run: Run, spec: dict[str, Any]) -> None:
    """Recreate the cluster with another spec. Until there is a leader, only the members may have pods."""
    world = run.world
    run.delete_and_apply_again()
    want(world, **spec)
    members = {member.pod for member in world.ensemble.members}
    for _ in range(100):
        run.step(dies=run.acted)
        if not run.acted:
            world.tick()
        if others := world.kube.pods.keys() - members:
            raise InvariantViolation(f"{sorted(others)} started before the members had a leader")
        if world.observe().ensemble is not None:
            return
    raise InvariantViolation("the recreated cluster has no leader")


@pytest.mark.slow
@settings(max_examples=40, suppress_health_check=list(HealthCheck))
@given(origin=ORIGINS, log=st.booleans(), specs=st.tuples(SPECS, SPECS, SPECS), moves=MOVES)
def test_any_features_survive_a_change_of_all_of_them_and_recreation(
    origin: str, log: bool, specs: tuple[dict[str, Any], ...], moves: list[Move]
) -> None:
    run = start(origin, specs[0], log=log)
    run.converge()
    cluster_id = run.world.ensemble.cluster_id
    want(run.world, **specs[1])
    for kind, number in moves:
        run.move(kind, number)
    run.converge()
    recreate(run, specs[2])
    run.converge()
    assert run.world.ensemble.cluster_id == cluster_id


@pytest.mark.parametrize("zones", [(), ("a", "b", "c"), ("d",)], ids=str)
@pytest.mark.parametrize("removed", [1, 3])
def test_recreation_during_a_zone_change_starts_only_the_members(
    removed: int, zones: tuple[str, ...]
) -> None:
    run = start("empty", {})
    run.converge()
    want(run.world, zones=("a", "b", "c"), quarantine_ttl_ms=QUARANTINE_MS)
    ensemble = run.world.ensemble
    for _ in range(300):
        run.step()
        if not run.acted:
            run.world.tick()
        left = {member.id for member in ensemble.members} & {1, 2, 3}
        if len(left) == 3 - removed and Facts(run.world.observe()).settled:
            break
    recreate(run, {"zones": zones, "replicas": 5})
    assert sum(bool(claim.retired_ms) for claim in run.world.kube.claims.values()) == removed


@pytest.mark.parametrize(("replicas", "blocked"), [(3, False), (5, True)])
def test_new_ensemble_neither_starts_nor_deletes_retired_volumes(
    replicas: int, blocked: bool
) -> None:
    run = start("empty", {"replicas": 5, "quarantine_ttl_ms": QUARANTINE_MS})
    run.converge()
    world = run.world
    want(world, replicas=3, when_scaled="Retain")
    run.converge()
    run.delete_and_apply_again()
    retired = {name: claim for name, claim in world.kube.claims.items() if claim.retired_ms}
    world.kube.claims, world.ensemble = dict(retired), type(world.ensemble)()
    for claim in retired.values():
        claim.disk.cluster_id = claim.label_cluster = "previous"
    want(world, replicas=replicas)
    for _ in range(60):
        plan = run.step()
        world.tick()
        assert not {"x-3", "x-4"} & world.kube.pods.keys()
    assert plan.reason == ("VolumeRetained" if blocked else "Reconciled")
    assert retired.keys() <= world.kube.claims.keys()
    run.converge()

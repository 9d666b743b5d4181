"""Tests of lost files in the model. Its nodes lose none, so the report is added to what the operator observes."""

import random
from collections.abc import Collection
from dataclasses import replace

import pytest
from tests.model.run import RECOVERY_KINDS, Run, play
from tests.model.test_model import KINDS
from tests.model.world import World, first_desired

from raftkeeper.protocol.problems import HAS_LOST_FILES
from raftkeeper_operator.decide.plan import (
    Action,
    DeleteEmptyVolume,
    DeletePod,
    DeleteVolume,
    EvictPod,
    IsolateMembers,
    Plan,
    ScaleStatefulSet,
    StartRecovery,
)
from raftkeeper_operator.decide.rules import decide
from raftkeeper_operator.observe.observed_state import ObservedState, Pod


def with_losses(state: ObservedState, uids: Collection[str]) -> ObservedState:
    pods = tuple(
        replace(pod, node=replace(pod.node, lost_files=HAS_LOST_FILES))
        if pod.node is not None and pod.uid in uids
        else pod
        for pod in state.pods
    )
    return replace(state, pods=pods)


def harms(action: Action | None, pod: Pod) -> bool:
    """Return whether the action stops the pod, deletes its claim, or orders its restart."""
    match action:
        case DeletePod() | EvictPod():
            return action.pod == pod.name
        case ScaleStatefulSet():
            return action.stateful_set == pod.stateful_set and action.replicas <= pod.ordinal
        case DeleteVolume() | DeleteEmptyVolume():
            return action.volume.endswith(f"-{pod.name}")
        case StartRecovery() | IsolateMembers():
            return bool(action.request)
    return False


@pytest.mark.parametrize("seed", range(10))
def test_no_decision_would_stop_a_member_if_it_reported_lost_files(seed: int) -> None:
    rng = random.Random(seed)
    world = World(first_desired(3, rng.choice([(), ("a", "b", "c")])))

    def decide_and_check(state: ObservedState) -> Plan:
        plan = decide(state)
        for pod in state.pods:
            if not (pod.node and pod.node.member_id and harms(plan.action, pod)):
                continue
            is_removed = (
                pod.node.cluster_id == world.ensemble.cluster_id
                and world.ensemble.before is None
                and all(member.id != pod.node.member_id for member in world.ensemble.members)
            )
            if not (is_removed or pod.terminating or state.deleting):
                instead = decide(with_losses(state, {pod.uid}))
                assert not harms(instead.action, pod), instead
        return plan

    kinds = RECOVERY_KINDS if seed % 2 else (*KINDS, *("spec", "observers", "work", "work") * 4)
    moves = [(rng.choice(kinds), rng.randrange(60)) for _ in range(80)]
    play(decide_and_check, world, [("work", 11)] * 3 + moves)


def test_every_volume_can_be_replaced_while_all_members_report_lost_files() -> None:
    world = World(first_desired(3, ()))
    affected: set[str] = set()
    run = Run(world, lambda state: decide(with_losses(state, affected)))
    run.converge()
    affected.update(pod.uid for pod in world.kube.pods.values())
    for name in sorted(world.kube.pods):
        run.work(3)
        assert (run.step().reason, world.kube.budget) == ("FilesMissing", 3)
        world.kube.claims[f"data-{name}"].terminating = True
        world.kube.stop(world.kube.pods[name])
        run.work(30)
    run.converge()
    assert [member.id for member in world.ensemble.members] == [4, 5, 6]

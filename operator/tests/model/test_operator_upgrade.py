"""Model-based test of an operator upgrade that changes the pod template of several clusters."""

import random
from dataclasses import replace
from typing import Any

import pytest
from tests.model.run import Run
from tests.model.world import World, first_desired, want

from raftkeeper_operator.decide.facts import Facts
from raftkeeper_operator.decide.plan import Plan
from raftkeeper_operator.decide.rollouts.target_template import target_revision
from raftkeeper_operator.decide.rollouts.upgrade_queue import is_rolled_out
from raftkeeper_operator.decide.rules import decide
from raftkeeper_operator.observe.observed_state import ObservedState, UpgradeQueue
from raftkeeper_operator.observe.pending_upgrades import read_pending
from raftkeeper_operator.report.cluster_conditions import evaluate_cluster

pytestmark = pytest.mark.slow

STEPS_MAX = 3_000


class Fleet:
    """A group of modeled clusters in different namespaces that share one upgrade queue.

    Each cluster sees the others only through their statuses.
    """

    def __init__(self, concurrency: int) -> None:
        self.concurrency = concurrency
        self.pending: dict[str, dict[str, Any]] = {}
        self.runs = {namespace: self._create(namespace) for namespace in "abcd"}

    def _create(self, namespace: str) -> Run:
        def decide_in_fleet(state: ObservedState) -> Plan:
            if namespace not in self.pending:
                return decide(state)
            queue = UpgradeQueue(self.concurrency, tuple(map(read_pending, self.pending.values())))
            state = replace(state, namespace=namespace, upgrade_queue=queue)
            plan = decide(state)
            self.publish(namespace, state, plan)
            if is_rolled_out(Facts(state), target_revision(Facts(state))):
                del self.pending[namespace]
            return plan

        run = Run(World(first_desired(3, ())), decide_in_fleet)
        run.converge()
        return run

    def publish(self, namespace: str, state: ObservedState, plan: Plan) -> None:
        conditions = [
            {"type": kind, "status": status, "reason": reason}
            for kind, status, reason, _ in evaluate_cluster(state, plan)[1]
        ]
        metadata = {"namespace": namespace, "name": state.name}
        self.pending[namespace] = {"metadata": metadata, "status": {"conditions": conditions}}

    def restarting(self) -> int:
        """Return the number of clusters that do not have three ready pods on one revision."""
        pods = (run.world.kube.pods.values() for run in self.runs.values())
        ready = ([pod.revision for pod in each if pod.ready_since_ms] for each in pods)
        return sum(len(revisions) < 3 or len(set(revisions)) > 1 for revisions in ready)


@pytest.mark.parametrize("seed", range(2))
@pytest.mark.parametrize(("revision", "final"), [("v2", "v2"), ("bad", "v1")])
@pytest.mark.parametrize("concurrency", [1, 2])
def test_operator_upgrade_respects_the_concurrency_limit(
    concurrency: int, revision: str, final: str, seed: int
) -> None:
    fleet, generator = Fleet(concurrency), random.Random(seed)
    for namespace, run in fleet.runs.items():
        fleet.publish(namespace, run.world.observe(), run.step())
        want(run.world, revision=revision)
    most = 0
    for _ in range(STEPS_MAX):
        run = generator.choice(list(fleet.runs.values()))
        run.step(dies=generator.random() < 0.3)
        run.world.tick()
        most = max(most, fleet.restarting())
        if not fleet.pending:
            break
    assert (most, fleet.pending) == (concurrency, {})
    for run in fleet.runs.values():
        assert {pod.revision for pod in run.world.kube.pods.values()} == {final}

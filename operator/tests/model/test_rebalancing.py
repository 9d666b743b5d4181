"""Model-based tests of client rebalancing, with simulated clients that reconnect to a random ready pod."""

import random
from collections import Counter
from dataclasses import dataclass, replace

import pytest
from tests.model.ensemble import InvariantViolation, Rejected
from tests.model.run import Run
from tests.model.world import TICK_MS, World, first_desired, want

from raftkeeper_operator.decide.plan import Action, ShedClients
from raftkeeper_operator.decide.rollouts.rebalance import INTERVAL_MS
from raftkeeper_operator.decide.rules import decide
from raftkeeper_operator.observe.ensemble import ShedRound
from raftkeeper_operator.observe.observed_state import ObservedState, Pod

pytestmark = pytest.mark.slow

TEN_MINUTES = 600_000 // TICK_MS


@dataclass
class Client:
    prefix: str
    """The client connects only to pods whose name starts with this prefix."""
    pod_uid: str = ""
    since_ms: int = 0


class WorldWithClients(World):
    """A modeled cluster with clients, each of which picks a random ready pod whenever it is disconnected."""

    def __init__(self, replicas: int, zones: tuple[str, ...], seed: int) -> None:
        super().__init__(first_desired(replicas, zones))
        self.clients: list[Client] = []
        self.rounds: dict[str, list[tuple[int, ShedRound]]] = {}
        self.last_round_ms = self.disconnects = 0
        self._random = random.Random(seed)

    def counts(self) -> list[int]:
        connected = Counter(client.pod_uid for client in self.clients)
        return [connected[pod.uid] for pod in self.kube.pods.values()]

    def tick(self) -> None:
        super().tick()
        # A pod that became ready during this tick may have just restarted, which disconnects its clients. Treat the
        # pod as not ready, so that those clients reconnect elsewhere.
        ready = [pod for pod in self.kube.pods.values() if 0 < pod.ready_since_ms < self.now_ms]
        uids = {pod.uid for pod in ready}
        for client in self.clients:
            if client.pod_uid not in uids:
                choices = [pod.uid for pod in ready if pod.name.startswith(client.prefix)]
                client.pod_uid, client.since_ms = self._random.choice(choices or [""]), self.now_ms

    def observe(self) -> ObservedState:
        state = super().observe()
        return replace(state, pods=tuple(map(self._with_clients, state.pods)))

    def _with_clients(self, pod: Pod) -> Pod:
        if pod.node is None:
            return pod
        clients = sum(client.pod_uid == pod.uid for client in self.clients)
        kept = self.rounds.get(pod.uid, [])[-32:]
        rounds = tuple(replace(done, age_ms=self.now_ms - at_ms) for at_ms, done in kept)
        return replace(pod, node=replace(pod.node, clients=clients, shed_rounds=rounds))

    def execute(self, action: Action, *, late: bool, fresh: bool) -> None:
        if not isinstance(action, ShedClients):
            super().execute(action, late=late, fresh=fresh)
            return
        rounds = self.rounds.setdefault(self.kube.pod_with(action.pod, action.uid).uid, [])
        if action.round != len(rounds) + 1:
            raise Rejected("the round has already run")
        if self.now_ms - self.last_round_ms < INTERVAL_MS:
            raise InvariantViolation("two rounds ran within one interval")
        if fresh and not all(pod.ready_since_ms for pod in self.kube.pods.values()):
            raise InvariantViolation("clients were disconnected while a member is down")
        own = sorted((c for c in self.clients if c.pod_uid == action.uid), key=lambda c: c.since_ms)
        for client in own[: action.count]:
            client.pod_uid = ""
        rounds.append((self.now_ms, ShedRound(action.round, 0, action.count, action.imbalance)))
        self.last_round_ms, self.disconnects = self.now_ms, self.disconnects + action.count


def run_for(world: WorldWithClients, ticks: int) -> None:
    """Run the operator for `ticks` ticks.

    The operator crashes in two of every three reconciles, and each `ShedClients` action is executed twice.
    """
    run = Run(world, decide)
    for turn in range(ticks):
        plan = run.step(dies=turn % 3 > 0)
        if isinstance(plan.action, ShedClients):
            run.step_late(0)
        world.tick()


def start(clients: list[Client], seed: int, zones: tuple[str, ...] = ()) -> WorldWithClients:
    world = WorldWithClients(5 if zones else 3, zones, seed)
    Run(world, decide).converge()
    world.clients = clients
    world.tick()
    return world


@pytest.mark.parametrize("seed", range(3))
@pytest.mark.parametrize(
    "change", [{"revision": "v2"}, {"replicas": 5}], ids=["rollout", "scale-up"]
)
def test_connections_become_balanced_and_stay_balanced(
    change: dict[str, object], seed: int
) -> None:
    world = start([Client("x") for _ in range(150)], seed)
    want(world, **change, rebalance_clients=False)
    run_for(world, TEN_MINUTES // 5)
    assert (min(world.counts()), world.disconnects) == (0, 0)
    want(world, rebalance_clients=True)
    run_for(world, TEN_MINUTES)
    counts, disconnects = world.counts(), world.disconnects
    assert max(counts) - min(counts) <= 0.4 * 150 / len(counts), counts
    assert disconnects < 2 * 150
    run_for(world, TEN_MINUTES // 5)
    assert world.disconnects == disconnects


@pytest.mark.parametrize("seed", range(3))
@pytest.mark.parametrize("prefix", ["x-a-0", "x-a"], ids=["member", "zone"])
def test_rebalancing_stops_if_clients_are_pinned_to_a_member_or_zone(
    prefix: str, seed: int
) -> None:
    world = start([Client(prefix) for _ in range(150)], seed, ("a", "b", "c"))
    run_for(world, TEN_MINUTES // 2)
    disconnects = world.disconnects
    assert 0 < disconnects < 150
    run_for(world, TEN_MINUTES // 5)
    assert world.disconnects == disconnects
    assert decide(world.observe()).reason == "ClientsPinned"

"""Replaces the node pool under a cluster with the default time limits, as a cloud's upgrade does.

New nodes arrive late, and nothing announces them. Each drain retries until its node is empty, and the node is then
deleted with its local volumes. An autoscaler also deletes any old node that is empty, and nobody reads the status. That
must cost neither the data nor the user's change, and must need no human.

See docs/design/operator.md#members-come-before-new-pods.
"""

import itertools
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from typing import Literal

from tests.model.autoscaler import Autoscaler
from tests.model.ensemble import InvariantViolation
from tests.model.invariants import is_intact
from tests.model.run import Decide
from tests.model.scarcity import ROOMY, ZONES, ScarceRun, explained, start
from tests.model.scheduler import NEW_POOL, NEW_POOL_REVISION, Binding, ModelNode

from raftkeeper_operator.api.operations import DisruptionSpec, UpgradeSpec
from raftkeeper_operator.decide.facts import quorum

RESTART_AFTER_MS = 70_000
"""How long one member has been away when another one restarts."""
DRAINS_MAX_MS = 4 * 3_600_000
"""The limit on one wait. Each local volume takes `replaceAfter`."""


@dataclass(frozen=True)
class PoolUpgrade:
    """One way in which the nodes are replaced."""

    binding: Binding
    has_surge: bool
    """Whether a node's successor is there before the node is drained."""
    delay_s: int
    """The time that a new node takes to arrive."""
    has_new_selector: bool = False
    """Whether the user moves the cluster to a second pool, instead of the nodes being replaced one by one."""
    restart: Literal["", "container", "pod"] = ""
    """What restarts in a second member, while the first is away."""
    restarted: int = 0
    """Which of the running members that is."""
    zones: tuple[str, ...] = ()

    def play(self, decide: Decide) -> None:
        """Run the upgrade, and raise `InvariantViolation` if it does any harm."""
        run = start_with_default_limits(decide, binding=self.binding, zones=self.zones)
        with explained(run):
            _Cloud(run, self).upgrade()


def pool_upgrades() -> Iterator[PoolUpgrade]:
    """Yield every combination."""
    bindings: tuple[Binding, ...] = ("zone", "node")
    both = (False, True)
    for how in itertools.product(bindings, both, (10, 150, 480), both):
        for zones in ((), ZONES):
            yield PoolUpgrade(*how, zones=zones)
            for restarted in (0, 1):
                yield PoolUpgrade(*how, "container", restarted, zones)
                yield PoolUpgrade(*how, "pod", restarted, zones)


def start_with_default_limits(
    decide: Decide, *, binding: Binding = "zone", zones: tuple[str, ...] = ()
) -> ScarceRun:
    """Return three healthy members on three nodes. Each zone also has a node that no revision selects."""
    run = start(
        binding=binding,
        decide=decide,
        zones=zones,
        progress_deadline_ms=UpgradeSpec().progress_deadline_ms,
        replace_after_ms=DisruptionSpec().replace_after_ms,
    )
    for zone in ZONES:
        run.pool.add_node(zone, ROOMY, "system")
    return run


class _Cloud:
    """The provider's side of an upgrade."""

    def __init__(self, run: ScarceRun, how: PoolUpgrade) -> None:
        self._run = run
        self._world = run.world
        self._how = how
        self._arrivals: dict[str, int] = {}
        """The time at which a new node arrives, by its zone."""
        self._draining: list[ModelNode] = []
        self._all_up_ms = run.world.now_ms
        self._restarted_ms = 0

    def upgrade(self) -> None:
        old = [node for node in self._run.pool.nodes.values() if not node.label]
        self._run.autoscaler = Autoscaler(node.name for node in old)
        if self._how.has_new_selector:
            self._move_to_new_pool(old)
        else:
            for node in old:
                self._replace(node)
        self._wait(lambda: self._run.step().idle)
        if self._is_rolled_back():
            raise InvariantViolation("the user's change was rolled back")
        if not self._run.settle():
            raise InvariantViolation(f"the upgrade needs a human: {self._run.stall}")

    def _replace(self, node: ModelNode) -> None:
        if not self._how.has_surge:
            self._drain([node])
        self._arrivals[node.zone] = self._world.now_ms + self._how.delay_s * 1000
        self._wait(lambda: not self._arrivals)
        if self._how.has_surge:
            self._drain([node])

    def _move_to_new_pool(self, old: list[ModelNode]) -> None:
        self._run.change(revision=NEW_POOL_REVISION)
        for node in old:
            self._arrivals[node.zone] = self._world.now_ms + self._how.delay_s * 1000
        if self._how.has_surge:
            self._wait(lambda: not self._arrivals)
        self._drain(old)

    def _drain(self, nodes: list[ModelNode]) -> None:
        for node in nodes:
            node.cordoned = True
        self._draining = list(nodes)
        self._wait(lambda: not self._draining)

    def _is_rolled_back(self) -> bool:
        return bool(self._world.revisions.rejected) and self._world.ensemble.serves()

    def _wait(self, is_done: Callable[[], bool]) -> None:
        """Run the operator and the cloud until the condition holds, or a rollback has ended the upgrade."""
        end_ms = self._world.now_ms + DRAINS_MAX_MS
        while not self._is_rolled_back() and not is_done():
            self._run.advance()
            if self._run.stall and not self._world.revisions.rejected:
                raise InvariantViolation(f"the upgrade needs a human: {self._run.stall}")
            if self._world.now_ms > end_ms:
                raise InvariantViolation("the upgrade does not finish")
            self._add_nodes()
            self._retry_drains()
            self._restart_member()
            self._check_quorum()

    def _add_nodes(self) -> None:
        for zone, due_ms in list(self._arrivals.items()):
            if due_ms <= self._world.now_ms:
                self._run.history.append(f"-- a node arrives in zone {zone}")
                self._run.pool.add_node(zone, ROOMY, NEW_POOL if self._how.has_new_selector else "")
                del self._arrivals[zone]

    def _retry_drains(self) -> None:
        world = self._world
        self._draining = [node for node in self._draining if node.name in self._run.pool.nodes]
        for node in list(self._draining):
            pods = [pod for pod in world.kube.pods.values() if pod.node == node.name]
            for pod in pods:
                world.drain(pod.name)
            if not pods:
                self._run.history.append(f"-- {node.name} is deleted")
                world.kube.remove_node(node.name, world.now_ms)
                self._draining.remove(node)
        world._run_nodes()

    def _restart_member(self) -> None:
        world, how = self._world, self._how
        running = sorted(name for name, pod in world.kube.pods.items() if pod.running)
        if len(running) == world.desired.replicas:
            self._all_up_ms = world.now_ms
        is_due = world.now_ms - self._all_up_ms >= RESTART_AFTER_MS
        if not how.restart or self._restarted_ms or not is_due:
            return
        self._restarted_ms = world.now_ms
        pod = world.kube.pods[running[how.restarted]]
        # Whoever deletes a pod that is being drained has forced the drain. Nothing can then save a local volume.
        is_forced = how.binding == "node" and self._run.pool.nodes[pod.node].cordoned
        kind = "delete pod" if how.restart == "pod" and not is_forced else "crash"
        # The restart is slow enough for the others to lose their leader, and so their readiness.
        world.kube.slow_pods.add(pod.name)
        self._run.move(kind, sorted(world.kube.pods).index(pod.name))
        for _ in range(5):
            self._run.work(1)
            self._retry_drains()
        world.kube.slow_pods.clear()

    def _check_quorum(self) -> None:
        """Check that only the restart itself takes a second member away."""
        world = self._world
        voters = [member for member in world.ensemble.members if member.votes]
        if sum(is_intact(world, voter) for voter in voters) < quorum(len(voters)):
            raise InvariantViolation("the upgrade has deleted a majority of the volumes")
        pods = [world.kube.pods.get(voter.pod) for voter in voters]
        placed = sum(bool(pod and pod.node and not pod.terminating) for pod in pods)
        deleted = 1 if self._restarted_ms and self._how.restart == "pod" else 0
        if placed + deleted < quorum(len(voters)):
            raise InvariantViolation(f"only {placed} of {len(voters)} voters have a node")

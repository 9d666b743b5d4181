"""A cloud that deletes every node that it can, under a cluster with local volumes and the default settings.

Its autoscaler deletes each empty node, and its drains retry for good. Whatever the user asks for, a majority of the
voters keeps its volumes. If the operator waits, the status names a step, and that step ends the wait.
"""

import itertools
from collections.abc import Iterator
from dataclasses import dataclass
from typing import Literal

from tests.model.autoscaler import Autoscaler
from tests.model.ensemble import InvariantViolation
from tests.model.invariants import is_intact
from tests.model.run import Decide
from tests.model.scarcity import ROOMY, ZONES, ScarceRun, explained, start
from tests.model.scheduler import LARGE_REVISION

from raftkeeper_operator.api.conditions import ConditionType
from raftkeeper_operator.api.operations import DisruptionSpec, UpgradeSpec
from raftkeeper_operator.decide.facts import quorum

FIELD = "spec.disruption.nodesAreNeverDeleted"
SIEGE_MS = 15 * 60_000
"""How long the cloud tries. That is longer than the progress deadline."""

Origin = Literal["one voter", "three voters", "scaled down", "recovered", "recreated"]
Request = Literal["nothing", "hibernate", "larger requests"]
Fault = Literal["", "operator restarts", "silence", "crash", "delete pod"]


@dataclass(frozen=True)
class Siege:
    """How the cluster got its voters, what the user asks for, and what happens meanwhile."""

    origin: Origin
    request: Request
    drains: bool
    """Whether the nodes are drained too. Otherwise only the autoscaler deletes them."""
    fault: Fault = ""
    zones: tuple[str, ...] = ()

    def play(self, decide: Decide) -> None:
        """Run the scenario, and raise `InvariantViolation` if data is lost, or the advice does not work."""
        # No node has room for larger requests.
        run = start(
            capacity=1,
            decide=decide,
            replicas=1 if self.origin in {"one voter", "recreated"} else 3,
            zones=self.zones,
            progress_deadline_ms=UpgradeSpec().progress_deadline_ms,
            replace_after_ms=DisruptionSpec().replace_after_ms,
        )
        with explained(run):
            self._prepare(run)
            self._besiege(run)
            self._follow_advice(run)

    def _prepare(self, run: ScarceRun) -> None:
        world = run.world
        if self.origin == "scaled down":
            run.change(replicas=1)
        elif self.origin == "recreated":
            run.delete_and_apply_again()
        elif self.origin == "recovered":
            for pod in sorted(world.kube.pods)[1:]:
                world.kube.remove_node(world.kube.pods[pod].node, world.now_ms)
            run.work(20)
            run.force()
        run.settle()
        if len(_copies(run)) != (3 if self.origin == "three voters" else 1):
            raise InvariantViolation(f"the scenario starts with the voters {_copies(run)}")

    def _besiege(self, run: ScarceRun) -> None:
        world, needed = run.world, quorum(len(_copies(run)))
        if self.request == "hibernate":
            run.change(hibernate=True)
        elif self.request == "larger requests":
            run.change(revision=LARGE_REVISION)
        run.autoscaler = Autoscaler(run.pool.nodes)
        end_ms = world.now_ms + SIEGE_MS
        for step in itertools.count():
            if self.fault == "silence" and step % 4 == 0:
                world.unreachable_ticks = 1
            elif self.fault == "operator restarts":
                run.step(dies=True)
            elif self.fault in {"crash", "delete pod"} and step == 5:
                run.move(self.fault, 0)
            run.advance()
            if self.drains:
                _drain_every_node(run)
            if len(_copies(run)) < needed:
                raise InvariantViolation(f"only {_copies(run)} still have their volumes")
            if world.now_ms >= end_ms:
                return

    def _follow_advice(self, run: ScarceRun) -> None:
        """Check that the status names the field for each wait, and that the field ends it."""
        world = run.world
        run.autoscaler = Autoscaler()
        for node in run.pool.nodes.values():
            node.cordoned = False  # a rollout names this step first
        run.work(5)
        plan, is_alone = run.step(), self.origin != "three voters"
        messages = {kind: message for kind, _, _, message in run.conditions}
        advice = {
            "hibernation": plan.message if self.request == "hibernate" else FIELD,
            "drain": messages[ConditionType.DISRUPTION_ALLOWED] if is_alone else FIELD,
            "rollout": messages[ConditionType.UPGRADED]
            if self.request == "larger requests"
            else FIELD,
        }
        for wait, message in advice.items():
            if FIELD not in message:
                raise InvariantViolation(f"the {wait} waits, and names no step: {message}")
        for node in run.pool.nodes.values():
            node.capacity = ROOMY
        run.change(nodes_are_never_deleted=True)
        run.work(40)
        pods = [pod for pod in world.kube.pods.values() if pod.name in _copies(run)]
        if self.request == "hibernate":
            is_done = run.step().reason == "Hibernated"
        else:
            is_done = all(pod.revision == world.desired.revision for pod in pods)
            is_done = is_done and (not is_alone or world.may_evict(pods[0]))
        if not is_done:
            raise InvariantViolation(f"{FIELD} does not end the wait: {run.step().message}")


def sieges() -> Iterator[Siege]:
    """Yield every combination that default settings must survive."""
    origins: tuple[Origin, ...] = ("one voter", "scaled down", "recovered", "recreated")
    requests: tuple[Request, ...] = ("nothing", "hibernate", "larger requests")
    faults: tuple[Fault, ...] = ("", "operator restarts", "silence", "crash", "delete pod")
    # Larger requests cost three voters one pod at most, which `node_pools.py` and the seeds cover.
    asked = [*itertools.product(origins, requests), ("three voters", "hibernate")]
    for (origin, request), drains, fault in itertools.product(asked, (False, True), faults):
        if not (drains and fault == "delete pod"):  # that would force the drain
            for zones in ((), ZONES):
                yield Siege(origin, request, drains, fault, zones)


def _copies(run: ScarceRun) -> list[str]:
    members = run.world.ensemble.members
    return [member.pod for member in members if member.votes and is_intact(run.world, member)]


def _drain_every_node(run: ScarceRun) -> None:
    world = run.world
    for node in list(run.pool.nodes.values()):
        node.cordoned = True
        pods = [pod for pod in world.kube.pods.values() if pod.node == node.name]
        for pod in pods:
            world.drain(pod.name)
        if not pods:
            run.history.append(f"-- {node.name} is deleted")
            world.kube.remove_node(node.name, world.now_ms)
    world._run_nodes()

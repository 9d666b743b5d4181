"""Runs the operator against a limited pool of nodes, and checks the three rules for new pods.

1.  A change that cannot complete costs the existing members nothing.
2.  Reverting the spec undoes an unfinished change.
3.  The operator never waits for itself. If only a human can help, Stalled is set, and names a step that works.

Room that comes within `progressDeadline` is in time, so the operator must not give up before then.

`make scarcity NAME=seeds` runs the fixed seeds, and `make scarcity SEED=7` prints the last events of one that fails.

See docs/design/operator.md#members-come-before-new-pods.
"""

import itertools
import random
import re
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from dataclasses import replace
from typing import Any

from tests.model.autoscaler import Autoscaler
from tests.model.ensemble import InvariantViolation
from tests.model.invariants import is_intact
from tests.model.kubernetes import CUT_OFF_REVISION, UNMOUNTABLE_REVISION, ModelClaim, ModelPod
from tests.model.run import CONVERGENCE_STEPS_MAX, Decide, Run
from tests.model.scheduler import (
    BOTH_POOLS_REVISION,
    LARGE_REVISION,
    NEW_POOL,
    NEW_POOL_REVISION,
    SHARING_REVISION,
    Binding,
    NodePool,
    request_of,
)
from tests.model.world import World, first_desired, want

from raftkeeper_operator.api.conditions import ConditionType
from raftkeeper_operator.decide.facts import Slot, quorum
from raftkeeper_operator.decide.plan import AddLearner, DeletePod, EvictPod, Plan, RejectRevision
from raftkeeper_operator.decide.rules import decide as real_decide
from raftkeeper_operator.observe.desired_state import DesiredState
from raftkeeper_operator.report.verdict import with_stalled

ZONES = ("a", "b", "c")
ROOMY = 4
"""The capacity of a node that an administrator adds. Any pod fits on it."""
INTERVENTIONS_MAX = 20
"""How often the administrator follows the status. One step provides for one pod."""
QUIET_MS = 40_000
"""Once the operator has waited this long with the same plan, time passes in steps of `LEAP_MS`."""
LEAP_MS = 15_000
LOOP_STEPS = 100
"""A run that does not end is in a loop if the operator has still acted in this many last steps."""
MOVES_SHARE = 0.3
"""The share of the seeds with local volumes that end with a move to another pool."""
TRIALS_SHARE = 0.4
"""The share of the other seeds that end with the rollout of a revision that may be faulty."""

CHANGES: tuple[dict[str, Any], ...] = (
    *({"replicas": count} for count in (1, 3, 3, 5, 5, 5, 7)),
    *({"observers": count} for count in (0, 1, 2)),
    {"zones": ()},
    {"zones": ZONES},
    {"zones": ("a", "b", "d")},
    {"zones": ("b",)},
    {"observer_zones": ("d",)},
    {"observer_zones": ()},
    *({"revision": name} for name in ("v2", "bad", LARGE_REVISION, SHARING_REVISION)),
    {"replicas": 5, "revision": "v3"},
    {"replicas": 5, "revision": LARGE_REVISION},
    {"replicas": 5, "zones": ZONES},
)
RESTARTS = (*("work",) * 8, "step", "die", "tick", "tick", "delete pod", "delete pod", "drain")
"""The events that take nothing away from the cluster."""
FAULTS = (
    *RESTARTS,
    *("change", "change", "change", "add node", "remove node", "cordon node", "quota"),
    *("lose volume", "crash", "late", "stale"),
)
ROLLOUT_FAULTS = (*RESTARTS, "crash", "crash", "reboot", "reboot", "lose volume", "late", "stale")
"""The events during the rollout of a revision that may be faulty."""


class Stall(InvariantViolation):
    """A violation of progress alone, in an ensemble that serves. A seed continues after it, with all checks."""


class ScarceRun(Run):
    """A run on a limited pool of nodes. The administrator does only what a Stalled status says."""

    def __init__(self, desired: DesiredState, pool: NodePool, decide: Decide) -> None:
        super().__init__(World(desired), decide)
        self.pool = self.world.kube.pool = pool
        self.autoscaler = Autoscaler()
        self.stall: tuple[str, str] | None = None
        """The reason and message of the Stalled condition after the last reconcile, or None if it is not set."""
        self._placed_ms = self.world.now_ms
        """The last time at which every pod existed and had a node, on which it could restart if it was outdated."""
        self.deferred_stalls: list[str] | None = None
        """The stalls so far, or None if the first one ends the run."""
        self._stopped: set[int] = set()
        """The IDs of the running members that the operator has stopped, and that have not run since."""

    def step(self, *, dies: bool = False) -> Plan:
        for node in self.autoscaler.scale_down(self.world.kube, self.world.now_ms):
            self.history.append(f"-- the autoscaler deletes {node}")
        waiting = self._waiting_voters()
        plan = super().step(dies=dies)
        verdicts = with_stalled(self.conditions)
        self.stall = next((v[2:] for v in verdicts if v[0] == ConditionType.STALLED), None)
        if plan.reason == "ActionBackOff":
            self.note_stall(f"an action keeps failing: {plan.message}")
        if isinstance(plan.action, AddLearner) and self.acted:
            self._check_addition(plan.target, waiting)
        self._check_patience(plan)
        return plan

    def _act(self, plan: Plan, *, late: bool, fresh: bool) -> None:
        world = self.world
        pods = [pod for pod in world.kube.pods.values() if pod.running and not pod.terminating]
        running = {pod.name: world.member_of(pod) for pod in pods}
        self._stopped.difference_update(running.values())
        super()._act(plan, late=late, fresh=fresh)
        action = plan.action
        if self.acted and isinstance(action, DeletePod | EvictPod) and action.pod in running:
            self._stopped.add(running[action.pod])

    def advance(self) -> Plan:
        """Run one reconcile, and let time pass unless the operator has acted."""
        plan, world = self.step(), self.world
        if not self.acted:
            is_quiet = world.now_ms - world.previous.plan_since_ms >= QUIET_MS
            if is_quiet and world.ensemble.serves():
                world.now_ms += LEAP_MS
            world.tick()
        return plan

    def change(self, **spec: Any) -> None:
        """Update the spec, with the fields that follow from the revision and the zones."""
        self.history.append(f"-- spec {spec}")
        want(self.world, **spec)
        want(self.world, requires_own_node=self.world.desired.revision != SHARING_REVISION)

    # Stalls

    def note_stall(self, message: str) -> None:
        if self.deferred_stalls is None:
            raise Stall(message)
        self.history.append(f"-- stall: {message}")
        self.deferred_stalls.append(message)

    def note_dead_end(self, message: str) -> None:
        """Note that the operator will not continue. That is a stall only with a leader, and no voter left down."""
        ensemble = self.world.ensemble
        for member in ensemble.members:
            is_left_down = member.id in self._stopped - ensemble.up
            if member.votes and is_left_down and is_intact(self.world, member):
                raise InvariantViolation(f"{message}; the operator has taken {member.pod} down")
        if ensemble.members and not ensemble.serves():
            raise InvariantViolation(f"an outage lasts: {message}")
        self.note_stall(message)

    # Random events

    def move(self, kind: str, number: int) -> None:
        super().move(kind, number)
        nodes = list(self.pool.nodes.values())
        match kind:
            case "change":
                self.change(**CHANGES[number % len(CHANGES)])
            case "add node":
                self.pool.add_node("abcd"[number % 4], 1 + number // 4 % 3)
            case "remove node" if nodes:
                self._remove_node(nodes[number % len(nodes)].name)
            case "cordon node" if nodes:
                nodes[number % len(nodes)].cordoned ^= True
            case "reboot" if nodes:
                self._reboot(nodes[number % len(nodes)].name, steps=number // 8 % 60)
            case "quota":
                self.set_quota(("requests", "claims", "")[number % 3], number // 3 % 3)
            case _:
                pass

    def set_quota(self, resource: str, spare: int) -> None:
        """Limit `requests` or `claims` to the current use plus `spare`. Any other resource lifts the quota."""
        kube = self.world.kube
        requests = sum(request_of(pod.revision) for pod in kube.pods.values())
        if resource == "requests":
            self._stopped.clear()  # no earlier restart could take this limit into account
        self.pool.requests_quota = requests + spare if resource == "requests" else None
        self.pool.claims_quota = len(kube.claims) + spare if resource == "claims" else None

    def _reboot(self, name: str, steps: int) -> None:
        """Turn a node off for a number of reconciles."""
        self.world.kube.power_off(name, self.world.now_ms)
        self.world._run_nodes()
        self.work(steps)
        self.pool.nodes[name].is_dead = False

    def _remove_node(self, name: str) -> None:
        """Delete a node, unless that would lose a majority of the disks, which only a forced recovery can repair."""
        world = self.world
        voters = [member for member in world.ensemble.members if member.votes]
        elsewhere = [
            voter
            for voter in voters
            if is_intact(world, voter) and world.kube.claims[f"data-{voter.pod}"].node != name
        ]
        is_safe = world.ensemble.before is None and len(elsewhere) >= quorum(len(voters))
        if is_safe or self.pool.binding != "node":
            world.kube.remove_node(name, world.now_ms)

    # Rule 1

    def _waiting_voters(self) -> list[str]:
        """Return the pods of the voters that have their data, but are refused or have found no node."""
        kube, found = self.world.kube, []
        for voter in self.world.ensemble.members:
            pod = kube.pods.get(voter.pod)
            stateful_set = kube.stateful_sets.get(Slot.of(voter.pod).stateful_set)
            is_refused = pod is None and stateful_set is not None and stateful_set.creation_error
            is_pending = pod is not None and pod.scheduler_message and not pod.terminating
            if voter.votes and is_intact(self.world, voter) and (is_refused or is_pending):
                found.append(voter.pod)
        return found

    def _check_addition(self, pod: str, waiting: list[str]) -> None:
        """Check that no member is added while a voter that the spec keeps has no node, except as a replacement."""
        is_replacement = sum(member.pod == pod for member in self.world.ensemble.members) > 1
        wanted = {slot.pod for slot in self.world.spec_facts().wanted_slots}
        if (kept := sorted(wanted.intersection(waiting))) and not is_replacement:
            raise InvariantViolation(f"a member was added, {pod}, while {kept[0]} had no node")

    def _check_voters_have_their_nodes(self) -> None:
        """Check that no voter is down only because a pod without a vote has taken its place."""
        world = self.world
        voting = {member.incarnation for member in world.ensemble.members if member.votes}
        observing = {member.pod for member in world.ensemble.members if not member.votes}
        voter_pods = {member.pod for member in world.ensemble.members if member.votes}
        kept = [
            pod
            for pod in world.kube.pods.values()
            if pod.name in observing
            # A voter that has lost only one of its two volumes is not known to be empty.
            or (pod.name in voter_pods and not (pod.running and world.is_operational(pod)))
            or any(claim.disk.incarnation in voting for claim in self._claims_at(pod.name))
        ]
        for name in self._waiting_voters():
            others = [pod for pod in kept if pod.name != name]
            if name not in world.kube.pods:
                # A StatefulSet cannot leave out an ordinal, so the pods below a voter always use the quota.
                others += [pod for pod in self._pods_below_voters() if pod not in others]
            if self._can_place([name], others):
                raise InvariantViolation(f"a voter is down, although there is room for it: {name}")

    def _pods_below_voters(self) -> list[ModelPod]:
        voters = [Slot.of(member.pod) for member in self.world.ensemble.members if member.votes]
        return [
            pod
            for pod in self.world.kube.pods.values()
            if any(v.stateful_set == pod.stateful_set and v.ordinal > pod.ordinal for v in voters)
        ]

    # Late nodes

    def _check_patience(self, plan: Plan) -> None:
        """Check that a lack of room leads neither to Stalled nor to a rollback too early."""
        world, kube = self.world, self.world.kube
        is_refused = any(one.creation_error for one in kube.stateful_sets.values())
        cordoned = {node.name for node in self.pool.nodes.values() if node.cordoned}
        outdated = {
            pod.node for pod in kube.pods.values() if pod.revision != world.desired.revision
        }
        if not (is_refused or cordoned & outdated) and all(pod.node for pod in kube.pods.values()):
            self._placed_ms = world.now_ms
        is_overdue = world.now_ms - self._placed_ms >= world.desired.progress_deadline_ms
        if self.stall and self.stall[0] in {"PodUnschedulable", "PodRejected"} and not is_overdue:
            self.note_stall(f"Stalled before the deadline: {self.stall[1]}")
        if not isinstance(plan.action, RejectRevision) or not self.acted:
            return
        templates = {world.desired.revision, *(one.revision for one in kube.stateful_sets.values())}
        if templates & kube.faulty_revisions:
            return
        good, pods = world.revisions.good, kube.pods.values()
        if not world.ensemble.serves() and not any(p.running and p.revision == good for p in pods):
            raise InvariantViolation("rolled back to a revision on which no pod runs")
        if not is_overdue:
            raise InvariantViolation(f"rolled back before the deadline: {plan.message}")

    # Rule 3

    def settle(self) -> bool:
        """Reconcile without any help. Return True once the spec is reached, and False once Stalled stays set."""
        quiet = stalled = passive = 0
        for _ in range(CONVERGENCE_STEPS_MAX):
            plan = self.advance()
            quiet = quiet + 1 if plan.idle else 0
            stalled = stalled + 1 if self.stall and plan.action is None else 0
            # A Pending pod is recreated periodically by design.
            passive = passive + 1 if not plan.action or plan.reason == "RetryingScheduling" else 0
            # Retired claims are deleted after the quarantine, which takes ten ticks, and may free a quota.
            if quiet > 12:
                self.check_converged()
                return True
            if stalled > 20:
                self._check_stall()
                return False
        if passive < LOOP_STEPS:
            raise InvariantViolation(f"the operator acts endlessly: {plan.reason}: {plan.message}")
        self._check_voters_have_their_nodes()
        self.note_dead_end(f"neither done nor Stalled: {plan.reason}: {plan.message}")
        return False

    def _check_stall(self) -> None:
        assert self.stall is not None
        self._check_voters_have_their_nodes()
        if self.stall[0] == "LearnerStalled" and self._has_faulty_learner():
            return  # no room would help
        if self.stall[0] not in {"RolledBack", "VolumeRetained"} and self._has_room_for_spec():
            self.note_dead_end(f"Stalled, although the nodes have room: {self.stall[1]}")

    def _has_faulty_learner(self) -> bool:
        kube = self.world.kube
        learners = {member.pod for member in self.world.ensemble.members if not member.votes}
        pods = (pod for pod in kube.pods.values() if pod.name in learners and not pod.is_observer)
        return any(pod.revision in kube.faulty_revisions for pod in pods)

    def _has_room_for_spec(self) -> bool:
        """Return whether the pods that the spec lacks can be placed without moving a pod that it keeps.

        A member leaves only after its successor has joined, and only while a quorum remains.
        """
        world = self.world
        if not world.ensemble.serves():
            return False  # no change is possible, and rule 1 says which voters must run
        if self._sole_voter_cannot_restart() or self._outdated_pod_is_tied():
            return False
        if world.desired.hibernate:
            return not world.may_lose_volumes
        facts = world.spec_facts()
        wanted = [slot.pod for slot in facts.all_wanted_slots]
        voters = {member.pod for member in world.ensemble.members if member.votes}
        placed = [pod for pod in world.kube.pods.values() if pod.node]
        staying = len(voters.intersection(wanted, (pod.name for pod in placed)))
        can_leave = voters.issuperset(slot.pod for slot in facts.wanted_slots)
        if can_leave and staying >= quorum(world.desired.replicas):
            placed = [pod for pod in placed if pod.name in wanted]
        elif voters.difference(wanted).intersection(self._waiting_voters()):
            return False  # the quorum may depend on a voter that is leaving, but cannot run
        lacking = [name for name in wanted if name not in {pod.name for pod in placed}]
        return self._can_place(lacking, placed)

    def _sole_voter_cannot_restart(self) -> bool:
        """Return whether the only voter is outdated, and its next pod would have no place."""
        world = self.world
        voters = [member.pod for member in world.ensemble.members if member.votes]
        if len(voters) > 1 or world.kube.pods[voters[0]].revision == world.desired.revision:
            return False
        grows = request_of(world.desired.revision) > request_of(world.kube.pods[voters[0]].revision)
        # The operator cannot know whether larger requests fit.
        return (grows and world.may_lose_volumes) or not self._can_place(voters, [])

    def _outdated_pod_is_tied(self) -> bool:
        """Return whether an outdated pod has a local volume on a node where the spec's pod could not run."""
        for pod in self.world.kube.pods.values():
            zones = self.world.allowed_zones(pod.stateful_set)
            wanted = replace(pod, revision=self.world.desired.revision, allowed_zones=zones)
            if wanted != pod and self.pool.why_no_way_back(wanted):
                return True
        return False

    def _can_place(self, names: Sequence[str], others: Sequence[ModelPod]) -> bool:
        """Return whether the quota and the nodes admit new pods with these names, beside `others`."""
        kube, pool = self.world.kube, self.pool
        new_claims = sum(1 + kube.log_volumes - len(self._claims_at(name)) for name in names)
        if new_claims and not pool.admits_claim(len(kube.claims) + new_claims - 1):
            return False
        pods = [self._new_pod(name) for name in names]
        if pods and not pool.admits_pod(pods[0].revision, (*others, *pods[1:])):
            return False
        return self._fits(pods, list(others))

    def _fits(self, pods: list[ModelPod], others: list[ModelPod]) -> bool:
        if not pods:
            return True
        first, claims = pods[0], self._claims_at(pods[0].name)
        return any(
            self._fits(pods[1:], [*others, replace(first, node=node.name)])
            for node in self.pool.nodes.values()
            if not self.pool.why_not_on(node, first, claims, others)
        )

    def _new_pod(self, name: str) -> ModelPod:
        slot, world = Slot.of(name), self.world
        stateful_set = world.kube.stateful_sets[slot.stateful_set]
        pod = ModelPod(name, slot.stateful_set, slot.ordinal, "", stateful_set.revision, "", 0)
        pod.pinned_zone = stateful_set.zone
        pod.allowed_zones = world.allowed_zones(slot.stateful_set)
        return pod

    def _claims_at(self, pod: str) -> list[ModelClaim]:
        claims = (self.world.kube.claims.get(f"{kind}-{pod}") for kind in ("data", "log"))
        return [claim for claim in claims if claim is not None]

    def settle_with_help(self) -> None:
        """Reconcile until the spec is reached, and follow the Stalled message whenever the operator stops."""
        for _ in range(INTERVENTIONS_MAX):
            if self.settle():
                return
            if self.stall is None:
                return  # `settle` has noted the stall, and there is no advice to follow
            self.history.append(f"-- following {self.stall}")
            self._follow(*self.stall)
        self.note_dead_end(f"the advice does not work: {self.stall}")

    def _follow(self, reason: str, message: str) -> None:
        """Take the first step that the message names."""
        if (
            reason in {"RolledBack", "UpgradeStalled"}
            or "If the change is the cause, revert it" in message
        ):
            self.change(revision=self.world.revisions.good)
        elif "set spec.disruption.nodesAreNeverDeleted" in message:
            self.autoscaler = Autoscaler()
            self.change(nodes_are_never_deleted=True)
        elif "Raise the ResourceQuota" in message:
            self.set_quota("", 0)
        elif found := re.search(r"Make room on node (\w+)", message):
            node = self.pool.nodes[found[1]]
            if node.cordoned or node.capacity < ROOMY:
                node.cordoned, node.capacity = False, node.capacity + ROOMY
            else:
                self._follow_deletion(message)
        elif found := re.search(r"node (\w+) is cordoned\. Stop any drain", message):
            self.pool.nodes[found[1]].cordoned = False
        elif "Set placement.nodeAntiAffinity to Preferred" in message:
            self.change(revision=SHARING_REVISION)
        elif "add a node that the spec allows" in message:
            label = NEW_POOL if self.world.desired.revision == NEW_POOL_REVISION else ""
            for zone in "abcd":
                self.pool.add_node(zone, ROOMY, label)
        elif found := re.search(r"Add a node(?: in zone (\w+))?", message):
            self.pool.add_node(found[1] or "a", ROOMY)
        else:
            self._follow_deletion(message)

    def _follow_deletion(self, message: str) -> None:
        found = re.search(r"kubectl delete ((?:\w+/[\w-]+ ?)+)", message)
        if found is None:
            self.note_dead_end(f"Stalled names no step: {message}")
            return
        kube = self.world.kube
        for kind, _, name in (word.partition("/") for word in found[1].split()):
            if kind == "pvc":
                kube.claims[name].terminating = True
            else:
                kube.stop(kube.pods[name])


def start(
    zones_of_nodes: str = "abc",
    *,
    binding: Binding = "node",
    capacity: int = 2,
    seed: int = 0,
    log: bool = False,
    decide: Decide = real_decide,
    **spec: Any,
) -> ScarceRun:
    """Return a healthy cluster, on one node for each letter of `zones_of_nodes`. `spec` overrides the defaults."""
    pool = NodePool(random.Random(seed), binding)
    for zone in zones_of_nodes:
        pool.add_node(zone, capacity)
    desired = replace(first_desired(3, (), log=log), requires_own_node=True, **spec)
    run = ScarceRun(desired, pool, decide)
    with explained(run):
        run.settle_with_help()
    return run


@contextmanager
def explained(run: Run) -> Iterator[None]:
    """Add the run's last events to an invariant violation."""
    try:
        yield
    except InvariantViolation as violation:
        raise type(violation)("\n".join([str(violation), *run.history[-60:]])) from violation


@contextmanager
def stalls_deferred(run: ScarceRun) -> Iterator[None]:
    """Raise the first stall only at the end, so that it cannot hide a later violation of safety."""
    run.deferred_stalls = []
    yield
    if run.deferred_stalls:
        raise Stall(run.deferred_stalls[0])


def play_scarce_seed(decide: Decide, seed: int) -> None:
    """Run the scenario that a seed generates: a change that is reverted, and then any faults and changes."""
    rng = random.Random(seed)
    replicas, observers = rng.choice([1, 3, 3, 3, 5]), rng.choice([0, 0, 1])
    zones = "".join(itertools.islice(itertools.cycle(ZONES), max(3, replicas)))
    run = start(
        zones + "".join(rng.choices("abcd", k=rng.choice([0, 0, 1, 2]))),
        binding=rng.choice(["node", "node", "zone", "zone", "nothing"]),
        capacity=rng.choice([1, 2, 3]),
        seed=seed,
        log=rng.random() < 0.2,
        decide=decide,
        replicas=replicas,
        observers=observers,
        zones=rng.choice([(), (), ZONES]),
        when_scaled=rng.choice(["Quarantine", "Delete"]),
    )
    with explained(run), stalls_deferred(run):
        if rng.random() < 0.3:
            run.set_quota(rng.choice(["requests", "claims"]), rng.randrange(3))
        _change_and_revert(run, rng)
        run.change(when_scaled=rng.choice(["Quarantine", "Quarantine", "Retain"]))
        for _ in range(rng.randrange(60)):
            run.move(rng.choice(FAULTS), rng.randrange(1_000))
        run.settle_with_help()
        if run.pool.binding == "node" and rng.random() < MOVES_SHARE and not run.deferred_stalls:
            _move_local_volumes(run, rng)
        elif rng.random() < TRIALS_SHARE and not run.deferred_stalls:
            _try_revision(run, rng)


def _try_revision(run: ScarceRun, rng: random.Random) -> None:
    """Roll out a faulty revision, or one that must not be blamed, while members fail, and then follow the status."""
    revision = rng.choice(["bad", UNMOUNTABLE_REVISION, CUT_OFF_REVISION, CUT_OFF_REVISION, "v4"])
    run.change(revision=revision)
    for _ in range(rng.randrange(20)):
        run.move(rng.choice(ROLLOUT_FAULTS), rng.randrange(1_000))
    run.settle_with_help()


def _move_local_volumes(run: ScarceRun, rng: random.Random) -> None:
    """Select another pool while pods restart and an autoscaler deletes empty nodes, and then follow the status."""
    world, pool = run.world, run.pool
    pool.local_volumes_name_zones = rng.random() < 0.5
    run.set_quota("", 0)
    run.change(nodes_are_never_deleted=False)
    run.autoscaler = Autoscaler(pool.nodes)
    for pod in world.kube.pods.values():
        # Whoever deletes a pod on a cordoned or overfull node loses its volume, whatever the operator does.
        node = pool.nodes[pod.node]
        node.cordoned, node.capacity = False, node.capacity + ROOMY
        pool.add_node(pod.zone, ROOMY, NEW_POOL)
    members = world.ensemble.members
    run.change(revision=NEW_POOL_REVISION)
    for _ in range(rng.randrange(20)):
        run.move(rng.choice((*RESTARTS, "crash")), rng.randrange(1_000))
    run.settle()
    if lost := [member.pod for member in members if not is_intact(world, member)]:
        raise InvariantViolation(f"a new selector has cost the volumes of {lost}")
    if world.desired.replicas == 1:
        run.change(revision=BOTH_POOLS_REVISION)
    run.settle_with_help()


def _change_and_revert(run: ScarceRun, rng: random.Random) -> None:
    """Check rules 1 and 2 for one change, which is reverted after a random number of steps and restarts."""
    world, change = run.world, rng.choice(CHANGES)
    before = {field: getattr(world.desired, field) for field in change}
    voters = {member.id for member in world.ensemble.members if member.votes}
    run.change(**change)
    for _ in range(rng.randrange(30)):
        run.move(rng.choice(RESTARTS), rng.randrange(1_000))
    if rng.random() < 0.5 and not run.settle() and "zones" not in change:
        now = {member.id for member in world.ensemble.members if member.votes}
        is_complete = len(now) == world.desired.replicas  # only an observer lacks a node
        # With no voter left on the old revision, as with a sole one, writes wait for the revert below
        # (docs/design/operator.md#members-come-before-new-pods).
        revisions = {pod.revision for pod in world.kube.pods.values() if not pod.is_observer}
        needs_revert = world.revisions.good not in revisions and not world.ensemble.serves()
        may_be_down = needs_revert and world.desired.revision == LARGE_REVISION
        may_be_down = may_be_down or _member_holds_quota_of_voter(run)
        if not (now == voters or is_complete) or not (now <= world.ensemble.up or may_be_down):
            raise InvariantViolation(f"a change that cannot complete left the voters {now}")
    if run.step().idle:
        return  # the change is finished, so going back is another change
    run.change(**before)
    if not run.settle() and not _member_holds_quota_of_voter(run):
        run.note_dead_end(f"the revert needs help: {run.stall}")


def _member_holds_quota_of_voter(run: ScarceRun) -> bool:
    """Return whether a voter is refused, because an observer or a pod with larger requests has taken its share.

    That takes a full quota, a change and a second restart. The quorum remains, so Stalled is enough
    (docs/design/operator.md#members-come-before-new-pods).
    """
    kube = run.world.kube
    is_refused = any(name not in kube.pods for name in run._waiting_voters())
    has_larger_pod = any(pod.revision == LARGE_REVISION for pod in kube.pods.values())
    is_withdrawn = all(one.revision != LARGE_REVISION for one in kube.stateful_sets.values())
    has_observer = any(pod.is_observer for pod in kube.pods.values())
    is_held = is_withdrawn and (has_larger_pod or has_observer)
    return is_refused and is_held and run.world.ensemble.serves()

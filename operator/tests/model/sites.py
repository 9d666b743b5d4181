"""A model of one ensemble across three sites, each with its own Kubernetes cluster and operator.

The sites share the `ModelEnsemble` and nothing else. They use the same pod names, as real sites do.
"""

from collections.abc import Sequence
from dataclasses import replace

from tests.model.ensemble import InvariantViolation, ModelEnsemble, Rejected
from tests.model.kubernetes import ModelPod
from tests.model.run import Decide, Move, Run
from tests.model.world import TICK_MS, World, first_desired, want

from raftkeeper_operator.decide import plan as acts
from raftkeeper_operator.decide.facts import quorum
from raftkeeper_operator.observe.ensemble import Member, SiteReport
from raftkeeper_operator.observe.observed_state import ObservedState

SITES = tuple((name, f"x.{name}.example") for name in ("east", "west", "north"))
ROUNDS_MAX = 900
"""Maximum number of rounds for all sites to converge. In a round, each operator reconciles once."""

SITE_SPECS: tuple[dict[str, object], ...] = (
    *({"replicas": count} for count in (0, 1, 1, 2)),
    *({"observers": count} for count in (0, 1)),
    *({"revision": name} for name in ("v2", "v3", "bad")),
)
LOCAL_EVENTS = ("step", "die", "stale", "late", "crash", "delete pod", "cordon", "drain")
"""The events of `Run.move` that affect one site."""
SITE_KINDS = (
    *LOCAL_EVENTS,
    *("together",) * 6,
    *("rounds",) * 4,
    *("tick",) * 4,
    *("spec", "spec", "upgrade all", "cordon all", "drain all", "lose change"),
    *("cut", "cut", "outage", "lose site", "delete site"),
)


class SiteWorld(World):
    """One site: its spec, its Kubernetes objects, and its view of the shared ensemble."""

    def __init__(self, sites: Sites, name: str, replicas: int) -> None:
        suffix = f".{dict(SITES)[name]}:2888"
        desired = first_desired(replicas, ())
        super().__init__(replace(desired, site=name, sites=SITES, address_suffix=suffix))
        self.sites, self.ensemble, self.now_ms = sites, sites.ensemble, sites.now_ms
        self.kube.made = sites.first_uid()

    def enter(self) -> None:
        """Mark the members of the other sites as foreign, as this site's operator sees them."""

        def local(members: tuple[Member, ...]) -> tuple[Member, ...]:
            suffix = self.desired.address_suffix
            return tuple(replace(m, is_foreign=not m.address.endswith(suffix)) for m in members)

        ensemble = self.ensemble
        ensemble.members = local(ensemble.members)
        if ensemble.before is not None:
            ensemble.before = (local(ensemble.before[0]), *ensemble.before[1:])

    def running(self) -> list[ModelPod]:
        return [pod for pod in self.kube.pods.values() if pod.running]

    def _run_nodes(self) -> None:
        self.sites.run_nodes()

    def observe(self) -> ObservedState:
        self.enter()
        state = super().observe()
        if state.ensemble is not None and self.is_connected:
            return state
        others = (run.world for run in self.sites.runs if run.world is not self)
        reports = tuple(self.sites.report(self, other) for other in others)
        return replace(state, ensemble=None, other_sites=reports)

    def execute(self, action: acts.Action, *, late: bool, fresh: bool) -> None:
        self.enter()
        if isinstance(action, acts.MembershipAction | acts.TransferLeadership):
            if not self.is_connected:
                raise Rejected("UNREACHABLE")
            self._check_own(action)
        if isinstance(action, acts.StartRecovery):
            raise InvariantViolation("a forced recovery started while other sites are listed")
        voters = sum(member.votes for member in self.ensemble.members)
        had_quorum, was_up = self.ensemble.has_quorum(), set(self.ensemble.up)
        stops = isinstance(action, acts.EvictPod | acts.DeletePod | acts.ScaleStatefulSet)
        members_before = {self.member_of(pod) for pod in self.running()} - {0}
        was_cut_off = not self.is_connected
        super().execute(action, late=late, fresh=fresh)
        self.sites.run_nodes()
        if fresh and stops and was_cut_off and members_before - self._running_members():
            raise InvariantViolation(f"{action} stopped a member of a site that is cut off")
        if (fresh or self.sites.racing) and voters > 1:
            if had_quorum and not self.ensemble.has_quorum():
                raise InvariantViolation(f"{action} at {self.desired.site} took away the quorum")
            self.sites.note_stopped(was_up - self.ensemble.up)

    def _running_members(self) -> set[int]:
        return {self.member_of(pod) for pod in self.running()}

    def _check_own(self, action: acts.Action) -> None:
        for field in ("member_id", "old", "new"):
            member_id = getattr(action, field, 0)
            if any(m.id == member_id and m.is_foreign for m in self.ensemble.members):
                raise InvariantViolation(f"{action} changes a member of another site")

    def drain(self, name: str) -> None:
        self.enter()
        was_ready, was_up = self.kube.pods[name].ready_since_ms, set(self.ensemble.up)
        super().drain(name)
        self.sites.run_nodes()
        if was_ready and self.kube.budget is not None and not self.is_budget_late:
            self.sites.note_stopped(was_up - self.ensemble.up)


class Sites:
    """Three sites, their operators and the network between them."""

    def __init__(self, decide: Decide, replicas: Sequence[int]) -> None:
        self.decide = decide
        self.ensemble = ModelEnsemble()
        self.now_ms = 1_000_000
        self.cut: set[str] = set()
        """The sites that can reach no other site."""
        self.down: set[str] = set()
        """The sites whose machines, including the operator's, are off."""
        self.stopped: set[int] = set()
        """The voters that were stopped on purpose, and have not caught up since."""
        self.lose_change = False
        self.racing = False
        """Whether the operators are acting on observations that they all made at the same time."""
        self.history: list[str] = []
        self._created = 0
        self.runs = [
            self._new_site(name, count) for (name, _), count in zip(SITES, replicas, strict=True)
        ]

    def first_uid(self) -> int:
        """Return the start of a range of IDs for a new Kubernetes cluster, so that incarnations stay unique."""
        self._created += 1
        return self._created * 100_000

    def _new_site(self, name: str, replicas: int) -> Run:
        run = Run(SiteWorld(self, name, replicas), self.decide)
        run.history = self.history
        return run

    @property
    def worlds(self) -> list[SiteWorld]:
        return [run.world for run in self.runs if isinstance(run.world, SiteWorld)]

    # The network and the nodes

    def report(self, asking: World, asked: World) -> SiteReport:
        """Return what a site's operator learns from the pods of another site."""
        name, pods = asked.desired.site, [pod for pod in asked.kube.pods.values() if pod.running]
        if {asking.desired.site, name} & self.cut or not pods:
            return SiteReport(name, "no response")
        if any(asked.claim_of(pod).disk.member_id for pod in pods):
            return SiteReport(name, "it has members, but no leader", has_ensemble=True)
        return SiteReport(name)

    def run_nodes(self) -> None:
        """Bootstrap and join where possible, and find the side of the partition that has a quorum."""
        ensemble, worlds = self.ensemble, self.worlds
        for world in worlds:
            world._bootstrap({pod.name: pod for pod in world.running()})
        voters = {member.id for member in ensemble.members if member.votes}
        sides = [[world for world in worlds if world.desired.site not in self.cut]]
        sides += [[world] for world in worlds if world.desired.site in self.cut]

        def up(side: list[SiteWorld]) -> set[int]:
            return {world.member_of(pod) for world in side for pod in world.running()} - {0}

        side = next((s for s in sides if len(up(s) & voters) >= quorum(len(voters))), sides[0])
        member_ids = {member.incarnation: member.id for member in ensemble.members}
        for world in worlds:
            world.is_connected = world in side
            can_join = world.is_connected and ensemble.leader_id and ensemble.before is None
            for disk in (world.claim_of(pod).disk for pod in world.running() if can_join):
                if not disk.member_id and disk.incarnation in member_ids:
                    disk.member_id = member_ids[disk.incarnation]
                    disk.cluster_id = ensemble.cluster_id
        ensemble.up = up(side)

    def tick(self) -> None:
        self.now_ms += TICK_MS
        for world in self.worlds:
            world.now_ms = self.now_ms
            world.kube.zones_down = {"", "d"} if world.desired.site in self.down else set()
            world.kube.tick(self.now_ms)
        self.run_nodes()
        self.ensemble.tick(self.now_ms, lose_change=self.lose_change)
        for world in self.worlds:
            world.enter()
            world.follow_ensemble()
        voters = {member.id for member in self.ensemble.members if member.votes}
        self.stopped = {one for one in self.stopped & voters if not self.ensemble.caught_up(one)}

    def note_stopped(self, members: set[int]) -> None:
        """Record that members were stopped on purpose, and check that no other voter was."""
        self.stopped |= members & {member.id for member in self.ensemble.members if member.votes}
        for member in members:
            self.ensemble.progress[member] = 0
        if len(self.stopped) > 1:
            raise InvariantViolation(f"stopped at the same time: members {sorted(self.stopped)}")

    # Events

    def step(self, position: int, *, dies: bool = False) -> acts.Plan | None:
        """Run one reconcile at a site. Apply the site again once its deletion is complete."""
        run = self.runs[position]
        world = run.world
        if world.desired.site in self.down:
            return None
        self.history.append(f"   at {world.desired.site}:")
        plan = run.step(dies=dies)
        if isinstance(plan.action, acts.FinishDeletion):
            self._finish_deletion(position)
        return plan

    def _finish_deletion(self, position: int) -> None:
        world = self.worlds[position]
        world.enter()
        members = [*self.ensemble.members, *(self.ensemble.before or [()])[0]]
        voters = {m.incarnation for m in members if m.votes and not m.is_foreign}
        if world.observe().ensemble is None:
            # Without a leader, a site cannot know of voters whose disks it has lost. Its deletion does not affect them.
            voters &= {claim.disk.incarnation for claim in world.kube.claims.values()}
        if voters and any(m.is_foreign for m in members):
            raise InvariantViolation(f"site {world.desired.site} was deleted with its voters")
        world.delete_cluster_and_apply_again()
        self.runs[position].seen.clear()
        self.run_nodes()

    def together(self, first: int) -> None:
        """Let all operators observe, and only then act, as if they ran at exactly the same time."""
        runs = [self.runs[(first + offset) % len(self.runs)] for offset in range(len(self.runs))]
        runs = [run for run in runs if run.world.desired.site not in self.down]
        plans = [self.decide(run.world.observe()) for run in runs]
        self.racing = True
        for run, plan in zip(runs, plans, strict=True):
            if not isinstance(plan.action, acts.FinishDeletion):
                run._act(plan, late=True, fresh=False)
        self.racing = False

    def round(self, *, dies: bool = False) -> list[acts.Plan | None]:
        plans = [self.step(position, dies=dies) for position in range(len(self.runs))]
        if not any(run.acted for run in self.runs):
            self.tick()
        return plans

    def move(self, kind: str, number: int) -> None:
        """Apply one scenario event. `number` selects the site, and the target within it."""
        position, number = number % len(SITES), number // len(SITES)
        run, name = self.runs[position], SITES[position][0]
        self.history.append(f"-- {kind} {number} at {name}")
        match kind:
            case "step" | "die":
                self.step(position, dies=kind == "die")
            case "together":
                self.together(position)
            case "rounds":
                for _ in range(number + 1):
                    self.round(dies=position == 0)
            case "tick":
                self.tick()
            case "lose change":
                self.lose_change = bool(number % 2)
            case "spec":
                want(run.world, **SITE_SPECS[number % len(SITE_SPECS)])
            case "upgrade all":
                for world in self.worlds:
                    want(world, revision=f"v{number % 3 + 2}")
            case "cordon all" | "drain all":
                for other in self.runs:
                    other.move(kind.partition(" ")[0], number)
            case "cut":
                self.cut ^= {name}
            case "outage":
                self.down ^= {name}
            case "delete site":
                run.world.deleting = True
            case "lose site":
                self._lose_site(position)
            case _ if name not in self.down:
                run.move(kind, number)
        self.run_nodes()

    def _lose_site(self, position: int) -> None:
        """Replace a site with an empty Kubernetes cluster and the same spec, unless the quorum needs its disks."""
        rest = [world for world in self.worlds if world is not self.runs[position].world]
        disks = {
            c.disk.incarnation for w in rest for c in w.kube.claims.values() if not c.terminating
        }
        voters = [member for member in self.ensemble.members if member.votes]
        kept = sum(voter.incarnation in disks for voter in voters)
        if self.ensemble.before is None and (not voters or kept >= quorum(len(voters))):
            self.runs[position] = self._new_site(SITES[position][0], 1)

    def converge(self, *, dies: bool = False) -> None:
        """Stop all faults, give every site a voter, and require all sites to match their specs."""
        self.cut, self.down, self.lose_change = set(), set(), False
        for world in self.worlds:
            world.kube.cordoned.clear()
            revision = "v9" if world.desired.revision == "bad" else world.desired.revision
            want(world, replicas=max(world.desired.replicas, 1), revision=revision)
            # The last site with voters cannot leave, so cancel a deletion that is still waiting.
            world.deleting = False
        quiet = 0
        for _ in range(ROUNDS_MAX):
            plans = self.round(dies=dies)
            quiet = quiet + 1 if all(plan and plan.idle for plan in plans) else 0
            if quiet > 20:
                break
        else:
            raise InvariantViolation(f"did not converge: {[p and p.message for p in plans]}")
        if self.ensemble.grant is not None:
            raise InvariantViolation(f"a grant is left: {self.ensemble.grant}")
        for run in self.runs:
            run.check_converged()


def play_sites(sites: Sites, moves: Sequence[Move], *, dies: bool = False) -> None:
    """Apply the events, then require all sites to converge."""
    try:
        for kind, number in moves:
            sites.move(kind, number)
        sites.converge(dies=dies)
    except InvariantViolation as violation:
        raise InvariantViolation("\n".join([str(violation), *sites.history[-90:]])) from violation

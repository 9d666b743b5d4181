"""An extension of the operator's test model that covers an import from ZooKeeper.

It adds the source ensemble, the import Jobs, and the replicated import record and hold. As in a real
ensemble, only the pod named in the import record can write, and a completed import is final. The operator is
responsible for all other safety properties, and this module checks them.
"""

from dataclasses import dataclass, replace

from tests.model.ensemble import InvariantViolation, Rejected
from tests.model.run import Run
from tests.model.world import World, want

from raftkeeper_operator.decide import plan as acts
from raftkeeper_operator.decide.facts import Facts
from raftkeeper_operator.observe.desired_state import DesiredState
from raftkeeper_operator.observe.observed_import import (
    COPY,
    ImportJob,
    ImportRecord,
    ImportRequest,
    ObservedImport,
)
from raftkeeper_operator.observe.observed_state import ObservedState
from raftkeeper_operator.report.import_status import import_status

EVENTS = ("cut over", "cut over", "source", "kill importer", "edit source", "lose status")
ZOMBIE_TICKS = 3
"""The number of ticks for which the pod of a deleted Job keeps running."""


@dataclass
class Importer:
    """An import Job and the importer process in its pod."""

    job: ImportJob
    spec: int
    """The revision of the import spec that the Job was built from."""
    selected: int = 0
    expected: tuple[int, ...] = ()
    started: bool = False
    zombie_ticks: int = ZOMBIE_TICKS


class ImportWorld(World):
    """A model of a cluster that imports data from ZooKeeper.

    `members` is the number of source servers whose volumes are imported, or 0 to import from a running ensemble.
    A `takeover` stops that ensemble itself, and only an importer that starts later undoes that.
    """

    def __init__(self, desired: DesiredState, members: int, *, takeover: bool = False) -> None:
        request = ImportRequest(members=members, takeover=takeover)
        super().__init__(replace(desired, import_request=request))
        self.members = members
        self.source_running = True
        """Whether the source is active: a running source has writers, or the source members are still running."""
        self.positions = [0] * max(members, 1)
        """The position of the last write that each source member has stored."""
        self.spec = 0
        self.importers: dict[int, Importer] = {}
        self.zombies: list[Importer] = []
        self.record: ImportRecord | None = None
        self.began_held = True
        """False if the cluster adopted the volumes of an ensemble that was created without an import."""
        self.must_cancel = False
        """True from a failed cutover until the user cancels it."""

    @property
    def request(self) -> ImportRequest:
        assert self.desired.import_request is not None
        return self.desired.import_request

    @property
    def complete(self) -> bool:
        return self.record is not None and self.record.complete

    @property
    def held(self) -> bool:
        return self.began_held and not self.complete

    def set_cutover(self, *, requested: bool) -> None:
        self.must_cancel &= requested
        want(self, import_request=replace(self.request, cutover=requested))

    def tick(self) -> None:
        super().tick()
        if self.source_running:  # If the source has several members, make one of them lag.
            lagging = self.now_ms // 10_000 % 3 if self.members > 1 else -1
            newest = max(self.positions) + 1
            self.positions = [p if at == lagging else newest for at, p in enumerate(self.positions)]
        for importer in (*self.zombies, *self.importers.values()):
            if not importer.job.finished_ms:
                self._advance(importer)
        for zombie in self.zombies:
            zombie.zombie_ticks -= 1
        self.zombies = [zombie for zombie in self.zombies if zombie.zombie_ticks]

    def _advance(self, importer: Importer) -> None:
        job, record = importer.job, self.record
        if not job.pod:
            importer.job = replace(job, pod=f"pod-{job.uid}", pod_uid=job.uid)
        elif job.is_rehearsal:
            self.finish(importer, succeeded=True)
        elif job.member != COPY:
            self.finish(importer, succeeded=True, position=(self.positions[job.member],))
        elif not self.ensemble.leader_id:
            return
        elif self.complete:
            self.finish(importer, succeeded=True)
        elif not importer.started:
            importer.started, self.record = True, ImportRecord(job.pod, "copying")
        elif record is None or record.pod != job.pod:
            self.finish(importer, problem="taken over")
        elif self.members and importer.expected != (self.positions[importer.selected],):
            self.finish(importer, problem="the source has run since")
        elif not self.members and (record.phase == "copying" or not job.cutover):
            self.record = replace(record, phase="following")
        elif self.request.takeover and record.phase == "following":
            self.record = replace(record, phase="cutting over")
        elif not self.members and not self.request.takeover and self.source_running:
            self.finish(importer, problem="still changing", cutover_failed=True)
            self.must_cancel = self.request.cutover and importer in self.importers.values()
        else:
            self.record = replace(record, phase="complete")

    def finish(self, importer: Importer, **result: object) -> None:
        importer.job = replace(importer.job, finished_ms=self.now_ms, **result)  # type: ignore[arg-type]

    def delete_cluster_and_apply_again(self) -> None:
        super().delete_cluster_and_apply_again()
        self.zombies += self.importers.values()
        self.importers, self.must_cancel = {}, False

    # Building the state that the operator observes

    def observe(self) -> ObservedState:
        state = super().observe()
        ensemble = state.ensemble and replace(
            state.ensemble,
            import_record=self.record,
            leader_state="held" if self.held else "serving",
            is_held=self.held,
        )
        jobs = (replace(i.job, current=i.spec == self.spec) for i in self.importers.values())
        in_use = self.members and self.source_running and self.request.cutover
        imports = ObservedImport(tuple(jobs), ("zookeeper-0",) if in_use else ())
        return replace(state, ensemble=ensemble, imports=imports)

    def report(self, state: ObservedState, decided: acts.Plan) -> None:
        super().report(state, decided)
        status = import_status(Facts(state))
        assert status is not None
        if status.phase == "Completed":
            if self.held:
                raise InvariantViolation("the import is Completed, but the ensemble is held")
            self.previous = replace(self.previous, completed_import=self.record)
        elif state.previous.completed_import is not None:
            raise InvariantViolation(f"a completed import became {status.phase}")
        following = self.record is not None and self.record.phase == "following"
        if status.phase == "ReadyForCutover" and not (self.members or following):
            raise InvariantViolation("ReadyForCutover is reported before the copy has finished")
        if self.members and (
            status.phase == "ReadyForCutover" or "stop these" in str(status.message)
        ):
            jobs = state.imports.jobs
            if sum(job.is_rehearsal and job.succeeded for job in jobs) != self.members:
                raise InvariantViolation("an outage is requested without a rehearsal")
        is_cutting_over = self.record is not None and self.record.phase == "cutting over"
        if is_cutting_over and state.ensemble and "retrying shortly" in str(status.message):
            raise InvariantViolation("the source stays stopped until a delayed retry")

    # Executing the operator's actions

    def _change_kubernetes(self, action: acts.Action, *, late: bool, fresh: bool) -> None:
        match action:
            case acts.InspectSource(member, rehearse_on) if rehearse_on:
                importer = self._create(member)
                importer.job = replace(importer.job, is_rehearsal=True)
            case acts.InspectSource(member):
                self._check_volumes_are_free(fresh=fresh)
                self._create(member)
            case acts.StartImport(_, member, position):
                if fresh:
                    self._check_start(position)
                importer = self._create(COPY)
                importer.selected, importer.expected = member, position
            case acts.RequestCutover(_, uid):
                if fresh and not self.request.cutover:
                    raise InvariantViolation("the cutover is started without a request")
                if fresh and self.must_cancel:
                    raise InvariantViolation("a failed cutover is retried")
                importer = self._with_uid(uid)
                importer.job = replace(importer.job, cutover=True)
            case acts.DeleteImportJob(_, uid):
                self.must_cancel &= fresh
                self.zombies.append(self.importers.pop(self._with_uid(uid).job.member))
            case _:
                super()._change_kubernetes(action, late=late, fresh=fresh)

    def _check_volumes_are_free(self, *, fresh: bool) -> None:
        if fresh and (self.source_running or not self.request.cutover):
            raise InvariantViolation("the volumes are read before the source has been stopped")

    def _check_start(self, position: tuple[int, ...]) -> None:
        if not self.held:
            raise InvariantViolation("an import is started although clients are admitted")
        if self.members:
            self._check_volumes_are_free(fresh=True)
            inspected = [self.importers.get(member) for member in range(self.members)]
            if not all(
                one and one.job.position and one.job.position <= position for one in inspected
            ):
                raise InvariantViolation("the imported member is not known to be the most recent")

    def _create(self, member: int) -> Importer:
        if member in self.importers:
            raise Rejected("AlreadyExists: Job")
        job = ImportJob(f"x-import{member}", self.kube.fresh("job"), member)
        self.importers[member] = Importer(job, self.spec)
        return self.importers[member]

    def _with_uid(self, uid: str) -> Importer:
        for importer in self.importers.values():
            if importer.job.uid == uid:
                return importer
        raise Rejected("NotFound or Conflict: Job")


class ImportRun(Run):
    """A model-based test run with random import events (`EVENTS`), which must converge to a completed import."""

    world: ImportWorld

    def move(self, kind: str, number: int) -> None:
        super().move(kind, number)
        world = self.world
        running = [one for one in world.importers.values() if not one.job.finished_ms]
        match kind:
            case "cut over":
                world.set_cutover(requested=number % 3 > 0)
            case "source":
                world.source_running = number % 3 == 0
            case "kill importer" if running:
                world.finish(running[number % len(running)], problem="exit code 137")
            case "edit source":
                world.spec += 1
                want(world)
            case "lose status":
                world.previous = replace(world.previous, completed_import=None)
            case _:
                pass

    def converge(self) -> int:
        """Stop the source, request a cutover, and reconcile until the cluster converges.

        If an earlier cutover has failed, cancel it first.
        """
        world = self.world
        world.source_running = False
        copy = world.importers.get(COPY)
        if copy is not None and copy.job.cutover_failed:
            world.set_cutover(requested=False)
            self._cancelling = True
        else:
            world.set_cutover(requested=True)
        return super().converge()

    _cancelling = False

    def step(self, *, dies: bool = False) -> acts.Plan:
        plan = super().step(dies=dies)
        if self._cancelling and plan.reason == "AwaitingCutover":
            self._cancelling = False
            self.world.set_cutover(requested=True)
        return plan

    def check_converged(self) -> None:
        super().check_converged()
        world = self.world
        if not world.complete or world.importers:
            raise InvariantViolation(f"record {world.record}, Jobs {world.importers}")

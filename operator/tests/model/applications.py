"""The model with spec.applications: the list Secret, the kubelets' delay, and what each member then admits.

The operator's own code writes the Secret. The members read its file here, as text. A revision is named after its build
and its settings, such as `new+list+login`. The build `old` does not pin certificates, and `bad` cannot start.
"""

import hashlib
import random
import ssl
from dataclasses import dataclass, replace

from tests.model.ensemble import InvariantViolation, Rejected
from tests.model.kubernetes import ModelPod
from tests.model.run import Decide, Run
from tests.model.world import World, first_desired, want

from raftkeeper_operator.act.application_actions import issue_list
from raftkeeper_operator.api.applications import Application
from raftkeeper_operator.decide import plan as acts
from raftkeeper_operator.observe.application_list import read_list
from raftkeeper_operator.observe.applications import requested_lines
from raftkeeper_operator.observe.desired_state import DesiredState
from raftkeeper_operator.observe.observed_applications import (
    ObservedApplications,
    PublishedSecret,
    StoredList,
)
from raftkeeper_operator.observe.observed_state import ObservedState, Pod

LIST_SECRET, SECRET_PREFIX = "x-applications", "x-app-"
LIST_REJECTED = ("WriteApplicationList", f"ApplyObject/Secret/{LIST_SECRET}/")
OPEN_LINE = "/ world:anyone\n"
ANYONE = Application(name="anyone", identity="world:anyone", znodes=("/",))
ENTRIES = (
    Application(name="a"),
    Application(name="b", znodes=("/b", "/a")),
    Application(name="c", identity="sasl:c"),
    ANYONE,
)
SETTINGS = ("", "+list", "+login", "+list+login")

KINDS = (
    *("work",) * 12,
    *("entry",) * 5,
    *("kubelet",) * 4,
    *("step", "tick", "die", "late", "crash", "delete pod", "unreachable", "apply again"),
    *(
        "empty",
        "empty",
        "login",
        "build",
        "build",
        "hibernate",
        "delete list",
        "reject list",
        "accept list",
        "accept list",
    ),
)


@dataclass(frozen=True)
class File:
    """A version of the members' file."""

    version: int = 0
    text: str = ""


class ApplicationsWorld(World):
    def __init__(self, desired: DesiredState, build: str) -> None:
        super().__init__(desired)
        self.kube.bad_revisions |= {f"bad{settings}" for settings in SETTINGS}
        self.build = build
        self.entries: tuple[Application, ...] = ()
        self.requires_login = False
        self.data: dict[str, str] | None = None
        """The list Secret."""
        self.stored: StoredList | None = None
        self.file = File()
        """The file that the kubelets deliver. It outlives the Secret, as their caches do."""
        self.loaded: dict[str, File] = {}
        """The file that each running pod enforces, by its UID."""
        self.published: dict[str, str] = {}
        """The certificate in each application's Secret, or '' if it has a login of its own."""
        self.removed: dict[str, int] = {}
        """The SHA-256 of each certificate that a Secret once had, and the version of the file when it lost it."""
        self.is_list_lost = False
        """Whether the user has deleted the list Secret, and the operator has not written it since."""
        self.is_closed = False
        """Whether the status has reported a list as enforced, and the user has not asked to open the tree since."""

    def observe(self) -> ObservedState:
        pods = frozenset(name for name, pod in self.kube.pods.items() if "+list" in pod.revision)
        stateful_sets = self.kube.stateful_sets.values()
        observed = ObservedApplications(
            LIST_SECRET,
            requested_lines(self.entries),
            self.requires_login,
            stored=self.stored,
            rollback_has_list="+list" in self.revisions.good if self.revisions.good else None,
            stateful_sets_with_list=frozenset(
                s.name for s in stateful_sets if "+list" in s.revision
            ),
            pods_with_list=pods,
            pods_with_all_files=pods,
            secrets={entry.name: self._observe_secret(entry.name) for entry in self.entries},
            removed_secrets=tuple(
                SECRET_PREFIX + name
                for name in self.published
                if all(entry.name != name for entry in self.entries)
            ),
        )
        has_list = not self.stored.content.has_ended if self.stored else observed.is_mounted
        confines = bool(self.entries) or has_list
        revision = self.build + "+list" * confines + "+login" * self.requires_login
        if revision != self.desired.revision:
            want(self, revision=revision)
        state = super().observe()
        return replace(
            state,
            pods=tuple(map(self._with_file, state.pods)),
            applications=replace(observed, is_in_desired_template=confines),
        )

    def _certificate_of(self, name: str) -> str:
        return (self.data or {}).get(f"{name}.tls.crt", "")

    def _observe_secret(self, name: str) -> PublishedSecret:
        is_current = self.published.get(name) == self._certificate_of(name)
        return PublishedSecret(SECRET_PREFIX + name, name in self.published, is_current, is_current)

    def _with_file(self, pod: Pod) -> Pod:
        if pod.node is None:
            return pod
        file = self.loaded.get(pod.uid)
        node = replace(
            pod.node,
            applications_sha256=hashlib.sha256(file.text.encode()).hexdigest() if file else "",
            pins_certificates=not pod.revision.startswith("old"),
        )
        return replace(pod, node=node)

    def _do(self, action: acts.Action, *, late: bool, fresh: bool) -> None:
        match action:
            case acts.WriteApplicationList(content, seen):
                if seen != (self.stored.resource_version if self.stored else ""):
                    raise Rejected("Conflict: list")
                self.data = issue_list(content, self.data or {}, "clients", self.now_ms)
                self.file = File(self.file.version + 1, self.data["applications"])
                self.stored = read_list(self.data, str(self.file.version))
                self.is_list_lost = False
            case acts.ApplyObject("Secret", name, unwanted) if not late:
                if name == LIST_SECRET:
                    self.delete_list()
                else:
                    self._publish(name.removeprefix(SECRET_PREFIX), unwanted=unwanted)
            case acts.FinishDeletion():
                self.published.clear()
            case _:
                super()._do(action, late=late, fresh=fresh)

    def delete_list(self) -> None:
        self.data = self.stored = None

    def _publish(self, name: str, *, unwanted: bool) -> None:
        before = self.published.pop(name, "")
        if not unwanted:
            self.published[name] = self._certificate_of(name)
        if before and before != self.published.get(name):
            sha256 = hashlib.sha256(ssl.PEM_cert_to_DER_cert(before)).hexdigest()
            self.removed[sha256] = self.file.version

    def running_pods(self) -> list[ModelPod]:
        return [pod for pod in self.kube.pods.values() if pod.running]

    def _run_nodes(self) -> None:
        super()._run_nodes()
        confining = (pod for pod in self.running_pods() if "+list" in pod.revision)
        self.loaded = {pod.uid: self.loaded.get(pod.uid, self.file) for pod in confining}
        for pod in self.running_pods():
            self._check_closed(pod)
            self._check_removed(pod)

    def _check_closed(self, pod: ModelPod) -> None:
        file = self.loaded.get(pod.uid)
        admits_anyone = "+login" not in pod.revision and (file is None or OPEN_LINE in file.text)
        if self.is_closed and admits_anyone:
            raise InvariantViolation(f"{pod.name} opens the closed tree on {pod.revision}")

    def _check_removed(self, pod: ModelPod) -> None:
        if (file := self.loaded.get(pod.uid)) is None:
            return  # it does not trust the clients' CA
        for sha256, version in self.removed.items():
            has_identity = pod.revision.startswith("old") or f"sha256={sha256}" in file.text
            if has_identity and file.version >= version:
                raise InvariantViolation(f"{pod.name} gives a removed certificate its identity")


class ApplicationsRun(Run):
    world: ApplicationsWorld

    def step(self, *, dies: bool = False) -> acts.Plan:
        plan, world = super().step(dies=dies), self.world
        is_reported = any(verdict[2] == "ListEnforced" for verdict in self.conditions)
        templates = (stateful_set.revision for stateful_set in world.kube.stateful_sets.values())
        if is_reported and all("+list" in one for one in templates):
            world.is_closed = True
        return plan

    def move(self, kind: str, number: int) -> None:
        world = self.world
        match kind:
            case "entry":
                entry = ENTRIES[number % len(ENTRIES)]
                others = tuple(one for one in world.entries if one != entry)
                world.entries = others if entry in world.entries else (*others, entry)
                world.is_closed &= ANYONE not in world.entries
            case "empty":
                world.entries = ()
            case "login":
                world.requires_login = not world.requires_login
                # The user now removes the login to which the list has handed the tree over.
                world.is_closed &= world.requires_login or not self._has_list_ended()
            case "build":
                world.build = ("new", "newer", "bad")[number % 3]
            case "hibernate":
                want(world, hibernate=not world.desired.hibernate)
            case "kubelet":
                lagging = [uid for at, uid in enumerate(world.loaded) if number >> at & 1]
                world.loaded |= {uid: world.file for uid in world.loaded if uid not in lagging}
            case "delete list":
                world.delete_list()
                world.is_list_lost = True
            case "reject list":
                world.rejected_actions |= set(LIST_REJECTED)
            case "accept list":
                world.rejected_actions.clear()
        if kind in {"entry", "empty", "login"}:
            want(world)
        super().move(kind, number)
        if world.is_list_lost and not world.kube.stateful_sets:
            world.is_closed = False  # the user has deleted every record of the list

    def _has_list_ended(self) -> bool:
        world = self.world
        bodies = (*world.kube.pods.values(), *world.kube.stateful_sets.values())
        return not bodies or any("+list" not in body.revision for body in bodies)

    def finish(self) -> None:
        """End all faults, and require that every application gets a Secret that works on every member."""
        world = self.world
        world.build, world.unreachable_ticks = "newest", 0
        world.rejected_actions.clear()
        want(world, hibernate=False)
        entries = world.entries
        if self._converge() == "VersionSkew":
            # The advice for a first list: revert it, upgrade, and apply it again.
            world.entries = ()
            self._converge()
            self.work(10)
            world.entries = entries
        if self._converge() != "Reconciled":
            raise InvariantViolation("did not converge")
        if world.published.keys() != {entry.name for entry in world.entries}:
            raise InvariantViolation(f"the Secrets are {sorted(world.published)}")

    def _converge(self) -> str:
        """Work until the cluster matches its spec or needs the user, and return the plan's reason."""
        for _ in range(400):
            self.move("kubelet", 0)
            plan = self.step()
            if plan.reason == "Reconciled" or "revert that change" in plan.message:
                break
            self.world.tick()
        return str(plan.reason)


def play_applications(decide: Decide, seed: int) -> ApplicationsRun:
    """Play random changes of the list, of the build and of the cluster, and then let it converge."""
    rng = random.Random(seed)
    world = ApplicationsWorld(first_desired(rng.choice((1, 3)), ()), rng.choice(("old", "new")))
    run = ApplicationsRun(world, decide)
    try:
        for _ in range(rng.randrange(60, 160)):
            run.move(rng.choice(KINDS), rng.randrange(60))
        run.finish()
    except InvariantViolation as violation:
        tail = "\n".join(run.history[-60:])
        raise InvariantViolation(f"seed {seed}: {violation}\n{tail}") from violation
    return run

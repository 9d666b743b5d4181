"""Mutation testing for the operator's decision logic. Each bug in mutations.toml has a seed that detects it.

To search for new seeds, optionally only for the named bugs, run `PYTHONPATH=. python -P -m
tests.model.mutants [NAME...]`.
"""

import importlib
import random
import sys
import tomllib
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from importlib.machinery import ModuleSpec, PathFinder, SourceFileLoader
from pathlib import Path

from tests.model.ensemble import InvariantViolation
from tests.model.run import RECOVERY_KINDS, Decide, Move, Run, play
from tests.model.scarcity import play_scarce_seed, start
from tests.model.world import World, first_desired, want

PACKAGE = "raftkeeper_operator.decide"
SHARED = f"{PACKAGE}.plan"
"""The only module in `decide` that is not reloaded when a mutation is applied.

The model and the mutated code must share the same action classes.
"""
LIST = Path(__file__).with_name("mutations.toml")
SEEDS_TRIED = 1_500
MOVES_MAX = 200
LOG_VOLUMES_SHARE = 0.3
RELEASES_SHARE = 0.3

KINDS = (
    *("step",) * 8,
    *("tick",) * 8,
    *("die", "stale", "stale", "late", "late", "crash", "delete pod", "lose volume"),
    *("zone", "spec", "spec", "lose change", "apply again", "full"),
    *("drain", "drain", "lose node", "node back", "reject"),
)


@dataclass(frozen=True)
class Mutation:
    """A deliberate bug: a text replacement in one file, with the seed and the error that expose it."""

    name: str
    file: str
    old: str
    new: str
    seed: int | str
    """The seed of a random scenario, or a key of `SCRIPTS` or `SCARCE_SCRIPTS`."""
    error: str
    losses: bool = False
    """Whether to use scenarios that lose a majority of the disks."""
    scarce: bool = False
    """Whether to use scenarios with a limited pool of nodes."""


def read_mutations() -> list[Mutation]:
    table = tomllib.loads(LIST.read_text(encoding="utf-8"))
    return [Mutation(name, **row) for name, row in table.items()]


class _Loader(SourceFileLoader):
    """A loader that applies a mutation's replacement. The original text must occur exactly once."""

    def __init__(self, fullname: str, path: str, mutation: Mutation) -> None:
        super().__init__(fullname, path)
        self._mutation = mutation

    def get_data(self, path: str) -> bytes:
        data = super().get_data(path)
        if Path(path).name != self._mutation.file:
            return data
        text = data.decode()
        if text.count(self._mutation.old) != 1:
            raise LookupError(
                f"{self._mutation.name}: the original text must occur exactly once in {path}"
            )
        return text.replace(self._mutation.old, self._mutation.new).encode()

    def path_stats(self, path: str) -> dict[str, float]:
        raise OSError(f"no cached bytecode for {path}")


class _Finder:
    """An import hook that loads the modules of the `decide` package with a mutation applied."""

    def __init__(self, mutation: Mutation) -> None:
        self._mutation = mutation

    def find_spec(
        self, name: str, path: Sequence[str] | None, target: object = None
    ) -> ModuleSpec | None:
        if not name.startswith(f"{PACKAGE}.") or name == SHARED:
            return None
        spec = PathFinder.find_spec(name, path)
        if spec is not None:
            spec.loader = _Loader(name, str(spec.origin), self._mutation)
        return spec


def load_decide(mutation: Mutation) -> Decide:
    """Return a mutated copy of `decide`, leaving the real modules unchanged."""
    importlib.import_module(f"{PACKAGE}.rules")
    mine = [name for name in sys.modules if name.startswith(f"{PACKAGE}.") and name != SHARED]
    real = {name: sys.modules.pop(name) for name in mine}
    finder = _Finder(mutation)
    sys.meta_path.insert(0, finder)
    try:
        module = importlib.import_module(f"{PACKAGE}.rules")
        decide: Decide = module.decide
    finally:
        sys.meta_path.remove(finder)
        for name in [name for name in sys.modules if name.startswith(f"{PACKAGE}.")]:
            if name != SHARED:
                del sys.modules[name]
        sys.modules.update(real)
        for name, module in real.items():
            parent, _, child = name.rpartition(".")
            setattr(sys.modules[parent], child, module)
    return decide


def _grow_until(run: Run, reached: Callable[[], object]) -> None:
    want(run.world, replicas=5)
    for _ in range(MOVES_MAX):
        run.step()
        run.world.tick()
        if reached():
            return


def _lose_the_node_of_a_learner(run: Run) -> None:
    _grow_until(run, lambda: len(run.world.ensemble.members) > 3)
    run.world.lose_node("x-3")


def _grow_onto_an_unused_retired_volume(run: Run) -> None:
    want(run.world, when_scaled="Retain")
    _grow_until(run, lambda: getattr(run.world.kube.claims.get("data-x-3"), "bound", False))
    want(run.world, replicas=3)
    run.converge()
    want(run.world, replicas=5)


def _keep_a_member_unschedulable(run: Run) -> None:
    run.world.kube.full_zones.add("")
    run.move("delete pod", 1)
    for _ in range(40):
        run.world.tick()
        run.step()


def _roll_out_onto_full_nodes(run: Run) -> None:
    want(run.world, revision="v2")
    run.work(2)
    _keep_a_member_unschedulable(run)


def _shrink_while_a_member_is_down(run: Run) -> None:
    want(run.world, replicas=5)
    run.converge()
    want(run.world, replicas=3)
    run.world.kube.pods["x-4"].ready_since_ms = 0  # an unready member is removed without a drain
    run.move("crash", 1)
    run.step()


def _recover_from_lost_majority(run: Run) -> None:
    run.move("lose many", 0)
    run.work(8)


def _recover_isolated_members(run: Run, slow_pods: set[str]) -> None:
    """Recover from x-0, after which the given pods take a long time to start."""
    run.isolate()
    run.work(16)
    run.force("x-0")
    run.step()
    run.world.kube.slow_pods = slow_pods
    run.work(40)


def _recover_while_a_copy_is_behind(run: Run) -> None:
    run.isolate()
    run.work(16)
    run.world.kube.claims["data-x-0"].disk.last_index -= 5
    run.work(1)
    run.force("x-0")
    run.step()


def _request_while_a_majority_is_down(run: Run) -> None:
    run.world.kube.slow_pods = {"x-0", "x-1"}
    run.move("crash", 0)
    run.move("crash", 1)
    run.work(3)
    run.force("x-2", accepts_older_copy=True)
    run.work(3)


def _repeat_a_refused_request(run: Run) -> None:
    for request in (lambda: run.force("x-2"), run.force):
        request()
        run.work(4)
    _recover_from_lost_majority(run)
    run.move("old request", 0)
    run.work(3)


def _recreate_before_the_others_have_started(run: Run) -> None:
    _recover_isolated_members(run, {"x-1", "x-2"})
    run.move("apply again", 0)


def _grow_with_a_slow_learner(run: Run) -> None:
    """Start a rollout, and let a new member with the new template take long to catch up."""
    want(run.world, revision="v2", strategy="Paused")
    run.work(4)
    _grow_until(run, lambda: len(run.world.ensemble.members) > 3)
    want(run.world, strategy="Auto")
    for _ in range(30):
        run.world.ensemble.progress[4] = 0
        run.work(1)


def _delete_the_claim_of_a_new_pod(run: Run) -> None:
    _grow_until(run, lambda: getattr(run.world.kube.pods.get("x-3"), "running", False))
    run.world.kube.claims["data-x-3"].terminating = True


SCRIPTS: dict[str, Callable[[Run], None]] = {
    "upgrade": lambda run: want(run.world, revision="v2"),
    "full nodes": _keep_a_member_unschedulable,
    "rollout onto full nodes": _roll_out_onto_full_nodes,
    "shrink": _shrink_while_a_member_is_down,
    "lost learner": _lose_the_node_of_a_learner,
    "regrow": _grow_onto_an_unused_retired_volume,
    "slow learner": _grow_with_a_slow_learner,
    "lost majority": _recover_from_lost_majority,
    "late pods": lambda run: _recover_isolated_members(run, {"x-1", "x-2"}),
    "older copy": _recover_while_a_copy_is_behind,
    "majority down": _request_while_a_majority_is_down,
    "old request": _repeat_a_refused_request,
    "recreated": _recreate_before_the_others_have_started,
    "terminating claim": _delete_the_claim_of_a_new_pod,
}
"""Scenarios that start with three healthy members, and that too few seeds generate."""


def _shrink_after_losing_a_node(decide: Decide) -> None:
    run = start("abcab", decide=decide, replicas=5)
    run.pool.nodes[run.world.kube.pods["x-3"].node].cordoned = True
    run.move("delete pod", 3)
    run.change(replicas=3)
    run.settle()


SCARCE_SCRIPTS: dict[str, Callable[[Decide], None]] = {
    "surplus member down": _shrink_after_losing_a_node,
}
"""Such scenarios for a limited pool of nodes."""


def play_seed(decide: Decide, seed: int | str, mutation: Mutation) -> None:
    """Run the scenario that a seed generates, of the kind that the mutation asks for."""
    if isinstance(seed, str) and mutation.scarce:
        SCARCE_SCRIPTS[seed](decide)
        return
    if isinstance(seed, str):
        run = play(decide, World(first_desired(3, ())), [])
        SCRIPTS[seed](run)
        run.converge()
        return
    if mutation.scarce:
        play_scarce_seed(decide, seed)
        return
    rng, losses = random.Random(seed), mutation.losses
    kinds = RECOVERY_KINDS if losses else KINDS
    size, zones = rng.choice([1, 3, 5]), rng.choice([(), ("a", "b", "c")])
    budget = rng.random() < 0.5
    count = rng.randrange(MOVES_MAX)
    moves: list[Move] = [(rng.choice(kinds), rng.randrange(1_000)) for _ in range(count)]
    log = rng.random() < LOG_VOLUMES_SHARE and not losses
    has_releases = rng.random() < RELEASES_SHARE and not losses
    desired = first_desired(size, zones, budget=budget, log=log)
    world = World(desired, has_releases=has_releases)
    play(decide, world, moves)


def first_violation(decide: Decide, seed: int | str, mutation: Mutation) -> str:
    """Return the first line of the seed's invariant violation, or '' if there is none."""
    try:
        play_seed(decide, seed, mutation)
    except InvariantViolation as violation:
        return str(violation).splitlines()[0]
    return ""


def _search_seeds() -> None:
    for mutation in read_mutations():
        if len(sys.argv) > 1 and mutation.name not in sys.argv[1:]:
            continue
        decide = load_decide(mutation)
        for seed in [mutation.seed, *range(SEEDS_TRIED)]:
            error = first_violation(decide, seed, mutation)
            # A bug that stands for one of the rules with scarce nodes must break that rule.
            if error and (not mutation.scarce or error.startswith(mutation.error)):
                print(f"{mutation.name}: seed = {seed}, error {error[:110]!r}", flush=True)
                break
        else:
            print(f"{mutation.name}: SURVIVES", flush=True)


if __name__ == "__main__":
    _search_seeds()

"""Runs every pair of spec changes on nodes with plenty of room, where the operator can wait only for itself."""

import itertools
from collections.abc import Iterator
from dataclasses import dataclass
from typing import Any

from tests.model.ensemble import InvariantViolation
from tests.model.run import CONVERGENCE_STEPS_MAX, Decide
from tests.model.scarcity import CHANGES, ZONES, ScarceRun, explained, start

type Spec = dict[str, Any]

TRIAL: Spec = {"replicas": 3, "zones": (), "observers": 0, "observer_zones": ()}
PRODUCTION: Spec = {"replicas": 5, "zones": ZONES, "observers": 1, "observer_zones": ("a",)}
OTHER_CHANGES: tuple[Spec, ...] = ({"leader_zones": ("b",)}, {"storage_bytes": 2})
"""The changes that start work, but need no room."""
NODES = "abcd" * 5 + "b" * 9
"""There is room for seven members in one zone, beside those that they replace."""


@dataclass(frozen=True)
class Pair:
    """Two changes to a healthy cluster."""

    initial: Spec
    first: Spec
    second: Spec
    is_one_edit: bool
    """If False, the second change comes when the operator has taken half of the actions for the first."""

    def play(self, decide: Decide) -> None:
        """Make the changes, and raise `InvariantViolation` unless the cluster reaches its spec unaided."""
        run = self._begin(decide)
        with explained(run):
            if not self.is_one_edit:
                _take_actions(run, _take_actions(self._begin(decide), CONVERGENCE_STEPS_MAX) // 2)
            run.change(**self.second)
            if run.world.desired.revision in run.world.kube.bad_revisions:
                if run.settle() or not run.world.revisions.rejected:
                    raise InvariantViolation(f"a bad revision was not rolled back: {run.stall}")
                run.change(revision=run.world.revisions.good)
            if not run.settle():
                raise InvariantViolation(f"the changes need a human: {run.stall}")

    def _begin(self, decide: Decide) -> ScarceRun:
        run = start(NODES, binding="zone", capacity=32, decide=decide, **self.initial)
        run.change(**self.first)
        return run


def _take_actions(run: ScarceRun, count: int) -> int:
    """Reconcile until the operator has taken `count` actions or has finished, and return how many it took."""
    taken = 0
    for _ in range(CONVERGENCE_STEPS_MAX):
        if taken == count:
            break
        plan = run.advance()
        if plan.idle or plan.reason == "RolledBack":
            break
        taken += run.acted
    return taken


def pairs() -> Iterator[Pair]:
    """Yield every pair in both orders, for a trial cluster and a production one. Equal edits come only once."""
    changes = {str(change): change for change in (*CHANGES, *OTHER_CHANGES)}.values()
    for initial in (TRIAL, PRODUCTION):
        edits = []
        for first, second in itertools.permutations(changes, 2):
            between = initial | first
            final = between | second
            if between in (initial, final):
                continue  # one of the two changes nothing
            yield Pair(initial, first, second, is_one_edit=False)
            if final not in edits:
                edits.append(final)
                yield Pair(initial, first, second, is_one_edit=True)

"""Runs the simulation for one seed. Used by the tests and the command line."""

import asyncio
import gc
import logging
import time
from collections.abc import Iterator, MutableMapping
from contextlib import contextmanager
from dataclasses import dataclass, field
from typing import Any, cast

import structlog

from harness.sim import core_node, full_node  # noqa: F401 - registers the mutations
from harness.sim.event_loop import SimEventLoop
from harness.sim.failure import SimFailure
from harness.sim.mutations import (  # noqa: F401 - registers the mutations
    commit_offers,
    disk_stalls,
    late_writes,
    node,
    responses,
    restores,
)
from harness.sim.mutations.core import MUTATIONS, injected
from harness.sim.options import draw_options
from harness.sim.world import World

LAST_LINES = 60
LEVELS = ("core", "node")
"""The simulation levels: `core` runs only the Raft core and storage, and `node` runs full nodes with clients."""


@dataclass(slots=True)
class Outcome:
    """The result of one simulation."""

    seed: int
    level: str
    failure: SimFailure | None
    steps: int
    simulated_ms: int
    took_s: float
    counts: dict[str, int] = field(default_factory=dict)
    digest: str = ""
    options: list[str] = field(default_factory=list)
    lines: list[str] = field(default_factory=list)

    @property
    def summary(self) -> str:
        how = "ok" if self.failure is None else str(self.failure)
        return f"seed {self.seed} ({self.level}): {how}"


def _drop(_logger: object, _method: str, event: MutableMapping[str, Any]) -> str:
    """Discard a log line, unless it reports an unexpected error that a real node would survive."""
    if "exc_info" in event:
        cast("SimEventLoop", asyncio.get_running_loop()).fail(event["exc_info"])
    raise structlog.DropEvent


@contextmanager
def _silence() -> Iterator[None]:
    """Suppress the nodes' logs, which duplicate the trace and would dominate the run time."""
    storage = logging.getLogger("raftkeeper.storage")
    before, level = structlog.get_config(), storage.level
    structlog.configure(
        processors=[_drop],
        wrapper_class=structlog.make_filtering_bound_logger(logging.CRITICAL),
    )
    storage.setLevel(logging.CRITICAL + 1)
    try:
        yield
    finally:
        structlog.configure(**before)
        storage.setLevel(level)


Job = tuple[int, str, str]
"""The seed, the simulation level, and the name of the injected bug or ''."""


def run_job(job: Job) -> Outcome:
    """Run one simulation without keeping its trace.

    Worker processes call this function. It cannot be in `__main__.py`, because they do not import that module.
    """
    seed, level, mutation = job
    # Disable garbage collection for speed. Most objects stay alive until the simulation ends.
    gc.disable()
    try:
        return run_seed(seed, level=level, mutation=mutation, keep="none")
    finally:
        gc.enable()


def run_seed(seed: int, *, level: str = "core", mutation: str = "", keep: str = "last") -> Outcome:
    """Run one simulation.

    Args:
        seed: Determines the options and every random event.
        level: One of LEVELS.
        mutation: The name of a bug to inject, or ''.
        keep: How much of the trace to return: "none", "last" (the end, on failure) or "all".
    """
    options = draw_options(seed)
    began = time.perf_counter()
    failure = None
    with _silence(), injected(MUTATIONS[mutation] if mutation else None):
        world = World(options, level=level)
        try:
            world.run()
        except SimFailure as violation:
            failure = violation
            world.log("FAILED", str(violation))
        finally:
            world.close()
    outcome = Outcome(
        seed=seed,
        level=level,
        failure=failure,
        steps=world.loop.steps,
        simulated_ms=world.loop.now_us // 1000,
        took_s=time.perf_counter() - began,
        counts=dict(world.trace.counts),
    )
    if keep != "none":
        outcome.options = options.lines()
    if keep == "all" or (keep == "last" and failure is not None):
        outcome.lines = list(world.trace.lines(None if keep == "all" else LAST_LINES))
    if keep == "all":
        outcome.digest = world.trace.digest()
    return outcome

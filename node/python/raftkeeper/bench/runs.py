"""Starts the load generator's threads, follows their progress and collects the result."""

import time
from collections import Counter
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Final

from raftkeeper._engine import LoadPlan, LoadRun
from raftkeeper.bench.connections import (
    open_client,
    open_sessions,
    ping_interval_s,
)
from raftkeeper.bench.errors import BenchError
from raftkeeper.bench.options import Dataset, Load, Servers
from raftkeeper.bench.results import Latency, Progress, Result
from raftkeeper.bench.subtrees import create_znodes, delete_subtree, unique_path
from raftkeeper.protocol.addresses import chroot_of

PROGRESS_INTERVAL_S: Final = 0.1
FINISH_POLL_S: Final = 0.005


class Run:
    """A benchmark run in progress. Waiting for the run can be interrupted with Ctrl-C."""

    def __init__(self, servers: Servers, plan: LoadPlan, load: Load) -> None:
        sessions = open_sessions(servers, load.connections)
        self._load = load
        self._addresses = [session.address for session in sessions]
        self._threads = LoadRun(
            plan, [session.connection for session in sessions], ping_interval_s(sessions)
        )
        self._result: Result | None = None

    def wait(
        self,
        *,
        at_edge: Callable[[], None] = lambda: None,
        on_progress: Callable[[Progress], None] = lambda _: None,
    ) -> Result:
        """Wait for the end of the run, and return its result.

        Args:
            at_edge: Called at the start and at the end of the measurement window.
            on_progress: Called regularly until the end of the window.
        """
        threads, load = self._threads, self._load
        for edge_s in (load.warm_up_s, load.warm_up_s + load.measured_s):
            while (elapsed_s := threads.elapsed_s()) < edge_s and not threads.is_finished():
                time.sleep(min(edge_s - elapsed_s, PROGRESS_INTERVAL_S))
                on_progress(Progress(threads.elapsed_s(), threads.completed()))
            at_edge()
        return self.stop()

    def is_window_over(self) -> bool:
        """Return whether the planned end of the measurement window has passed."""
        return self._threads.elapsed_s() >= self._load.warm_up_s + self._load.measured_s

    def stop(self) -> Result:
        """End the measurement window if it is still open, close the sessions, and return the result."""
        if self._result is None:
            self._threads.stop()
            while not self._threads.is_finished():
                time.sleep(FINISH_POLL_S)
            self._result = self._collect()
        return self._result

    def _collect(self) -> Result:
        fields = self._threads.join()
        lost = (f"{self._addresses[number]}: {why}" for number, why in fields["lost_connections"])
        fields.update(
            latency=Latency(fields["latency"]),
            lag=Latency(fields["lag"]),
            steps={name: Latency(counts) for name, counts in fields["steps"].items()},
            lost_connections=Counter(lost),
        )
        return Result(**fields)


def run(
    servers: Servers, dataset: Dataset, load: Load, *, at_edge: Callable[[], None] = lambda: None
) -> Result:
    """Run a benchmark to completion and return its result.

    `at_edge` is called at the start and at the end of the measurement window.
    """
    with start(servers, dataset, load) as running:
        return running.wait(at_edge=at_edge)


@contextmanager
def start(
    servers: Servers, dataset: Dataset, load: Load, *, is_temporary: bool = False
) -> Iterator[Run]:
    """Open the sessions and start the load. On exit, stop it and delete the znodes that it created.

    Args:
        servers: The servers to connect to.
        dataset: The znodes to use. Its path must exist, and it must be preloaded if the workload uses it.
        load: The load to apply.
        is_temporary: Whether the caller deletes the whole dataset afterward, including what the run leaves.

    Raises:
        ClientError: The options are invalid, or the setup or cleanup failed. Failures during the run are
            reported in the result instead.
    """
    scratch = unique_path(dataset.path, "work")
    plan = build_plan(servers, dataset, load, scratch=scratch)
    directories = plan.directories()
    has_scratch = False
    try:
        if directories:
            with open_client(servers) as client:
                create_znodes(client, [client.server_path(scratch)])
                has_scratch = True
                create_znodes(client, directories)
        running = Run(servers, plan, load)
        try:
            yield running
        finally:
            running.stop()
    finally:
        if has_scratch and not (load.keep or is_temporary):
            delete_subtree(servers, scratch)


def build_plan(
    servers: Servers,
    dataset: Dataset,
    load: Load,
    *,
    scratch: str = "",
    preload: tuple[int, int] | None = None,
) -> LoadPlan:
    """Convert the benchmark options into a `LoadPlan` for the generator's threads.

    If `preload` is given, the plan creates the dataset instead of running the workload. `preload` is a pair of
    (first znode number, creates per request).
    """
    chroot = chroot_of(servers.addresses)
    first_znode, creates_per_request = preload or (0, 1)
    try:
        return LoadPlan(
            workload="preload" if preload else load.workload,
            dataset=chroot + dataset.path.rstrip("/"),
            scratch=chroot + scratch,
            first_znode=first_znode,
            znodes=dataset.znodes,
            value_bytes=dataset.value_bytes,
            creates_per_request=creates_per_request,
            connections=load.connections,
            threads=load.threads,
            depth=load.effective_depth,
            rate=load.rate,
            warm_up_s=load.warm_up_s,
            measured_s=load.measured_s,
            drain_s=load.drain_s,
            response_timeout_s=servers.timeout_s,
            seed=load.seed,
            keep=load.keep,
        )
    except ValueError as error:
        raise BenchError(str(error)) from error

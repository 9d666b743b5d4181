"""Estimate the throughput limits of a node on a machine with more CPUs: `python bench/ceilings.py`.

The script measures the parts of request processing that cannot run in parallel, and derives the maximum request
rate from those times. `--write` updates the table in docs/internals/scaling-limits.md. A run takes five minutes and
needs an idle machine.
"""

from __future__ import annotations

import argparse
import re
import subprocess
import tempfile
import urllib.request
from dataclasses import dataclass
from pathlib import Path

import load
import machine
import processes
from servers import REPOSITORY, Ensemble, RaftKeeper, Server, ServerProfile

from raftkeeper.bench.options import Load, Workload

PAGE = REPOSITORY / "docs" / "internals" / "scaling-limits.md"
TABLE = re.compile(r"(?<=<!-- ceilings:begin -->\n).*?(?=<!-- ceilings:end -->)", re.DOTALL)

CONNECTIONS = 300
VALUE_BYTES = 100
WARM_UP_S = 3.0
MEASURED_S = 30.0
CPU_COUNTS = (4, 16, 64)
IO_THREADS_MAX = 8
"""The maximum number of client I/O threads. Mirrors `THREADS_MAX` in node/crates/client-io/src/limits.rs."""
READS, WRITES = ("get", "list"), ("set", "create")


@dataclass(frozen=True, slots=True)
class Cost:
    """The CPU time that one request of a given type costs in each part of a node, in microseconds."""

    io_us: float
    """CPU time spent in the client I/O threads, summed over all nodes."""
    locked_us: float
    """Time spent holding the engine lock, which serializes a node's threads."""
    loop_us: float
    """Time spent in the event loop of the busiest node, which for writes is the leader."""
    requests_per_batch: float

    def ceiling(self, nodes: int, cpus: int) -> tuple[float, str]:
        """Return the maximum requests per second and the name of the bottleneck."""
        io_threads = nodes * min(cpus - 1, IO_THREADS_MAX)
        bounds = {"I/O threads": self.io_us / io_threads}
        if self.requests_per_batch:
            # Every node applies every write, so adding nodes does not raise the limits set by the
            # engine lock and the event loop.
            bounds |= {"lock": self.locked_us, "loop": self.loop_us}
        else:
            bounds["lock"] = self.locked_us / nodes
        bottleneck = max(bounds, key=lambda name: bounds[name])
        return 1e6 / bounds[bottleneck], bottleneck


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument(
        "--write", action="store_true", help="update the table in the documentation"
    )
    is_written: bool = parser.parse_args().write
    build = REPOSITORY / "build"
    build.mkdir(exist_ok=True)
    provenance = machine.provenance("python bench/ceilings.py")
    locked_us = time_under_the_lock()
    head = ["nodes", "request", "I/O thread", "lock", "loop, per batch", "batch size"]
    head += [f"{cpus} CPUs" for cpus in CPU_COUNTS]
    lines = [row(head), row(["---"] * len(head))]
    for nodes, operations in ((1, READS + WRITES), (3, WRITES)):
        with (
            tempfile.TemporaryDirectory(dir=build) as directory,
            Ensemble(
                server=RaftKeeper,
                profile=ServerProfile(metrics=True),
                directory=Path(directory),
                size=nodes,
            ) as ensemble,
        ):
            load.prepare(ensemble, VALUE_BYTES)
            for operation in operations:
                cost = measure(ensemble, operation, locked_us[operation])
                lines.append(row([str(nodes), operation, *cells(cost, nodes)]))
                print(lines[-1], flush=True)
    table = "\n".join([*lines, "", provenance, ""])
    print(table)
    if is_written:
        PAGE.write_text(TABLE.sub(lambda _: table, PAGE.read_text()))


def time_under_the_lock() -> dict[str, float]:
    """Return the time that one request holds the engine lock, in microseconds, for each type of operation."""
    command = ["cargo", "run", "--quiet", "--release", "--locked", "--example", "measure_front"]
    command += ["--manifest-path", str(REPOSITORY / "node" / "crates" / "engine" / "Cargo.toml")]
    done = subprocess.run(command, check=True, capture_output=True, text=True)
    lines = re.findall(r"^(\w+).* (\d+) ns per request$", done.stdout, re.MULTILINE)
    return {operation: int(nanoseconds) / 1000 for operation, nanoseconds in lines}


def measure(ensemble: Ensemble, operation: str, locked_us: float) -> Cost:
    """Send requests of one type to all nodes, and return the CPU time that the nodes' threads spend per request."""
    readings: list[tuple[float, list[dict[str, float]]]] = []

    def take_reading() -> None:
        readings.append(
            (applied(ensemble.members[0]), [*map(processes.thread_seconds, ensemble.pids)])
        )

    applied_load = Load(
        Workload(operation), CONNECTIONS, warm_up_s=WARM_UP_S, measured_s=MEASURED_S
    )
    sample = load.run(ensemble, applied_load, value_bytes=VALUE_BYTES, at_edge=take_reading).result
    (entries_before, before), (entries_after, after) = readings
    requests = sample.per_second * MEASURED_S
    io_s, loops_s = 0.0, []
    for old, new in zip(before, after, strict=True):
        io_s += sum(new[name] - old[name] for name in new if name.startswith("raftkeeper-io"))
        loops_s.append(new[processes.MAIN] - old[processes.MAIN])
    return Cost(
        io_us=io_s * 1e6 / requests,
        locked_us=locked_us,
        loop_us=max(loops_s) * 1e6 / requests,
        requests_per_batch=requests / (entries_after - entries_before)
        if operation in WRITES
        else 0,
    )


def applied(node: Server) -> float:
    """Return the node's applied index, which advances by one per batch."""
    with urllib.request.urlopen(f"http://{node.host}:{node.metrics_port}/metrics") as page:
        found = re.search(
            r"^raftkeeper_raft_applied_index (\S+)$", page.read().decode(), re.MULTILINE
        )
    assert found is not None
    return float(found[1])


def cells(cost: Cost, nodes: int) -> list[str]:
    batch = cost.requests_per_batch
    loop = [f"{cost.loop_us * batch:.0f} µs", f"{batch:.0f}"] if batch else ["", ""]
    ceilings = [cost.ceiling(nodes, cpus) for cpus in CPU_COUNTS]
    return [
        f"{cost.io_us:.1f} µs",
        f"{cost.locked_us:.2f} µs",
        *loop,
        *(f"{per_second / 1000:,.0f},000 ({bottleneck})" for per_second, bottleneck in ceilings),
    ]


def row(texts: list[str]) -> str:
    return f"| {' | '.join(texts)} |"


if __name__ == "__main__":
    main()

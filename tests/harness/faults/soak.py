"""Soak test: check that memory and file descriptors stay flat under session churn, TLS and monitoring.

Three members run with default settings and a memory limit. The workload keeps the amount of data constant, so any
lasting growth after the warm-up is a leak. Run it with `make faults NAME=soak`.
"""

import argparse
import contextlib
import os
import random
import socket
import statistics
import threading
import time
from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import NamedTuple

from harness.cluster import Ensemble, Node, four_letter
from harness.cluster.cgroups import create_container
from harness.missing_files import find_reported_losses
from harness.raw_client import RawClient
from raftkeeper.protocol import wire

MIB = 1024 * 1024
LIMIT_MIB = 256
SAMPLES = 360
WINDOWS = 6
WARM_UP_WINDOWS = 2
"""The number of measurement windows to ignore while caches and the retained log reach their steady size."""
GROWTH_MIB_MAX = 4
GROWTH_DESCRIPTORS_MAX = 4
FAILED_RATIO_MAX = 0.01
"""The fraction of operations that may fail.

An overloaded machine can trigger an election, which makes a few operations fail.
"""


class Sample(NamedTuple):
    """Resource usage of one member."""

    resident_mib: float
    descriptors: float


def window_medians(samples: Sequence[Sample]) -> list[Sample]:
    """Split the samples into `WINDOWS` equal parts and return the median of each.

    Medians ignore the short memory peaks caused by snapshots.
    """
    size = len(samples) // WINDOWS
    windows = (samples[number * size :][:size] for number in range(WINDOWS))
    return [Sample(*map(statistics.median, zip(*window, strict=True))) for window in windows]


def find_leaks(samples: Sequence[Sample]) -> list[str]:
    """Return a description of each resource that grew between the end of the warm-up and the end of the run."""
    first, *_, last = window_medians(samples)[WARM_UP_WINDOWS:]
    allowed = Sample(GROWTH_MIB_MAX, GROWTH_DESCRIPTORS_MAX)
    return [
        f"{name} grew from {before:.0f} to {after:.0f}, expected growth of at most {limit}"
        for name, before, after, limit in zip(Sample._fields, first, last, allowed, strict=True)
        if after - before > limit
    ]


class Workload:
    """The soak test's client load. Each activity is repeated by its own thread against randomly chosen members."""

    def __init__(self, ensemble: Ensemble[Node]) -> None:
        self._ensemble = ensemble
        self._tls = ensemble.authority.client_context()
        self._stop = threading.Event()
        self.completed: Counter[str] = Counter()
        self.failed: Counter[str] = Counter()

    @contextlib.contextmanager
    def running(self) -> Iterator[None]:
        """Run all activities for the duration of the block. Raises AssertionError after a wrong response."""
        with self._connect() as client:
            client.handshake()
            for path in "/sessions", "/data":
                assert client.create(path).error == 0
        activities = self.sessions, self.writes, self.monitoring, self.bad_connections
        with ThreadPoolExecutor(len(activities)) as pool:
            threads = [pool.submit(self._repeat, activity) for activity in activities]
            try:
                yield
            finally:
                self._stop.set()
        for thread in threads:
            thread.result()

    def sessions(self) -> None:
        """Open a session with an ephemeral znode and watches, reconnect, then close it or let it expire."""
        path = f"/sessions/{random.getrandbits(64)}"
        with self._connect() as first:
            first.handshake()
            assert first.create(path, bytes(100), wire.EPHEMERAL).error == 0
            for watched in "/data", f"{path}/never-created":
                first.call(wire.EXISTS, wire.read_body(watched, watch=True))
        with self._connect() as second:
            second.handshake(session=first.session, password=first.password)
            second.call(wire.GET_CHILDREN, wire.read_body("/sessions", watch=True))
            if random.getrandbits(1):
                second.call(wire.CLOSE_SESSION, b"")

    def writes(self) -> None:
        """Write and read large values, so that the members take a snapshot and compact the log every few minutes."""
        with self._connect() as client:
            client.handshake()
            for length_max in 100, 10_000, 900_000:
                data = random.randbytes(random.randrange(length_max))
                assert client.set("/data", data).error == 0
                assert client.get("/data").error == 0

    def monitoring(self) -> None:
        """Send one of the requests that probes and monitoring agents send."""
        node = random.choice(list(self._ensemble.nodes.values()))
        assert four_letter(node.port, random.choice(["mntr", "srvr", "cons", "wchs", "ruok"]))
        assert node.http_get(random.choice(["/metrics", "/health/live", "/commands/monitor"]))

    def bad_connections(self) -> None:
        """Connect to a port and disconnect without completing a handshake, like a port scanner."""
        ensemble = self._ensemble
        ports = list(ensemble.peer_ports.values())
        ports += [
            port
            for node in ensemble.nodes.values()
            for port in (node.port, node.tls_port, node.http_port)
        ]
        with socket.create_connection(("127.0.0.1", random.choice(ports)), 30) as sock:
            sock.sendall(random.randbytes(random.randrange(64)))

    def _connect(self) -> RawClient:
        client = RawClient(random.choice(self._ensemble.members).tls_port, timeout_s=30)
        client.sock = self._tls.wrap_socket(client.sock, server_hostname="localhost")
        return client

    def _repeat(self, activity: Callable[[], None]) -> None:
        while not self._stop.wait(0.1):
            try:
                activity()
            except OSError, EOFError:
                self.failed[activity.__name__] += 1
            else:
                self.completed[activity.__name__] += 1


def limit_memory(node: Node, cleanup: contextlib.ExitStack) -> str:
    """Limit the node's memory, and return the name of the method used.

    Use a cgroup if permitted, and fall back to the node's own memory setting otherwise.
    """
    try:
        node.command_prefix = create_container(
            f"raftkeeper-soak-{node.port}", LIMIT_MIB * MIB, cleanup
        )
    except OSError:
        node.settings["memory_limit_bytes"] = LIMIT_MIB * MIB
        return "memory.limit_bytes"
    return "a cgroup"


def measure(node: Node) -> Sample:
    """Return the node's memory and file descriptor usage.

    Raises AssertionError if it exited or uses too much memory.
    """
    assert node.process.poll() is None, f"a member exited, see {node.log_path}"
    process = Path(f"/proc/{node.process.pid}")
    mib = int((process / "statm").read_text().split()[1]) * os.sysconf("SC_PAGE_SIZE") / MIB
    assert mib < LIMIT_MIB, f"a member uses {mib:.0f} MiB of {LIMIT_MIB}, see {node.log_path}"
    return Sample(mib, len(list((process / "fd").iterdir())))


def soak(directory: Path, minutes: float) -> list[str]:
    """Run the soak test in `directory`, print each member's resource usage, and return the problems found."""
    ensemble: Ensemble[Node] = Ensemble(directory, tls=True)
    workload = Workload(ensemble)
    samples: dict[int, list[Sample]] = {number: [] for number in ensemble.nodes}
    with contextlib.ExitStack() as stack:
        for number, node in ensemble.nodes.items():
            pem = node.settings["client_tls_certificate"]
            node.settings.update(
                peer_tls_certificate=pem, peer_tls_key=pem, peer_tls_ca=ensemble.authority.file
            )
            print(f"member {number}: limited to {LIMIT_MIB} MiB by {limit_memory(node, stack)}")
        stack.enter_context(ensemble)
        stack.enter_context(workload.running())
        for window in range(1, WINDOWS + 1):
            for _ in range(SAMPLES // WINDOWS):
                time.sleep(minutes * 60 / SAMPLES)
                for number, node in ensemble.nodes.items():
                    samples[number].append(measure(node))
            print(f"{minutes * window / WINDOWS:.1f} of {minutes:g} minutes", flush=True)
    problems = find_reported_losses(ensemble.members)
    for number, series in samples.items():
        medians = "  ".join(f"{mib:.1f}/{files:.0f}" for mib, files in window_medians(series))
        print(f"member {number} MiB/files: {medians}")
        problems += [f"member {number}: {leak}" for leak in find_leaks(series)]
    for name, total in sorted((workload.completed + workload.failed).items()):
        print(f"{name}: {total:,} rounds, {workload.failed[name]} failed")
        if workload.failed[name] > total * FAILED_RATIO_MAX:
            problems.append(f"{name}: more than {FAILED_RATIO_MAX:.0%} of the rounds failed")
    return problems


def add_arguments(parser: argparse.ArgumentParser) -> None:
    """Add the command-line options of the soak test."""
    parser.add_argument("--minutes", type=float, default=30, help="how long to run (default: 30)")


def run(arguments: argparse.Namespace, directory: Path, seed: int) -> list[str]:
    """Run the soak test and return the failures."""
    random.seed(seed)
    return soak(directory, arguments.minutes)

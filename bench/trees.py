"""Measure memory, snapshots and restarts with large trees (`make bench NAME=trees`).

One server with its default settings holds znodes of 100 bytes, in directories of 1,000. RaftKeeper writes its log with
direct I/O, so its first restart reads the log from the disk. Other files may come from the page cache.
"""

from __future__ import annotations

import argparse
import re
import shutil
import time
from collections.abc import Iterator, Sequence
from dataclasses import asdict, dataclass, replace
from pathlib import Path

import load
import machine
import processes
import results
import servers
from restart import Restart, start_until_read

from harness.polling import wait_until
from raftkeeper.cli.output import format_table
from raftkeeper.server.memory.system import find_cgroup_limit_files, read_limit

MIB = 1 << 20
GIB = 1 << 30

ROOT = "/trees"
VALUE_BYTES = 100
CREATES_PER_MULTI = 500
REPLAYED_ZNODES = 800_000
"""The number of creates that follow the snapshot.

They fill about half of the default `snapshot.every_log_bytes`, which is what a restart replays on average.
"""
BASELINE_ZNODES_MAX = 10_000_000
SNAPSHOT_DEADLINE_S = 900.0

MEMORY_BYTES_PER_ZNODE = {"raftkeeper": 290, "zookeeper": 1200}
"""The memory that a measurement needs: RaftKeeper's memory limit, or ZooKeeper's heap."""
DISK_BYTES_PER_ZNODE = 480
"""The disk space that a measurement needs, for the log of all creates and four snapshots."""


@dataclass(frozen=True, slots=True)
class Snapshot:
    """The duration and file size of a snapshot."""

    znodes: int
    wall_s: float
    file_bytes: int


@dataclass(frozen=True, slots=True)
class Memory:
    """The memory usage of a server, in bytes."""

    resident_empty: int
    resident_full: int
    live_heap: int | None = None
    """The heap size after a full garbage collection, or None if the server is not a JVM."""


@dataclass(frozen=True, slots=True)
class TreeResult:
    """The measurements of one server with one tree size."""

    server: str
    znodes: int
    after_kill: Restart
    after_stop: Restart
    memory: Memory | None = None
    snapshot: Snapshot | None = None


def measure_node(
    directory: Path, sizes: Sequence[int], baseline: Path | None
) -> Iterator[TreeResult]:
    """Grow one tree through the ascending `sizes`, and measure it at each size.

    The `baseline` checkout restarts from the same data directory, so it must support the same file formats.
    """
    node = servers.make("raftkeeper", directory)
    assert isinstance(node, servers.RaftKeeper)
    with node:
        empty, created = processes.resident_bytes(node.pid), 0
        for znodes in sizes:
            # With the default settings, a small tree has not reached its first snapshot.
            in_snapshot, snapshot = created, None
            if znodes >= 2 * REPLAYED_ZNODES and znodes - REPLAYED_ZNODES > created:
                in_snapshot = znodes - REPLAYED_ZNODES
                _grow(node, created, in_snapshot)
                snapshot = _take_snapshot(node, in_snapshot)
            _grow(node, in_snapshot, znodes)
            created = znodes
            memory = Memory(empty, processes.resident_bytes(node.pid))
            result = _measure_restarts("RaftKeeper", node, znodes)
            if baseline is not None and znodes <= BASELINE_ZNODES_MAX:
                yield _measure_baseline(baseline, node, znodes)
            # The snapshot above was measured before the tree reached its full size. Snapshots are slow, so measure
            # again only if the first one covered less than 95% of the znodes.
            if in_snapshot < 0.95 * znodes:
                snapshot = _take_snapshot(node, znodes)
            yield replace(result, memory=memory, snapshot=snapshot)
    shutil.rmtree(node.directory)


def measure_zookeeper(directory: Path, znodes: int) -> TreeResult:
    """Measure ZooKeeper with its default snapshot settings."""
    heap_gib = max(4, znodes * MEMORY_BYTES_PER_ZNODE["zookeeper"] // GIB)
    with servers.make("zookeeper", directory, java_heap=f"{heap_gib}g") as peer:
        empty = processes.resident_bytes(peer.pid)
        # Create the znodes one per request rather than in multis. ZooKeeper takes snapshots based on the
        # transaction count, and a multi counts as one. With multis, it would take fewer snapshots and have more log
        # to replay on restart.
        load.preload(peer, znodes=znodes, value_bytes=VALUE_BYTES, root=ROOT)
        memory = Memory(
            empty, processes.resident_bytes(peer.pid), servers.live_heap_bytes(peer.pid)
        )
        result = _measure_restarts("ZooKeeper", peer, znodes)
    shutil.rmtree(peer.directory)
    return replace(result, memory=memory)


def _measure_baseline(checkout: Path, node: servers.RaftKeeper, znodes: int) -> TreeResult:
    """Restart `node` with the code of `checkout`, and then switch it back to the current code."""
    current, node.python = node.python, str(checkout / ".venv" / "bin" / "python")
    result = _measure_restarts(f"RaftKeeper at {machine.commit(checkout)}", node, znodes)
    node.stop()
    node.python = current
    start_until_read(node, _last_path(znodes))
    return result


def _measure_restarts(name: str, peer: servers.Server, znodes: int) -> TreeResult:
    peer.kill()
    after_kill = start_until_read(peer, _last_path(znodes))
    peer.stop()
    return TreeResult(name, znodes, after_kill, start_until_read(peer, _last_path(znodes)))


def _grow(
    node: servers.Server, first: int, znodes: int, creates_per_request: int = CREATES_PER_MULTI
) -> None:
    load.preload(
        node,
        znodes=znodes,
        value_bytes=VALUE_BYTES,
        root=ROOT,
        first=first,
        creates_per_request=creates_per_request,
    )


def _last_path(znodes: int) -> str:
    return f"{ROOT}/d{(znodes - 1) // 1000}/n{znodes - 1}"


def _take_snapshot(node: servers.Server, znodes: int) -> Snapshot:
    def is_taken() -> bool:
        found = re.search(r"last_snapshot_idx\t(\d+)", node.four_letter("lgif", 60.0))
        return found is not None and int(found[1]) >= index

    # Let an automatic snapshot finish. Then write, because the node does not save the same state twice.
    processes.wait_until_idle(node.pid, timeout_s=SNAPSHOT_DEADLINE_S, quiet_s=2.0)
    _grow(node, znodes - 1, znodes, creates_per_request=1)
    started = time.monotonic()
    index = int(node.four_letter("csnp"))
    wait_until(is_taken, "the snapshot is taken", timeout_s=SNAPSHOT_DEADLINE_S, interval_s=0.05)
    newest = max((node.data_directory / "snapshots").glob("*.snap"))
    return Snapshot(znodes, time.monotonic() - started, newest.stat().st_size)


def find_shortage(kind: str, znodes: int, directory: Path) -> str:
    """Return why this machine cannot measure a tree of `znodes`, or "" if it can."""
    memory = read_limit(0, find_cgroup_limit_files()).limit_bytes
    for resource, needed, available in (
        ("memory", znodes * MEMORY_BYTES_PER_ZNODE[kind], memory),
        ("free disk space", znodes * DISK_BYTES_PER_ZNODE, shutil.disk_usage(directory).free),
    ):
        if needed > available:
            return (
                f"Skipped {znodes:,} znodes on {kind}: the measurement needs {needed / GIB:.1f} GiB of "
                f"{resource}, but the machine has {available / GIB:.1f} GiB."
            )
    return ""


def render(measured: Sequence[TreeResult]) -> str:
    """Return a table of the memory and snapshots, and one of the restarts."""
    measured = sorted(measured, key=lambda result: (result.znodes, result.server))
    memory = format_table(
        [
            ("ZNODES", "SERVER", "RESIDENT", "PER ZNODE", "LIVE HEAP", "SNAPSHOT"),
            *(_memory_row(result, result.memory) for result in measured if result.memory),
        ]
    )
    restarts = format_table(
        [("ZNODES", "SERVER", "AFTER SIGKILL", "AFTER SIGTERM"), *map(_restart_row, measured)]
    )
    return f"{memory}\n\nRestart until the first read, wall time / CPU time\n\n{restarts}"


def _memory_row(result: TreeResult, memory: Memory) -> tuple[str, ...]:
    snapshot = result.snapshot
    return (
        f"{result.znodes:,}",
        result.server,
        _mib(memory.resident_full),
        f"{(memory.resident_full - memory.resident_empty) / result.znodes:,.0f} B",
        "" if memory.live_heap is None else _mib(memory.live_heap),
        "" if snapshot is None else f"{_mib(snapshot.file_bytes)}, {snapshot.wall_s:.1f} s",
    )


def _restart_row(result: TreeResult) -> tuple[str, ...]:
    restarts = (result.after_kill, result.after_stop)
    return (
        f"{result.znodes:,}",
        result.server,
        *(f"{restart.wall_s:.1f} / {restart.cpu_s:.1f} s" for restart in restarts),
    )


def _mib(size: int) -> str:
    return f"{size / MIB:,.0f} MiB"


def main() -> None:
    arguments = _arguments()
    machine.require_release_build()
    directory: Path = arguments.directory.resolve()
    directory.mkdir(parents=True, exist_ok=True)
    started = time.monotonic()
    measured: list[TreeResult] = []
    skipped: list[str] = []

    def feasible(kind: str, sizes: Sequence[int]) -> Iterator[int]:
        for znodes in sorted(set(sizes)):
            if shortage := find_shortage(kind, znodes, directory):
                print(shortage, flush=True)
                skipped.append(shortage)
            else:
                yield znodes

    def record(result: TreeResult) -> None:
        elapsed_s = time.monotonic() - started
        print(f"[{elapsed_s:6.1f} s] {result.server}, {result.znodes:,} znodes", flush=True)
        measured.append(result)

    sizes = list(feasible("raftkeeper", arguments.millions))
    is_complete = False
    try:
        for znodes in list(feasible("zookeeper", arguments.zookeeper_millions)):
            record(measure_zookeeper(directory, znodes))
        for result in measure_node(directory, sizes, arguments.baseline):
            record(result)
        is_complete = True
    finally:
        # The largest tree takes longest and is the most likely to fail, so keep the results before it.
        if measured:
            trees = [asdict(result) for result in measured]
            data = {"trees": trees, "skipped": skipped, "is_complete": is_complete}
            path = results.save("trees", data)
            print(f"{render(measured)}\n\nSaved in {path}")


def _arguments() -> argparse.Namespace:
    def millions(text: str) -> int:
        if (thousands := round(float(text) * 1000)) < 2:
            raise argparse.ArgumentTypeError(f"the size must be at least 0.002, but is {text}")
        return thousands * 1000

    def checkout(text: str) -> Path:
        if not Path(text, ".venv", "bin", "python").exists():
            raise argparse.ArgumentTypeError(
                f"{text} has no .venv; run `make engine PROFILE=release` in it"
            )
        machine.require_release_build(Path(text, ".venv", "bin", "python"))
        return Path(text).resolve()

    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument(
        "--millions",
        nargs="+",
        type=millions,
        default=[1_000_000, 10_000_000, 50_000_000],
        help="tree sizes for RaftKeeper, in millions of znodes (default: 1 10 50)",
    )
    parser.add_argument(
        "--zookeeper-millions",
        nargs="*",
        type=millions,
        default=[1_000_000],
        help="tree sizes for ZooKeeper, in millions of znodes; give none to skip it (default: 1)",
    )
    parser.add_argument(
        "--baseline",
        type=checkout,
        help="a built checkout of an older commit with the same file formats, "
        "to compare restarts with up to 10 million znodes",
    )
    parser.add_argument(
        "--directory",
        type=Path,
        default=servers.REPOSITORY / "build" / "bench",
        help="data directory for the servers, on the disk to be measured",
    )
    return parser.parse_args()


if __name__ == "__main__":
    main()

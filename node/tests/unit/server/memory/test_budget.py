"""Tests for detecting the memory limit, dividing it among components, and reporting memory pressure."""

from pathlib import Path

import pytest

from harness.memory_nodes import FakeClock
from raftkeeper.server.memory import system
from raftkeeper.server.memory.budget import MIB, RUNTIME_BYTES, MemoryBudget
from raftkeeper.server.memory.monitor import MemoryMonitor

V1 = "40 36 0:36 {} /cg rw shared:1 - cgroup cgroup rw,memory\n41 36 0:37 / /u rw - cgroup2 cgroup2 rw"
V2 = "40 36 0:36 / /cg rw - cgroup2 cgroup2 rw,nsdelegate"
V1_FILE = "memory.limit_in_bytes"
UNLIMITED = 2**63 - 4096


@pytest.mark.parametrize(
    ("cgroup", "mounts", "files"),
    [
        ("0::/", V2, {"memory.max": 1000, "memory.high": "max"}),
        ("0::/", V2, {"memory.max": 2000, "memory.high": 1000}),
        ("0::/a/b/c", V2, {"a/memory.max": 1000, "a/b/memory.max": 2000, "x/memory.max": 1}),
        ("4:memory:/a\n0::/", V1.format("/"), {V1_FILE: UNLIMITED, f"a/{V1_FILE}": 1000}),
        ("4:memory:/pod/a", V1.format("/pod/a"), {V1_FILE: 1000}),
        ("4:memory:/", V1.format("/pod/a"), {V1_FILE: 1000}),
        (
            "4:memory:/a",
            V1.format("/a"),
            {V1_FILE: UNLIMITED, "memory.stat": "hierarchical_memory_limit 1000"},
        ),
    ],
)
def test_smallest_cgroup_limit_is_found(
    tmp_path: Path, cgroup: str, mounts: str, files: dict[str, object]
) -> None:
    contents = {f"cg/{name}": value for name, value in files.items()}
    for name, value in (
        contents | {"proc/self/cgroup": cgroup, "proc/self/mountinfo": mounts}
    ).items():
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_text(f"{value}\n")
    found = system.find_cgroup_limit_files(tmp_path)
    assert system.read_limit(0, found).limit_bytes == 1000
    assert system.read_limit(5000, found) == system.MemoryLimit(5000, "memory.limit_bytes")


def test_physical_memory_is_the_limit_without_a_cgroup(tmp_path: Path) -> None:
    assert (
        system.read_limit(0, system.find_cgroup_limit_files(tmp_path)).source == "physical memory"
    )


@pytest.mark.parametrize(
    "stat", ["anon 5\nfile 900\nsock 2", "rss 1\ntotal_rss 7\ntotal_cache 900"]
)
def test_page_cache_does_not_count_as_used_memory(tmp_path: Path, stat: str) -> None:
    """Log writes fill the page cache up to the memory limit, so the cache must not count as used memory."""
    (tmp_path / "memory.stat").write_text(stat)
    assert system.read_cgroup_bytes(tmp_path) == 7


@pytest.mark.parametrize("mib", [128, 256, 1024, 65536])
def test_memory_budget_parts_fit_within_the_memory_limit(mib: int) -> None:
    for clients_bytes in (0, mib * MIB // 4):
        budget = MemoryBudget.divide(mib * MIB, clients_bytes)
        buffers = budget.clients_bytes + 2 * budget.log_bytes + budget.snapshot_bytes
        assert RUNTIME_BYTES + buffers + budget.state_bytes * 1.3 < mib * MIB
        assert not budget.is_overcommitted
    assert MemoryBudget.divide(mib * MIB, mib * MIB).is_overcommitted


def test_memory_pressure_follows_usage_and_limit_changes() -> None:
    """Raising the memory limit of a running container clears the memory pressure and lets the node hold more data."""
    budget = MemoryBudget.divide(1000 * MIB)
    monitor = MemoryMonitor(budget, budget.limit_bytes, FakeClock())
    for used_mib, expected in [(890, False), (900, True), (860, True), (840, False), (950, True)]:
        monitor.record(monitor.limit, used_mib * MIB)
        assert monitor.under_pressure == expected
    monitor.record(system.MemoryLimit(2000 * MIB, "resized"), 950 * MIB)
    assert not monitor.under_pressure
    assert monitor.budget.state_bytes > 2 * budget.state_bytes

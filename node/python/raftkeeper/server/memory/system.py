"""Reads the memory limit and usage from the operating system, and returns free memory to it."""

import ctypes
import os
import re
from collections.abc import Iterator
from dataclasses import dataclass, replace
from pathlib import Path, PurePosixPath

ROOT = Path("/")
SETTING = "memory.limit_bytes"

_PAGE_BYTES = os.sysconf("SC_PAGE_SIZE")
_LIMIT_FILES = {"cgroup": ("memory.limit_in_bytes",), "cgroup2": ("memory.max", "memory.high")}
"""The memory limit files by cgroup version.

memory.high is treated as a limit because the kernel throttles a process that exceeds it, which causes missed
heartbeats.
"""

_UNRECLAIMABLE_V1 = ("total_rss", "total_shmem")
_UNRECLAIMABLE_V2 = ("anon", "shmem", "sock", "slab_unreclaimable", "kernel_stack", "pagetables")
"""The fields of memory.stat that count as unreclaimable memory in cgroup v2.

The page cache is excluded, because the log fills it and the kernel evicts it on demand.
"""

_MALLOC_TRIM = getattr(ctypes.CDLL(None), "malloc_trim", None)
_MALLOPT = getattr(ctypes.CDLL(None), "mallopt", None)
_ALLOCATOR = (
    ("MALLOC_TRIM_THRESHOLD_", -1, 1024 * 1024, 8 * 1024 * 1024),
    ("MALLOC_MMAP_THRESHOLD_", -3, 256 * 1024, 4 * 1024 * 1024),
    ("MALLOC_ARENA_MAX", -8, 2, 2),
)
"""Settings of glibc's malloc: the environment variable, the `mallopt` parameter, our value, and that while loading."""


@dataclass(frozen=True, slots=True)
class MemoryLimit:
    """A memory limit and its origin."""

    limit_bytes: int
    source: str
    """Where the limit comes from: the name of a setting, the path of a cgroup file, or "physical memory"."""
    cgroup: Path | None = None
    """Directory of the cgroup that imposes the limit, if one does."""


def find_cgroup_limit_files(root: Path = ROOT) -> list[Path]:
    """Return the limit files of this process's memory cgroup and its visible ancestors, outermost first."""
    own: dict[str, PurePosixPath] = {}
    for line in _read(root / "proc/self/cgroup").splitlines():
        _, controllers, path = line.split(":", 2)
        if not controllers or "memory" in controllers.split(","):
            own["cgroup" if controllers else "cgroup2"] = PurePosixPath(path)
    files: list[Path] = []
    for line in _read(root / "proc/self/mountinfo").splitlines():
        mount, _, file_system = (part.split(" ") for part in line.partition(" - "))
        kind, options = file_system[0], file_system[-1].split(",")
        if kind not in own or (kind == "cgroup" and "memory" not in options):
            continue
        # /proc/self/cgroup may show the cgroup's full path on the host, but a container usually mounts only its own
        # part of the hierarchy. Make the path relative to the root of the mount (`mount[3]`).
        is_inside = own[kind].is_relative_to(mount[3]) and ".." not in own[kind].parts
        parts = own[kind].relative_to(mount[3]).parts if is_inside else ()
        for depth in range(len(parts) + 1):
            directory = root.joinpath(mount[4].lstrip("/"), *parts[:depth])
            files += [directory / name for name in _LIMIT_FILES[kind]]
    return [file for file in files if _read(file)]


def read_limit(configured_bytes: int, limit_files: list[Path]) -> MemoryLimit:
    """Return the configured limit or, if that is 0, the smallest of the cgroup limits and physical memory.

    Raises:
        OSError: A file could not be read for a temporary reason, such as a lack of file descriptors.
    """
    if configured_bytes:
        return MemoryLimit(configured_bytes, SETTING)
    return min(_read_limits(limit_files), key=lambda limit: limit.limit_bytes)


def read_attainable(root: Path = ROOT) -> MemoryLimit:
    """Return the size to which this process can grow, given what the other processes use now.

    It includes the process's current size, because the allocator reuses the memory of a tree that was freed.
    """
    own_bytes, bounds = read_process_bytes(), []
    for limit in _read_limits(find_cgroup_limit_files(root)):
        others_bytes = max(0, read_cgroup_bytes(limit.cgroup) - own_bytes) if limit.cgroup else 0
        bounds.append(replace(limit, limit_bytes=max(0, limit.limit_bytes - others_bytes)))
    if available := re.search(
        r"^MemAvailable: +(\d+) kB", _read(root / "proc/meminfo"), re.MULTILINE
    ):
        bounds.append(MemoryLimit(int(available[1]) * 1024 + own_bytes, "physical memory"))
    return min(bounds, key=lambda bound: bound.limit_bytes)


def read_process_bytes() -> int:
    """Return the anonymous resident memory of this process, or 0 on a system without /proc."""
    _, resident, shared, *_ = _read(ROOT / "proc/self/statm").split() or (0, 0, 0)
    return (int(resident) - int(shared)) * _PAGE_BYTES


def read_cgroup_bytes(cgroup: Path) -> int:
    """Return the unreclaimable memory used by all processes in a cgroup, or 0 if unknown."""
    stat = _read_stat(cgroup)
    names = _UNRECLAIMABLE_V2 if "anon" in stat else _UNRECLAIMABLE_V1
    return sum(stat.get(name, 0) for name in names)


def tune_allocator(*, is_loading: bool = False) -> None:
    """Make glibc's malloc return large buffers to the operating system. Call it before starting any thread.

    This saves 10 MB with a million znodes, at no CPU cost. A setting in the environment takes precedence.

    Call it again with `is_loading` while a node reads its data, and without afterwards. Gigabytes then pass through
    large buffers, and new pages for each of them would take a quarter of the time.
    """
    for variable, parameter, value, loading_value in _ALLOCATOR:
        if _MALLOC_TRIM is not None and _MALLOPT is not None and variable not in os.environ:
            _MALLOPT(parameter, loading_value if is_loading else value)


def release_free_memory() -> None:
    """Return the allocator's free pages to the operating system. Only glibc needs and supports this."""
    if _MALLOC_TRIM is not None:
        _MALLOC_TRIM(ctypes.c_size_t(0))


def _read_limits(limit_files: list[Path]) -> Iterator[MemoryLimit]:
    yield MemoryLimit(os.sysconf("SC_PHYS_PAGES") * _PAGE_BYTES, "physical memory")
    for file in limit_files:
        if (text := _read(file).strip()).isdecimal():
            yield MemoryLimit(int(text), str(file), file.parent)
    # An ancestor cgroup may impose a limit without being mounted in the container. With cgroup v1, that limit is
    # visible in memory.stat.
    for cgroup in [file.parent for file in limit_files if file.name in _LIMIT_FILES["cgroup"]][-1:]:
        if inherited := _read_stat(cgroup).get("hierarchical_memory_limit"):
            yield MemoryLimit(inherited, str(cgroup / "memory.stat"), cgroup)


def _read_stat(cgroup: Path) -> dict[str, int]:
    fields = (line.partition(" ") for line in _read(cgroup / "memory.stat").splitlines())
    return {name: int(value) for name, _, value in fields if value.isdecimal()}


def _read(file: Path) -> str:
    try:
        return os.fsdecode(file.read_bytes())
    except FileNotFoundError, PermissionError:
        return ""

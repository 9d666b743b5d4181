"""Tests that the memory guard stops the work that endangers a container, and no other."""

import asyncio
import threading
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from harness.polling import wait_until
from raftkeeper.headroom import memory_guard
from raftkeeper.headroom.memory_guard import MemoryGuard, guard_memory
from raftkeeper.server.basics.node_error import InsufficientResources
from raftkeeper.server.memory.budget import MIB
from raftkeeper.server.memory.system import MemoryLimit


class Container:
    """A cgroup of 100 MiB, in which this process started with 10 MiB."""

    def __init__(self, directory: Path, patch: pytest.MonkeyPatch) -> None:
        self.limit = MemoryLimit(100 * MIB, "test", directory)
        self._stat, self._own_mib = directory / "memory.stat", 10
        patch.setattr(memory_guard, "_INITIAL_BYTES", 10 * MIB)
        patch.setattr(memory_guard, "read_process_bytes", lambda: self._own_mib * MIB)

    def use(self, own_mib: int, member_mib: int) -> None:
        self._own_mib = own_mib
        self._stat.write_text(f"anon {(own_mib + member_mib) * MIB}\n")


@pytest.fixture
def container(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Container:
    return Container(tmp_path, monkeypatch)


@pytest.mark.parametrize(
    ("own_mib", "member_mib", "growth_mib", "is_remedy", "is_stopped"),
    [
        (40, 44, 0, False, False),
        (40, 46, 0, False, True),
        (40, 30, 16, False, True),
        (40, 50, 0, True, False),
        (40, 58, 0, True, True),
        (11, 88, 0, False, False),
        (95, 0, 50, False, False),
        (98, 0, 0, False, True),
    ],
)
def test_rules(
    container: Container,
    *,
    own_mib: int,
    member_mib: int,
    growth_mib: int,
    is_remedy: bool,
    is_stopped: bool,
) -> None:
    container.use(own_mib, member_mib)
    guard = MemoryGuard(container.limit, is_remedy=is_remedy)
    if is_stopped:
        with pytest.raises(InsufficientResources, match="of its 100 MiB limit"):
            guard.check(growth_mib * MIB)
    else:
        guard.check(growth_mib * MIB)


@pytest.mark.parametrize("is_async", [False, True])
def test_work_in_any_thread_is_interrupted_without_a_call_of_its_own(
    container: Container, *, is_async: bool
) -> None:
    def grow() -> None:
        container.use(50, 40)
        wait_until(lambda: False, "the guard interrupts", retry_on=(Exception,))

    async def grow_in_a_task() -> None:
        grow()

    def work() -> None:
        with guard_memory(container.limit):
            asyncio.run(grow_in_a_task()) if is_async else grow()

    container.use(10, 40)
    with ThreadPoolExecutor(1) as pool, pytest.raises(InsufficientResources):
        pool.submit(work).result()


def test_nothing_is_interrupted_after_the_block(container: Container) -> None:
    container.use(10, 40)
    with guard_memory(container.limit):
        pass
    container.use(50, 49)
    assert "memory-guard" not in {thread.name for thread in threading.enumerate()}

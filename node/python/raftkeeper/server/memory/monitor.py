"""Measures the running node, compacts its store, and returns free memory to the operating system.

The state size is only an estimate, and other processes may share the cgroup, so the node also measures its actual
memory use. Near the limit, it reports memory pressure. This raises the memory alarm even if the state is small.
"""

import asyncio
from collections.abc import Callable
from dataclasses import replace
from typing import Final

from raftkeeper._engine import Engine
from raftkeeper.server.basics.clock import Clock
from raftkeeper.server.logs.logger import get_logger
from raftkeeper.server.memory import system
from raftkeeper.server.memory.alarm import MemoryAlarm, read_alarm
from raftkeeper.server.memory.budget import MIB, PRESSURE_PERCENT, RELIEF_PERCENT, MemoryBudget

log = get_logger(__name__)

SAMPLE_INTERVAL_S: Final = 0.25
"""Interval between memory measurements. It matches the interval at which members can report a change."""

IDLE_SAMPLE_INTERVAL_S: Final = 1.0
"""Interval between memory measurements while no entry is applied and less than half of the memory is used."""

LIMIT_INTERVAL_US: Final = 10_000_000
"""Interval at which an idle node reads its memory limit again, which takes several cgroup files."""

COMPACTION_PAUSE_S: Final = 0.002
"""Pause after each millisecond spent compacting the engine's memory.

It lets the client I/O threads take the engine lock.
"""

RELEASE_STEP_BYTES: Final = 8 * MIB
"""Free memory is returned to the operating system whenever the znode tree has shrunk by this much.

Releasing a little at a time avoids holding the allocator's lock for long.
"""

RELEASE_INTERVAL_US: Final = 10_000_000
"""Interval at which free memory is released even if the tree has not shrunk, to cover freed buffers and watches."""

ADVICE: Final = (
    "raise the memory limit (resources.limits.memory or memory.limit_bytes), or delete znodes"
)


class MemoryMonitor:
    """Tracks a node's memory limit and measured memory use, and returns free memory to the operating system."""

    def __init__(self, budget: MemoryBudget, configured_bytes: int, clock: Clock) -> None:
        self._limit_files = system.find_cgroup_limit_files()
        self.budget = budget
        self.limit = system.read_limit(configured_bytes, self._limit_files)
        self.used_bytes = 0
        self.under_pressure = False
        self._configured_bytes = configured_bytes
        self._clock = clock
        self._level = "ok"
        self._tree_peak_bytes = 0
        self._release_at_us = 0
        self._read_limit_at_us = 0

    def log_budget(self) -> None:
        """Log the memory limit and how it is divided, and warn if too little is left for the znode tree."""
        budget = self.budget
        log.info(
            "memory.budget",
            source=self.limit.source,
            limit_bytes=budget.limit_bytes,
            state_bytes=budget.state_bytes,
            clients_bytes=budget.clients_bytes,
        )
        if budget.is_overcommitted:
            log.warning(
                "memory.overcommitted",
                reason=f"a limit of {budget.limit_bytes // MIB} MiB is too small for the node and "
                f"{budget.clients_bytes // MIB} MiB of client buffers",
                hint="raise the memory limit or lower client.memory_bytes_max",
            )

    async def run(
        self, engine: Engine, alarm: MemoryAlarm, on_fatal: Callable[[BaseException], None]
    ) -> None:
        """Measure memory use and compact the engine's memory until canceled. Pass unexpected errors to `on_fatal`."""
        sample_at_us, index = 0, -1
        try:
            while True:
                is_compacting = engine.compact()
                previous, index = index, engine.applied_index
                is_idle = index == previous and 2 * self.used_bytes < self.limit.limit_bytes
                if self._is_release_due(engine.state_size()[1]):
                    system.release_free_memory()
                if not is_compacting or self._clock.now_us() >= sample_at_us:
                    sample_at_us = self._clock.now_us() + int(SAMPLE_INTERVAL_S * 1_000_000)
                    self._sample(is_idle=is_idle)
                    alarm.capacity_bytes = self.budget.state_bytes
                    alarm.under_pressure = self.under_pressure
                    self._log_level(engine)
                interval_s = IDLE_SAMPLE_INTERVAL_S if is_idle else SAMPLE_INTERVAL_S
                await asyncio.sleep(COMPACTION_PAUSE_S if is_compacting else interval_s)
        except Exception as error:  # noqa: BLE001  top-level handler
            on_fatal(error)

    def record(self, limit: system.MemoryLimit, used_bytes: int) -> None:
        """Update this member's maximum state size and its memory pressure flag from one measurement."""
        self.limit, self.used_bytes = limit, used_bytes
        if limit.limit_bytes != self.budget.limit_bytes:
            # The memory limit changes when the container is resized in place. Use the new limit from now on,
            # although buffers keep their sizes until a restart.
            self.budget = replace(self.budget, limit_bytes=limit.limit_bytes)
            self.log_budget()
        percent = RELIEF_PERCENT if self.under_pressure else PRESSURE_PERCENT
        self.under_pressure = used_bytes * 100 >= limit.limit_bytes * percent

    def _sample(self, *, is_idle: bool) -> None:
        if self.used_bytes * 100 >= self.limit.limit_bytes * RELIEF_PERCENT:
            # Free heap pages count as used memory and could trigger or prolong the memory alarm. When usage is
            # high, return them to the operating system before measuring.
            system.release_free_memory()
        try:
            limit, now_us = self.limit, self._clock.now_us()
            if not is_idle or now_us >= self._read_limit_at_us:
                limit = system.read_limit(self._configured_bytes, self._limit_files)
                self._read_limit_at_us = now_us + LIMIT_INTERVAL_US
            cgroup_bytes = system.read_cgroup_bytes(limit.cgroup) if limit.cgroup else 0
            self.record(limit, cgroup_bytes or system.read_process_bytes())
        except OSError as error:
            log.warning(
                "memory.measurement_failed", reason=str(error), effect="using the last value"
            )

    def _is_release_due(self, tree_bytes: int) -> bool:
        now_us = self._clock.now_us()
        self._tree_peak_bytes = max(self._tree_peak_bytes, tree_bytes)
        if self._tree_peak_bytes - tree_bytes < RELEASE_STEP_BYTES and now_us < self._release_at_us:
            return False
        self._tree_peak_bytes, self._release_at_us = tree_bytes, now_us + RELEASE_INTERVAL_US
        return True

    def _log_level(self, engine: Engine) -> None:
        status = read_alarm(engine)
        if status.level == self._level:
            return
        self._level = status.level
        if status.level == "alarm":
            effect = "writes that grow the state are rejected"
            log.error("memory.alarm", reason=status.reason, effect=effect, hint=ADVICE)
        elif status.level == "warning":
            log.warning("memory.nearly_full", reason=status.reason, hint=ADVICE)
        else:
            log.info("memory.sufficient", reason=status.reason)

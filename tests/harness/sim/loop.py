"""Simulated time: a global event queue, and each machine's view of it.

A machine can stall (its events are delayed, then run in order), die (its events never run), or have
its wall clock jump.
"""

from collections.abc import Callable
from heapq import heappop, heappush
from typing import Any

Step = Callable[..., Any]

WALL_START_MS = 1_700_000_000_000
"""The initial wall clock time. The value is arbitrary."""


class Timer:
    """A scheduled callback that can be canceled."""

    __slots__ = ("arguments", "step")

    def __init__(self, step: Step | None, arguments: Any) -> None:
        self.step = step
        self.arguments = arguments

    def cancel(self) -> None:
        self.step = None


class SimLoop:
    """The global clock and event queue."""

    __slots__ = ("_heap", "_order", "now_us", "steps")

    def __init__(self) -> None:
        self.now_us = 0
        self.steps = 0
        self._order = 0
        self._heap: list[tuple[int, int, Timer]] = []
        """The pending timers, ordered by due time and then by the order in which they were scheduled."""

    def at(self, when_us: int, step: Step, *arguments: Any) -> Timer:
        return self.after(when_us - self.now_us, step, *arguments)

    def after(self, delay_us: int, step: Step, *arguments: Any) -> Timer:
        self._order += 1
        timer = Timer(step, arguments)
        when_us = self.now_us + delay_us if delay_us > 0 else self.now_us
        heappush(self._heap, (when_us, self._order, timer))
        return timer

    def run_until(self, until_us: int) -> None:
        """Run all events that are due by `until_us`, and advance the clock to that time."""
        heap = self._heap
        while heap and heap[0][0] <= until_us:
            when_us, _, timer = heappop(heap)
            if timer.step is None:
                continue
            self.now_us = when_us
            self.steps += 1
            timer.step(*timer.arguments)
        self.now_us = until_us


class MachineLoop:
    """The event loop of one process. Its events are dropped when the process dies.

    Every callback runs through `guard`, which handles all exceptions.
    """

    __slots__ = (
        "_guard",
        "_loop",
        "_parked",
        "alive",
        "disk_hung_until_us",
        "log_hung_until_us",
        "stalled_until_us",
    )

    def __init__(self, loop: SimLoop, guard: Callable[[Step, tuple[Any, ...]], None]) -> None:
        self._loop = loop
        self._guard = guard
        self._parked: list[tuple[Step, tuple[Any, ...]]] = []
        self.alive = True
        self.stalled_until_us = 0
        self.disk_hung_until_us = 0
        self.log_hung_until_us = 0
        """The end of a stall that affects only the log's writes, as on a volume of its own."""

    def now_us(self) -> int:
        return self._loop.now_us

    def soon(self, step: Step, *arguments: Any) -> Timer:
        return self._loop.after(1, self._run, step, arguments)

    def after(self, delay_us: int, step: Step, *arguments: Any) -> Timer:
        return self._loop.after(delay_us, self._run, step, arguments)

    def _run(self, step: Step, arguments: tuple[Any, ...]) -> None:
        if not self.alive:
            return
        if self._parked or self._loop.now_us < self.stalled_until_us:
            # Queue this event if the process is stalled, or if events delayed by a stall have not run yet. This
            # keeps the events in order.
            if not self._parked:
                self._loop.at(self.stalled_until_us, self._resume)
            self._parked.append((step, arguments))
            return
        self._guard(step, arguments)

    def _resume(self) -> None:
        """Run the events that a stall delayed, unless the stall has since been extended."""
        if self._loop.now_us < self.stalled_until_us:
            self._loop.at(self.stalled_until_us, self._resume)
            return
        parked, self._parked = self._parked, []
        for step, arguments in parked:
            if self.alive:
                self._guard(step, arguments)


class MachineClock:
    """A machine's clocks. The monotonic clock is exact, but the wall clock may jump."""

    __slots__ = ("_loop", "busy_until_us", "wall_offset_ms")

    def __init__(self, loop: SimLoop) -> None:
        self._loop = loop
        self.wall_offset_ms = 0
        self.busy_until_us = 0
        """The end of the computation in progress. The clock is ahead of the simulation until then."""

    def now_us(self) -> int:
        return max(self._loop.now_us, self.busy_until_us)

    def wall_ms(self) -> int:
        return WALL_START_MS + self._loop.now_us // 1000 + self.wall_offset_ms

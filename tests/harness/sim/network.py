"""A simulated network that loses, delays, duplicates and reorders messages, and supports one-way partitions.

Addresses are machine numbers. Messages that are in flight when a partition starts are lost.
"""

from collections.abc import Callable
from dataclasses import dataclass
from typing import Any

from harness.sim.loop import SimLoop
from harness.sim.rng import RandomStream
from harness.sim.tracing import Trace

Receive = Callable[[int, Any], None]


@dataclass(frozen=True, slots=True)
class NetworkOptions:
    """The network's latency and fault rates."""

    delay_min_us: int = 100
    delay_jitter_us: int = 400
    loss_per_mille: int = 0
    repeat_per_mille: int = 0
    late_per_mille: int = 0
    """The number of messages per thousand that are delayed by up to `late_us`, and so arrive far out of order."""
    late_us: int = 100_000


class Network:
    """A simulated network that carries messages between machines, with random delay, loss and duplication."""

    def __init__(
        self, loop: SimLoop, rng: RandomStream, options: NetworkOptions, trace: Trace
    ) -> None:
        self.options = options
        self.cuts: set[tuple[int, int]] = set()
        """The (from, to) pairs that are partitioned."""
        self.size_limits: dict[tuple[int, int], int] = {}
        """The payload size at or above which messages are blocked, keyed by (sender, receiver).

        A size limit blocks only messages. New connections can still be opened.
        """
        self._loop = loop
        self._rng = rng
        self._trace = trace
        self._receivers: dict[int, Receive] = {}

    def attach(self, machine: int, receive: Receive) -> None:
        self._receivers[machine] = receive

    def detach(self, machine: int) -> None:
        self._receivers.pop(machine, None)

    def is_open(self, machine: int, to: int) -> bool:
        return (machine, to) not in self.cuts

    def carries(self, machine: int, to: int, message: Any) -> bool:
        """Return whether the network currently lets this message through from `machine` to `to`."""
        limit = self.size_limits.get((machine, to))
        return (machine, to) not in self.cuts and (limit is None or _payload_bytes(message) < limit)

    def send(self, machine: int, to: int, message: Any) -> None:
        """Deliver a message zero, one or two times, after a random delay."""
        options, rng = self.options, self._rng
        lost = not self.carries(machine, to, message) or rng.happens(options.loss_per_mille)
        arrow = f"m{machine}x>m{to}" if lost else f"m{machine}>m{to}"
        self._trace.add(self._loop.now_us, arrow, type(message).__name__, message)
        if lost:
            return
        self._loop.after(self._delay_us(), self._deliver, machine, to, message)
        if rng.happens(options.repeat_per_mille):
            self._loop.after(self._delay_us(), self._deliver, machine, to, message)

    def calm(self) -> None:
        """End all network faults."""
        self.cuts.clear()
        self.size_limits.clear()
        self.options = NetworkOptions()

    def _delay_us(self) -> int:
        options, rng = self.options, self._rng
        delay_us = options.delay_min_us + rng.below(options.delay_jitter_us)
        if rng.happens(options.late_per_mille):
            delay_us += rng.below(options.late_us)
        return delay_us

    def _deliver(self, machine: int, to: int, message: Any) -> None:
        receive = self._receivers.get(to)
        if receive is not None and (machine, to) not in self.cuts:
            receive(machine, message)


def _payload_bytes(message: Any) -> int:
    if isinstance(message, bytes):
        return len(message)
    return sum(map(_payload_bytes, message)) if isinstance(message, tuple) else 0

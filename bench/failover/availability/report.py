"""Render the measurements as a section of docs/internals/measurements.md."""

from __future__ import annotations

import itertools
import statistics
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path
from string import Template

from operator_defaults import SPEC
from pages import table

from . import clients
from .clients import OPERATIONS, SESSION_TIMEOUTS_S, Operation
from .events import EVENTS
from .measure import ENSEMBLES, Repetition

TEMPLATE = Path(__file__).with_name("page.md.in")

Results = Mapping[str, Sequence[Repetition]]
Statistic = Callable[[list[float]], float]

CLIENT_STATISTICS: dict[str, Statistic] = {"worst": max, "average": statistics.mean}


def render(results: Results, provenance: str) -> str:
    """Return the page. `provenance` is a sentence that states the date, commit and machine."""
    return Template(TEMPLATE.read_text()).substitute(
        provenance=provenance,
        interruptions=_interruptions(results).rstrip(),
        repetitions=min(map(len, results.values())),
        ensembles=ENSEMBLES,
        clients=len(next(iter(results.values()))[0]),
        election_timeout_ms=f"{SPEC.raft.election_timeout_ms:,}",
        pause_s=clients.PAUSE_S,
        interruption_min_s=clients.INTERRUPTION_MIN_S,
        stale_after_s=f"{clients.STALE_AFTER_S:g}",
        reconnect_min_s=clients.CLOSE_DELAY_S,
        reconnect_max_s=clients.CLOSE_DELAY_S + clients.RECONNECT_JITTER_S,
    )


def _per_repetition(
    repetitions: Sequence[Repetition], timeout_s: float, operation: Operation, statistic: Statistic
) -> list[float]:
    """Return `statistic` of the clients' interruption times, once per repetition.

    Only clients with the given session timeout and operation are included.
    """
    return [
        statistic(
            [
                client.interrupted_s
                for client in repetition
                if (client.session_timeout_s, client.operation) == (timeout_s, operation)
            ]
        )
        for repetition in repetitions
    ]


def _interruptions(results: Results) -> str:
    columns = list(itertools.product(OPERATIONS, CLIENT_STATISTICS))
    rows = []
    for (name, repetitions), timeout_s in itertools.product(results.items(), SESSION_TIMEOUTS_S):
        row = [EVENTS[name].title, f"{timeout_s} s"]
        for operation, client in columns:
            values = _per_repetition(repetitions, timeout_s, operation, CLIENT_STATISTICS[client])
            row.append(f"{statistics.median(values):.1f} / {max(values):.1f}")
        lost = [
            result.sessions_lost
            for result in itertools.chain(*repetitions)
            if result.session_timeout_s == timeout_s
        ]
        rows.append([*row, f"{sum(lost)} of {len(lost)}"])
    titles = (f"{operation.capitalize()}s, {client} client" for operation, client in columns)
    return table(["Event", "Session timeout", *titles, "Sessions lost"], rows)

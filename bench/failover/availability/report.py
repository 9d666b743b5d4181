"""Render the measurements as a section of docs/internals/measurements.md."""

from __future__ import annotations

import itertools
import math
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

YEAR_S = 365 * 24 * 3600
BUDGET_S = YEAR_S // 100_000
"""The downtime per year that an availability of 99.999% allows."""
TEMPLATE = Path(__file__).with_name("page.md.in")

Results = Mapping[str, Sequence[Repetition]]
Statistic = Callable[[list[float]], float]

CLIENT_STATISTICS: dict[str, Statistic] = {"worst": max, "average": statistics.mean}
BUDGET_COLUMNS = list(itertools.product(SESSION_TIMEOUTS_S, CLIENT_STATISTICS))
BUDGET_TITLES = [f"{timeout_s} s session, {client} client" for timeout_s, client in BUDGET_COLUMNS]


def render(results: Results, provenance: str) -> str:
    """Return the page. `provenance` is a sentence that states the date, commit and machine."""
    return Template(TEMPLATE.read_text()).substitute(
        provenance=provenance,
        budget_s=BUDGET_S,
        events_per_year=_events_per_year(results).rstrip(),
        example_year=_example_year(results).rstrip(),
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


def _cost_s(repetitions: Sequence[Repetition], timeout_s: float, statistic: Statistic) -> float:
    """Return the downtime that one event is charged in the availability budget.

    This is the worst value of `statistic` over all repetitions, for either reads or writes.
    """
    return max(
        max(_per_repetition(repetitions, timeout_s, operation, statistic))
        for operation in OPERATIONS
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


def _budget_costs_s(repetitions: Sequence[Repetition]) -> list[float]:
    return [
        _cost_s(repetitions, timeout_s, CLIENT_STATISTICS[client])
        for timeout_s, client in BUDGET_COLUMNS
    ]


def _events_per_year(results: Results) -> str:
    rows = [
        [EVENTS[name].title, *map(_describe_fit, _budget_costs_s(repetitions))]
        for name, repetitions in results.items()
    ]
    return table(["Event", *BUDGET_TITLES], rows)


def _describe_fit(event_s: float) -> str:
    if not event_s:
        return "no interruption"
    return f"**{math.floor(BUDGET_S / event_s):,}** ({event_s:.1f} s each)"


def _example_year(results: Results) -> str:
    rows, yearly_s = [], []
    for name, repetitions in results.items():
        event = EVENTS[name]
        yearly_s.append([event.per_year * cost for cost in _budget_costs_s(repetitions)])
        rows.append([event.title, str(event.per_year), *(f"{cost:.1f} s" for cost in yearly_s[-1])])
    totals_s = [sum(column) for column in zip(*yearly_s, strict=True)]
    rows += [
        ["**Total**", "", *(f"**{total:.0f} s**" for total in totals_s)],
        ["Share of the budget", "", *(f"{total / BUDGET_S:.0%}" for total in totals_s)],
        ["Availability", "", *(f"{1 - total / YEAR_S:.5%}" for total in totals_s)],
    ]
    return table(["Event", "Count", *BUDGET_TITLES], rows)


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

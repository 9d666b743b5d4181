"""Render the applications' results, and the budget that follows from them, for docs/internals/measurements.md."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from pathlib import Path
from string import Template

import machine
from pages import table

from raftkeeper.wording import count

from ..clients import READ_TIMEOUT_FRACTION
from .events import EVENTS
from .measure import Results
from .probes import PAUSE_S, STALL_MIN_S, Effect
from .workloads import SESSION_TIMEOUTS_S

YEAR_S = 365 * 24 * 3600
BUDGET_S = YEAR_S // 100_000
"""The downtime per year that an availability of 99.999% allows."""
ZONE_LOSSES_PER_YEAR = 2
TEMPLATE = Path(__file__).with_name("page.md.in")

YearRow = tuple[str, int, list[float]]
"""An event's title, its count in a year, and the seconds that it costs each application in that year."""


def render(results: Results, rounds: int, provenance: str) -> str:
    """Return the section. `provenance` is a sentence that states the date, commit and machine."""
    return Template(TEMPLATE.read_text()).substitute(
        provenance=provenance,
        budget_s=BUDGET_S,
        rounds=f"{count(rounds, 'run')} of the event",
        effects=_effects(results).rstrip(),
        example_year=_example_year(results).rstrip(),
        pause_s=PAUSE_S,
        stall_min_s=f"{STALL_MIN_S:g}",
        zookeeper=machine.ZOOKEEPER_VERSION,
    )


def _by_application(effects: Sequence[Effect]) -> list[list[Effect]]:
    return [[one for one in effects if one.application == name] for name in SESSION_TIMEOUTS_S]


def _effects(results: Results) -> str:
    rows = [
        [EVENTS[name].title, system, *map(_describe, _by_application(events[name]))]
        for name in results["RaftKeeper"]
        for system, events in results.items()
    ]
    return table(["Event", "System", *SESSION_TIMEOUTS_S], rows)


def _describe(effects: Sequence[Effect]) -> str:
    return (
        f"{max(one.longest_s for one in effects):.1f} s, {sum(one.failed for one in effects)} failed, "
        f"{sum(one.sessions_lost for one in effects)} lost"
    )


def _year(events: Mapping[str, Sequence[Effect]]) -> list[YearRow]:
    rows: list[YearRow] = []
    for name, effects in events.items():
        if times := EVENTS[name].per_year:
            costs_s = [times * max(one.total_s for one in own) for own in _by_application(effects)]
            rows.append((EVENTS[name].title, times, costs_s))
    zones_s = [
        ZONE_LOSSES_PER_YEAR * timeout_s * (1 if name == "ClickHouse" else READ_TIMEOUT_FRACTION)
        for name, timeout_s in SESSION_TIMEOUTS_S.items()
    ]
    return [*rows, ("Zone loss (calculated)", ZONE_LOSSES_PER_YEAR, zones_s)]


def _totals_s(year: Sequence[YearRow]) -> list[float]:
    return [sum(column) for column in zip(*(costs_s for _, _, costs_s in year), strict=True)]


def _example_year(results: Results) -> str:
    year = _year(results["RaftKeeper"])
    ours_s, theirs_s = _totals_s(year), _totals_s(_year(results["ZooKeeper"]))
    rows = [
        *(
            [title, str(times), *(f"{cost:.0f} s" for cost in costs)]
            for title, times, costs in year
        ),
        ["**Total**", "", *(f"**{total:.0f} s**" for total in ours_s)],
        ["Share of the budget", "", *(f"{total / BUDGET_S:.0%}" for total in ours_s)],
        ["Within five nines", "", *("yes" if total <= BUDGET_S else "**no**" for total in ours_s)],
        ["Total on ZooKeeper", "", *(f"{total:.0f} s" for total in theirs_s)],
    ]
    return table(["Event", "Count", *SESSION_TIMEOUTS_S], rows)

"""Collects the set of reports that `raftkeeper top` displays."""

from collections.abc import Callable, Mapping
from dataclasses import dataclass

from raftkeeper.client.admin import AdminError
from raftkeeper.diagnostics.reports import ActivityReport, Overview, TimelineReport
from raftkeeper.diagnostics.service import Diagnostics
from raftkeeper.protocol.admin_models.member import Sample

SAMPLE_AGE_MS_MAX = 15_000
"""Maximum age of the load samples that the dashboard requests. This avoids fetching a member's whole time series."""


@dataclass(frozen=True, kw_only=True)
class Dashboard:
    """The state of the ensemble at one time. A report that no member could provide is None."""

    overview: Overview
    load: Mapping[int, Sample]
    """The latest load sample of each member that responded, by member ID."""
    activity: ActivityReport | None
    events: TimelineReport | None
    errors: tuple[str, ...]
    """The reasons for missing reports."""


def collect_dashboard(diagnostics: Diagnostics, limit: int) -> Dashboard:
    """Collect the dashboard's reports, with up to `limit` rows in each list.

    A failed query is recorded in `errors` instead of raising AdminError.
    """
    overview = diagnostics.overview()
    errors: list[str] = []

    def attempt[T](query: Callable[[], T]) -> T | None:
        if overview.summary is None:
            return None
        try:
            return query()
        except AdminError as error:
            errors.append(str(error))
            return None

    # Members timestamp their own samples, and the local clock may be skewed. Compute the cutoff time from a
    # member's clock.
    since_ms = overview.summary.now_ms - SAMPLE_AGE_MS_MAX if overview.summary else 0
    series = diagnostics.series(since_ms=since_ms)
    failed = {failure.member_id for failure in series.failures}
    members = [one for one in series.members if one.member_id not in failed]
    return Dashboard(
        overview=overview,
        load={one.member_id: one.samples[-1] for one in members if one.samples},
        activity=attempt(lambda: diagnostics.activity(limit=limit)),
        events=attempt(lambda: diagnostics.events(limit=limit)),
        errors=tuple(dict.fromkeys(errors)),
    )

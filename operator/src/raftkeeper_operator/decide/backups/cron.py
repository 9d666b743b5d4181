"""Five-field cron schedules, evaluated in UTC. Timestamps are Unix milliseconds."""

from dataclasses import dataclass
from datetime import UTC, datetime

from cronsim import CronSim, CronSimError

SHORTHANDS = {
    "@hourly": "0 * * * *",
    "@daily": "0 0 * * *",
    "@weekly": "0 0 * * 0",
    "@monthly": "0 0 1 * *",
}


class InvalidSchedule(ValueError):
    """The cron expression is malformed, or matches no date."""


@dataclass(frozen=True, slots=True)
class Schedule:
    """A cron expression that `parse_schedule` has validated."""

    expression: str

    def next_after(self, after_ms: int) -> int:
        """Return the first scheduled time after `after_ms`, or 0 if there is none."""
        return self._first(after_ms // 1000, reverse=False)

    def latest(self, after_ms: int, until_ms: int) -> int:
        """Return the last scheduled time in (`after_ms`, `until_ms`], or 0 if there is none."""
        # CronSim excludes its starting point from the results. Search backward from one second after `until_ms`, so
        # that `until_ms` itself can match.
        found = self._first(until_ms // 1000 + 1, reverse=True)
        return found if found > after_ms else 0

    def times_per_day(self) -> int:
        """Return the number of scheduled times on a day that has any."""
        fields = CronSim(self.expression, datetime.fromtimestamp(0, UTC))
        return len(fields.hours) * len(fields.minutes)

    def _first(self, start_s: int, *, reverse: bool) -> int:
        times = CronSim(self.expression, datetime.fromtimestamp(start_s, UTC), reverse=reverse)
        found = next(times, None)
        return int(found.timestamp()) * 1000 if found else 0


def parse_schedule(expression: str) -> Schedule:
    """Parse a cron expression or one of `SHORTHANDS`.

    Raises:
        InvalidSchedule: The expression is malformed, or matches no date.
    """
    schedule = Schedule(SHORTHANDS.get(expression, expression))
    # Check the field count here, because CronSim would also accept a sixth field for seconds.
    if (fields := len(schedule.expression.split())) != 5:
        raise InvalidSchedule(f"cron expression {expression!r} has {fields} fields, expected 5")
    try:
        first = schedule.next_after(0)
    except CronSimError as error:
        raise InvalidSchedule(
            f"invalid cron expression {expression!r}: {str(error).lower()}"
        ) from error
    if not first:
        raise InvalidSchedule(f"cron expression {expression!r} matches no date")
    return schedule

"""The columns of the diagnosis table, and the comparison of each with what the tools report."""

from collections.abc import Collection, Mapping, Sequence
from collections.abc import Set as AbstractSet
from dataclasses import dataclass, field
from re import search
from typing import Any

from harness.faults.ensemble.faults import Fault
from raftkeeper.client.health import Health
from raftkeeper.protocol.problems import Problem

STALL_EVENT = "storage.stalled"
OUTAGE_ALERT = "WritesStopped"
STALL_ALERT = "storage-stall"
SLOW_FSYNC_EVENT = "log.fsync_slow"


@dataclass(frozen=True, slots=True)
class Headline:
    """The expected first line of `raftkeeper status` and `raftkeeper top`."""

    health: Health
    page: str = ""
    """The runbook page, or '' if the ensemble is healthy."""
    says: str = ""
    """A regular expression that occurs in the message."""
    names_victim: bool = True
    """Whether the message is about a member that the situation affects, and not about the whole ensemble."""

    def matches(self, health: str, problems: Sequence[Problem], victims: Collection[int]) -> bool:
        """Return whether a tool's verdict and problems are as expected, given the IDs of the affected members."""
        if health != self.health or not problems:
            return health == self.health
        first = problems[0]
        if first.member_id not in (victims if self.names_victim else [None]):
            return False
        is_named = not self.names_victim or search(rf"members? {first.member_id}\b", first.message)
        return first.runbook == self.page and bool(is_named and search(self.says, first.message))


@dataclass(frozen=True, slots=True)
class Row:
    """What an operator should see in one situation. Afterward, the ensemble must always be healthy again."""

    headlines: tuple[Headline, ...]
    """The acceptable headlines while the situation lasts, or none if it is too brief to look at."""
    event: str = ""
    """An event that `raftkeeper events` must show afterward, optionally with a colon and a part of its message."""
    alerts: AbstractSet[str] = frozenset()
    """The alerts that fire if the situation persists, or as it happened if `is_transient` or it is brief.

    A name lacks the prefix `RaftKeeper`, and that of a problem is its runbook page. No other alert may fire.
    """
    may_fire: AbstractSet[str] = frozenset()
    """The alerts that depend on the variant of the fault that the seed selects, or on the machine."""
    is_transient: bool = False
    """Whether the situation ends by itself."""
    is_ordinary: bool = False
    """Whether the ensemble must be healthy throughout, and log no warning."""

    @property
    def stops_writes(self) -> bool:
        """Whether `OUTAGE_ALERT` is expected. It must then fire within a minute, however the scrapes fall."""
        return OUTAGE_ALERT in self.alerts

    @property
    def needs_alert(self) -> bool:
        """Whether `status` reports a lasting problem, so that some alert must fire in every variant."""
        verdicts = {headline.health for headline in self.headlines}
        return bool(verdicts) and Health.HEALTHY not in verdicts and not self.is_transient


@dataclass(frozen=True, slots=True)
class Situation:
    """A fault or a workload, and the ensemble that it needs."""

    fault: Fault
    settings: Mapping[str, object] = field(default_factory=dict)
    """The nodes' flags that differ from the defaults."""
    has_tls: bool = False
    has_peer_tls: bool = False
    """Whether the members use the files of `has_tls` among themselves too."""
    has_short_log_tail: bool = False
    has_large_writes: bool = False
    """Whether the workload fills the log's segments quickly."""


def check_events(row: Row, entries: Sequence[Mapping[str, Any]]) -> list[str]:
    """Return what is wrong with the entries of `raftkeeper events --json` since a situation began."""
    name, _, text = row.event.partition(": ")
    names = sorted({entry["name"] for entry in entries})
    failures = []
    if name and not any(one["name"] == name and text in one["message"] for one in entries):
        failures.append(f"events lacks {row.event}; it has {', '.join(names) or 'nothing'}")
    # On an overloaded machine, a disk may really stall.
    is_disk_at_fault = STALL_ALERT in row.alerts | row.may_fire
    if not is_disk_at_fault and SLOW_FSYNC_EVENT not in names:
        failures += [
            f"events blames a healthy disk: {entry['message']}"
            for entry in entries
            if entry["name"] == STALL_EVENT
        ][:1]
    return failures

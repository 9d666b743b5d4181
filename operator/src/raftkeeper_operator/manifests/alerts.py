"""The alerting rules on the members' metrics, for the operator and for examples/prometheus/alerts.yml.

A member decides what is a problem, and RaftKeeperProblem passes each one on. Add a rule only for what no member can
say: that it is down or keeps restarting, something about all members together, or a rate over time.

See docs/design/tools.md#alerts-and-events.
"""

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Any, Final

EVALUATION_INTERVAL: Final = "15s"
"""How often the rules are evaluated. Prometheus's default of a minute would delay RaftKeeperWritesStopped."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Scope:
    """The ensemble that a group of rules is about."""

    name: str
    """What the summaries call the ensemble."""
    matchers: str
    """The label matchers that select the members' time series, without braces."""
    member_label: str
    """The label that tells the members apart."""
    labels: Mapping[str, str] = field(default_factory=dict)
    """The labels of every alert. Aggregations drop those of the series, and Alertmanager needs them for routing."""
    hibernated: str = ""
    """A series that is 1 while the members are stopped on purpose, or '' if there is none."""
    is_site: bool = False
    """Whether the series cover only one site of the ensemble."""
    runbook_base: str = ""
    """The URL under which the repository's docs directory is published, if any."""


@dataclass(frozen=True, slots=True)
class Alert:
    """An alerting rule template."""

    name: str
    expression: str
    """PromQL with the placeholders of `_placeholders`. {SERIES} selects the members' time series."""
    duration: str
    severity: str
    summary: str
    page: str
    """Name of the runbook page, without its extension."""


def _problem_alert(severity: str, duration: str) -> Alert:
    series = f'raftkeeper_problem{{{{MATCHERS}},severity="{severity}"}}'
    return Alert(
        "RaftKeeperProblem",
        # The window bridges short breaks: at the memory limit, each delete clears the alarm, and the next create
        # raises it again. It can be empty if scrapes are rare, so the latest sample counts too.
        f"max_over_time({series}[1m]) == 1 or {series} == 1",
        duration,
        severity,
        "{MEMBER} of {CLUSTER} reports the problem {{ $labels.runbook }}"
        "{{ with $labels.member }} for member {{ . }}{{ end }}",
        "{{ $labels.runbook }}",
    )


ALERTS: Final = (
    # Both durations exceed the window, so that one sample fires nothing.
    _problem_alert("critical", "90s"),
    _problem_alert("warning", "5m"),
    Alert(
        "RaftKeeperMemberDown",
        "up{SERIES} == 0",
        "5m",
        "warning",
        "{MEMBER} of {CLUSTER} does not respond",
        "member-down",
    ),
    Alert(
        "RaftKeeperMemberRestarting",
        # A change of configuration can take three rolling restarts.
        "changes(process_start_time_seconds{SERIES}[30m]) > 3",
        "0m",
        "warning",
        "{MEMBER} of {CLUSTER} restarted {{ $value }} times within 30 minutes",
        "member-down",
    ),
    Alert(
        "RaftKeeperNoLeader",
        "(max(raftkeeper_raft_has_leader{SERIES}) == 0 or absent(raftkeeper_raft_has_leader{SERIES}))"
        "{UNLESS_HIBERNATED}",
        "1m",
        "critical",
        "{CLUSTER} has no leader and cannot serve writes",
        "quorum-lost",
    ),
    Alert(
        "RaftKeeperWritesStopped",
        # A member reports an outage for two minutes, so no scrape misses it. Writes have stopped for as long as the
        # outages of all members overlap.
        "min(raftkeeper_write_outage_end_timestamp_seconds{SERIES})"
        " - max(raftkeeper_write_outage_start_timestamp_seconds{SERIES} > 0) >= 15"
        "{OR_ALL_MEMBERS_DOWN}",
        "0m",
        "critical",
        "no member of {CLUSTER} can complete writes, or none could for a while in the last two minutes",
        "writes-stopped",
    ),
    Alert(
        "RaftKeeperWritesStalling",
        # The median ignores a member that is cut off or has restarted. `increase` extrapolates, so 2.5 means three.
        "quantile(0.5, increase(raftkeeper_write_stalls_total{SERIES}[15m])) > 2.5",
        "0m",
        "warning",
        "the writes of {CLUSTER} have stalled at least three times within 15 minutes",
        "writes-stopped",
    ),
    Alert(
        "RaftKeeperStorageStalling",
        "increase(raftkeeper_log_stalls_total{SERIES}[15m]) > 2.5",
        "30s",
        "warning",
        "the log of {MEMBER} in {CLUSTER} has stalled at least three times within 15 minutes",
        "storage-stall",
    ),
    Alert(
        "RaftKeeperSlowFsync",
        "histogram_quantile(0.99, rate(raftkeeper_log_fsync_seconds_bucket{SERIES}[5m])) > 0.2",
        "10m",
        "warning",
        "p99 fsync latency exceeds 200 ms on {MEMBER} of {CLUSTER}: check its disk and its CPU limit",
        "storage-stall",
    ),
    Alert(
        "RaftKeeperLeaderChanges",
        "changes(max(raftkeeper_raft_term{SERIES})[15m:30s]) > 3",
        "0m",
        "warning",
        "the leader of {CLUSTER} changed {{ $value }} times within 15 minutes",
        "no-leader",
    ),
)


def build_rule_group(name: str, scope: Scope) -> dict[str, Any]:
    """Return all alerts for one ensemble, as a Prometheus rule group."""
    rules = [_build_rule(alert, scope) for alert in ALERTS]
    return {"name": name, "interval": EVALUATION_INTERVAL, "rules": rules}


def _build_rule(alert: Alert, scope: Scope) -> dict[str, Any]:
    def fill(template: str) -> str:
        for placeholder, text in _placeholders(scope).items():
            template = template.replace(placeholder, text)
        return template

    page = f"docs/runbook/{alert.page}.md"
    base = scope.runbook_base.rstrip("/")
    link = {"runbook_url": f"{base}/{page}"} if base else {"runbook": page}
    return {
        "alert": alert.name,
        "expr": fill(alert.expression),
        "for": alert.duration,
        "labels": {"severity": alert.severity, **scope.labels},
        "annotations": {"summary": fill(alert.summary), **link},
    }


def _placeholders(scope: Scope) -> dict[str, str]:
    series = f"{{{scope.matchers}}}"
    # A member that is down or starting reports no outage. This leaves out a cluster that is new or waking.
    outage = f"raftkeeper_write_outage_end_timestamp_seconds{series}"
    all_down = f" or absent({outage}) and on () count(last_over_time({outage}[10m]))"
    unless_hibernated = ""
    if scope.hibernated:
        all_down += f" unless on () max(max_over_time({scope.hibernated}[10m])) == 1"
        unless_hibernated = f" unless on () max({scope.hibernated}) == 1"
    return {
        "{SERIES}": series,
        "{MATCHERS}": scope.matchers,
        "{CLUSTER}": scope.name,
        "{MEMBER}": f"{{{{ $labels.{scope.member_label} }}}}",
        "{UNLESS_HIBERNATED}": unless_hibernated,
        # A site may have one member, and the other sites keep committing while it restarts.
        "{OR_ALL_MEMBERS_DOWN}": "" if scope.is_site else all_down,
    }

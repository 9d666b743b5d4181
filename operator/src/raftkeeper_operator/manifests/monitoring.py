"""Builders for the Prometheus Operator's ServiceMonitor and PrometheusRule."""

from dataclasses import dataclass
from typing import Final

from raftkeeper_operator.api import labels
from raftkeeper_operator.api.names import OBSERVERS
from raftkeeper_operator.api.scalars import format_duration
from raftkeeper_operator.manifests.cluster_context import ClusterContext, Object

API_VERSION: Final = "monitoring.coreos.com/v1"
CLUSTER_LABEL: Final = "raftkeeper_cluster"
"""Prometheus label that is added to all of a cluster's time series, so that dashboards and alerts can select them."""
EVALUATION_INTERVAL: Final = "15s"
"""How often the rules are evaluated. Prometheus's default of a minute would delay RaftKeeperWritesStopped."""


@dataclass(frozen=True, slots=True)
class Alert:
    """An alerting rule template."""

    name: str
    expression: str
    """PromQL with placeholders for label selectors.

    {SERIES} selects the members' time series, and {CLAIMS} selects the members' volume claims.
    {CLUSTER_OF_OPERATOR} selects the time series that the operator exports for this cluster.
    """
    duration: str
    severity: str
    summary: str
    page: str
    """Name of the runbook page, without its extension."""


_OR_ALL_MEMBERS_DOWN: Final = (
    " or absent(raftkeeper_write_outage_end_timestamp_seconds{SERIES})"
    " and on () count(last_over_time(raftkeeper_write_outage_end_timestamp_seconds{SERIES}[10m]))"
    " unless on () max(max_over_time(raftkeeper_operator_cluster_hibernated{CLUSTER_OF_OPERATOR}[10m])) == 1"
)
"""A member that is down or starting reports no outage. This leaves out a cluster that is new, waking or hibernated."""

ALERTS: Final = (
    Alert(
        "RaftKeeperNoLeader",
        # Suppress this alert while the cluster is hibernated. The hibernation metric comes from the operator, so
        # this works only if Prometheus scrapes the operator too.
        "(max(raftkeeper_raft_has_leader{SERIES}) == 0 or absent(raftkeeper_raft_has_leader{SERIES}))"
        " unless on () max(raftkeeper_operator_cluster_hibernated{CLUSTER_OF_OPERATOR}) == 1",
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
        + _OR_ALL_MEMBERS_DOWN,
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
        "RaftKeeperStorageStalled",
        "raftkeeper_log_stalled{SERIES} == 1"
        " or increase(raftkeeper_log_stalls_total{SERIES}[15m]) > 2.5",
        "30s",
        "warning",
        "the log of {{ $labels.pod }} in {CLUSTER} is stalled, or stalls repeatedly",
        "storage-stall",
    ),
    Alert(
        "RaftKeeperMemberDown",
        "up{SERIES} == 0 or raftkeeper_serving{SERIES} == 0"
        ' unless ignoring (state) raftkeeper_member_state{state="held"} == 1',
        "5m",
        "warning",
        "member {{ $labels.pod }} of {CLUSTER} is not serving clients",
        "member-down",
    ),
    Alert(
        "RaftKeeperMemberLagging",
        "max by (member) (raftkeeper_raft_member_lag_entries{SERIES}) > 10000",
        "5m",
        "warning",
        "member {{ $labels.member }} of {CLUSTER} is {{ $value }} entries behind",
        "member-lagging",
    ),
    Alert(
        "RaftKeeperWritesRejected",
        "max by (pod) (raftkeeper_writes_rejected{SERIES}) == 1",
        "1m",
        "critical",
        "the volume of {{ $labels.pod }} in {CLUSTER} is full: writes are rejected",
        "writes-rejected",
    ),
    Alert(
        "RaftKeeperVolumeNearlyFull",
        "kubelet_volume_stats_available_bytes{CLAIMS}"
        " / kubelet_volume_stats_capacity_bytes{CLAIMS} < 0.15",
        "10m",
        "warning",
        "volume {{ $labels.persistentvolumeclaim }} of {CLUSTER} is more than 85% full",
        "volume-nearly-full",
    ),
    Alert(
        "RaftKeeperVolumeTooSmall",
        "max(raftkeeper_volume_too_small{SERIES}) > 0",
        "1m",
        "warning",
        "the data of {CLUSTER} is about to outgrow a member's volume",
        "volume-nearly-full",
    ),
    Alert(
        "RaftKeeperMemoryNearlyFull",
        "max(raftkeeper_state_bytes{SERIES} / (raftkeeper_state_limit_bytes{SERIES} > 0)) > 0.8"
        " or max(raftkeeper_memory_used_bytes{SERIES} / raftkeeper_memory_limit_bytes{SERIES}) > 0.8",
        "1m",
        "warning",
        "{CLUSTER} uses over 80% of its memory budget: raise resources.limits.memory, or delete znodes",
        "memory-nearly-full",
    ),
    Alert(
        "RaftKeeperMemoryAlarm",
        # Use a time window to prevent flapping: at the memory limit, each delete clears the alarm and the
        # next create raises it again.
        "max(max_over_time(raftkeeper_memory_alarm{SERIES}[2m])) == 1",
        "0m",
        "critical",
        "{CLUSTER} rejects writes that add data: raise resources.limits.memory, or delete znodes",
        "memory-alarm",
    ),
    Alert(
        "RaftKeeperSequenceCounterNearLimit",
        "max(raftkeeper_sequence_usage_ratio{SERIES}) >= 0.75",
        "5m",
        "warning",
        "a sequence counter in {CLUSTER} has used over 75% of its range",
        "sequence-counter-near-limit",
    ),
    Alert(
        "RaftKeeperSlowFsync",
        "histogram_quantile(0.99, sum by (le, pod)"
        " (rate(raftkeeper_log_fsync_seconds_bucket{SERIES}[5m]))) > 0.2",
        "10m",
        "warning",
        "p99 fsync latency exceeds 200 ms on {{ $labels.pod }} of {CLUSTER}",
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
    Alert(
        "RaftKeeperGrantStuck",
        "max(raftkeeper_disruption_grant_age_seconds{SERIES}) > 900",
        "1m",
        "warning",
        "the disruption grant of {CLUSTER} has been held for over 15 minutes",
        "grant-held",
    ),
    Alert(
        "RaftKeeperReloadFailed",
        "raftkeeper_reload_failed{SERIES} == 1",
        "5m",
        "warning",
        "{{ $labels.pod }} of {CLUSTER} cannot reload {{ $labels.setting }}",
        "reload-failed",
    ),
    Alert(
        "RaftKeeperCertificateExpiring",
        # A short-lived certificate is always within a week of its expiry, so also require that it is in the last
        # fifth of its lifetime. Of the CAs, only the last to expire matters: a rotation leaves the old one in the file.
        "(raftkeeper_certificate_expiry_timestamp_seconds{SERIES} - time() < 7 * 86400)"
        " < (raftkeeper_certificate_expiry_timestamp_seconds{SERIES}"
        " - raftkeeper_certificate_start_timestamp_seconds{SERIES}) / 5"
        " or max by (pod, setting) (raftkeeper_ca_expiry_timestamp_seconds{SERIES})"
        " - time() < 7 * 86400",
        "10m",
        "warning",
        "a certificate in {{ $labels.setting }} on {{ $labels.pod }} of {CLUSTER} is about to expire",
        "renewal-due",
    ),
)


def build_service_monitor(cluster: ClusterContext) -> Object:
    """Build a ServiceMonitor that scrapes all members, ready or not, through the headless Service."""
    return {
        "apiVersion": API_VERSION,
        "kind": "ServiceMonitor",
        "metadata": cluster.metadata(
            cluster.names.monitor, more_labels=dict(cluster.spec.monitoring.labels)
        ),
        "spec": {
            "selector": {
                "matchLabels": {labels.CLUSTER: cluster.name, labels.COMPONENT: "members"}
            },
            "namespaceSelector": {"matchNames": [cluster.namespace]},
            "endpoints": [
                {
                    "port": "http",
                    "path": "/metrics",
                    "interval": format_duration(cluster.spec.monitoring.interval_ms),
                    "relabelings": [
                        {
                            "action": "replace",
                            "targetLabel": CLUSTER_LABEL,
                            "replacement": cluster.name,
                        }
                    ],
                }
            ],
        },
    }


def build_prometheus_rule(cluster: ClusterContext) -> Object:
    """Build the PrometheusRule with a cluster's alerts."""
    return {
        "apiVersion": API_VERSION,
        "kind": "PrometheusRule",
        "metadata": cluster.metadata(
            cluster.names.monitor, more_labels=dict(cluster.spec.monitoring.labels)
        ),
        "spec": {
            "groups": [
                {
                    "name": f"raftkeeper.{cluster.namespace}.{cluster.name}",
                    "interval": EVALUATION_INTERVAL,
                    "rules": [_alerting_rule(cluster, alert) for alert in ALERTS],
                }
            ]
        },
    }


def _alerting_rule(cluster: ClusterContext, alert: Alert) -> Object:
    series = f'{{namespace="{cluster.namespace}",{CLUSTER_LABEL}="{cluster.name}"}}'
    # Select volume claims by full StatefulSet name, because a prefix could also match the claims of another cluster
    # with a similar name.
    zones = (None, OBSERVERS, *cluster.spec.placement.zones)
    stateful_sets = {cluster.names.stateful_set(zone) for zone in zones}
    claims = (
        f'{{namespace="{cluster.namespace}",'
        f'persistentvolumeclaim=~"(data|log)-({"|".join(sorted(stateful_sets))})-[0-9]+"}}'
    )
    operator_series = f'{{namespace="{cluster.namespace}",cluster="{cluster.name}"}}'
    expression = alert.expression
    if cluster.spec.multi_site is not None:
        # A site may have one member, and the other sites keep committing while it restarts.
        expression = expression.removesuffix(_OR_ALL_MEMBERS_DOWN)
    expression = expression.replace("{CLUSTER_OF_OPERATOR}", operator_series)
    qualified_name = f"{cluster.namespace}/{cluster.name}"
    return {
        "alert": alert.name,
        "expr": expression.replace("{SERIES}", series).replace("{CLAIMS}", claims),
        "for": alert.duration,
        # Aggregations drop the series' labels, and Alertmanager needs these to route and tell clusters apart.
        "labels": {
            "severity": alert.severity,
            "namespace": cluster.namespace,
            CLUSTER_LABEL: cluster.name,
        },
        "annotations": {
            "summary": alert.summary.replace("{CLUSTER}", qualified_name),
            **_runbook_annotation(cluster, f"docs/runbook/{alert.page}.md"),
        },
    }


def _runbook_annotation(cluster: ClusterContext, page: str) -> dict[str, str]:
    """Return the runbook URL if a base URL is configured, otherwise the page's repository path."""
    base = cluster.operator.runbook_base.rstrip("/")
    return {"runbook_url": f"{base}/{page}"} if base else {"runbook": page}

"""Definitions of the operator's Prometheus metrics."""

from collections.abc import Iterator, Mapping
from functools import partial

from prometheus_client import CollectorRegistry, Counter, Gauge, Histogram, generate_latest
from prometheus_client.core import CounterMetricFamily
from prometheus_client.registry import Collector

from raftkeeper_operator.background_writer import dropped_line_count

PREFIX = "raftkeeper_operator"
RECONCILE_BUCKETS_S = (0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 5.0, 10.0, 30.0, 60.0)


class Metrics:
    """The operator's metrics and their registry."""

    def __init__(self, version: str) -> None:
        self.registry = CollectorRegistry()
        gauge = partial(Gauge, namespace=PREFIX, registry=self.registry)
        counter = partial(Counter, namespace=PREFIX, registry=self.registry)
        histogram = partial(Histogram, namespace=PREFIX, registry=self.registry)
        cluster = ["namespace", "cluster"]
        info = gauge("info", "Operator version information.", ["version"])
        info.labels(version).set(1)
        self.leader = gauge("leader", "Whether this replica holds the leader election Lease.")
        self.clusters = gauge("clusters", "Number of clusters that this operator manages.")
        self.reconciles = counter("reconcile_total", "Number of reconciles, by result.", ["result"])
        self.reconcile_seconds = histogram(
            "reconcile_duration_seconds", "Duration of reconciles.", buckets=RECONCILE_BUCKETS_S
        )
        self.actions = counter(
            "actions_total",
            "Number of executed actions, by action and result.",
            ["action", "result"],
        )
        self.blocked_seconds = gauge(
            "plan_blocked_seconds",
            "Time for which a cluster's plan has been blocked. Absent if it is not blocked.",
            [*cluster, "reason"],
        )
        self.ready = gauge("cluster_ready", "Whether the cluster has quorum.", cluster)
        self.hibernated = gauge(
            "cluster_hibernated", "Whether spec.hibernate is in effect.", cluster
        )
        self.voters = gauge("cluster_voters", "Number of voters in the membership.", cluster)
        self.desired_voters = gauge(
            "cluster_voters_desired", "Desired number of voters (spec.replicas).", cluster
        )
        self._condition = gauge(
            "cluster_condition",
            "Always 1, with one series for each condition in a cluster's status.",
            [*cluster, "condition", "status", "reason"],
        )
        self._exported_conditions: dict[tuple[str, str], set[tuple[str, str, str]]] = {}
        self._backup_deadline = gauge(
            "backup_schedule_deadline_timestamp_seconds",
            "Time by which a schedule's next backup should have succeeded. Absent while it is suspended.",
            [*cluster, "schedule"],
        )
        self._exported_schedules: set[tuple[str, str, str]] = set()
        self.wakeups = counter(
            "wakeups_total", "Number of reconcile triggers, by source.", ["source"]
        )
        self.watch_restarts = counter(
            "watch_restarts_total",
            "Number of Kubernetes watches restarted after an error.",
            ["resource"],
        )
        self.requests = counter(
            "api_requests_total",
            "Number of requests to the API server, by method and result.",
            ["method", "result"],
        )
        self.request_seconds = histogram(
            "api_request_duration_seconds", "Duration of requests to the API server.", ["method"]
        )
        self.registry.register(_DroppedLines())

    def request_done(self, method: str, result: str, seconds: float) -> None:
        """Record a completed request to the API server."""
        self.requests.labels(method, result).inc()
        self.request_seconds.labels(method).observe(seconds)

    def set_conditions(
        self, namespace: str, name: str, conditions: set[tuple[str, str, str]]
    ) -> None:
        """Replace a cluster's conditions, each given as `(type, status, reason)`.

        Another thread serves the scrapes. A series that stays is never removed and added again, because
        a scrape in between would restart the timer of its alert.
        """
        for condition in conditions:
            self._condition.labels(namespace, name, *condition).set(1)
        for condition in self._exported_conditions.pop((namespace, name), set()) - conditions:
            self._condition.remove(namespace, name, *condition)
        if conditions:
            self._exported_conditions[namespace, name] = conditions

    def set_backup_deadlines(self, deadlines_s: Mapping[tuple[str, str, str], float]) -> None:
        """Replace the deadlines of all schedules, keyed by `(namespace, cluster, schedule)`."""
        for key, deadline_s in deadlines_s.items():
            self._backup_deadline.labels(*key).set(deadline_s)
        for key in self._exported_schedules - deadlines_s.keys():
            self._backup_deadline.remove(*key)
        self._exported_schedules = set(deadlines_s)

    def forget(self, namespace: str, name: str) -> None:
        """Remove all time series of a cluster."""
        self.set_conditions(namespace, name, set())
        self.forget_observed(namespace, name)

    def forget_observed(self, namespace: str, name: str) -> None:
        """Remove a cluster's time series, except for its conditions."""
        for gauge in (self.ready, self.hibernated, self.voters, self.desired_voters):
            gauge.remove_by_labels({"namespace": namespace, "cluster": name})
        self.blocked_seconds.remove_by_labels({"namespace": namespace, "cluster": name})

    def page(self) -> bytes:
        """Render all metrics in the Prometheus text format."""
        return generate_latest(self.registry)


class _DroppedLines(Collector):
    """Exports the count that the log's writer keeps."""

    def collect(self) -> Iterator[CounterMetricFamily]:
        yield CounterMetricFamily(
            f"{PREFIX}_log_lines_dropped_total",
            "Number of log lines that standard error did not accept.",
            value=dropped_line_count(),
        )

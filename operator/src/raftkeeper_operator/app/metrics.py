"""The operator's own metrics. The parts of the operator count; this module only defines what there is."""

from prometheus_client import CollectorRegistry, Counter, Gauge, Histogram, generate_latest

STEP_BUCKETS_S = (0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 5.0, 10.0, 30.0, 60.0)


class Metrics:
    """All metrics in one registry. /metrics shows them."""

    def __init__(self, version: str) -> None:
        registry = CollectorRegistry()
        self.registry = registry
        cluster = ["namespace", "cluster"]
        prefix = "raftkeeper_operator_"
        info = Gauge(f"{prefix}info", "This operator.", ["version"], registry=registry)
        info.labels(version).set(1)
        self.leader = Gauge(
            f"{prefix}leader", "1 while this replica holds the Lease.", registry=registry
        )
        self.clusters = Gauge(
            f"{prefix}clusters", "Clusters that this operator runs.", registry=registry
        )
        self.reconciles = Counter(
            f"{prefix}reconcile_total",
            "Steps of clusters (observe, decide, act, report), by result.",
            ["result"],
            registry=registry,
        )
        self.reconcile_seconds = Histogram(
            f"{prefix}reconcile_duration_seconds",
            "Duration of a step.",
            buckets=STEP_BUCKETS_S,
            registry=registry,
        )
        self.actions = Counter(
            f"{prefix}actions_total",
            "Actions, by kind and result.",
            ["action", "result"],
            registry=registry,
        )
        self.blocked_seconds = Gauge(
            f"{prefix}plan_blocked_seconds",
            "For how long the next action has been waiting for something; absent when it does not wait.",
            [*cluster, "reason"],
            registry=registry,
        )
        self.ready = Gauge(
            f"{prefix}cluster_ready", "1 while a quorum serves.", cluster, registry=registry
        )
        self.hibernated = Gauge(
            f"{prefix}cluster_hibernated",
            "1 while spec.hibernate is set, so no member serves clients.",
            cluster,
            registry=registry,
        )
        self.voters = Gauge(
            f"{prefix}cluster_voters", "Committed voters.", cluster, registry=registry
        )
        self.desired_voters = Gauge(
            f"{prefix}cluster_voters_desired", "spec.replicas.", cluster, registry=registry
        )
        self._count_requests(registry, prefix)

    def _count_requests(self, registry: CollectorRegistry, prefix: str) -> None:
        self.wakeups = Counter(
            f"{prefix}wakeups_total",
            "Events that started a step early, by source.",
            ["source"],
            registry=registry,
        )
        self.watch_restarts = Counter(
            f"{prefix}watch_restarts_total",
            "Watches that ended with an error and were started again.",
            ["resource"],
            registry=registry,
        )
        self.requests = Counter(
            f"{prefix}api_requests_total",
            "Requests to the API server, by verb and result.",
            ["method", "result"],
            registry=registry,
        )
        self.request_seconds = Histogram(
            f"{prefix}api_request_duration_seconds",
            "Duration of requests to the API server.",
            ["method"],
            registry=registry,
        )

    def request_done(self, method: str, result: str, seconds: float) -> None:
        """One request to the API server."""
        self.requests.labels(method, result).inc()
        self.request_seconds.labels(method).observe(seconds)

    def forget(self, namespace: str, name: str) -> None:
        """Removes the series of a cluster that is gone."""
        for gauge in (self.ready, self.hibernated, self.voters, self.desired_voters):
            gauge.remove_by_labels({"namespace": namespace, "cluster": name})
        self.blocked_seconds.remove_by_labels({"namespace": namespace, "cluster": name})

    def page(self) -> bytes:
        """The text format."""
        return generate_latest(self.registry)

"""A test of the shipped monitors and alerts with a real Prometheus."""

import time
from collections.abc import Iterator
from contextlib import ExitStack
from functools import partial

import pytest

from e2e.apps import prometheus
from e2e.apps.prometheus import Alert, Prometheus
from e2e.framework.api import Api, Object
from e2e.framework.backups import VOLUME, make_backup, make_claim, wait_for_backup
from e2e.framework.ensemble import Ensemble, name_of
from e2e.framework.images import NODE_IMAGE
from e2e.framework.namespaces import fresh_namespace
from e2e.framework.operator_release import NAMESPACE as OPERATOR_NAMESPACE
from e2e.framework.operator_release import REPLICAS as OPERATOR_REPLICAS
from e2e.framework.operator_release import Operator
from e2e.framework.provider import Provider
from harness.polling import wait_until

MONITORING = {"serviceMonitor": True, "prometheusRule": True}
# The slowest of these alerts must be pending for 5 minutes.
ALERT_TIMEOUT_S = 540
QUOTA = "no-new-pods"

wait = partial(wait_until, timeout_s=ALERT_TIMEOUT_S, interval_s=2, retry_on=(AssertionError,))


@pytest.fixture
def clusters(api: Api) -> Iterator[list[Ensemble]]:
    """Yield handles for three clusters of the same name, so that only the namespace tells their alerts apart."""
    namespaces = [f"e2e-alerts-{fault}" for fault in ("voter", "quorum", "backup")]
    with ExitStack() as stack:
        stack.enter_context(prometheus.monitoring_kinds(api))
        for namespace in namespaces:
            stack.enter_context(fresh_namespace(api, namespace))
        yield [Ensemble(api, namespace, "zoo", NODE_IMAGE) for namespace in namespaces]


def test_alerts_fire_and_clear_for_a_missing_voter_a_lost_quorum_and_a_failed_backup(
    operator: Operator, provider: Provider, api: Api, namespace: str, clusters: list[Ensemble]
) -> None:
    """The faults happen at the same time, because the rules are not shortened."""
    provider.load_image(prometheus.image())
    without_voter, without_quorum, without_backup = clusters
    replicas = {without_voter: 3, without_quorum: 3, without_backup: 1}
    expected = {
        alert_of(without_voter, "RaftKeeperVoterUnavailable"),
        alert_of(without_quorum, "RaftKeeperNoLeader"),
        alert_of(without_quorum, "RaftKeeperClusterNotReady"),
        alert_of(without_backup, "RaftKeeperBackupFailed"),
    }
    for cluster in clusters:
        cluster.apply(replicas=replicas[cluster], monitoring=MONITORING)
    objects = operator.render(metrics=MONITORING)
    for cluster in clusters:
        cluster.wait_settled(replicas[cluster])
        objects += monitoring_objects(cluster)
    server = Prometheus(api, namespace)

    def alerts(state: str) -> set[Alert]:
        """Return the alerts with the expected names, except those that name another test's namespace."""
        names = {alert.name for alert in expected}
        namespaces = {"", OPERATOR_NAMESPACE, *(cluster.namespace for cluster in clusters)}
        found = server.alerts(state)
        return {alert for alert in found if alert.name in names and alert.namespace in namespaces}

    def is_quiet() -> bool:
        # Alerts also clear when their metrics disappear, so require that every pod is being scraped.
        targets = server.series("up == 1")
        assert len(targets) == sum(replicas.values()) + OPERATOR_REPLICAS, targets
        for cluster in clusters:
            selector = f'{{namespace="{cluster.namespace}",cluster="{cluster.name}"}}'
            assert server.series(f"raftkeeper_operator_cluster_ready{selector} == 1"), selector
        active = alerts("pending|firing")
        assert not active, active
        return True

    def are_firing() -> bool:
        firing = alerts("firing")
        assert firing >= expected, f"not firing: {expected - firing}; firing: {firing}"
        return True

    with server.running(objects):
        wait(is_quiet, "Prometheus to scrape healthy clusters")

        remove_pods(without_voter, 1)
        remove_pods(without_quorum, 2)
        make_backup(without_backup, "without-claim", VOLUME, timeout="1m")
        wait(are_firing, "the alerts to fire")
        everything = server.alerts("firing")
        print("firing:", *sorted(everything), sep="\n")
        assert alerts("firing") == expected
        assert all(alert.namespace and alert.cluster for alert in everything), everything

        allow_pods(without_voter)
        allow_pods(without_quorum)
        make_claim(api, without_backup.namespace)
        make_backup(without_backup, "with-claim", VOLUME)
        assert wait_for_backup(without_backup, "with-claim")["phase"] == "Succeeded"
        wait(is_quiet, "the alerts to clear")


def alert_of(cluster: Ensemble, name: str) -> Alert:
    return Alert(name, cluster.namespace, cluster.name)


def monitoring_objects(cluster: Ensemble) -> list[Object]:
    """Return the ServiceMonitor and the PrometheusRule that the operator creates for a cluster."""
    return [
        cluster.wait(kind, partial(cluster.api.find, kind, cluster.namespace, cluster.name))
        for kind in ("servicemonitors", "prometheusrules")
    ]


def remove_pods(cluster: Ensemble, count: int) -> None:
    """Delete member pods, after creating a quota that rejects their replacements."""
    api = cluster.api
    quota = {"metadata": {"name": QUOTA}, "spec": {"hard": {"pods": "0"}}}
    api.create("resourcequotas", cluster.namespace, quota)
    cluster.wait(
        "the quota to be enforced",
        lambda: api.get("resourcequotas", cluster.namespace, QUOTA).get("status"),
    )
    for pod in cluster.pods()[:count]:
        api.delete("pods", cluster.namespace, name_of(pod))


def allow_pods(cluster: Ensemble) -> None:
    """Delete the quota of `remove_pods`."""
    cluster.api.delete("resourcequotas", cluster.namespace, QUOTA)
    # The StatefulSet controller has backed off for minutes by now. Any change to the object makes it try again.
    change = {"metadata": {"annotations": {"example.com/retry": str(time.time_ns())}}}
    cluster.api.patch("statefulsets", cluster.namespace, cluster.name, change)

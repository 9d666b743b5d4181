"""Tests that evaluate the chart's alerts with promtool, on the metrics that the reporter exports."""

import shutil
from collections.abc import Sequence
from dataclasses import replace

import pytest
import yaml
from tests.decide.states import healthy_cluster, leaderless, want
from tests.fake_api.server import FakeApi
from tests.packages.test_charts import OPERATOR_CHART
from tests.report.test_cluster_conditions import with_certificate
from tests.report.test_reporter import NAME, NAMESPACE, Harness

from harness import promtool
from raftkeeper_operator.api.conditions import Reason
from raftkeeper_operator.app.backup_reconciler import export_deadlines
from raftkeeper_operator.clients.kube import Kube

pytestmark = pytest.mark.skipif(not shutil.which("promtool"), reason="promtool is not on PATH")

TARGET = {"namespace": "raftkeeper-system", "pod": "operator-1", "instance": "10.0.0.1:8080"}
"""The labels that Prometheus adds. With `honorLabels`, those of a series take precedence."""
FIRING = 'count by (alertname, namespace, raftkeeper_cluster) (ALERTS{alertstate="firing"})'


class Prometheus:
    """The operator's metrics over time, with one sample a minute."""

    def __init__(self, harness: Harness) -> None:
        self.harness = harness
        self._scrapes: list[dict[str, float]] = []
        harness.metrics.leader.set(1)

    def scrape(self, minutes: int) -> None:
        """Record the current metrics for that many minutes."""
        samples = {}
        for family in self.harness.metrics.registry.collect():
            for sample in family.samples:
                samples[promtool.series_name(sample.name, TARGET | sample.labels)] = sample.value
        self._scrapes += [samples] * minutes

    def assert_firing(self, alerts: Sequence[str]) -> None:
        """Check that exactly these alerts fire at the last scrape, each with the cluster's labels."""
        rules = yaml.safe_load((OPERATOR_CHART / "files/alerts.yaml").read_text(encoding="utf-8"))
        cluster = {"namespace": NAMESPACE, "raftkeeper_cluster": NAME}
        expected = [{"alertname": alert, **cluster} for alert in alerts]
        groups = [{"name": "operator", "rules": rules}]
        assert not promtool.check_query(groups, self._scrapes, 60, FIRING, expected)


@pytest.fixture
def prometheus(api: FakeApi, kube: Kube) -> Prometheus:
    return Prometheus(Harness(api, kube))


async def test_voter_without_a_pod_fires_after_five_minutes_and_clears(
    prometheus: Prometheus,
) -> None:
    healthy = healthy_cluster()
    await prometheus.harness.report(replace(healthy, pods=healthy.pods[:-1]))
    prometheus.scrape(minutes=4)
    prometheus.assert_firing([])
    prometheus.scrape(minutes=2)
    prometheus.assert_firing(["RaftKeeperVoterUnavailable"])
    await prometheus.harness.report(healthy)
    prometheus.scrape(minutes=1)
    prometheus.assert_firing([])


async def test_voter_that_keeps_crashing_fires(prometheus: Prometheus) -> None:
    for reason in ("MemberDown", "MemberLagging") * 3:
        conditions = {("FullyReplicated", "False", reason)}
        prometheus.harness.metrics.set_conditions(NAMESPACE, NAME, conditions)
        prometheus.scrape(minutes=1)
    prometheus.assert_firing(["RaftKeeperVoterUnavailable"])


async def test_failed_backup_fires(prometheus: Prometheus) -> None:
    await prometheus.harness.report(healthy_cluster(), backups_error="the Job was rejected")
    prometheus.scrape(minutes=2)
    prometheus.assert_firing(["RaftKeeperBackupFailed"])


@pytest.mark.parametrize(
    ("spec", "status", "fires"),
    [
        ({}, {}, True),
        ({}, {"lastSuccessfulAt": "1970-01-01T01:00:30Z"}, False),
        ({"suspend": True}, {}, False),
    ],
)
async def test_schedule_without_a_recent_backup_fires_although_its_cluster_is_missing(
    api: FakeApi, kube: Kube, spec: dict, status: dict, fires: bool
) -> None:
    prometheus = Prometheus(Harness(api, kube))
    hourly = {
        "cluster": NAME,
        "schedule": "@hourly",
        "timeout": "10m",
        "destination": {"volume": {"claimName": "backups"}},
    }
    metadata = {"namespace": NAMESPACE, "name": "hourly"}
    api.put(
        {
            "kind": "RaftKeeperBackupSchedule",
            "metadata": metadata,
            "spec": hourly | spec,
            "status": status,
        }
    )
    key = ("raftkeeperbackupschedules", NAMESPACE, "hourly")
    # The clock of promtool starts at 0.
    api.objects.get(key)["metadata"]["creationTimestamp"] = "1970-01-01T00:00:30Z"
    await export_deadlines(kube, (), prometheus.harness.metrics)
    prometheus.scrape(minutes=80)
    prometheus.assert_firing([])
    prometheus.scrape(minutes=10)
    prometheus.assert_firing(["RaftKeeperBackupOverdue"] if fires else [])
    api.objects.delete(key, {})
    await export_deadlines(kube, (), prometheus.harness.metrics)
    prometheus.scrape(minutes=7)
    prometheus.assert_firing([])


async def test_expired_certificate_fires_unless_the_cluster_hibernates(
    prometheus: Prometheus,
) -> None:
    expired = with_certificate(not_after_ms=1)
    await prometheus.harness.report(expired)
    prometheus.scrape(minutes=6)
    prometheus.assert_firing(["RaftKeeperCertificatesInvalid"])
    await prometheus.harness.report(want(leaderless(expired), hibernate=True))
    prometheus.scrape(minutes=6)
    prometheus.assert_firing([])


async def test_invalid_spec_fires_until_the_cluster_is_deleted(prometheus: Prometheus) -> None:
    harness = prometheus.harness
    await harness.reporter.report_unobserved(harness.body(), Reason.SPEC_INVALID, "not a number")
    prometheus.scrape(minutes=6)
    prometheus.assert_firing(["RaftKeeperClusterStalled"])
    harness.metrics.forget(NAMESPACE, NAME)
    prometheus.scrape(minutes=1)
    prometheus.assert_firing([])


async def test_lost_quorum_fires(prometheus: Prometheus) -> None:
    await prometheus.harness.report(leaderless(healthy_cluster()))
    prometheus.scrape(minutes=6)
    prometheus.assert_firing(["RaftKeeperClusterNotReady"])

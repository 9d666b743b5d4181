"""What the reporter writes and counts for a spec that cannot be used, and for a hibernated cluster."""

from dataclasses import replace
from typing import Any

from tests.decide.states import leaderless, want, well
from tests.fake_api.objects import Object
from tests.fake_api.server import FakeApi
from tests.manifests.clusters import make_cluster

from raftkeeper_operator.api.conditions import ConditionType
from raftkeeper_operator.app.metrics import Metrics
from raftkeeper_operator.clients.kube import Kube
from raftkeeper_operator.decide.rules import decide
from raftkeeper_operator.manifests.pod_template import build_pod_template
from raftkeeper_operator.observe.objects import Objects
from raftkeeper_operator.observe.observed_state import ObservedState
from raftkeeper_operator.observe.observer import Observation
from raftkeeper_operator.report.events import EventRecorder
from raftkeeper_operator.report.reporter import Reporter

NAME, SPACE = well().name, well().namespace
OF_BACKUPS = {ConditionType.COMPLETE, ConditionType.SCHEDULED}


class Office:
    """A reporter, its cluster, and what it has written."""

    def __init__(self, api: FakeApi, kube: Kube) -> None:
        self.api = api
        self.metrics = Metrics("1")
        self.now = 100.0
        self.reporter = Reporter(kube, EventRecorder(kube, "test"), self.metrics, lambda: self.now)
        kind = {"apiVersion": "raftkeeper.io/v1", "kind": "RaftKeeperCluster"}
        self.api.put({**kind, "metadata": {"namespace": SPACE, "name": NAME}, "spec": {}})

    def body(self) -> Object:
        return self.api.objects.get(("raftkeeperclusters", SPACE, NAME))

    async def report(self, state: ObservedState) -> None:
        cluster = make_cluster()
        template = build_pod_template(cluster)
        seen = Observation(state, self.body(), cluster, template, Objects())
        await self.reporter.report(seen, decide(state), None)

    def conditions(self) -> dict[str, Any]:
        return {each["type"]: each for each in self.body()["status"]["conditions"]}


async def test_a_spec_that_cannot_be_used_is_all_that_is_known(api: FakeApi, kube: Kube) -> None:
    """The conditions become Unknown, the members stay as last observed, and phase and plan name the error."""
    office = Office(api, kube)
    await office.report(well())
    before = office.body()["status"]
    assert (before["phase"], before["plan"]["reason"]) == ("Running", "Reconciled")
    await office.reporter.report_invalid_spec(office.body(), "spec.replicas: is no number")
    status, conditions = office.body()["status"], office.conditions()
    assert set(conditions) == set(ConditionType) - OF_BACKUPS
    assert conditions["SpecAccepted"]["status"] == "False"
    assert conditions["Progressing"]["reason"] == "Blocked"
    assert {conditions[kind]["status"] for kind in ("Ready", "StorageHealthy")} == {"Unknown"}
    assert status["phase"] == "Blocked"
    assert status["plan"]["reason"] == "SpecInvalid"
    assert "is no number" in status["plan"]["message"]
    assert status["members"] == before["members"]


async def test_a_spec_that_cannot_be_used_is_counted_and_told_once(
    api: FakeApi, kube: Kube
) -> None:
    """Old metrics are removed, an alert can see how long the error exists, and the status is written only once."""
    office = Office(api, kube)
    await office.report(well())
    await office.reporter.report_invalid_spec(office.body(), "spec.replicas: is no number")
    version = office.body()["metadata"]["resourceVersion"]
    office.now += 1800
    await office.reporter.report_invalid_spec(office.body(), "spec.replicas: is no number")
    assert office.body()["metadata"]["resourceVersion"] == version
    page = office.metrics.page().decode()
    assert "cluster_ready{" not in page
    assert f'cluster="{NAME}",namespace="{SPACE}",reason="SpecInvalid"}} 1800.0' in page
    events = [each for each in api.objects.of("events") if each["reason"] == "SpecInvalid"]
    assert [each["type"] for each in events] == ["Warning"]


async def test_hibernated_cluster_is_not_counted_as_failed(api: FakeApi, kube: Kube) -> None:
    """Neither has a leader, but only one of them needs an alert."""
    office = Office(api, kube)
    asleep = want(leaderless(well()), hibernate=True)
    stateful_sets = tuple(
        replace(stateful_set, replicas=0) for stateful_set in asleep.stateful_sets
    )
    await office.report(replace(asleep, pods=(), stateful_sets=stateful_sets))
    assert office.body()["status"]["plan"]["reason"] == "Hibernated"
    series = f'{{cluster="{NAME}",namespace="{SPACE}"}}'
    page = office.metrics.page().decode()
    assert f"cluster_ready{series} 0.0" in page
    assert f"cluster_hibernated{series} 1.0" in page
    assert "plan_blocked_seconds{" not in page, "it waits for nothing"
    await office.report(leaderless(well()))
    assert "plan_blocked_seconds{" in office.metrics.page().decode()
    assert f"cluster_hibernated{series} 0.0" in office.metrics.page().decode()

"""Backups against a fake API server, from the resource to the file. Each step is also repeated."""

import json
from collections.abc import Callable
from dataclasses import replace
from typing import Any

from tests.decide.states import leaderless, well
from tests.fake_api.server import FakeApi
from tests.manifests.clusters import make_cluster

from raftkeeper_operator.api.cluster import ClusterSpec
from raftkeeper_operator.app.backup_reconciler import reconcile_backups, report_orphans
from raftkeeper_operator.clients.kube import Kube
from raftkeeper_operator.clients.resources import BACKUPS, JOBS, SCHEDULES
from raftkeeper_operator.manifests.bootstrap_config import build_closed_bootstrap_config
from raftkeeper_operator.manifests.cluster_context import ClusterContext
from raftkeeper_operator.manifests.pod_template import build_pod_template
from raftkeeper_operator.observe.objects import Objects
from raftkeeper_operator.observe.observed_state import ObservedState
from raftkeeper_operator.observe.observer import Observation
from raftkeeper_operator.observe.referenced_objects import find_restore
from raftkeeper_operator.report.backup_status import backup_condition, last_backup

Object = dict[str, Any]
RESULT = {"index": 9, "term": 2, "zxid": 255, "znodes": 5, "bytes": 100, "sha256": "ab"}
DESTINATION = {"volume": {"claimName": "backups"}}


def observation(
    state: ObservedState | None = None,
    change: Callable[[ClusterContext], ClusterContext] = lambda it: it,
) -> Observation:
    cluster = change(make_cluster())
    seen = state or well()
    # The time is fixed, and fits the times of the objects.
    seen = replace(seen, now_ms=1_900_000_000_000)
    return Observation(seen, {"metadata": {}}, cluster, build_pod_template(cluster), Objects())


def put_backup(api: FakeApi, name: str = "b", **metadata: Any) -> Object:
    return api.put(
        {
            "apiVersion": "raftkeeper.io/v1",
            "kind": "RaftKeeperBackup",
            "metadata": {"namespace": "default", "name": name, **metadata},
            "spec": {"cluster": "zoo", "destination": DESTINATION},
        }
    )


async def end_job(
    api: FakeApi, kube: Kube, name: str, termination_message: str, kind: str = "Complete"
) -> None:
    job = await kube.get(JOBS, "default", name)
    assert job is not None
    api.put(job, status={"conditions": [{"type": kind, "status": "True"}]})
    terminated = {"state": {"terminated": {"message": termination_message}}, "name": "backup"}
    api.put(
        {
            "apiVersion": "v1",
            "kind": "Pod",
            "metadata": {
                "namespace": "default",
                "name": f"{name}-x",
                "labels": {"batch.kubernetes.io/job-name": name},
            },
        },
        status={"containerStatuses": [terminated]},
    )


async def status(kube: Kube, name: str = "b") -> Object:
    body = await kube.get(BACKUPS, "default", name)
    assert body is not None
    found: Object = body.get("status") or {}
    return found


async def test_a_backup_runs_and_succeeds(api: FakeApi, kube: Kube) -> None:
    """The RaftKeeperBackup gets a Job, and the Job's termination message becomes its status."""
    put_backup(api)
    _, rest_s = await reconcile_backups(kube, observation())
    assert rest_s == 0
    assert (await status(kube))["phase"] == "Running"
    job = await kube.get(JOBS, "default", "b-backup")
    assert job is not None
    _, rest_s = await reconcile_backups(kube, observation())
    assert rest_s > 0
    await end_job(
        api, kube, "b-backup", json.dumps(RESULT | {"location": "file:///backups/b.snap"})
    )
    await reconcile_backups(kube, observation())
    found = await status(kube)
    assert found["phase"] == "Succeeded"
    assert (found["znodes"], found["zxid"], found["file"]) == (5, "0xff", "b.snap")
    assert found["conditions"][0]["reason"] == "BackupSucceeded"


async def test_a_backup_runs_as_members_that_are_well_do(api: FakeApi, kube: Kube) -> None:
    """The Job uses the last good template. After a rollback the image in the spec may not work."""
    put_backup(api)
    overlay = {"spec": {"nodeSelector": {"disk": "fast"}, "tolerations": [{"key": "dedicated"}]}}
    good = build_pod_template(make_cluster({"image": {"tag": "good"}, "podTemplate": overlay}))
    seen = replace(observation(), last_good=good.template)
    await reconcile_backups(kube, seen)
    job = await kube.get(JOBS, "default", "b-backup")
    assert job is not None
    spec = job["spec"]["template"]["spec"]
    assert spec["containers"][0]["image"].endswith(":good")
    assert spec["nodeSelector"] == {"disk": "fast"}
    assert spec["tolerations"] == [{"key": "dedicated"}]


async def test_a_failed_job_is_told(api: FakeApi, kube: Kube) -> None:
    """The status contains the Job's own message."""
    put_backup(api)
    await reconcile_backups(kube, observation())
    await end_job(api, kube, "b-backup", '{"error": "the volume is full"}', "Failed")
    await reconcile_backups(kube, observation())
    found = await status(kube)
    assert (found["phase"], found["message"]) == ("Failed", "the volume is full")


async def test_the_same_step_twice_writes_nothing_more(api: FakeApi, kube: Kube) -> None:
    """When the status is complete, another step changes nothing."""
    put_backup(api)
    await reconcile_backups(kube, observation())
    before = len(api.writes())
    await reconcile_backups(kube, observation())
    assert len(api.writes()) == before


async def test_a_job_of_a_lost_step_is_taken_up(api: FakeApi, kube: Kube) -> None:
    """If the operator stopped between the Job and the status, it does not create a second Job."""
    body = put_backup(api)
    await reconcile_backups(kube, observation())
    api.put(body, status={})
    await reconcile_backups(kube, observation())
    assert (await status(kube))["phase"] == "Running"
    assert len(await kube.list_objects(JOBS, "default")) == 1


async def test_without_a_leader_it_waits(api: FakeApi, kube: Kube) -> None:
    """The status says what the backup waits for."""
    put_backup(api)
    await reconcile_backups(kube, observation(leaderless(well())))
    found = await status(kube)
    assert found["phase"] == "Pending"
    assert "no leader" in found["message"]
    assert await kube.list_objects(JOBS, "default") == []


async def test_a_schedule_makes_backups_and_says_when(api: FakeApi, kube: Kube) -> None:
    """The backup has the label of its schedule. The schedule's status names it, and the time of the next one."""
    api.put(
        {
            "apiVersion": "raftkeeper.io/v1",
            "kind": "RaftKeeperBackupSchedule",
            "metadata": {"namespace": "default", "name": "nightly"},
            "spec": {"cluster": "zoo", "schedule": "@daily", "destination": DESTINATION},
        },
        status={"lastScheduledAt": "2030-03-15T00:00:00Z"},
    )
    await reconcile_backups(kube, observation())
    (made,) = await kube.list_objects(BACKUPS, "default")
    assert made["metadata"]["labels"]["raftkeeper.io/schedule"] == "nightly"
    assert made["spec"]["destination"] == DESTINATION | {
        "volume": {"claimName": "backups", "path": ""}
    }
    body = await kube.get(SCHEDULES, "default", "nightly")
    assert body is not None
    assert body["status"]["lastBackup"] == made["metadata"]["name"]
    assert body["status"]["nextScheduledAt"] > body["status"]["lastScheduledAt"]
    before = len(await kube.list_objects(BACKUPS, "default"))
    await reconcile_backups(kube, observation())
    assert len(await kube.list_objects(BACKUPS, "default")) == before


async def test_backups_of_no_cluster_are_told_so(api: FakeApi, kube: Kube) -> None:
    """No cluster's task reads them, so the regular list of all clusters reports it."""
    put_backup(api)
    await report_orphans(kube, (), {("default", "other")})
    assert (await status(kube))["conditions"][0]["reason"] == "ClusterNotFound"
    writes = len(api.writes())
    await report_orphans(kube, (), {("default", "zoo")})
    assert len(api.writes()) == writes


async def test_a_restore_finds_its_backup_until_the_ensemble_is_bootstrapped(
    api: FakeApi, kube: Kube
) -> None:
    """The backup must have succeeded. After the bootstrap it is not read any more."""
    spec = ClusterSpec.model_validate({"bootstrap": {"restore": {"backupName": "b"}}})
    cluster = replace(make_cluster(), spec=spec)
    assert "is not there" in (await find_restore(kube, cluster, Objects()))[1]
    body = put_backup(api)
    assert "has not succeeded" in (await find_restore(kube, cluster, Objects()))[1]
    api.put(body, status={"phase": "Succeeded", "file": "b.snap"})
    source, problem = await find_restore(kube, cluster, Objects())
    assert problem == ""
    assert source is not None
    assert source.file == "b.snap"
    bootstrapped = build_closed_bootstrap_config(cluster, "c1")
    objects = Objects({"ConfigMap": {bootstrapped["metadata"]["name"]: bootstrapped}})
    assert await find_restore(kube, cluster, objects) == (None, "")


async def test_a_cluster_tells_of_its_newest_backup(api: FakeApi, kube: Kube) -> None:
    """BackupHealthy and status.lastBackup show it. They stay as they are if backups cannot be read."""
    seen, _ = await reconcile_backups(kube, observation())
    assert backup_condition(seen.backups, {})[2] == "NoBackup"
    put_backup(api)
    await reconcile_backups(kube, observation())
    await end_job(api, kube, "b-backup", json.dumps(RESULT))
    await reconcile_backups(kube, observation())
    seen, _ = await reconcile_backups(kube, observation())
    assert backup_condition(seen.backups, {})[1:3] == ("True", "LastBackupSucceeded")
    assert last_backup(seen.backups, {})["lastBackup"]["name"] == "b"
    before = {"status": "True", "reason": "LastBackupSucceeded", "message": "b succeeded"}
    assert backup_condition(None, before) == (
        "BackupHealthy",
        "True",
        "LastBackupSucceeded",
        "b succeeded",
    )
    assert last_backup(None, {"lastBackup": {"name": "b"}}) == {"lastBackup": {"name": "b"}}

"""Tests for reconciling backups and schedules against the fake API server."""

import json
from collections.abc import Callable
from dataclasses import replace
from typing import Any

import pytest
from tests.decide.states import healthy_cluster, leaderless
from tests.fake_api.server import FakeApi
from tests.manifests.clusters import make_cluster

from raftkeeper_operator.act.backup_actions import BackupContext, act_on_backup
from raftkeeper_operator.api import labels
from raftkeeper_operator.api.cluster import ClusterSpec
from raftkeeper_operator.app.backup_reconciler import reconcile_backups, report_orphans
from raftkeeper_operator.clients import kube_access
from raftkeeper_operator.clients.kube import Kube
from raftkeeper_operator.clients.resources import BACKUPS, JOBS, SCHEDULES
from raftkeeper_operator.decide.backups.backup_plan import DeleteBackupFile
from raftkeeper_operator.manifests.bootstrap_config import build_closed_bootstrap_config
from raftkeeper_operator.manifests.cluster_context import ClusterContext
from raftkeeper_operator.manifests.pod_template import build_pod_template
from raftkeeper_operator.observe import backup_reader
from raftkeeper_operator.observe.objects import Objects
from raftkeeper_operator.observe.observed_state import ObservedState
from raftkeeper_operator.observe.observer import Observation
from raftkeeper_operator.observe.referenced_objects import find_restore
from raftkeeper_operator.report.backup_status import backup_condition, last_backup

Object = dict[str, Any]
RESULT = {
    "index": 9,
    "term": 2,
    "zxid": 255,
    "znodes": 5,
    "bytes": 100,
    "sha256": "ab" * 32,
    "location": "file:///backups/b.snap",
}
DESTINATION = {"volume": {"claimName": "backups"}}


def observation(
    state: ObservedState | None = None,
    change: Callable[[ClusterContext], ClusterContext] = lambda it: it,
) -> Observation:
    cluster = change(make_cluster())
    observed = state or healthy_cluster()
    # Use a fixed time that is consistent with the objects' timestamps.
    observed = replace(observed, now_ms=1_900_000_000_000)
    return Observation(observed, {"metadata": {}}, cluster, build_pod_template(cluster), Objects())


def put_backup(api: FakeApi, name: str = "b", **metadata: Any) -> Object:
    return api.put(
        {
            "apiVersion": "raftkeeper.io/v1beta1",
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
                "labels": {"batch.kubernetes.io/controller-uid": job["metadata"]["uid"]},
            },
        },
        status={"containerStatuses": [terminated]},
    )


async def status(kube: Kube, name: str = "b") -> Object:
    body = await kube.get(BACKUPS, "default", name)
    assert body is not None
    found: Object = body.get("status") or {}
    return found


async def test_backup_status_comes_from_the_termination_message(api: FakeApi, kube: Kube) -> None:
    put_backup(api)
    _, rest_s = await reconcile_backups(kube, observation())
    assert rest_s == 0
    assert (await status(kube))["jobName"] == "b-backup"
    job = await kube.get(JOBS, "default", "b-backup")
    assert job is not None
    _, rest_s = await reconcile_backups(kube, observation())
    assert rest_s > 0
    await end_job(api, kube, "b-backup", json.dumps(RESULT))
    await reconcile_backups(kube, observation())
    found = await status(kube)
    assert found["phase"] == "Succeeded"
    assert (found["znodes"], found["zxid"], found["file"]) == (5, "0xff", "b.snap")
    assert found["conditions"][0]["reason"] == "BackupSucceeded"


async def test_backup_job_uses_the_last_known_good_pod_template(api: FakeApi, kube: Kube) -> None:
    """After a rollback, the image in the spec may be broken, so the Job must not use the spec's template."""
    put_backup(api)
    overlay = {"spec": {"nodeSelector": {"disk": "fast"}, "tolerations": [{"key": "dedicated"}]}}
    good = build_pod_template(make_cluster({"image": {"tag": "good"}, "podTemplate": overlay}))
    observed = replace(observation(), last_good=good.template)
    await reconcile_backups(kube, observed)
    job = await kube.get(JOBS, "default", "b-backup")
    assert job is not None
    spec = job["spec"]["template"]["spec"]
    assert spec["containers"][0]["image"].endswith(":good")
    assert spec["nodeSelector"] == {"disk": "fast"}
    assert spec["tolerations"] == [{"key": "dedicated"}]


async def test_failed_job_is_reported_with_its_error(api: FakeApi, kube: Kube) -> None:
    put_backup(api)
    await reconcile_backups(kube, observation())
    await end_job(api, kube, "b-backup", '{"error": "the volume is full"}', "Failed")
    await reconcile_backups(kube, observation())
    found = await status(kube)
    assert (found["phase"], found["message"]) == ("Failed", "the volume is full")


async def start_job(api: FakeApi, kube: Kube, pod_status: Object | None = None) -> Object:
    """Start a backup and return its Job. With `pod_status`, also create the Job's pod with that status."""
    put_backup(api)
    await reconcile_backups(kube, observation())
    job = await kube.get(JOBS, "default", "b-backup")
    assert job is not None
    if pod_status is not None:
        labels = {"batch.kubernetes.io/controller-uid": job["metadata"]["uid"]}
        metadata = {"namespace": "default", "name": "b-backup-x", "labels": labels}
        api.put({"apiVersion": "v1", "kind": "Pod", "metadata": metadata}, status=pod_status)
    return job


@pytest.mark.parametrize(
    ("ended", "phase", "message"),
    [
        ({"exitCode": 0, "message": json.dumps(RESULT)}, "Succeeded", None),
        ({"exitCode": 1, "message": '{"error": "access denied"}'}, "Failed", "access denied"),
        (
            {"exitCode": 137, "reason": "OOMKilled"},
            "Failed",
            "OOMKilled: container backup ran out of memory",
        ),
    ],
)
async def test_backup_finishes_even_if_a_sidecar_is_still_running(
    api: FakeApi, kube: Kube, ended: Object, phase: str, message: str | None
) -> None:
    containers = [
        {"name": "proxy", "state": {"running": {}}},
        {"name": "backup", "state": {"terminated": ended}},
    ]
    await start_job(api, kube, {"phase": "Running", "containerStatuses": containers})
    await reconcile_backups(kube, observation())
    found = await status(kube)
    assert (found["phase"], found.get("message")) == (phase, message)
    await reconcile_backups(kube, observation())
    assert await kube.list_objects(JOBS, "default") == []


@pytest.mark.parametrize(
    ("state", "ready", "started", "phase"),
    [
        ("running", "True", "2026-01-01T00:00:00Z", "Running"),
        ("running", "False", "2026-01-01T00:00:00Z", "Failed"),
        ("waiting", "False", "2026-01-01T00:00:00Z", "Failed"),
        ("waiting", "False", "2030-03-17T17:00:00Z", "Pending"),  # 47 minutes ago
    ],
)
async def test_only_a_running_backup_may_outlast_its_timeout(
    api: FakeApi, kube: Kube, *, state: str, ready: str, started: str, phase: str
) -> None:
    pod_status = {
        "containerStatuses": [{"name": "backup", "state": {state: {}}}],
        "conditions": [{"type": "Ready", "status": ready}],
    }
    api.put(await start_job(api, kube, pod_status), status={"startTime": started})
    for _ in range(2):
        await reconcile_backups(kube, observation())
    assert (await status(kube))["phase"] == phase
    assert bool(await kube.list_objects(JOBS, "default")) == (phase != "Failed")


async def test_status_shows_the_last_error_while_the_job_retries(api: FakeApi, kube: Kube) -> None:
    ended = {"exitCode": 1, "message": '{"error": "access denied"}'}
    containers = [{"name": "backup", "state": {"terminated": ended}}]
    await start_job(api, kube, {"phase": "Failed", "containerStatuses": containers})
    await reconcile_backups(kube, observation())
    found = await status(kube)
    assert (found["phase"], found["message"]) == ("Running", "exit code 1: access denied")


async def test_backup_status_shows_pod_admission_errors(api: FakeApi, kube: Kube) -> None:
    job = await start_job(api, kube)
    event = {"kind": "Event", "type": "Warning", "reason": "FailedCreate"}
    for name, uid in (("other", "another-job"), ("quota", job["metadata"]["uid"])):
        metadata = {"namespace": "default", "name": name}
        note = f"Error creating: failed {name}"
        api.put(event | {"metadata": metadata, "regarding": {"uid": uid}, "note": note})
    await reconcile_backups(kube, observation())
    assert (await status(kube))["message"] == "its pod cannot be created: failed quota"
    api.objects.delete(("events", "default", "quota"), {})
    api.put(job, status={"conditions": [{"type": "Failed", "status": "True", "message": "late"}]})
    await reconcile_backups(kube, observation())
    observed, _ = await reconcile_backups(kube, observation())
    expected = "b failed: its pod cannot be created: failed quota; late"
    assert backup_condition(observed.backups, {})[3] == expected


def file_name_in(job: Object) -> str:
    arguments = job["spec"]["template"]["spec"]["containers"][0]["args"]
    return str(arguments[arguments.index("--name") + 1])


@pytest.mark.parametrize("old_job", ["deleted", "not yet collected", "orphaned"])
async def test_backup_under_an_old_name_is_a_new_backup(
    api: FakeApi, kube: Kube, old_job: str
) -> None:
    first = await start_job(api, kube)
    await end_job(api, kube, "b-backup", json.dumps(RESULT))
    await reconcile_backups(kube, observation())
    del api.objects.by_key["raftkeeperbackups", "default", "b"]
    if old_job == "deleted":
        del api.objects.by_key["jobs", "default", "b-backup"]
    elif old_job == "orphaned":
        del api.objects.get(("jobs", "default", "b-backup"))["metadata"]["ownerReferences"]
    put_backup(api)
    for _ in range(3):
        await reconcile_backups(kube, observation())
    assert (await status(kube))["phase"] == "Pending"
    (second,) = await kube.list_objects(JOBS, "default")
    assert file_name_in(second) != file_name_in(first)


async def test_job_of_someone_else_is_kept_and_fails_the_backup(api: FakeApi, kube: Kube) -> None:
    api.put({"kind": "Job", "metadata": {"namespace": "default", "name": "b-backup"}})
    put_backup(api)
    await reconcile_backups(kube, observation())
    found = await status(kube)
    assert found["phase"] == "Failed"
    assert "another Job is named b-backup" in found["message"]
    assert len(await kube.list_objects(JOBS, "default")) == 1


@pytest.mark.parametrize("has_run", [False, True])
@pytest.mark.parametrize("reported", ["Pending", "Running"])
async def test_only_a_job_that_has_never_run_follows_a_corrected_template(
    api: FakeApi, kube: Kube, has_run: bool, reported: str
) -> None:
    unschedulable = {"type": "PodScheduled", "status": "False", "reason": "Unschedulable"}
    pod_status: Object = {"phase": "Pending", "conditions": [unschedulable | {"message": "full"}]}
    if has_run:
        pod_status = {"containerStatuses": [{"name": "backup", "state": {"running": {}}}]}
    first = await start_job(api, kube, pod_status)
    api.objects.get(("raftkeeperbackups", "default", "b"))["status"]["phase"] = reported
    corrected = make_cluster({"jobPodTemplate": {"spec": {"nodeSelector": {"pool": "jobs"}}}})
    for _ in range(4):
        await reconcile_backups(kube, observation(change=lambda _: corrected))
    (job,) = await kube.list_objects(JOBS, "default")
    assert (await status(kube))["phase"] == ("Running" if has_run else "Pending")
    assert ("nodeSelector" in job["spec"]["template"]["spec"]) != has_run
    assert file_name_in(job) == file_name_in(first)


async def test_repeated_reconcile_writes_nothing(api: FakeApi, kube: Kube) -> None:
    put_backup(api)
    await reconcile_backups(kube, observation())
    before = len(api.writes())
    await reconcile_backups(kube, observation())
    assert len(api.writes()) == before


async def test_existing_job_is_reused_if_the_backup_status_was_not_written(
    api: FakeApi, kube: Kube
) -> None:
    body = put_backup(api)
    await reconcile_backups(kube, observation())
    api.put(body, status={})
    await reconcile_backups(kube, observation())
    assert (await status(kube))["jobName"] == "b-backup"
    assert len(await kube.list_objects(JOBS, "default")) == 1


async def test_backup_stays_pending_without_a_leader(api: FakeApi, kube: Kube) -> None:
    put_backup(api)
    await reconcile_backups(kube, observation(leaderless(healthy_cluster())))
    found = await status(kube)
    assert found["phase"] == "Pending"
    assert "no leader" in found["message"]
    assert await kube.list_objects(JOBS, "default") == []


async def test_schedule_creates_one_backup_and_reports_its_next_run(
    api: FakeApi, kube: Kube
) -> None:
    api.put(
        {
            "apiVersion": "raftkeeper.io/v1beta1",
            "kind": "RaftKeeperBackupSchedule",
            "metadata": {"namespace": "default", "name": "nightly"},
            "spec": {"cluster": "zoo", "schedule": "@daily", "destination": DESTINATION},
        },
        status={"lastScheduledAt": "2030-03-15T00:00:00Z"},
    )
    await reconcile_backups(kube, observation())
    (created,) = await kube.list_objects(BACKUPS, "default")
    assert created["metadata"]["labels"]["raftkeeper.io/schedule"] == "nightly"
    assert created["spec"]["destination"] == DESTINATION | {
        "volume": {"claimName": "backups", "path": ""}
    }
    body = await kube.get(SCHEDULES, "default", "nightly")
    assert body is not None
    assert body["status"]["lastBackup"] == created["metadata"]["name"]
    assert body["status"]["nextScheduledAt"] > body["status"]["lastScheduledAt"]
    before = len(await kube.list_objects(BACKUPS, "default"))
    await reconcile_backups(kube, observation())
    assert len(await kube.list_objects(BACKUPS, "default")) == before


async def test_each_schedule_backs_up_to_its_own_destination(api: FakeApi, kube: Kube) -> None:
    for name in ("one", "two"):
        destination = {"volume": {"claimName": f"claim-{name}"}}
        api.put(
            {
                "apiVersion": "raftkeeper.io/v1beta1",
                "kind": "RaftKeeperBackupSchedule",
                "metadata": {"namespace": "default", "name": name},
                "spec": {"cluster": "zoo", "schedule": "@daily", "destination": destination},
            },
            status={"lastScheduledAt": "2030-03-15T00:00:00Z"},
        )
    specs: dict[str, str] = {}
    for _ in range(6):
        await reconcile_backups(kube, observation())
        for job in await kube.list_objects(JOBS, "default"):
            name = job["metadata"]["name"]
            specs[name.partition("-")[0]] = json.dumps(job["spec"])
            await end_job(api, kube, name, json.dumps(RESULT))
    assert "claim-one" in specs["one"]
    assert "claim-two" in specs["two"]


async def test_backup_of_a_missing_cluster_reports_cluster_not_found(
    api: FakeApi, kube: Kube
) -> None:
    put_backup(api)
    await report_orphans(kube, (), {("default", "other")})
    assert (await status(kube))["conditions"][0]["reason"] == "ClusterNotFound"
    writes = len(api.writes())
    await report_orphans(kube, (), {("default", "zoo")})
    assert len(api.writes()) == writes


async def test_restore_source_is_resolved_only_before_bootstrap(api: FakeApi, kube: Kube) -> None:
    spec = ClusterSpec.model_validate({"bootstrap": {"restore": {"backupName": "b"}}})
    cluster = replace(make_cluster(), spec=spec)
    assert "does not exist" in (await find_restore(kube, cluster, Objects()))[1]
    body = put_backup(api)
    assert "has not completed successfully" in (await find_restore(kube, cluster, Objects()))[1]
    api.put(body, status={"phase": "Succeeded", "file": "b.snap", "sha256": "ab" * 32})
    source, problem = await find_restore(kube, cluster, Objects())
    assert problem == ""
    assert source is not None
    assert (source.file, source.sha256) == ("b.snap", "ab" * 32)
    bootstrapped = build_closed_bootstrap_config(cluster, "c1")
    objects = Objects({"ConfigMap": {bootstrapped["metadata"]["name"]: bootstrapped}})
    assert await find_restore(kube, cluster, objects) == (None, "")


async def test_cluster_status_reports_the_latest_backup(api: FakeApi, kube: Kube) -> None:
    observed, _ = await reconcile_backups(kube, observation())
    assert backup_condition(observed.backups, {})[2] == "NoBackup"
    put_backup(api)
    await reconcile_backups(kube, observation())
    await end_job(api, kube, "b-backup", json.dumps(RESULT | {"cluster_id": "c1"}))
    await reconcile_backups(kube, observation())
    observed, _ = await reconcile_backups(kube, observation())
    assert backup_condition(observed.backups, {})[1:3] == ("True", "LastBackupSucceeded")
    expected = {"name": "b", "clusterId": "c1", "index": 9, "term": 2}
    assert last_backup(observed.backups, {})["lastBackup"].items() >= expected.items()
    before = {"status": "True", "reason": "LastBackupSucceeded", "message": "b succeeded"}
    assert backup_condition(None, before) == (
        "BackupHealthy",
        "True",
        "LastBackupSucceeded",
        "b succeeded",
    )
    assert last_backup(None, {"lastBackup": {"name": "b"}}) == {"lastBackup": {"name": "b"}}


@pytest.mark.parametrize(
    ("spec", "expected"),
    [
        ({"schedule": "0 3 31 2 *"}, ("False", "ScheduleInvalid")),
        ({"schedule": "0 3 31 2 *", "suspend": True}, ("True", "LastBackupSucceeded")),
    ],
)
async def test_earlier_success_does_not_hide_an_invalid_schedule(
    api: FakeApi, kube: Kube, spec: Object, expected: tuple[str, str]
) -> None:
    put_backup(api)
    await reconcile_backups(kube, observation())
    await end_job(api, kube, "b-backup", json.dumps(RESULT))
    await reconcile_backups(kube, observation())
    api.put(
        {
            "apiVersion": "raftkeeper.io/v1beta1",
            "kind": "RaftKeeperBackupSchedule",
            "metadata": {"namespace": "default", "name": "nightly"},
            "spec": {"cluster": "zoo", "destination": DESTINATION, **spec},
        }
    )
    observed, _ = await reconcile_backups(kube, observation())
    assert backup_condition(observed.backups, {})[1:3] == expected


async def lose_status(api: FakeApi, kube: Kube, result: Object, name: str = "b") -> Object:
    """Finish the backup `b`, and create it again as `name` without its status. Return that status."""
    await start_job(api, kube)
    await end_job(api, kube, "b-backup", json.dumps(result))
    await reconcile_backups(kube, observation())
    old = api.objects.delete(("raftkeeperbackups", "default", "b"), {})
    put_backup(api, name, annotations=old["metadata"]["annotations"])
    return dict(old["status"])


@pytest.mark.parametrize(("result", "true"), [(RESULT, "Complete"), ({"error": "full"}, "Stalled")])
async def test_finished_backup_does_not_run_again_after_losing_its_status(
    api: FakeApi, kube: Kube, result: Object, true: str
) -> None:
    before = await lose_status(api, kube, result)
    await reconcile_backups(kube, observation())
    assert await status(kube) == before
    assert [one["type"] for one in before["conditions"] if one["status"] == "True"] == [true]
    assert await kube.list_objects(JOBS, "default") == []


async def test_backup_without_status_or_cluster_can_be_restored(api: FakeApi, kube: Kube) -> None:
    before = await lose_status(api, kube, RESULT)
    cluster = make_cluster({"bootstrap": {"restore": {"backupName": "b"}}})
    assert (await find_restore(kube, cluster, Objects()))[1] == ""
    await report_orphans(kube, (), set())
    assert (await status(kube))["sha256"] == before["sha256"]


async def test_renamed_copy_of_a_finished_backup_runs(api: FakeApi, kube: Kube) -> None:
    await lose_status(api, kube, RESULT, "copy")
    await reconcile_backups(kube, observation())
    found = await status(kube, "copy")
    assert (found["phase"], found["conditions"][1]["status"]) == ("Pending", "True")


@pytest.mark.parametrize(("origin", "schedule"), [("default", "nightly"), ("other", "")])
async def test_restored_backup_keeps_its_age_and_is_pruned_only_in_its_own_namespace(
    api: FakeApi, kube: Kube, origin: str, schedule: str
) -> None:
    await lose_status(api, kube, RESULT | {"existed": True, "taken_at": "1970-01-01T00:00:07Z"})
    metadata = api.objects.get(("raftkeeperbackups", "default", "b"))["metadata"]
    metadata["labels"] = {labels.SCHEDULE: "nightly"}
    notes = metadata["annotations"]
    notes[labels.RESULT] = json.dumps(json.loads(notes[labels.RESULT]) | {"namespace": origin})
    observed, _ = await reconcile_backups(kube, observation())
    assert observed.backups is not None
    (backup,) = observed.backups.backups
    assert (backup.phase, backup.created_ms, backup.schedule) == ("Succeeded", 7_000, schedule)


async def test_schedules_with_long_names_find_their_own_backups(api: FakeApi, kube: Kube) -> None:
    names = [f"{'n' * 62}-{suffix}" for suffix in ("daily", "weekly")]
    for name in names:
        api.put(
            {
                "apiVersion": "raftkeeper.io/v1beta1",
                "kind": "RaftKeeperBackupSchedule",
                "metadata": {"namespace": "default", "name": name},
                "spec": {"cluster": "zoo", "schedule": "@daily", "destination": DESTINATION},
            },
            status={"lastScheduledAt": "2030-03-15T00:00:00Z"},
        )
    await reconcile_backups(kube, observation())
    seen, _ = await reconcile_backups(kube, observation())
    assert seen.backups is not None
    for name in names:
        (backup,) = seen.backups.of(name)
        assert backup.name.startswith(name)
    for resource in (BACKUPS, JOBS):
        body, _other = await kube.list_objects(resource, "default")
        assert all(len(v) <= 63 and v[-1].isalnum() for v in body["metadata"]["labels"].values())


def put_many(api: FakeApi, kind: str, name: str, status: Object) -> None:
    """Create 60 objects of the cluster, which together exceed the limit that `small_lists` sets."""
    for number in range(60):
        metadata = {
            "namespace": "default",
            "name": name.format(number),
            "labels": {labels.CLUSTER: "zoo"},
            "annotations": {"a": "a" * 3000},
        }
        spec = {"cluster": "zoo", "destination": DESTINATION}
        api.put({"kind": kind, "metadata": metadata, "spec": spec}, status=status)


@pytest.fixture
def small_lists(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(kube_access, "LISTED_BYTES_MAX", 150_000)
    monkeypatch.setattr(backup_reader, "PAGE_OBJECTS", 10)
    monkeypatch.setattr(backup_reader, "STALE_REPORTS_MAX", 15)


@pytest.mark.usefixtures("small_lists")
async def test_kept_backups_and_their_jobs_may_exceed_the_list_limit(
    api: FakeApi, kube: Kube
) -> None:
    put_many(api, "RaftKeeperBackup", "old{}", {"phase": "Succeeded"})
    put_many(api, "Job", "old{}-backup", {"conditions": [{"type": "Complete", "status": "True"}]})
    put_backup(api)
    for _ in range(5):
        seen, _ = await reconcile_backups(kube, observation())
        assert seen.backups is not None, seen.backups_error
        assert len(seen.backups.backups) == 61
    assert (await status(kube))["jobName"] == "b-backup"
    assert (await status(kube, "old9"))["conditions"][0]["reason"] == "BackupSucceeded"


@pytest.mark.usefixtures("small_lists")
@pytest.mark.parametrize("kind", ["RaftKeeperBackup", "Job"])
async def test_unfinished_objects_still_count_against_the_list_limit(
    api: FakeApi, kube: Kube, kind: str
) -> None:
    put_many(api, kind, "new{}", {})
    put_backup(api)
    seen, _ = await reconcile_backups(kube, observation())
    assert "exceed 150000 bytes" in seen.backups_error


async def test_file_of_a_backup_that_was_replaced_since_its_expiry_is_not_deleted(
    api: FakeApi, kube: Kube
) -> None:
    put_backup(api)
    context = BackupContext(
        kube, observation(), *await backup_reader.read_backups(kube, observation())
    )
    await act_on_backup(context, DeleteBackupFile("b", "an-earlier-uid"))
    assert await kube.list_objects(JOBS, "default") == []

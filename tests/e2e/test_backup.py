"""Tests of backup, restore and backup schedules."""

from e2e.apps import s3
from e2e.framework.api import Api
from e2e.framework.backups import (
    BACKUPS,
    VOLUME,
    data_size_of,
    kind_of,
    make_backup,
    make_claim,
    wait_for_backup,
)
from e2e.framework.ensemble import Ensemble
from e2e.framework.images import NODE_IMAGE
from e2e.framework.provider import Provider
from e2e.load import Load

SCHEDULES = "raftkeeperbackupschedules"


def test_backup_is_restored_into_a_new_cluster(ensemble: Ensemble, load: Load, api: Api) -> None:
    ensemble.apply()
    ensemble.wait_settled(3)
    load.start(ensemble.host, NODE_IMAGE)
    load.wait_for_progress(writes=400)
    load.finish(ensemble.addresses())
    before = data_size_of(ensemble)
    assert before["znode_count"] > 400, before
    later = Load(api, ensemble.namespace, "later")
    later.start(ensemble.host, NODE_IMAGE)
    make_claim(api, ensemble.namespace)
    make_backup(ensemble, "once", VOLUME)
    status = wait_for_backup(ensemble, "once")
    assert status["phase"] == "Succeeded", status
    assert status["znodes"] >= before["znode_count"], status
    ensemble.wait(
        "the BackupHealthy condition",
        lambda: ensemble.condition("BackupHealthy")["reason"] == "LastBackupSucceeded",
    )
    # A forced recovery compares these with each copy.
    source = ensemble.status()
    position = {"clusterId": source["clusterId"], "index": status["index"], "term": status["term"]}
    assert source["lastBackup"].items() >= position.items(), source["lastBackup"]
    other = Ensemble(api, ensemble.namespace, "other", NODE_IMAGE)
    other.apply(bootstrap={"restore": {"backupName": "once"}})
    other.wait_settled(3, timeout_s=300)
    assert other.status()["clusterId"] != ensemble.status()["clusterId"]
    assert len({pod["spec"]["nodeName"] for pod in other.pods()}) == 3
    volumes = [volume["name"] for pod in other.pods() for volume in pod["spec"]["volumes"]]
    assert "backups" not in volumes, "the backup's claim was not released"
    print(load.finish(other.addresses()))
    later.wait_for_progress()
    report = later.finish(ensemble.addresses())
    assert report.counts["expired"] == 0, report
    print(report)


def test_backup_and_restore_use_the_workload_identity(
    ensemble: Ensemble, load: Load, api: Api, provider: Provider
) -> None:
    provider.load_image(s3.image())
    store = s3.ObjectStore(api, ensemble.namespace)
    store.start()
    identity = store.start_identity_agent(service_account="zoo")
    ensemble.apply(replicas=1, podTemplate=identity)
    ensemble.wait_settled(1)
    load.start(ensemble.host, NODE_IMAGE)
    load.finish(ensemble.addresses())
    make_backup(ensemble, "keyless", store.destination("zoo", secret=None))
    status = wait_for_backup(ensemble, "keyless")
    assert status["phase"] == "Succeeded", status
    other = Ensemble(api, ensemble.namespace, "other", NODE_IMAGE)
    other.apply(replicas=1, podTemplate=identity, bootstrap={"restore": {"backupName": "keyless"}})
    other.wait_for_message("Ready", f"no role for system:serviceaccount:{other.namespace}:other")
    other.change(serviceAccount={"name": "zoo"})
    other.wait_settled(1)
    print(load.finish(other.addresses()))


def test_schedule_creates_backups_and_applies_retention(ensemble: Ensemble, api: Api) -> None:
    ensemble.apply(replicas=1)
    ensemble.wait_settled(1)
    make_claim(api, ensemble.namespace)
    spec = {
        "cluster": ensemble.name,
        "schedule": "* * * * *",
        "destination": VOLUME,
        "retention": {"keepLast": 1},
    }
    body = {**kind_of("Schedule"), "metadata": {"name": "often"}, "spec": spec}
    api.create(SCHEDULES, ensemble.namespace, body)
    seen: set[str] = set()

    def two_were_made() -> bool:
        seen.update(item["metadata"]["name"] for item in api.list(BACKUPS, ensemble.namespace))
        assert len(seen) >= 2, f"created so far: {sorted(seen)}"
        return True

    ensemble.wait("two scheduled backups", two_were_made, timeout_s=180)

    def one_is_left() -> bool:
        left = [item["metadata"]["name"] for item in api.list(BACKUPS, ensemble.namespace)]
        assert min(seen) not in left, f"left: {left}"
        return True

    ensemble.wait("the older backup to be deleted", one_is_left, timeout_s=180)
    status = api.get(SCHEDULES, ensemble.namespace, "often")["status"]
    assert status["lastSuccessfulAt"]

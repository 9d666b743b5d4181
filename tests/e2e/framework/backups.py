"""Helpers for creating RaftKeeperBackups and comparing the data of ensembles."""

from e2e.framework.api import Api, Object
from e2e.framework.ensemble import Ensemble

BACKUPS = "raftkeeperbackups"
BACKUP_TIMEOUT_S = 180
VOLUME = {"volume": {"claimName": "backups", "path": "zoo"}}


def data_size_of(ensemble: Ensemble) -> dict[str, float]:
    """Return the leader's znode count and data size."""
    path = f"/api/v1/namespaces/{ensemble.namespace}/pods/{ensemble.leader()}:8080/proxy/metrics"
    wanted = ("znode_count", "approximate_data_size")
    lines = (line.split() for line in ensemble.api.text(path).splitlines())
    return {line[0]: float(line[1]) for line in lines if line and line[0] in wanted}


def make_backup(ensemble: Ensemble, name: str, destination: Object, **spec: object) -> None:
    body = {
        **kind_of(),
        "metadata": {"name": name},
        "spec": {"cluster": ensemble.name, "destination": destination, **spec},
    }
    ensemble.api.create(BACKUPS, ensemble.namespace, body)


def wait_for_backup(ensemble: Ensemble, name: str) -> Object:
    """Wait for a backup to succeed or fail, and return its status."""

    def ended() -> Object | None:
        found = ensemble.api.get(BACKUPS, ensemble.namespace, name)
        status: Object = found.get("status", {})
        assert status.get("phase") in {"Succeeded", "Failed"}, f"backup {name}: {status}"
        return status

    return ensemble.wait(f"backup {name} to finish", ended, timeout_s=BACKUP_TIMEOUT_S)


def kind_of(suffix: str = "") -> Object:
    """Return the apiVersion and kind fields for a RaftKeeperBackup manifest.

    `suffix` selects a related kind, such as RaftKeeperBackupSchedule.
    """
    return {"apiVersion": "raftkeeper.io/v1beta1", "kind": f"RaftKeeperBackup{suffix}"}


def make_claim(api: Api, namespace: str) -> None:
    """Create the ReadWriteOnce PersistentVolumeClaim that the `VOLUME` backup destination refers to."""
    body = {
        "metadata": {"name": "backups"},
        "spec": {
            "accessModes": ["ReadWriteOnce"],
            "resources": {"requests": {"storage": "1Gi"}},
        },
    }
    api.create("persistentvolumeclaims", namespace, body)

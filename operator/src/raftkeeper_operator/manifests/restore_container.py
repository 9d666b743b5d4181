"""The init container that restores a backup onto the first member's empty disk.

It is present only before bootstrap and is not part of the revision, so removing it restarts no pod.
The command does nothing if the disk has data or the pod is not allowed to bootstrap.
"""

import copy
from typing import Final

from raftkeeper_operator.api.backup import BackupSource
from raftkeeper_operator.manifests.backup_storage import backup_storage_of
from raftkeeper_operator.manifests.cluster_context import ClusterContext, Object
from raftkeeper_operator.manifests.data_volumes import DATA_DIR, data_mounts
from raftkeeper_operator.manifests.overlay import NODE_CONTAINER
from raftkeeper_operator.manifests.pod_security import container_security

RESTORE_CONTAINER: Final = "restore"


def add_restore(
    spec: Object, cluster: ClusterContext, source: BackupSource, environment: list[Object]
) -> None:
    """Add the restore container and its volumes to a pod spec."""
    storage = backup_storage_of(source, read_only=True)
    container: Object = {
        "name": RESTORE_CONTAINER,
        "image": cluster.image,
        "imagePullPolicy": cluster.spec.image.pull_policy,
        "args": [
            "backup",
            "restore",
            f"{storage.address}/{source.file}",
            "--data-dir",
            DATA_DIR,
            "--bootstrap-only",
        ],
        "env": [*environment, *storage.environment],
        # Copy the main container's resources, because a ResourceQuota may require them on init
        # containers too.
        "resources": _main_container_resources(spec),
        "securityContext": container_security(),
        "terminationMessagePolicy": "FallbackToLogsOnError",
        "volumeMounts": [
            *data_mounts(cluster),
            {"name": "temporary", "mountPath": "/tmp"},  # noqa: S108  # an emptyDir volume
            *storage.mounts,
        ],
    }
    spec.setdefault("initContainers", []).insert(0, container)
    spec["volumes"] = [*spec["volumes"], *storage.volumes]


def _main_container_resources(spec: Object) -> Object:
    found = (item for item in spec["containers"] if item["name"] == NODE_CONTAINER)
    return copy.deepcopy(next(found).get("resources") or {})

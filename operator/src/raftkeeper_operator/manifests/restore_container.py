"""The init container that restores a backup to the empty disk of the first member.

A StatefulSet's template has it only before the bootstrap. It is not part of the revision, so its removal
restarts no pod. The command does nothing on a disk with data, or in a pod that may not create the ensemble.
"""

import copy
from typing import Final

from raftkeeper_operator.api.backup import BackupSource
from raftkeeper_operator.manifests.backup_storage import backup_storage_of
from raftkeeper_operator.manifests.cluster_context import ClusterContext, Object
from raftkeeper_operator.manifests.data_volumes import DATA_FOLDER, data_mounts
from raftkeeper_operator.manifests.overlay import NODE_CONTAINER
from raftkeeper_operator.manifests.pod_security import container_security

RESTORE_CONTAINER: Final = "restore"


def add_restore(
    spec: Object, cluster: ClusterContext, source: BackupSource, environment: list[Object]
) -> None:
    """Adds the container, its volumes and its variables to a pod's spec."""
    storage = backup_storage_of(source, read_only=True)
    container: Object = {
        "name": RESTORE_CONTAINER,
        "image": cluster.image,
        "imagePullPolicy": cluster.spec.image.pull_policy,
        "args": [
            "restore",
            f"{storage.address}/{source.file}",
            "--data-dir",
            DATA_FOLDER,
            "--founder-only",
        ],
        "env": [*environment, *storage.environment],
        # The same resources as the member's container: a namespace may require them of init containers too.
        "resources": _resources_of_the_node(spec),
        "securityContext": container_security(),
        "terminationMessagePolicy": "FallbackToLogsOnError",
        "volumeMounts": [
            *data_mounts(cluster),
            {"name": "temporary", "mountPath": "/tmp"},  # noqa: S108  # the pod's own
            *storage.mounts,
        ],
    }
    spec.setdefault("initContainers", []).insert(0, container)
    spec["volumes"] = [*spec["volumes"], *storage.volumes]


def _resources_of_the_node(spec: Object) -> Object:
    found = (item for item in spec["containers"] if item["name"] == NODE_CONTAINER)
    return copy.deepcopy(next(found).get("resources") or {})

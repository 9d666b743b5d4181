"""Init containers that fill the first member's empty disk, for example from a backup.

These containers are present only before bootstrap and do not affect the pod template revision.
Their command must do nothing if the disk has data or the pod is not allowed to bootstrap.

An init container may mount a volume that can be attached to only one Kubernetes node. A StatefulSet is therefore
not scaled up until the init container has been removed from its template (`decide/membership/scale.py`). If the
first pod mounted such a volume, the pod is restarted once to release the volume (`observe/workloads.py`).
"""

from typing import Final

from raftkeeper_operator.api import labels
from raftkeeper_operator.api.backup import BackupSource
from raftkeeper_operator.manifests.backup_storage import backup_storage_of
from raftkeeper_operator.manifests.cluster_context import ClusterContext, Object
from raftkeeper_operator.manifests.data_volumes import DATA_DIR, data_mounts
from raftkeeper_operator.manifests.overlay import node_container
from raftkeeper_operator.manifests.tool_container import build_tool_container

RESTORE_CONTAINER: Final = "restore"
NO_PEER_PORT: Final = {"name": "RAFTKEEPER__PEER__LISTEN", "value": "127.0.0.1"}
"""Environment variable that sets the restore container's peer listen address to loopback.

With the image's default listen address, the container would need peer credentials.
"""


def add_restore(
    template: Object, cluster: ClusterContext, source: BackupSource, environment: list[Object]
) -> None:
    """Extend a StatefulSet's pod template with the init container that restores a backup."""
    storage = backup_storage_of(source, read_only=True)
    url = f"{storage.address}/{source.file}"
    inherited = [one for one in environment if one["name"] != NO_PEER_PORT["name"]]
    container = {
        "name": RESTORE_CONTAINER,
        "args": [
            "restore",
            "/",
            "--from-backup",
            url,
            "--to-data-dir",
            DATA_DIR,
            "--bootstrap-only",
            *([f"--sha256={source.sha256}"] if source.sha256 else []),
        ],
        "env": [*inherited, NO_PEER_PORT, *storage.environment],
        "volumeMounts": [*data_mounts(cluster), *storage.mounts],
    }
    spec = template["spec"]
    volumes = storage.volumes
    tool, user_volumes = build_tool_container(cluster, node_container(template), container)
    # This init container may need the network. Run it last, so that any sidecar that provides the network, such as
    # a service mesh proxy, has already started.
    spec.setdefault("initContainers", []).append(tool)
    taken = {volume["name"] for volume in spec["volumes"]}
    spec["volumes"] += [*(item for item in user_volumes if item["name"] not in taken), *volumes]
    if any("persistentVolumeClaim" in volume for volume in volumes):
        template["metadata"]["annotations"][labels.BOOTSTRAP_CLAIMS] = "true"
    template["metadata"]["labels"] |= storage.pod_labels

"""Claim templates and mounts for a member's volumes.

If the log has its own volume, that volume is mounted at `log` inside the data directory. The container runtime
would create a missing data directory with root as its owner. To avoid this, the data directory is mounted by
subPath, so that the kubelet creates it with the volume's group and mode.
"""

from typing import Final

from raftkeeper_operator.api import labels
from raftkeeper_operator.api.names import DATA_CLAIM, LOG_CLAIM
from raftkeeper_operator.api.storage import DataVolume, LogVolume
from raftkeeper_operator.manifests.cluster_context import ClusterContext, Object

DATA_MOUNT: Final = "/var/lib/raftkeeper"
DATA_DIR_NAME: Final = "data"
DATA_DIR: Final = f"{DATA_MOUNT}/{DATA_DIR_NAME}"
"""The data directory. It is a subdirectory of the volume, because the volume's root may contain lost+found."""
LOG_DIR: Final = f"{DATA_DIR}/log"


def data_mounts(cluster: ClusterContext) -> list[Object]:
    """Return the volume mounts for a container that accesses a member's data."""
    if cluster.spec.storage.log is None:
        return [{"name": DATA_CLAIM, "mountPath": DATA_MOUNT}]
    return [
        {"name": DATA_CLAIM, "mountPath": DATA_DIR, "subPath": DATA_DIR_NAME},
        {"name": LOG_CLAIM, "mountPath": LOG_DIR},
    ]


def claim_templates(
    cluster: ClusterContext, data_bytes: int | None = None, log_bytes: int | None = None
) -> list[Object]:
    """Return the volume claim templates. `data_bytes` and `log_bytes` override the sizes in the spec."""
    storage = cluster.spec.storage
    claims = [_claim(cluster, DATA_CLAIM, storage.data, data_bytes)]
    if storage.log is not None:
        claims.append(_claim(cluster, LOG_CLAIM, storage.log, log_bytes))
    return claims


def _claim(
    cluster: ClusterContext, name: str, volume: DataVolume | LogVolume, size: int | None
) -> Object:
    metadata: Object = {
        "name": name,
        "labels": {
            labels.NAME: labels.APPLICATION,
            labels.INSTANCE: cluster.name,
            labels.CLUSTER: cluster.name,
        },
    }
    spec: Object = {
        "accessModes": ["ReadWriteOnce"],
        "volumeMode": "Filesystem",
        "resources": {"requests": {"storage": str(size) if size else volume.size}},
    }
    if volume.storage_class_name:
        spec["storageClassName"] = volume.storage_class_name
    return {"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": metadata, "spec": spec}

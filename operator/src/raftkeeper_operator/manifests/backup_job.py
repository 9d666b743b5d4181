"""The Job that carries out a RaftKeeperBackup. Its result is in its pod's termination message."""

import hashlib
from typing import Final

from raftkeeper_operator.api import labels
from raftkeeper_operator.api.backup import BackupSpec
from raftkeeper_operator.api.names import ADMIN_PORT
from raftkeeper_operator.manifests.backup_storage import BackupStorage, backup_storage_of
from raftkeeper_operator.manifests.cluster_context import ClusterContext, Object
from raftkeeper_operator.manifests.node_config import PEER_TLS_FOLDER, TOKEN_FILE, TOKEN_FOLDER
from raftkeeper_operator.manifests.pod_security import container_security, pod_security
from raftkeeper_operator.manifests.pod_template import node_container

BACKUP_COMPONENT: Final = "backup"
CONTAINER: Final = "backup"
RESULT_FILE: Final = "/dev/termination-log"
"""Kubernetes takes the end of this file, at most 4 KiB, as the container's termination message."""
RETRIES_MAX: Final = 2
"""A member may be restarting. What fails three times fails for another reason."""
KEPT_SECONDS: Final = 86_400
"""Kubernetes deletes the Job and its log after this time. The operator must have read the result by then."""
REMOVAL_KEPT_SECONDS: Final = 3_600
"""A failed deletion is tried again when its Job is gone."""
REMOVAL_SECONDS: Final = 600
TAKEN_OVER: Final = ("imagePullSecrets", "nodeSelector", "tolerations")
"""Fields copied from the members' pods: a backup needs the same registry, and may run on the same nodes."""
NAME_CHARACTERS_MAX: Final = 52
"""The Job's name is a label of its pods, and they add a suffix to it."""


def job_name(backup: str) -> str:
    """Name of the Job that makes a backup."""
    return _name(backup, "backup")


def removal_name(backup: str) -> str:
    """Name of the Job that deletes the backup's file."""
    return _name(backup, "removal")


def _name(backup: str, what: str) -> str:
    """The backup's own name; with a digest if it is too long for a Job, or contains dots."""
    name = f"{backup}-{what}"
    if len(name) <= NAME_CHARACTERS_MAX and "." not in name:
        return name
    short = hashlib.sha256(backup.encode()).hexdigest()[:8]
    kept = backup.replace(".", "-")[: NAME_CHARACTERS_MAX - len(what) - len(short) - 2]
    return f"{kept}-{short}-{what}"


def build_backup_job(
    cluster: ClusterContext,
    template: Object,
    backup: str,
    uid: str,
    spec: BackupSpec,
    *,
    pods: tuple[str, ...],
) -> Object:
    """`template` is one that members run well with. `pods` are the members' pods: the command asks a follower
    first.
    """
    storage = backup_storage_of(spec.destination)
    return _job(
        cluster,
        (backup, uid, job_name(backup)),
        max(1, spec.timeout_ms // 1_000),
        KEPT_SECONDS,
        _pod_spec(cluster, template, _arguments(cluster, storage.address, backup, pods), storage),
    )


def build_removal_job(
    cluster: ClusterContext, template: Object, backup: str, uid: str, spec: BackupSpec
) -> Object:
    """Deletes the file of a backup. It is no error if the file is gone already."""
    storage = backup_storage_of(spec.destination)
    arguments = ["backups", "delete", f"{storage.address}/{file_name(backup)}"]
    return _job(
        cluster,
        (backup, uid, removal_name(backup)),
        REMOVAL_SECONDS,
        REMOVAL_KEPT_SECONDS,
        _pod_spec(cluster, template, arguments, storage),
    )


def file_name(backup: str) -> str:
    """Name of the file that a backup's Job writes."""
    return f"{backup}.snap"


def _job(
    cluster: ClusterContext,
    who: tuple[str, str, str],
    seconds: int,
    kept_seconds: int,
    pod_spec: Object,
) -> Object:
    backup, uid, name = who
    found = {
        **cluster.owned(),
        labels.COMPONENT: BACKUP_COMPONENT,
        labels.BACKUP: backup[:63],
    }
    owner = {
        "apiVersion": labels.API_VERSION,
        "kind": "RaftKeeperBackup",
        "name": backup,
        "uid": uid,
        "controller": True,
        "blockOwnerDeletion": True,
    }
    return {
        "apiVersion": "batch/v1",
        "kind": "Job",
        "metadata": {
            "name": name,
            "namespace": cluster.namespace,
            "labels": found,
            "ownerReferences": [owner],
        },
        "spec": {
            "backoffLimit": RETRIES_MAX,
            "activeDeadlineSeconds": seconds,
            "ttlSecondsAfterFinished": kept_seconds,
            "template": {"metadata": {"labels": found}, "spec": pod_spec},
        },
    }


def _pod_spec(
    cluster: ClusterContext, template: Object, arguments: list[str], storage: BackupStorage
) -> Object:
    names, node = cluster.names, node_container(template)
    return {
        **{name: template["spec"][name] for name in TAKEN_OVER if template["spec"].get(name)},
        "serviceAccountName": names.service_account,
        "automountServiceAccountToken": False,
        "enableServiceLinks": False,
        "restartPolicy": "Never",
        "securityContext": pod_security(),
        "containers": [
            {
                "name": CONTAINER,
                "image": node["image"],
                "imagePullPolicy": node["imagePullPolicy"],
                "args": arguments,
                "env": list(storage.environment),
                "terminationMessagePath": RESULT_FILE,
                "terminationMessagePolicy": "FallbackToLogsOnError",
                "resources": _resources(cluster),
                "securityContext": container_security(),
                "volumeMounts": [
                    {"name": "temporary", "mountPath": "/tmp"},  # noqa: S108  # the pod's own
                    {"name": "admin", "mountPath": TOKEN_FOLDER, "readOnly": True},
                    {"name": "authority", "mountPath": PEER_TLS_FOLDER, "readOnly": True},
                    *storage.mounts,
                ],
            }
        ],
        "volumes": [
            {"name": "temporary", "emptyDir": {}},
            {
                "name": "admin",
                "secret": {
                    "secretName": names.admin_secret,
                    "defaultMode": 0o440,
                    # A backup is not a member, so it does not get the members' secret.
                    "items": [{"key": TOKEN_FILE, "path": TOKEN_FILE}],
                },
            },
            {
                "name": "authority",
                "secret": {
                    "secretName": cluster.peer_tls_secret,
                    "defaultMode": 0o440,
                    # A backup does not need the members' key.
                    "items": [{"key": "ca.crt", "path": "ca.crt"}],
                },
            },
            *storage.volumes,
        ],
    }


def _resources(cluster: ClusterContext) -> Object:
    """The command holds the whole snapshot in memory, so it needs as much as a member's state."""
    resources: Object = {"requests": {"cpu": "100m", "memory": "128Mi"}}
    memory = cluster.spec.resources.limits.get("memory")
    return resources | ({"limits": {"memory": memory}} if memory else {})


def _arguments(
    cluster: ClusterContext, address: str, backup: str, pods: tuple[str, ...]
) -> list[str]:
    names = cluster.names
    endpoints = ",".join(f"{names.pod_host(pod)}:{ADMIN_PORT}" for pod in pods)
    return [
        "backup",
        "--endpoints",
        endpoints,
        "--token-file",
        f"{TOKEN_FOLDER}/{TOKEN_FILE}",
        "--ca",
        f"{PEER_TLS_FOLDER}/ca.crt",
        "--to",
        address,
        "--name",
        backup,
        "--result",
        RESULT_FILE,
    ]

"""Where backups are stored, as the node's commands need it: an address, and variables and volumes of the pod."""

from dataclasses import dataclass
from typing import Final

from raftkeeper_operator.api.backup import (
    BackupBucket,
    BackupDestination,
    BackupSource,
    BackupVolume,
)
from raftkeeper_operator.manifests.cluster_context import Object

MOUNT: Final = "/backups"
VOLUME: Final = "backups"
CREDENTIALS: Final = (
    ("AWS_ACCESS_KEY_ID", False),
    ("AWS_SECRET_ACCESS_KEY", False),
    ("AWS_SESSION_TOKEN", True),
)
"""Variables of the S3 client. The keys of the Secret have the same names. True: the key may be missing."""


@dataclass(frozen=True, slots=True)
class BackupStorage:
    """The storage for backups, as parts of a pod."""

    address: str
    """The folder or prefix: `file:///…` or `s3://…`."""
    environment: tuple[Object, ...] = ()
    mounts: tuple[Object, ...] = ()
    volumes: tuple[Object, ...] = ()


def backup_storage_of(
    where: BackupDestination | BackupSource, *, read_only: bool = False
) -> BackupStorage:
    """The API server has checked that exactly one kind of storage is given."""
    if where.s3 is not None:
        return _bucket(where.s3)
    if where.volume is not None:
        return _volume(where.volume, read_only=read_only)
    raise ValueError("neither volume nor s3 is given")


def _volume(storage: BackupVolume, *, read_only: bool) -> BackupStorage:
    mount: Object = {"name": VOLUME, "mountPath": MOUNT}
    claim: Object = {"claimName": storage.claim_name}
    if read_only:
        mount["readOnly"] = True
    return BackupStorage(
        "/".join(["file://" + MOUNT, *filter(None, [storage.path])]),
        mounts=(mount,),
        volumes=({"name": VOLUME, "persistentVolumeClaim": claim},),
    )


def _bucket(storage: BackupBucket) -> BackupStorage:
    environment: list[Object] = []
    for variable, optional in CREDENTIALS:
        reference: Object = {"name": storage.credentials_secret, "key": variable}
        if optional:
            reference["optional"] = True
        environment.append({"name": variable, "valueFrom": {"secretKeyRef": reference}})
    if storage.region:
        environment.append({"name": "AWS_REGION", "value": storage.region})
    if storage.endpoint:
        environment.append({"name": "AWS_ENDPOINT_URL_S3", "value": storage.endpoint})
    prefix = storage.prefix.strip("/")
    return BackupStorage(
        "/".join([f"s3://{storage.bucket}", *filter(None, [prefix])]),
        environment=tuple(environment),
    )

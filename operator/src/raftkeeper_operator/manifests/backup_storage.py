"""Translation of a backup location into a URL, environment variables and volumes for a pod."""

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
"""S3 credential variables, which are also the Secret's keys, and whether each is optional."""


@dataclass(frozen=True, slots=True)
class BackupStorage:
    """The pod settings needed to access a backup location."""

    address: str
    """URL of the directory or prefix: `file:///…` or `s3://…`."""
    environment: tuple[Object, ...] = ()
    mounts: tuple[Object, ...] = ()
    volumes: tuple[Object, ...] = ()


def backup_storage_of(
    location: BackupDestination | BackupSource, *, read_only: bool = False
) -> BackupStorage:
    """Return the pod settings for a backup destination or source."""
    if location.s3 is not None:
        return _bucket(location.s3)
    if location.volume is not None:
        return _volume(location.volume, read_only=read_only)
    raise ValueError("one of volume and s3 must be set")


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
    for variable, optional in CREDENTIALS if storage.credentials_secret else ():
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

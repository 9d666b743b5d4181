"""Translation of a backup location into a URL, environment variables and volumes for a pod."""

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Final

from raftkeeper_operator.api.backup import (
    AzureContainer,
    BackupBucket,
    BackupDestination,
    BackupVolume,
    GcsBucket,
)
from raftkeeper_operator.manifests.cluster_context import Object

MOUNT: Final = "/backups"
VOLUME: Final = "backups"
AZURE_WORKLOAD_IDENTITY: Final = {"azure.workload.identity/use": "true"}
"""Pod label that tells the Azure Workload Identity webhook to inject a token."""


@dataclass(frozen=True, slots=True)
class BackupStorage:
    """The pod settings needed to access a backup location."""

    address: str
    """URL of the directory or prefix: `file:///…`, `s3://…`, `gs://…` or `az://…`."""
    environment: tuple[Object, ...] = ()
    mounts: tuple[Object, ...] = ()
    volumes: tuple[Object, ...] = ()
    pod_labels: Mapping[str, str] = field(default_factory=dict)


def backup_storage_of(location: BackupDestination, *, read_only: bool = False) -> BackupStorage:
    """Return the pod settings for a backup destination or source."""
    if location.s3 is not None:
        return _s3(location.s3)
    if location.gcs is not None:
        return _gcs(location.gcs)
    if location.azure is not None:
        return _azure(location.azure)
    if location.volume is not None:
        return _volume(location.volume, read_only=read_only)
    raise ValueError("one of volume, s3, gcs and azure must be set")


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


def _s3(storage: BackupBucket) -> BackupStorage:
    secret = storage.credentials_secret
    return BackupStorage(
        _url(f"s3://{storage.bucket}", storage.prefix),
        environment=(
            *_from_secret(secret, "AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY"),
            *_from_secret(secret, "AWS_SESSION_TOKEN", optional=True),
            *_variables(AWS_REGION=storage.region, AWS_ENDPOINT_URL_S3=storage.endpoint),
        ),
    )


def _gcs(storage: GcsBucket) -> BackupStorage:
    return BackupStorage(
        _url(f"gs://{storage.bucket}", storage.prefix),
        environment=(
            *_from_secret(storage.credentials_secret, "GOOGLE_SERVICE_ACCOUNT_KEY"),
            *_variables(GOOGLE_BASE_URL=storage.endpoint),
        ),
    )


def _azure(storage: AzureContainer) -> BackupStorage:
    return BackupStorage(
        _url(f"az://{storage.container}", storage.prefix),
        environment=(
            *_from_secret(storage.credentials_secret, "AZURE_STORAGE_ACCOUNT_KEY"),
            *_variables(
                AZURE_STORAGE_ACCOUNT_NAME=storage.account, AZURE_STORAGE_ENDPOINT=storage.endpoint
            ),
        ),
        pod_labels={} if storage.credentials_secret else AZURE_WORKLOAD_IDENTITY,
    )


def _url(bucket: str, prefix: str) -> str:
    return f"{bucket}/{prefix.strip('/')}".removesuffix("/")


def _from_secret(secret: str | None, *names: str, optional: bool = False) -> list[Object]:
    """Return environment variables that read the identically named keys of `secret`, or [] if `secret` is None."""
    more = {"optional": True} if optional else {}
    return [
        {"name": name, "valueFrom": {"secretKeyRef": {"name": secret, "key": name, **more}}}
        for name in (names if secret else ())
    ]


def _variables(**values: str | None) -> list[Object]:
    return [{"name": name, "value": value} for name, value in values.items() if value]

"""Models of RaftKeeperBackup and RaftKeeperBackupSchedule."""

from typing import Annotated, ClassVar, Literal

from pydantic import Field

from raftkeeper_operator.api.conditions import Conditions
from raftkeeper_operator.api.model import ApiModel, Rule
from raftkeeper_operator.api.scalars import DurationMs, ObjectName, Text

MINUTE_MS = 60_000

RelativePath = Annotated[
    str,
    Field(
        max_length=512, pattern=r"^([a-zA-Z0-9_-][-._a-zA-Z0-9]*(/[a-zA-Z0-9_-][-._a-zA-Z0-9]*)*)?$"
    ),
]
"""A path relative to the root of a volume. `..` is not allowed."""


class BackupVolume(ApiModel):
    """A directory on a persistent volume."""

    claim_name: ObjectName
    """Name of a PersistentVolumeClaim in the same namespace."""
    path: RelativePath = ""
    """Directory, relative to the root of the volume."""


Prefix = Annotated[str, Field(max_length=512)]
Endpoint = Annotated[str, Field(max_length=512, pattern=r"^https?://[^ ]+$")]


class BackupBucket(ApiModel):
    """An S3-compatible bucket (experimental)."""

    bucket: Annotated[str, Field(pattern=r"^[a-z0-9][-.a-z0-9]+[a-z0-9]$", max_length=63)]
    prefix: Prefix = ""
    """Key prefix for backup files."""
    endpoint: Endpoint | None = None
    """URL of the S3 endpoint. Defaults to Amazon S3."""
    region: Annotated[str, Field(max_length=64, pattern=r"^[-a-z0-9]+$")] | None = None
    credentials_secret: ObjectName | None = None
    """Name of a Secret containing AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY and, optionally, AWS_SESSION_TOKEN.

    If omitted, the pod's own identity is used: IAM roles for service accounts, EKS Pod Identity or
    the instance profile. See the cluster's spec.serviceAccount.
    """


class GcsBucket(ApiModel):
    """A Google Cloud Storage bucket (experimental)."""

    bucket: Annotated[str, Field(pattern=r"^[a-z0-9][-._a-z0-9]+[a-z0-9]$", max_length=222)]
    prefix: Prefix = ""
    """Name prefix for backup files."""
    endpoint: Endpoint | None = None
    """URL of the storage API. Defaults to https://storage.googleapis.com."""
    credentials_secret: ObjectName | None = None
    """Name of a Secret whose key GOOGLE_SERVICE_ACCOUNT_KEY contains a service account key in JSON.

    If omitted, the pod's own identity is used through the metadata server, as with Workload
    Identity Federation for GKE. See the cluster's spec.serviceAccount.
    """


class AzureContainer(ApiModel):
    """An Azure Blob Storage container (experimental)."""

    account: Annotated[str, Field(pattern=r"^[a-z0-9]{3,24}$", max_length=24)]
    """Name of the storage account."""
    container: Annotated[str, Field(pattern=r"^[a-z0-9][-a-z0-9]+[a-z0-9]$", max_length=63)]
    prefix: Prefix = ""
    """Name prefix for backup files."""
    endpoint: Endpoint | None = None
    """URL of the account's Blob service. Defaults to its endpoint in the Azure public cloud."""
    credentials_secret: ObjectName | None = None
    """Name of a Secret containing AZURE_STORAGE_ACCOUNT_KEY.

    If omitted, the pod's own identity is used, and the pod is labeled for Microsoft Entra Workload
    ID. See the cluster's spec.serviceAccount.
    """


ONE_STORAGE = Rule(
    "[has(self.volume), has(self.s3), has(self.gcs), has(self.azure)].exists_one(x, x)",
    "exactly one of volume, s3, gcs and azure must be set",
)


class BackupDestination(ApiModel):
    """Storage that backups are written to. Each backup is a single file."""

    rules: ClassVar[tuple[Rule, ...]] = (ONE_STORAGE,)

    volume: BackupVolume | None = None
    s3: BackupBucket | None = None
    gcs: GcsBucket | None = None
    azure: AzureContainer | None = None


class BackupSource(BackupDestination):
    """Location of an existing backup."""

    file: Annotated[str, Field(min_length=1, max_length=512, pattern=r"^[^/][^ ]*$")]
    """Name of the backup file, as reported in `status.file` of its RaftKeeperBackup."""
    sha256: Annotated[str, Field(max_length=64, pattern=r"^[0-9a-f]{64}$")] | None = None
    """Checksum that the file must have, as reported in `status.sha256` of its RaftKeeperBackup."""


class BackupSpec(ApiModel):
    """Specification of a backup. Immutable."""

    rules: ClassVar[tuple[Rule, ...]] = (
        Rule(
            "self == oldSelf",
            "the spec of a backup is immutable; create a new RaftKeeperBackup instead",
        ),
    )

    cluster: ObjectName
    """Name of the RaftKeeperCluster to back up, in the same namespace."""
    destination: BackupDestination
    timeout_ms: Annotated[DurationMs, Field(alias="timeout")] = 60 * MINUTE_MS
    """How long the backup may make no progress, or wait for its pod, before it is marked as failed."""


class BackupStatus(ApiModel):
    """Observed state of the backup."""

    observed_generation: int | None = None
    phase: Literal["Pending", "Running", "Succeeded", "Failed"] | None = None
    job_name: str | None = None
    started_at: str | None = None
    completed_at: str | None = None
    location: str | None = None
    """Path or URL of the backup, in the form that `raftkeeper restore` accepts."""
    file: str | None = None
    """Name of the backup file at the destination. Use it in bootstrap.restore.source.file."""
    cluster_id: str | None = None
    """The ID of the ensemble that was backed up."""
    index: int | None = None
    """Index of the last log entry included in the backup."""
    term: int | None = None
    zxid: str | None = None
    znodes: int | None = None
    bytes: int | None = None
    sha256: str | None = None
    """SHA-256 checksum of the backup file."""
    message: Text | None = None
    """Human-readable explanation of a failure or delay."""
    conditions: Conditions = ()


class BackupRetention(ApiModel):
    """Retention policy for scheduled backups. A backup is kept while either limit keeps it.

    The backups of an earlier ensemble, such as one that lost its volumes, are never deleted.
    """

    keep_last: Annotated[int, Field(ge=1, le=1_000)] = 7
    """Number of the newest successful backups to keep, whatever their age."""
    max_age_ms: Annotated[DurationMs | None, Field(alias="maxAge")] = None
    """Also keep every successful backup that is not older than this.

    A schedule that has 10,000 such backups slows down to 10,000 per maxAge.
    """


CronExpression = Annotated[
    str, Field(max_length=128, pattern=r"^(@(hourly|daily|weekly|monthly)|\S+ \S+ \S+ \S+ \S+)$")
]


class BackupScheduleSpec(ApiModel):
    """Specification of a backup schedule."""

    cluster: ObjectName
    """Name of the RaftKeeperCluster to back up, in the same namespace."""
    schedule: CronExpression
    """Schedule in five-field cron format, in UTC, for example `0 3 * * *`.

    Also accepts @hourly, @daily, @weekly and @monthly.
    """
    suspend: bool = False
    """If true, no new backups are created."""
    destination: BackupDestination
    retention: BackupRetention = BackupRetention()
    timeout_ms: Annotated[DurationMs, Field(alias="timeout")] = 60 * MINUTE_MS
    """How long each backup may make no progress, or wait for its pod, before it is marked as failed."""


class BackupScheduleStatus(ApiModel):
    """Observed state of the backup schedule."""

    observed_generation: int | None = None
    last_scheduled_at: str | None = None
    next_scheduled_at: str | None = None
    last_successful_at: str | None = None
    last_backup: str | None = None
    """Name of the most recent RaftKeeperBackup created by this schedule."""
    conditions: Conditions = ()


class RaftKeeperBackup(ApiModel):
    """A single backup of a RaftKeeperCluster."""

    spec: BackupSpec
    status: BackupStatus | None = None


class RaftKeeperBackupSchedule(ApiModel):
    """A schedule that creates backups of a RaftKeeperCluster and prunes old ones."""

    spec: BackupScheduleSpec
    status: BackupScheduleStatus | None = None

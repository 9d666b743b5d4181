"""Conditions of the resources, and all reasons that each can have.

A reason is a stable token: alerts, scripts and the pages in docs/runbook use it. `report` decides which reason
holds.
"""

import re
from enum import StrEnum
from typing import Annotated, Final, Literal

from pydantic import Field

from raftkeeper_operator.api.part import Part


class ConditionType(StrEnum):
    """What a condition is about. True is the good value, except for RecoveryRequired."""

    READY = "Ready"
    PROGRESSING = "Progressing"
    FULLY_REPLICATED = "FullyReplicated"
    SIZE_ALIGNED = "SizeAligned"
    UPGRADED = "Upgraded"
    DISRUPTION_ALLOWED = "DisruptionAllowed"
    ZONE_FAULT_TOLERANT = "ZoneFaultTolerant"
    STORAGE_HEALTHY = "StorageHealthy"
    MEMORY_HEALTHY = "MemoryHealthy"
    CERTIFICATES_VALID = "CertificatesValid"
    SPEC_ACCEPTED = "SpecAccepted"
    BACKUP_HEALTHY = "BackupHealthy"
    RECOVERY_REQUIRED = "RecoveryRequired"
    COMPLETE = "Complete"
    """Of a RaftKeeperBackup."""
    SCHEDULED = "Scheduled"
    """Of a RaftKeeperBackupSchedule."""


class Reason(StrEnum):
    """The reason for a condition's value."""

    # Ready
    QUORUM_AVAILABLE = "QuorumAvailable"
    """There is a leader, and a majority of the voters follows it."""
    BOOTSTRAPPING = "Bootstrapping"
    """The ensemble is being created."""
    NO_LEADER = "NoLeader"
    """There is no leader at the moment, but enough voters to elect one."""
    QUORUM_LOST = "QuorumLost"
    """Too few voters are there to elect a leader."""
    MEMBERS_UNREACHABLE = "MembersUnreachable"
    """Members are ready in Kubernetes, but the operator cannot reach them."""
    HIBERNATED = "Hibernated"
    """All members are stopped, because spec.hibernate is set."""
    CLUSTER_ID_MISMATCH = "ClusterIdMismatch"
    """The pods belong to another ensemble than this cluster's."""
    # Progressing
    RECONCILED = "Reconciled"
    """Everything is as the spec has it."""
    RECONCILING = "Reconciling"
    """The operator is carrying out status.plan."""
    BLOCKED = "Blocked"
    """The next step has to wait: status.plan.blockedBy says for what."""
    PAUSED = "Paused"
    """spec.paused is set: nothing is changed."""
    # FullyReplicated
    ALL_VOTERS_CAUGHT_UP = "AllVotersCaughtUp"
    """Every voter has all committed entries."""
    MEMBER_DOWN = "MemberDown"
    """A voter does not answer."""
    MEMBER_LAGGING = "MemberLagging"
    """A voter lacks committed entries."""
    # SizeAligned
    SIZE_REACHED = "SizeReached"
    """There are as many voters as spec.replicas, in the right places."""
    SCALING_UP = "ScalingUp"
    """A member is being added."""
    SCALING_DOWN = "ScalingDown"
    """A member is being removed."""
    LEARNER_STALLED = "LearnerStalled"
    """A new member does not catch up."""
    # Upgraded
    UP_TO_DATE = "UpToDate"
    """Every pod runs what the spec asks for."""
    ROLLING_OUT = "RollingOut"
    """Pods are being restarted, one at a time."""
    POD_NOT_RUNNING = "PodNotRunning"
    """Kubernetes does not run a pod, and the rollout waits for it."""
    VERSION_SKEW = "VersionSkew"
    """The version in the spec cannot work with the running members, or cannot read their data."""
    UPGRADE_STALLED = "UpgradeStalled"
    """A pod did not become ready with the new template, and the rollout has stopped."""
    ROLLED_BACK = "RolledBack"
    """Pods did not become ready with the new template, and the previous revision runs again."""
    # DisruptionAllowed
    ALL_VOTERS_HEALTHY = "AllVotersHealthy"
    """All voters are healthy, so one member may be taken down."""
    CHANGE_IN_PROGRESS = "ChangeInProgress"
    """The membership or the leader is being changed."""
    TOO_FEW_VOTERS = "TooFewVoters"
    """The ensemble is too small to lose a voter."""
    # ZoneFaultTolerant
    ZONES_BALANCED = "ZonesBalanced"
    """The quorum survives the failure of any single zone."""
    TOO_FEW_ZONES = "TooFewZones"
    """The voters are in fewer than three zones."""
    ZONES_UNBALANCED = "ZonesUnbalanced"
    """One zone has too many voters: if it fails, the quorum is lost."""
    # StorageHealthy
    VOLUMES_HEALTHY = "VolumesHealthy"
    """Every member has its volumes, with free space on them."""
    VOLUME_PENDING = "VolumePending"
    """A member's volume has not been created yet."""
    VOLUME_LOST = "VolumeLost"
    """A member's volume is gone, empty or damaged."""
    VOLUME_RESIZING = "VolumeResizing"
    """Volumes are being expanded."""
    VOLUME_RESIZE_FAILED = "VolumeResizeFailed"
    """A volume cannot be expanded."""
    VOLUME_NEARLY_FULL = "VolumeNearlyFull"
    """A volume is nearly full."""
    WRITES_REJECTED = "WritesRejected"
    """A member refuses writes because its volume is full."""
    STATE_DIVERGED = "StateDiverged"
    """A member's state was different from the others'. It serves again after it has loaded a snapshot."""
    # MemoryHealthy
    MEMORY_SUFFICIENT = "MemorySufficient"
    """The data is below 80% of what the members can hold in memory."""
    MEMORY_NEARLY_FULL = "MemoryNearlyFull"
    """The data exceeds 80% of what the members can hold in memory."""
    MEMORY_ALARM = "MemoryAlarm"
    """Memory is exhausted, and writes that add data are rejected."""
    # CertificatesValid
    CERTIFICATES_CURRENT = "CertificatesCurrent"
    """All certificates are valid for a while."""
    RENEWAL_DUE = "RenewalDue"
    """A certificate has passed two thirds of its lifetime and is being renewed."""
    CERTIFICATE_EXPIRED = "CertificateExpired"
    """A certificate has expired."""
    CERTIFICATE_MISSING = "CertificateMissing"
    """A Secret that the spec names does not exist, or lacks a key."""
    # SpecAccepted
    SPEC_VALID = "SpecValid"
    """All fields of the spec are in use."""
    FIELDS_IGNORED = "FieldsIgnored"
    """Some fields of the spec have no effect. The message says which and why."""
    SPEC_INVALID = "SpecInvalid"
    """The spec cannot be used."""
    NAME_CONFLICT = "NameConflict"
    """The cluster needs an object of this name, and there is one that belongs to somebody else."""
    # BackupHealthy
    LAST_BACKUP_SUCCEEDED = "LastBackupSucceeded"
    """The newest backup of the cluster succeeded."""
    NO_BACKUP = "NoBackup"
    """There is no backup of this cluster."""
    BACKUP_FAILED = "BackupFailed"
    """A backup failed."""
    # RecoveryRequired
    NO_RECOVERY_NEEDED = "NoRecoveryNeeded"
    """A majority of the voters is there, or can come back by itself."""
    PERMANENT_QUORUM_LOSS = "PermanentQuorumLoss"
    """A majority of the voters' volumes is permanently lost. A person must decide."""
    # Complete (a backup)
    BACKUP_RUNNING = "BackupRunning"
    """The backup's job runs."""
    BACKUP_SUCCEEDED = "BackupSucceeded"
    """The backup is at its destination, and was read back completely."""
    CLUSTER_NOT_FOUND = "ClusterNotFound"
    """There is no RaftKeeperCluster of the given name in this namespace."""
    # Scheduled (a schedule)
    ON_SCHEDULE = "OnSchedule"
    """Backups are made when they are due."""
    SUSPENDED = "Suspended"
    """spec.suspend is set."""
    SCHEDULE_INVALID = "ScheduleInvalid"
    """The schedule cannot be read."""


NORMAL_REASONS: Final = frozenset(
    {
        Reason.QUORUM_AVAILABLE,
        Reason.RECONCILED,
        Reason.RECONCILING,
        Reason.ALL_VOTERS_CAUGHT_UP,
        Reason.SIZE_REACHED,
        Reason.SCALING_DOWN,
        Reason.UP_TO_DATE,
        Reason.ROLLING_OUT,
        Reason.ALL_VOTERS_HEALTHY,
        Reason.CHANGE_IN_PROGRESS,
        Reason.ZONES_BALANCED,
        Reason.VOLUMES_HEALTHY,
        Reason.VOLUME_RESIZING,
        Reason.MEMORY_SUFFICIENT,
        Reason.CERTIFICATES_CURRENT,
        Reason.SPEC_VALID,
        Reason.LAST_BACKUP_SUCCEEDED,
        Reason.NO_RECOVERY_NEEDED,
        Reason.BACKUP_RUNNING,
        Reason.BACKUP_SUCCEEDED,
        Reason.ON_SCHEDULE,
        Reason.HIBERNATED,
        Reason.SUSPENDED,
    }
)
"""Reasons for healthy, transient or requested states. They need no action and have no runbook page."""


def runbook_page(reason: str) -> str | None:
    """Return the name of a reason's page in docs/runbook, or None if the reason needs no action."""
    if reason in NORMAL_REASONS:
        return None
    return re.sub(r"(?<!^)(?=[A-Z])", "-", reason).lower() + ".md"


C, R = ConditionType, Reason

REASONS: Final[dict[ConditionType, tuple[Reason, ...]]] = {
    C.READY: (
        R.QUORUM_AVAILABLE,
        R.BOOTSTRAPPING,
        R.NO_LEADER,
        R.QUORUM_LOST,
        R.MEMBERS_UNREACHABLE,
        R.HIBERNATED,
        R.CLUSTER_ID_MISMATCH,
    ),
    C.PROGRESSING: (R.RECONCILED, R.RECONCILING, R.BLOCKED, R.PAUSED),
    C.FULLY_REPLICATED: (R.ALL_VOTERS_CAUGHT_UP, R.MEMBER_DOWN, R.MEMBER_LAGGING),
    C.SIZE_ALIGNED: (R.SIZE_REACHED, R.SCALING_UP, R.SCALING_DOWN, R.LEARNER_STALLED),
    C.UPGRADED: (
        R.UP_TO_DATE,
        R.ROLLING_OUT,
        R.POD_NOT_RUNNING,
        R.VERSION_SKEW,
        R.UPGRADE_STALLED,
        R.ROLLED_BACK,
    ),
    C.DISRUPTION_ALLOWED: (
        R.ALL_VOTERS_HEALTHY,
        R.MEMBER_DOWN,
        R.MEMBER_LAGGING,
        R.CHANGE_IN_PROGRESS,
        R.TOO_FEW_VOTERS,
    ),
    C.ZONE_FAULT_TOLERANT: (R.ZONES_BALANCED, R.TOO_FEW_ZONES, R.ZONES_UNBALANCED, R.MEMBER_DOWN),
    C.STORAGE_HEALTHY: (
        R.VOLUMES_HEALTHY,
        R.VOLUME_PENDING,
        R.VOLUME_LOST,
        R.MEMBER_DOWN,
        R.VOLUME_RESIZING,
        R.VOLUME_RESIZE_FAILED,
        R.VOLUME_NEARLY_FULL,
        R.WRITES_REJECTED,
        R.STATE_DIVERGED,
    ),
    C.MEMORY_HEALTHY: (R.MEMORY_SUFFICIENT, R.MEMORY_NEARLY_FULL, R.MEMORY_ALARM),
    C.CERTIFICATES_VALID: (
        R.CERTIFICATES_CURRENT,
        R.RENEWAL_DUE,
        R.CERTIFICATE_EXPIRED,
        R.CERTIFICATE_MISSING,
    ),
    C.SPEC_ACCEPTED: (R.SPEC_VALID, R.FIELDS_IGNORED, R.SPEC_INVALID, R.NAME_CONFLICT),
    C.BACKUP_HEALTHY: (R.LAST_BACKUP_SUCCEEDED, R.NO_BACKUP, R.BACKUP_FAILED),
    C.RECOVERY_REQUIRED: (R.NO_RECOVERY_NEEDED, R.PERMANENT_QUORUM_LOSS),
    C.COMPLETE: (R.BACKUP_RUNNING, R.BACKUP_SUCCEEDED, R.BACKUP_FAILED, R.CLUSTER_NOT_FOUND),
    C.SCHEDULED: (R.ON_SCHEDULE, R.SUSPENDED, R.SCHEDULE_INVALID, R.CLUSTER_NOT_FOUND),
}
"""The reasons that each condition can have. The first one is the good one, if there is one."""


class Condition(Part):
    """A condition in the form that Kubernetes uses."""

    type: Annotated[str, Field(max_length=316)]
    status: Literal["True", "False", "Unknown"]
    reason: Annotated[str, Field(max_length=1024)]
    message: Annotated[str, Field(max_length=32768)] = ""
    last_transition_time: Annotated[str, Field(json_schema_extra={"format": "date-time"})]
    observed_generation: Annotated[int, Field(ge=0)] | None = None


Conditions = Annotated[
    tuple[Condition, ...],
    Field(
        max_length=32,
        json_schema_extra={
            "x-kubernetes-list-type": "map",
            "x-kubernetes-list-map-keys": ["type"],
        },
    ),
]

"""Status condition types and their reasons.

Reasons are a stable API, used by alerts, scripts and docs/runbook. The `report` package computes
them.
"""

import re
from enum import StrEnum
from typing import Annotated, Final, Literal

from pydantic import Field

from raftkeeper_operator.api.model import ApiModel, map_list

RECOVER_APPLICATIONS = (
    "After a restore or a forced recovery, the applications need their own: see "
    "docs/runbook/clickhouse-recovery.md and docs/applications/hbase.md#recovery. Any application "
    "with data of its own, such as Kafka, can lose some of it. We have no tested procedure for Kafka"
)
"""The advice that ends every message that advises or reports a return to older data."""
REMOVE_RESTORE = (
    "Remove bootstrap.restore from the manifest, or applying it without these volumes restores "
    "that backup again"
)
"""The advice for a cluster that has been bootstrapped, and whose spec still names a backup."""


class ConditionType(StrEnum):
    """Condition types. True is the healthy status, except for Reconciling, Stalled and RecoveryRequired."""

    READY = "Ready"
    RECONCILING = "Reconciling"
    STALLED = "Stalled"
    """Present only while it is True, with the reason of the condition that explains it."""
    FULLY_REPLICATED = "FullyReplicated"
    SIZE_ALIGNED = "SizeAligned"
    OBSERVERS_READY = "ObserversReady"
    UPGRADED = "Upgraded"
    DISRUPTION_ALLOWED = "DisruptionAllowed"
    NODE_FAULT_TOLERANT = "NodeFaultTolerant"
    ZONE_FAULT_TOLERANT = "ZoneFaultTolerant"
    STORAGE_HEALTHY = "StorageHealthy"
    MEMORY_HEALTHY = "MemoryHealthy"
    CERTIFICATES_VALID = "CertificatesValid"
    APPLICATIONS_ENFORCED = "ApplicationsEnforced"
    """Present only while the members confine their clients to spec.applications."""
    SPEC_ACCEPTED = "SpecAccepted"
    BACKUP_HEALTHY = "BackupHealthy"
    RECOVERY_REQUIRED = "RecoveryRequired"
    COMPLETE = "Complete"
    """Set on RaftKeeperBackup only."""
    SCHEDULED = "Scheduled"
    """Set on RaftKeeperBackupSchedule only."""


class Reason(StrEnum):
    """Machine-readable reasons for a condition's status."""

    # Reasons for the Ready condition
    QUORUM_AVAILABLE = "QuorumAvailable"
    """A leader is elected and a majority of voters is following it."""
    BOOTSTRAPPING = "Bootstrapping"
    """The ensemble is being created."""
    IMPORTING = "Importing"
    """Clients are not admitted until spec.bootstrap.import has completed. See status.import."""
    IMPORT_FAILED = "ImportFailed"
    """A Job of spec.bootstrap.import has failed, and clients are not admitted."""
    NO_LEADER = "NoLeader"
    """No leader is elected, but enough voters are available to elect one."""
    QUORUM_LOST = "QuorumLost"
    """Too few voters are available to elect a leader."""
    MEMBERS_UNREACHABLE = "MembersUnreachable"
    """The members have a leader or are ready in Kubernetes, but the operator cannot reach the leader."""
    HIBERNATED = "Hibernated"
    """All members are stopped, because spec.hibernate is set."""
    WAKING = "Waking"
    """The members are starting after a hibernation, and have not elected a leader yet."""
    CLUSTER_ID_MISMATCH = "ClusterIdMismatch"
    """The pods belong to a different ensemble."""
    ADDRESS_CHANGED = "AddressChanged"
    """The volumes were created under a different namespace, cluster name or DNS domain."""
    RECOVERING = "Recovering"
    """A forced recovery is in progress."""
    # Reasons for the Reconciling condition
    RECONCILED = "Reconciled"
    """The cluster matches its spec."""
    RECONCILING = "Reconciling"
    """The operator is executing status.plan."""
    BLOCKED = "Blocked"
    """The next action is blocked. See status.plan.blockedBy."""
    POD_UNSCHEDULABLE = "PodUnschedulable"
    """No Kubernetes node has had room for a pod that the cluster needs, for upgrade.progressDeadline."""
    POD_REJECTED = "PodRejected"
    """A ResourceQuota or an admission policy keeps refusing a pod that the cluster needs, or its claim."""
    VOLUME_RETAINED = "VolumeRetained"
    """A new member, a restore or an import needs the name of a claim that only an administrator may delete."""
    HELD_BY_LOCAL_VOLUME = "HeldByLocalVolume"
    """A rollout or a hibernation waits, because it could leave the node of a local volume without its pod."""
    CLAIM_DELETED = "ClaimDeleted"
    """A restart, hibernation or scale-down waits, because only its pod keeps a voter's deleted claim."""
    SERVICE_WITHHELD = "ServiceWithheld"
    """A NodePort or LoadBalancer Service is not exposed, because neither a login nor the NetworkPolicy restricts it."""
    PAUSED = "Paused"
    """Reconciliation is paused by spec.paused."""
    # Reasons for the FullyReplicated condition
    ALL_VOTERS_CAUGHT_UP = "AllVotersCaughtUp"
    """Every voter has all committed entries."""
    MEMBER_DOWN = "MemberDown"
    """A voter is not responding."""
    MEMBER_LAGGING = "MemberLagging"
    """A voter is missing committed entries."""
    # Reasons for the SizeAligned condition
    SIZE_REACHED = "SizeReached"
    """The number and placement of members match the spec."""
    SCALING_UP = "ScalingUp"
    """A member is being added."""
    SCALING_DOWN = "ScalingDown"
    """A member is being removed."""
    LEARNER_STALLED = "LearnerStalled"
    """A new member is not catching up with the leader."""
    # Reasons for the ObserversReady condition
    ALL_OBSERVERS_HEALTHY = "AllObserversHealthy"
    """Every observer in the spec is serving clients, or the spec has none."""
    OBSERVER_UNAVAILABLE = "ObserverUnavailable"
    """An observer is not serving clients. Quorum is unaffected."""
    # Reasons for the Upgraded condition
    UP_TO_DATE = "UpToDate"
    """Every pod runs the current revision."""
    ROLLING_OUT = "RollingOut"
    """Pods are being restarted, one at a time."""
    UPGRADE_QUEUED = "UpgradeQueued"
    """The restart that follows an operator upgrade is waiting for other clusters to finish theirs."""
    POD_NOT_RUNNING = "PodNotRunning"
    """The rollout is waiting for a pod that is not running."""
    VERSION_SKEW = "VersionSkew"
    """The requested version is incompatible with the members or their data, or an application needs a newer one."""
    UPGRADE_STALLED = "UpgradeStalled"
    """A pod did not become ready with the new template, and the rollout has stopped."""
    ROLLED_BACK = "RolledBack"
    """Pods did not become ready with the new template and were rolled back to the previous revision."""
    # Reasons for the DisruptionAllowed condition
    ALL_VOTERS_HEALTHY = "AllVotersHealthy"
    """All voters are healthy, so one member may be taken down."""
    OUTAGE_ACCEPTED = "OutageAccepted"
    """A drain may evict the only voter, as spec.disruption.allowSingleNodeDrain permits."""
    CHANGE_IN_PROGRESS = "ChangeInProgress"
    """A membership change or leadership transfer is in progress."""
    GRANT_HELD = "GrantHeld"
    """A member has the ensemble's one disruption grant."""
    TOO_FEW_VOTERS = "TooFewVoters"
    """The ensemble is too small to lose a voter."""
    BUDGET_NOT_APPLIED = "BudgetNotApplied"
    """The PodDisruptionBudget is missing or cannot be updated, so a node drain could break quorum."""
    RESTART_WOULD_FAIL = "RestartWouldFail"
    """A voter could not start or rejoin with its current certificates or credentials."""

    # Reasons for the NodeFaultTolerant condition
    VOTERS_SPREAD = "VotersSpread"
    """The quorum survives the failure of any single Kubernetes node."""
    VOTERS_SHARE_NODE = "VotersShareNode"
    """So many voters run on one Kubernetes node that its failure would break quorum."""
    VOTERS_UNLINKED = "VotersUnlinked"
    """Followers have no link to each other, and could not elect a leader if the current one failed."""
    # Reasons for the ZoneFaultTolerant condition
    ZONES_BALANCED = "ZonesBalanced"
    """The quorum survives the failure of any single zone."""
    TOO_FEW_ZONES = "TooFewZones"
    """The voters are in fewer than three zones."""
    ZONES_UNBALANCED = "ZonesUnbalanced"
    """The voters are spread so unevenly that the failure of one zone would break quorum."""
    # Reasons for the StorageHealthy condition
    VOLUMES_HEALTHY = "VolumesHealthy"
    """All volumes exist and have enough free space."""
    VOLUME_PENDING = "VolumePending"
    """A member's volume has not been created yet."""
    VOLUME_LOST = "VolumeLost"
    """A member's volume is missing, empty or corrupt."""
    FILES_MISSING = "FilesMissing"
    """A running member has lost files. Its memory may be the last copy of the data, so its pod is not stopped."""
    VOLUME_RESIZING = "VolumeResizing"
    """Volumes are being expanded."""
    VOLUME_RESIZE_FAILED = "VolumeResizeFailed"
    """A volume cannot be expanded."""
    VOLUME_NEARLY_FULL = "VolumeNearlyFull"
    """A volume is nearly full."""
    WRITES_REJECTED = "WritesRejected"
    """A member is rejecting writes because its volume is full."""
    STATE_DIVERGED = "StateDiverged"
    """A member's state has diverged from its peers. It resumes serving after installing a snapshot."""
    # Reasons for the MemoryHealthy condition
    MEMORY_SUFFICIENT = "MemorySufficient"
    """The data uses less than 80% of the members' memory limit."""
    MEMORY_NEARLY_FULL = "MemoryNearlyFull"
    """The data uses more than 80% of the members' memory limit."""
    MEMORY_ALARM = "MemoryAlarm"
    """Memory is exhausted, and writes that add data are rejected."""
    OUT_OF_MEMORY = "OutOfMemory"
    """A member was killed within the last hour because it ran out of memory."""
    # Reasons for the CertificatesValid condition
    CERTIFICATES_CURRENT = "CertificatesCurrent"
    """All certificates are valid and none is due for renewal."""
    RENEWAL_DUE = "RenewalDue"
    """A certificate has passed two thirds of its lifetime and is being renewed."""
    CERTIFICATE_EXPIRED = "CertificateExpired"
    """A certificate has expired."""
    CERTIFICATE_MISSING = "CertificateMissing"
    """A Secret referenced by the spec does not exist, is missing a key or is unusable."""
    NAME_NOT_COVERED = "NameNotCovered"
    """A user's certificate or keytab lacks a name that clients connect to."""
    # Reasons for the ApplicationsEnforced condition
    LIST_ENFORCED = "ListEnforced"
    """Every serving member enforces spec.applications, and every application has its Secret."""
    OPEN_TO_ANONYMOUS_CLIENTS = "OpenToAnonymousClients"
    """The list is enforced, but a world or ip entry admits clients without a login."""
    NO_APPLICATIONS = "NoApplications"
    """The last application was removed, and only superusers are admitted."""
    LIST_PENDING = "ListPending"
    """A member does not enforce the current list yet, or an application's Secret is not up to date."""
    # Reasons for the SpecAccepted condition
    SPEC_VALID = "SpecValid"
    """The spec is valid and no fields are ignored."""
    OPEN_TO_EXTERNAL_CLIENTS = "OpenToExternalClients"
    """The spec is valid, but an existing NodePort or LoadBalancer Service admits any client without authentication."""
    RESTORE_COMPLETE = "RestoreComplete"
    """The volumes were filled from the backup in bootstrap.restore, which should be removed from the spec."""
    FIELDS_IGNORED = "FieldsIgnored"
    """Some spec fields have no effect. The condition message lists them."""
    SPEC_INVALID = "SpecInvalid"
    """The spec is invalid."""
    RECONCILE_FAILED = "ReconcileFailed"
    """The operator cannot process the spec or the cluster's objects."""
    NAME_CONFLICT = "NameConflict"
    """An object that the cluster needs already exists and has a different owner."""
    OBJECT_NOT_APPLIED = "ObjectNotApplied"
    """Kubernetes keeps rejecting an object that the spec requires, such as the NetworkPolicy."""
    # Reasons for the BackupHealthy condition
    LAST_BACKUP_SUCCEEDED = "LastBackupSucceeded"
    """The most recent backup succeeded."""
    NO_BACKUP = "NoBackup"
    """There is no backup of this cluster."""
    BACKUP_FAILED = "BackupFailed"
    """A backup failed."""
    # Reasons for the RecoveryRequired condition
    NO_RECOVERY_NEEDED = "NoRecoveryNeeded"
    """A majority of voters is available or can recover automatically."""
    PERMANENT_QUORUM_LOSS = "PermanentQuorumLoss"
    """A majority of the voters' volumes is permanently lost. Manual recovery is required."""
    LOG_TRUNCATED = "LogTruncated"
    """No leader can be elected, because logs have lost entries that no running voter has."""
    VOLUMES_RESTORED = "VolumesRestored"
    """The members are isolated, and accept no clients until a forced recovery from one of their volumes."""
    RECOVERY_STALLED = "RecoveryStalled"
    """A forced recovery cannot use the data of its survivor."""
    # Reasons for a backup's Complete condition
    BACKUP_RUNNING = "BackupRunning"
    """The backup Job is running."""
    BACKUP_SUCCEEDED = "BackupSucceeded"
    """The backup was written to its destination and verified."""
    CLUSTER_NOT_FOUND = "ClusterNotFound"
    """The referenced RaftKeeperCluster does not exist in this namespace."""
    # Reasons for a backup schedule's Scheduled condition
    ON_SCHEDULE = "OnSchedule"
    """Backups are being created on schedule."""
    SUSPENDED = "Suspended"
    """The schedule is suspended by spec.suspend."""
    SCHEDULE_INVALID = "ScheduleInvalid"
    """The cron expression is invalid."""


NORMAL_REASONS: Final = frozenset(
    {
        Reason.QUORUM_AVAILABLE,
        Reason.RECONCILED,
        Reason.RECONCILING,
        Reason.ALL_VOTERS_CAUGHT_UP,
        Reason.SIZE_REACHED,
        Reason.SCALING_DOWN,
        Reason.ALL_OBSERVERS_HEALTHY,
        Reason.UP_TO_DATE,
        Reason.ROLLING_OUT,
        Reason.ALL_VOTERS_HEALTHY,
        Reason.OUTAGE_ACCEPTED,
        Reason.CHANGE_IN_PROGRESS,
        Reason.VOTERS_SPREAD,
        Reason.ZONES_BALANCED,
        Reason.VOLUMES_HEALTHY,
        Reason.VOLUME_RESIZING,
        Reason.MEMORY_SUFFICIENT,
        Reason.CERTIFICATES_CURRENT,
        Reason.LIST_ENFORCED,
        Reason.OPEN_TO_ANONYMOUS_CLIENTS,
        Reason.NO_APPLICATIONS,
        Reason.SPEC_VALID,
        Reason.OPEN_TO_EXTERNAL_CLIENTS,
        Reason.RESTORE_COMPLETE,
        Reason.RECOVERING,
        Reason.LAST_BACKUP_SUCCEEDED,
        Reason.NO_RECOVERY_NEEDED,
        Reason.BACKUP_RUNNING,
        Reason.BACKUP_SUCCEEDED,
        Reason.ON_SCHEDULE,
        Reason.HIBERNATED,
        Reason.WAKING,
        Reason.SUSPENDED,
    }
)
"""Reasons for healthy, transient or requested states. They need no action and have no runbook page."""


def runbook_page(reason: str) -> str | None:
    """Return the name of a reason's page in docs/runbook, or None if the reason needs no action."""
    if reason in NORMAL_REASONS:
        return None
    return re.sub(r"(?<!^)(?=[A-Z])", "-", reason).lower() + ".md"


class Condition(ApiModel):
    """A standard Kubernetes status condition."""

    type: Annotated[str, Field(max_length=316)]
    status: Literal["True", "False", "Unknown"]
    reason: Annotated[str, Field(max_length=1024)]
    message: Annotated[str, Field(max_length=32768)] = ""
    last_transition_time: Annotated[str, Field(json_schema_extra={"format": "date-time"})]
    observed_generation: Annotated[int, Field(ge=0)] | None = None


Conditions = Annotated[tuple[Condition, ...], map_list("type", max_length=32)]

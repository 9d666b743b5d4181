"""Value types for the observed backups and schedules of a cluster."""

from dataclasses import dataclass

from raftkeeper_operator.api.backup import BackupScheduleSpec, BackupSpec
from raftkeeper_operator.api.names import label_value
from raftkeeper_operator.observe.backup_record import ENDED


@dataclass(frozen=True, slots=True)
class ObservedJob:
    """The observed state of a Job that the operator created."""

    name: str
    uid: str
    done: bool
    """Whether the outcome is final, successful or not."""
    succeeded: bool = False
    termination_message: str = ""
    """The termination message of the main container."""
    problem: str = ""
    """Why the Job's latest pod was rejected, cannot start or has failed. Empty if there is no problem."""
    held_by_sidecar: bool = False
    """Whether the main container has exited while another container keeps the pod running."""
    failure: str = ""
    """Why Kubernetes marked the Job as failed, such as an exceeded deadline. Empty if it has not failed."""
    started_ms: int = 0
    """Time at which Kubernetes began to process the Job, or 0 if it has not."""
    running: bool = False
    """Whether the main container is running in a pod that Kubernetes is in contact with."""
    has_run: bool = False
    """Whether the main container has started in any of the Job's pods."""
    revision: str = ""
    """The `job_revision` with which a backup's Job was built, or '' if it has none."""


@dataclass(frozen=True, slots=True)
class ObservedBackup:
    """A RaftKeeperBackup of the cluster."""

    name: str
    uid: str
    created_ms: int
    spec: BackupSpec
    phase: str
    """The phase from the status, or '' if the backup has not been reconciled yet."""
    completed_ms: int = 0
    schedule: str = ""
    """The `label_value` of the schedule that created the backup, or '' if it was created manually."""
    job: ObservedJob | None = None
    removal: ObservedJob | None = None
    """The Job that deletes the backup's file."""
    message: str = ""
    """The backup's status message.

    For a failed backup, this is the cause. For a running backup, it is the most recent problem.
    """
    cluster_id: str = ""
    """The ensemble that a successful backup is from."""
    sha256: str = ""
    index: int = 0
    """The index of the last log entry in a successful backup."""
    term: int = 0

    @property
    def ended(self) -> bool:
        return self.phase in ENDED

    @property
    def is_started(self) -> bool:
        """Whether the backup has a Job, or has lost one that ran. It is Pending until that Job's pod runs."""
        return self.phase == "Running" or (self.job is not None and not self.ended)


@dataclass(frozen=True, slots=True)
class ObservedSchedule:
    """A RaftKeeperBackupSchedule of the cluster."""

    name: str
    uid: str
    created_ms: int
    spec: BackupScheduleSpec
    last_scheduled_ms: int = 0
    last_successful_ms: int = 0


@dataclass(frozen=True, slots=True)
class ObservedBackups:
    """All backups and schedules of one cluster."""

    now_ms: int
    blocked_reason: str = ""
    """Why backups cannot run now, or '' if they can. The reconciler fills it in from `why_backups_wait`."""
    backups: tuple[ObservedBackup, ...] = ()
    schedules: tuple[ObservedSchedule, ...] = ()
    job_revision: str = ""
    """The revision that a new backup Job would have."""

    def of(self, schedule: str) -> tuple[ObservedBackup, ...]:
        """Return a schedule's backups, newest first."""
        found = (backup for backup in self.backups if backup.schedule == label_value(schedule))
        return tuple(sorted(found, key=lambda backup: (backup.created_ms, backup.name))[::-1])

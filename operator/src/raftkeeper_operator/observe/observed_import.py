"""Value types for an import: the request in the spec, the progress recorded in the ensemble, and the Jobs."""

from dataclasses import dataclass
from typing import Final

from raftkeeper_operator.api.imports import RELEASED_PHASES

COPY: Final = -1
"""The `ImportJob.member` value that identifies the copy Job. Inspection Jobs use a source member's index instead."""


@dataclass(frozen=True, slots=True)
class ImportRequest:
    """The normalized `spec.bootstrap.import`."""

    cutover: bool = False
    members: int = 0
    """Number of source members whose volumes are listed, or 0 if the source is a running ensemble."""
    takeover: bool = False
    """Whether the importer takes over the source, which it stops at the cutover."""
    accepts_missing_clients: bool = False
    accepts_missing_voters: bool = False
    may_drop_login: bool = False
    """Whether the source may require a login that the members do not, and the user has not accepted that."""
    wants_login: bool = False
    """Whether the spec requires a login, which the members may not do yet."""


@dataclass(frozen=True, slots=True)
class ImportRecord:
    """The progress that the importer has recorded in the ensemble's replicated state."""

    pod: str
    """Name of the only importer pod that may write to the ensemble."""
    phase: str
    """`copying`, `following`, `refused` (by the preflight), `cutting over`, or one of `RELEASED_PHASES`."""
    znodes: int = 0
    message: str = ""

    @property
    def complete(self) -> bool:
        """Whether the copy is final and clients are admitted. They may not have arrived."""
        return self.phase in RELEASED_PHASES


@dataclass(frozen=True, slots=True)
class ImportJob:
    """A Kubernetes Job that inspects or copies the data of an import source. It runs one pod and does not retry."""

    name: str
    uid: str
    member: int = COPY
    is_rehearsal: bool = False
    current: bool = True
    """Whether the Job was built from the current spec."""
    pod: str = ""
    """Name of the Job's pod, or '' if there is none."""
    pod_uid: str = ""
    cutover: bool = False
    """Whether the pod has been told to cut over."""
    problem: str = ""
    """Why the Job failed or is not running. Empty if there is no problem."""
    finished_ms: int = 0
    """Time at which the Job ended, or 0 if it has not."""
    succeeded: bool = False
    cutover_failed: bool = False
    position: tuple[int, ...] = ()
    """The log position of the inspected source member. A greater value means more recent data."""
    server: str = ""
    """The kind of server that wrote the inspected data, such as ZooKeeper."""
    source_id: int | None = None
    """The ID of the inspected source member, or None if it is unknown."""
    votes: bool = True
    """False if that member is, or may be, an observer."""
    voters_needed: int = 1
    """The number of source voters that have every acknowledged write between them, according to that member."""


@dataclass(frozen=True, slots=True)
class ObservedImport:
    """The observed import Jobs, and any other pods that are using the source volumes."""

    jobs: tuple[ImportJob, ...] = ()
    volume_users: tuple[str, ...] = ()
    """Names of non-import pods that mount a source volume. Empty until the cutover is requested."""
    restarted: str = ""
    """Name of the StatefulSet that a takeover has stopped for good, if it has been scaled up again."""
    ungated: str = ""
    """Name of that StatefulSet, if it lacks the scheduling gate that keeps its pods from starting."""

    def job(self, member: int) -> ImportJob | None:
        return next((job for job in self.jobs if job.member == member), None)

"""Value types for an import: the request in the spec, the ensemble's record, and the Jobs."""

from dataclasses import dataclass
from typing import Final

COPY: Final = -1
"""The `member` of the Job that writes to the cluster. The other Jobs each inspect one source member's volumes."""


@dataclass(frozen=True, slots=True)
class ImportRequest:
    """The normalized `spec.bootstrap.import`."""

    cut_over: bool = False
    members: int = 0
    """Number of source members whose volumes are listed, or 0 if the source is a live ensemble."""


@dataclass(frozen=True, slots=True)
class ImportRecord:
    """The progress that the importer has recorded in the ensemble's replicated state."""

    pod: str
    """Name of the only pod that may write."""
    phase: str
    """`copying`, `following`, `cutting over` or `complete`."""
    znodes: int = 0
    message: str = ""

    @property
    def complete(self) -> bool:
        return self.phase == "complete"


@dataclass(frozen=True, slots=True)
class ImportJob:
    """A Job of the import. It runs one pod, once."""

    name: str
    uid: str
    member: int = COPY
    current: bool = True
    """Whether the Job was built from the current spec."""
    pod: str = ""
    """Name of the Job's pod, or '' if there is none."""
    pod_uid: str = ""
    cut_over: bool = False
    """Whether the pod has been told to cut over."""
    problem: str = ""
    """Why the Job failed or is not running, or ''."""
    finished_ms: int = 0
    """Time at which the Job ended, or 0 if it has not."""
    succeeded: bool = False
    cut_over_failed: bool = False
    position: tuple[int, ...] = ()
    """How recent the inspected member's data is. Greater is more recent."""
    server: str = ""
    """The product that wrote the inspected data."""


@dataclass(frozen=True, slots=True)
class ObservedImport:
    """The Kubernetes objects that concern an import."""

    jobs: tuple[ImportJob, ...] = ()
    volume_users: tuple[str, ...] = ()
    """Other pods that use a source volume. Observed only after the cut-over was requested."""

    def job(self, member: int) -> ImportJob | None:
        return next((job for job in self.jobs if job.member == member), None)

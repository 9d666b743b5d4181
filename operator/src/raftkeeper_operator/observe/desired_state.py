"""The cluster's spec, normalized for the reconciliation rules. Durations are in milliseconds and sizes in bytes."""

from dataclasses import dataclass

from raftkeeper_operator.api.operations import OnFailure, Strategy
from raftkeeper_operator.api.storage import WhenScaled
from raftkeeper_operator.observe.observed_import import ImportRequest


@dataclass(frozen=True, slots=True)
class DesiredState:
    """The fields of the cluster's spec that the reconciliation rules use, with defaults applied."""

    replicas: int
    revision: str
    """Hash of the desired pod template."""
    address_suffix: str = ""
    """Suffix that turns a pod name into its peer address: `.<cluster>-members.<ns>.svc.<domain>:2888`."""
    site: str = ""
    """Name of the local site, or '' if the ensemble has a single site."""
    sites: tuple[tuple[str, str], ...] = ()
    """The name and DNS domain of every site. The first one may bootstrap."""
    version: str = ""
    zones: tuple[str, ...] = ()
    leader_zones: tuple[str, ...] = ()
    observers: int = 0
    observer_zones: tuple[str, ...] = ()
    """Zones in which observers may run. Empty if any zone is allowed."""
    requires_own_node: bool = False
    """Whether each member requires its own Kubernetes node (`nodeAntiAffinity: Required`)."""
    requires_zones: bool = True
    """Whether a pod may run only in the zone of its StatefulSet, if that has one (`zonePolicy: Required`)."""
    paused: bool = False
    hibernate: bool = False
    storage_bytes: int = 0
    """Size of a member's data volume."""
    log_bytes: int = 0
    """Size of a member's log volume, or 0 if there is none."""
    data_class: str = ""
    """Storage class of data volumes, or '' for the default class."""
    log_class: str = ""
    when_scaled: WhenScaled = "Quarantine"
    quarantine_ttl_ms: int = 168 * 3_600_000
    delete_volumes: bool = False
    """Whether volumes are deleted with the cluster (`whenDeleted: Delete`)."""
    strategy: Strategy = "Auto"
    on_failure: OnFailure = "Rollback"
    min_healthy_ms: int = 15_000
    progress_deadline_ms: int = 600_000
    soak_period_ms: int | None = 24 * 3_600_000
    pod_disruption_budget: bool = True
    allow_single_node_drain: bool = True
    nodes_are_never_deleted: bool = False
    rebalance_clients: bool = True
    replace_after_ms: int | None = 30 * 60_000
    """How long a disk may be unavailable before its member is replaced. None disables replacement."""
    restore: bool = False
    """Whether the cluster is restored from a backup, in which case a single pod bootstraps it."""
    import_request: ImportRequest | None = None
    source: str = ""
    """The backup or import that the spec names (`data_source.py`), or '' if there is none."""

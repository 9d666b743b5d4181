"""Spec fields for upgrades, disruptions and the bootstrap."""

from typing import Annotated, ClassVar, Literal

from pydantic import Field

from raftkeeper_operator.api.backup import BackupSource
from raftkeeper_operator.api.imports import ImportSpec
from raftkeeper_operator.api.model import ApiModel, Rule
from raftkeeper_operator.api.scalars import (
    DurationMs,
    DurationMsOrNever,
    ObjectName,
    SecondsOrDuration,
    cel_ms,
)

MINUTE_MS = 60_000

Strategy = Literal["Auto", "OnDelete", "Paused"]
OnFailure = Literal["Rollback", "Pause"]


class UpgradeSpec(ApiModel):
    """Rollout policy for version, image and configuration changes."""

    rules: ClassVar[tuple[Rule, ...]] = (
        Rule(
            "type(self.minHealthySeconds) == int ? "
            "self.minHealthySeconds >= 0 && self.minHealthySeconds <= 3600 : "
            f"{cel_ms('minHealthySeconds')} <= 3600000",
            "must be between 0 and 3600 seconds (1h)",
            ".minHealthySeconds",
        ),
    )

    strategy: Strategy = "Auto"
    """Update strategy.

    Auto restarts one pod at a time, followers first, and transfers leadership before restarting the
    leader. OnDelete updates a pod only when it is deleted. Paused suspends the rollout.
    """
    min_healthy_seconds: SecondsOrDuration = 15
    """How long a restarted member must be ready and caught up before the next one is restarted."""
    progress_deadline_ms: Annotated[DurationMs, Field(alias="progressDeadline")] = 10 * MINUTE_MS
    """How long a restarted member may be unready without making progress before the rollout is considered stalled.

    Loading its data and catching up count as progress, so a large tree needs no longer deadline. This is also how long
    any pod may wait for a node or a quota before the cluster is Stalled.
    """
    soak_period_ms: Annotated[DurationMsOrNever, Field(alias="soakPeriod")] = 24 * 60 * MINUTE_MS
    """How long all members must stay ready on a new release before the operator raises the feature level.

    Until then, you can return to the previous release. With Never, the level rises only when the next
    upgrade needs it.
    """
    on_failure: OnFailure = "Rollback"
    """Action to take when the rollout stalls.

    Rollback reverts to the last revision on which all members were healthy. Pause waits for manual
    intervention.
    """


class DisruptionSpec(ApiModel):
    """Policy for evicting and replacing members."""

    pod_disruption_budget: bool = True
    """Create a PodDisruptionBudget.

    Node drains then evict one member at a time, and none while another member is down. With
    `multiSite`, the operator allows an eviction only after the node is cordoned.
    """
    allow_single_node_drain: bool = True
    """Allow a node drain to evict the only member of a single-replica cluster.

    The cluster is unavailable until the member is running again. A member with a local volume is
    evicted only with `nodesAreNeverDeleted`.
    """
    nodes_are_never_deleted: bool = False
    """State that no drain or autoscaler deletes or reimages a node, as on kind, k3s and fixed hosts.

    Only a pod protects the node of a local volume. By default, the operator therefore holds a
    hibernation, a drain with fewer than three voters, and larger requests for a sole voter. This
    field allows all three. It has no effect on network disks that the operator may read.
    """
    replace_after_ms: Annotated[DurationMsOrNever, Field(alias="replaceAfter")] = 30 * MINUTE_MS
    """How long to wait before replacing a member whose data is corrupt or whose volume is bound to a deleted Node.

    As long as the Node object exists the operator waits, even if the node is cordoned, full or not
    ready. Set to Never to disable automatic replacement.
    """
    rebalance_clients: bool = True
    """Even out client connections after a rollout, scale-up or restart.

    The operator disconnects a few clients at a time from the busiest member, and they resume their
    sessions on another. ClickHouse is never disconnected, because it does not resume sessions.
    """


class RestoreSpec(ApiModel):
    """Backup from which to initialize a new cluster."""

    rules: ClassVar[tuple[Rule, ...]] = (
        Rule(
            "has(self.backupName) != has(self.source)",
            "exactly one of backupName and source must be set",
        ),
    )

    backup_name: ObjectName | None = None
    """Name of a successful RaftKeeperBackup in the same namespace."""
    source: BackupSource | None = None
    """Location of a backup that has no RaftKeeperBackup object."""


class BootstrapSpec(ApiModel):
    """Initialization of a new ensemble. Used only during bootstrap."""

    rules: ClassVar[tuple[Rule, ...]] = (
        # `import` is a reserved word in CEL, so the API server escapes it as `__import__`.
        Rule(
            "!(has(self.restore) && has(self.__import__))",
            "only one of restore and import may be set",
        ),
    )

    restore: RestoreSpec | None = None
    """Initialize the ensemble from a backup.

    Remove this field once the cluster is ready. Otherwise, applying the manifest without the cluster's volumes restores
    this backup again. Retained volumes are adopted only if they came from this backup.
    """
    import_: Annotated[ImportSpec | None, Field(alias="import")] = None
    """Initialize the ensemble from ZooKeeper, ClickHouse Keeper or another RaftKeeper.

    A znode copy from ClickHouse Keeper, and the conversion of RaftKeeper 2.x's snapshot versions 0, 1 and 3, are
    experimental.
    """

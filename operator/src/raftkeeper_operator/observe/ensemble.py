"""Value types for the status and membership that nodes report."""

from dataclasses import dataclass

from raftkeeper_operator.observe.observed_import import ImportRecord

VOTING = frozenset({"voter", "leader"})
"""Roles in /v1/members that have a vote."""
OPERATOR_HOLDER = "raftkeeper-operator"
"""The holder of the grants that an operator requests. The member's address says which site's operator it is."""


@dataclass(frozen=True, slots=True)
class DisruptionVerdict:
    """The leader's verdict on stopping or removing a member now."""

    safe: bool = False
    reason: str = "the leader has given no verdict"
    needs_grant: bool = True


@dataclass(frozen=True, slots=True)
class HeldGrant:
    """The ensemble's one permission to stop or remove a voter."""

    member_id: int
    holder: str
    granted_ms: int = 0


@dataclass(frozen=True, slots=True)
class Member:
    """An entry in the membership."""

    id: int
    role: str
    """`leader`, `voter`, `learner`, or `outgoing` during a joint membership change."""
    address: str
    incarnation: str
    """Random ID of the member's data directory. It changes when the disk is replaced."""
    zone: str = ""
    priority: int = 1
    caught_up: bool = False
    active: bool = False
    """Whether the member is in contact with the leader. Always true for the leader itself."""
    match_index: int = 0
    last_contact_ms: int = 0
    ineligible: str = ""
    """Why the member should not become the leader, such as a slow disk. Empty if it is eligible."""
    feature_level: int = 0
    """Highest feature level that the member supports, or 0 if the leader has no link to it."""
    client_address: str = ""
    """The address advertised to clients in /zookeeper/config, or '' if there is none."""
    fault: str = ""
    """Why the leader cannot rely on the member, or '' if it can."""
    unlinked: frozenset[int] = frozenset()
    """The voters to which the member has no link, although the leader is in contact with them."""
    restart_blocker: str = ""
    """Why the member could not rejoin after a restart with its current files, as a phrase that follows its name."""
    stop: DisruptionVerdict = DisruptionVerdict()
    """The verdict on a restart with the member's current files. The rules use `rejoining.stop_verdict`."""
    stop_with_new_files: DisruptionVerdict = DisruptionVerdict()
    removal: DisruptionVerdict = DisruptionVerdict()
    is_foreign: bool = False
    """Whether the member belongs to another site."""

    @property
    def votes(self) -> bool:
        return self.role in VOTING

    @property
    def pod(self) -> str:
        """Name of the member's pod, which is the first DNS label of its address.

        Sites can use the same pod names, so a member of another site is known by its full host name.
        """
        return (
            self.address.rpartition(":")[0] if self.is_foreign else self.address.partition(".")[0]
        )


@dataclass(frozen=True, slots=True)
class Ensemble:
    """The membership, as confirmed by the leader."""

    cluster_id: str
    config_index: int
    """Log index of this membership. A request to change the membership must specify the current index."""
    term: int
    commit_index: int
    leader_id: int
    next_id: int
    is_joint: bool
    transferring: bool
    """Whether a leadership transfer is in progress."""
    members: tuple[Member, ...]
    leader_since_ms: int = 0
    """Best estimate of the time at which this leader was elected."""
    recovery_epoch: int = 0
    """Epoch of the last forced recovery applied to this ensemble."""
    import_record: ImportRecord | None = None
    """The import progress in the leader's replicated state. None if no import has started."""
    leader_state: str = ""
    """The leader's member state, such as `serving`, `held` or `draining`."""
    is_held: bool = False
    """Whether the ensemble keeps clients out until an import is complete."""
    grant: HeldGrant | None = None

    @property
    def admits_clients(self) -> bool:
        """Whether no import keeps clients out. A new leader may not have applied the entry that holds its ensemble."""
        return not self.is_held and self.leader_state not in {"starting", "catching_up", "no_lease"}

    @property
    def granted(self) -> Member | None:
        """The member that has the disruption grant."""
        return self.member(self.grant.member_id) if self.grant is not None else None

    @property
    def settled(self) -> bool:
        """Whether the membership is committed and no change or transfer is in progress."""
        return (
            not self.is_joint and not self.transferring and self.commit_index >= self.config_index
        )

    @property
    def voters(self) -> tuple[Member, ...]:
        return tuple(member for member in self.members if member.votes)

    def member(self, member_id: int) -> Member | None:
        return next((member for member in self.members if member.id == member_id), None)

    def at(self, pod: str) -> tuple[Member, ...]:
        """Return the members at a pod's address.

        While a lost disk is being replaced, the pod has an old and a new member.
        """
        return tuple(member for member in self.members if member.pod == pod)

    def of_incarnation(self, incarnation: str) -> Member | None:
        return next((m for m in self.members if incarnation and m.incarnation == incarnation), None)


@dataclass(frozen=True, slots=True)
class SiteReport:
    """What the pods of another site answered when this site found no leader."""

    name: str
    problem: str = ""
    """Why the site may hold an ensemble, or '' if all of its pods answered that they are empty."""
    has_ensemble: bool = False


@dataclass(frozen=True, slots=True)
class ShedRound:
    """A past rebalancing round, in which the operator asked a node to disconnect some of its clients."""

    number: int
    age_ms: int
    shed: int
    imbalance: int
    """The imbalance of client connections before the round, as computed by the operator."""


@dataclass(frozen=True, slots=True)
class PeerError:
    """The reason why a node cannot connect to another member."""

    message: str
    is_dns_failure: bool = False


@dataclass(frozen=True, slots=True)
class NodeStatus:
    """The status that a node reports about itself at /v1/status."""

    state: str
    """`starting`, `waiting` (empty and waiting to be added) or `member`."""
    member_id: int
    cluster_id: str
    incarnation: str
    role: str = ""
    leader_id: int = 0
    version: str = ""
    feature_level: int = 0
    """Highest feature level that the node's release supports, or 0 if unknown."""
    ensemble_feature_level: int = 0
    """Active feature level according to the node's log, or 0 if unknown."""
    term: int = 0
    last_term: int = 0
    """Term of the last log entry."""
    last_index: int = 0
    lost_tail: tuple[int, int] = (0, 0)
    """The term and index at which a truncated log used to end, or (0, 0) if the log has reached that position."""
    commit_index: int = 0
    config_index: int = 0
    draining: bool = False
    removed: bool = False
    """Whether the node knows that its member was removed."""
    corruption: str = ""
    """Description of on-disk corruption that prevents the node from serving. Empty if there is none."""
    writes_rejected: str = ""
    """Why the node is rejecting writes, such as a full disk. Empty if it accepts writes."""
    lost_files: str | None = ""
    """Why a restart would lose data that is only in memory, as a phrase that follows the node's name.

    It is '' if the files are intact, and None if the node does not say. The rules use `Facts.lost_files`.
    """
    diverged: str = ""
    memory_level: str = ""
    """The ensemble's memory usage level (ok, warning or alarm), as recorded in this member's replicated state."""
    memory_reason: str = ""
    disk_warning: str = ""
    """Why the node is low on disk space, as a phrase that follows its name. Empty if it is not."""
    clients: int = 0
    shed_rounds: tuple[ShedRound, ...] = ()
    """The most recent rebalancing rounds, oldest first."""
    reason: str = ""
    """Why the node is not serving, or '' if it is."""
    work: str = ""
    """What the node is doing in order to serve, such as `loading the snapshot (42%)`, or ''."""
    work_idle_ms: int | None = None
    """The time since that work last advanced, or None if it is unknown."""
    peer_errors: tuple[PeerError, ...] = ()
    """Why the node cannot connect to other members, such as a name that does not resolve."""
    recovery_epoch: int = 0
    """Epoch of the last forced recovery applied to the node's data."""
    config: tuple[Member, ...] = ()
    """The newest membership in the node's log, which may be uncommitted."""
    applications_sha256: str = ""
    """The checksum of the list of applications in force, or '' if there is none."""
    pins_certificates: bool = False
    """Whether its release gives an issued identity only to the certificate that the list pins."""

    @property
    def log_end(self) -> tuple[int, int]:
        """The term and index of the last log entry. Elections compare logs in this order."""
        return self.last_term, self.last_index

    @property
    def is_blank(self) -> bool:
        """Whether the disk has never held data. After a forced recovery, an empty disk may have data set aside."""
        return self.state == "waiting" and not self.member_id and not self.recovery_epoch

    @property
    def is_truncated(self) -> bool:
        return self.log_end < self.lost_tail

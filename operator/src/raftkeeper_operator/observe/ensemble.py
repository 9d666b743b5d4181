"""What nodes report of themselves and of their ensemble, as values. No I/O, no decisions."""

from dataclasses import dataclass

VOTING = frozenset({"voter", "leader"})
"""The roles of /v1/members that have a vote."""


@dataclass(frozen=True, slots=True)
class Member:
    """One member of the membership."""

    id: int
    role: str
    """`leader`, `voter`, `learner`, or `outgoing` while a joint change runs."""
    address: str
    incarnation: str
    """Random id of its disk. Another incarnation at the same address means another disk."""
    zone: str = ""
    priority: int = 1
    caught_up: bool = False
    active: bool = False
    """The leader hears it. Always true for the leader itself."""
    match_index: int = 0
    last_contact_ms: int = 0
    ineligible: str = ""
    """Why the member would hand leadership over again, such as a slow disk. Empty if it may lead."""

    @property
    def votes(self) -> bool:
        return self.role in VOTING

    @property
    def pod(self) -> str:
        """The pod's name is the first label of the address. This is a stable part of the API."""
        return self.address.partition(".")[0]


@dataclass(frozen=True, slots=True)
class Ensemble:
    """The membership, confirmed by its leader. There is no other source for it."""

    cluster_id: str
    config_index: int
    """Index of this membership in the log. Every change requires that it is still the newest."""
    term: int
    commit_index: int
    leader_id: int
    next_id: int
    is_joint: bool
    transferring: bool
    """A transfer of leadership is in progress."""
    members: tuple[Member, ...]
    leader_since_ms: int = 0
    """When this leader was elected, as far as it is known."""
    recovery_epoch: int = 0
    """The last forced recovery that this ensemble has gone through."""

    @property
    def settled(self) -> bool:
        """No change is in progress, so another one may start."""
        return (
            not self.is_joint and not self.transferring and self.commit_index >= self.config_index
        )

    @property
    def voters(self) -> tuple[Member, ...]:
        return tuple(member for member in self.members if member.votes)

    def member(self, member_id: int) -> Member | None:
        return next((member for member in self.members if member.id == member_id), None)

    def at(self, pod: str) -> tuple[Member, ...]:
        """Members of this pod: two while a lost disk is being replaced."""
        return tuple(member for member in self.members if member.pod == pod)

    def of_incarnation(self, incarnation: str) -> Member | None:
        return next((m for m in self.members if incarnation and m.incarnation == incarnation), None)


@dataclass(frozen=True, slots=True)
class NodeStatus:
    """A node's own /v1/status. It answers without asking other nodes."""

    state: str
    """`starting`, `waiting` (an empty disk that waits to be added) or `member`."""
    member_id: int
    cluster_id: str
    incarnation: str
    role: str = ""
    leader_id: int = 0
    version: str = ""
    feature_level: int = 0
    """The level of log and snapshots that its release supports; 0 when not known."""
    ensemble_feature_level: int = 0
    """The level in use, by the membership in its log; 0 when not known."""
    term: int = 0
    last_term: int = 0
    """Term of its last entry."""
    last_index: int = 0
    commit_index: int = 0
    config_index: int = 0
    draining: bool = False
    corruption: str = ""
    """What is damaged on its disk, if that keeps it from serving."""
    writes_rejected: str = ""
    """Why it accepts no writes (a full disk)."""
    diverged: str = ""
    memory_level: str = ""
    """The ensemble's memory state as this member has applied it: ok, warning or alarm."""
    memory_reason: str = ""
    free_bytes: int = -1
    """Free space in its data folder; -1 when not known."""
    log_free_bytes: int = -1
    """Free space where its log is."""
    clients: int = 0
    snapshot_running: bool = False
    reason: str = ""
    """Why it does not serve; '' when it does."""
    recovery_epoch: int = 0
    """The last forced recovery that its data have gone through."""
    config: tuple[Member, ...] = ()
    """The newest membership in its log, committed or not. Only the leader can confirm a membership."""

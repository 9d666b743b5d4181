"""Protocols for the driver's dependencies: the event loop, peer links, clients and snapshots.

A real node implements them with asyncio, TCP and the disk, and the simulator with fakes. No method
may block, and all callbacks run on the event loop's thread.
"""

from collections.abc import Callable, Iterator, Mapping
from typing import NamedTuple, Protocol

from raftkeeper.raft import Member, MemberId, Membership, Message
from raftkeeper.storage import DataFault, SnapshotMeta

# Bit flags of `Engine.pending_work`.
WANTS_BATCH = 1
WANTS_ACTIONS = 2
WANTS_BARRIER = 4
WANTS_RECONFIGS = 8
WANTS_SASL = 16
WANTS_WHOLE_BATCH = 32

RandInt = Callable[[int, int], int]
"""A function that returns a random integer between its two arguments, inclusive."""


class Capacity(NamedTuple):
    """A follower's report of how much state it can hold in memory, sent to the leader of `term`."""

    term: int
    state_bytes_max: int
    under_pressure: bool


class Demand(NamedTuple):
    """The leader's response to a `Capacity`: the state size that the member must hold at log index `index`."""

    index: int  # type: ignore[assignment]  # shadows tuple.index, which is unused
    state_bytes: int
    limit_bytes: int
    """The state size limit, up to which the state may have been larger at an earlier index."""


class ForwardedBatch(NamedTuple):
    """A batch of client requests that a follower forwards to the leader of `term`."""

    term: int
    number: int
    """Sequence number of the batch since the follower started. Batches arrive in order and without gaps."""
    data: bytes
    granted_us: int = 0
    """The `granted_us` of the latest lease grant from this leader, or 0 if there has been none."""


class LeaseGrant(NamedTuple):
    """The leader's response to a report of client activity, sent after a quorum has confirmed its leadership."""

    data: bytes
    """Opaque payload for `Engine.renew_leases`."""
    commit_index: int
    """The leader's commit index. Unlike the one in heartbeats, it is not capped at the receiver's match index."""
    log_stalled: bool
    """Whether the leader's log has stopped making progress."""
    granted_us: int = 0
    """The time of the grant on the leader's monotonic clock. The receiver only echoes it."""
    in_contact: bytes = b""
    """The other voters that the leader is in contact with. See `ensemble/voter_links.py`."""


class Touches(NamedTuple):
    """A report of session activity for the leader of `term`."""

    term: int
    touches: bytes
    """The result of `Engine.take_touches`."""
    granted_us: int = 0
    """The `granted_us` of the latest lease grant from this leader, or 0 if there has been none."""


class Digest(NamedTuple):
    """The sender's state digest at log index `index`."""

    index: int  # type: ignore[assignment]  # shadows tuple.index, which is unused
    zxid: int
    digest: int


class ReconfigRequest(NamedTuple):
    """A client's reconfig request, forwarded to the leader unchanged."""

    number: int
    """A request ID that the result echoes."""
    body: bytes


class ReconfigResult(NamedTuple):
    """The result of the `ReconfigRequest` with the same number."""

    number: int
    error: int
    """The negated ZooKeeper error code, or 0 for success."""
    config_index: int
    """Index of the leader's current membership."""


class Eligibility(NamedTuple):
    """A member's report to the leader on whether it is eligible for leadership, and if not, why."""

    term: int
    ineligible: str
    """The reason, or '' if the member is eligible. `protocol/member_reports.py` has those with a fixed meaning."""
    unlinked: bytes = b""
    """The voters to which the member lacks a link. See `ensemble/voter_links.py`."""
    unusable_files: str = ""
    """Why the member could not start with the files on its disk, or ''. See `ensemble/restart_check.py`."""
    unproven: bytes = b""
    """The voters with which the member's reloaded peer credentials are not known to work."""


class DiskReport(NamedTuple):
    """The sender's recent mean fsync time."""

    fsync_us: int


ControlMessage = (
    Touches
    | LeaseGrant
    | Eligibility
    | Capacity
    | Demand
    | DiskReport
    | Digest
    | ReconfigRequest
    | ReconfigResult
)
"""The messages between members, other than Raft's and the batches. Any of them may be lost."""


class Loop(Protocol):
    """The subset of asyncio's event loop that the driver uses."""

    def call_soon(self, callback: Callable[..., object], *args: object) -> object:
        """Run `callback(*args)` in the next loop iteration."""

    def call_later(self, delay: float, callback: Callable[..., object], *args: object) -> object:
        """Run `callback(*args)` after `delay` seconds."""


class Clients(Protocol):
    """All client connections of this node."""

    @property
    def connected(self) -> int:
        """The number of open connections."""

    def deliver(self) -> None:
        """Send the engine's pending responses and watch events, then carry out its requests to act on connections."""

    def admit(self) -> None:
        """Start accepting clients."""

    def disconnect_all(self) -> None:
        """Close all connections and reject new ones until `admit`. `connected` drops to 0 asynchronously."""


class Snapshots(Protocol):
    """The snapshots on this member's disk."""

    def read(self, meta: SnapshotMeta) -> Iterator[bytes]:
        """Return the snapshot's chunks in order."""

    def keep_only(
        self, meta: SnapshotMeta, on_done: Callable[[BaseException | None], None]
    ) -> None:
        """Remove all other snapshots in the background.

        Args:
            meta: The snapshot to keep.
            on_done: Called exactly once, with the error or None.
        """


class DataFaults(Protocol):
    """Stores the on-disk marker that records whether this member's state has diverged."""

    @property
    def diverged(self) -> DataFault | None:
        """The recorded divergence, which lists the members that have the correct state. None if none is recorded."""

    def mark_diverged(self, fault: DataFault) -> None:
        """Durably record a divergence.

        Raises:
            StorageFull: There is no free space for the marker.
        """

    def clear_diverged(self) -> None:
        """Remove the marker after the state has been repaired."""


class PeerLinks(Protocol):
    """The connections to the other members. Delivery is best effort, except as described for `send_batch`."""

    def set_members(self, members: Mapping[MemberId, Member], level: int) -> None:
        """Connect to new members and disconnect from removed ones.

        Args:
            members: All members except this one.
            level: The feature level in use. Peers that do not support it are rejected from now on.
        """

    def follow_addresses(self, membership: Membership, *, is_committed: bool) -> None:
        """Set the membership against which peers' addresses are checked. Call it before `set_members`."""

    def moves(self) -> Mapping[MemberId, str]:
        """Return the verified peer addresses of the members that have moved, which may include this one."""

    def is_up(self, member: MemberId) -> bool:
        """Return whether the member is connected."""

    def unproven(self) -> frozenset[MemberId]:
        """Return the linked members with which no handshake has succeeded since the credentials were reloaded."""

    def level_of(self, member: MemberId) -> int:
        """Return the highest feature level that the member supports, or 0 if it is disconnected."""

    def prefers_same_zones(self, member: MemberId) -> bool:
        """Return whether the member is connected and has the same `ensemble.preferred_zones` as this one."""

    def client_address_of(self, member: MemberId) -> str:
        """Return the client address from the member's handshake, or '' if it is disconnected."""

    def send(self, message: Message) -> None:
        """Send a Raft message to `message.to`."""

    def send_batch(self, to: MemberId, batch: ForwardedBatch) -> None:
        """Forward a batch to the leader, in order with the other batches on the link.

        A batch is never skipped. If it cannot be queued, the link is closed, and the caller resends
        all pending batches after reconnecting.
        """

    def send_control(self, to: MemberId, message: ControlMessage) -> None:
        """Send a control message to a member."""

    def fetch_snapshot(self, sender: MemberId, covers_index: int) -> None:
        """Fetch a snapshot in the background. Unless it is canceled, `on_snapshot` is called exactly once.

        Args:
            sender: The member to fetch from.
            covers_index: The lowest acceptable snapshot index.
        """

    def fetch_waited_s(self) -> float:
        """Return for how many seconds the fetch in progress has waited for data from its sender."""

    def cancel_fetch(self) -> None:
        """Cancel the snapshot fetch in progress without calling `on_snapshot`."""

    def why_unreachable(self) -> str:
        """Return why each peer without a link has none, as one line for the log, or '' if all are linked."""

    def reset(self, member: MemberId, reason: str) -> None:
        """Close the link to a member that has done nothing wrong, and discard its queued data. It is reopened."""

    def drop(self, member: MemberId, reason: str) -> None:
        """Close the link to a member that sent invalid data. It is redialed after a delay."""


class PeerHandler(Protocol):
    """Callbacks from the peer transport."""

    def on_message(self, message: Message) -> None:
        """Handle a Raft message. Its sender has been authenticated."""

    def on_batch(self, sender: MemberId, batch: ForwardedBatch) -> None:
        """Handle a batch forwarded by a follower."""

    def on_control(self, sender: MemberId, message: ControlMessage) -> None:
        """Handle a control message."""

    def on_contact(self, member: MemberId, *, is_inbound: bool) -> None:
        """Record that a fragment arrived from `member` (`is_inbound`), or that it acknowledged one."""

    def on_link_up(self, member: MemberId) -> None:
        """Handle a new connection to a member. Nothing queued on an earlier connection is carried over."""

    def on_link_lost(self, member: MemberId, *, reset: bool) -> None:
        """Handle a closed link.

        Args:
            member: The peer.
            reset: True if the peer closed the connection, which suggests that its process exited.
                False if the connection timed out or was closed locally.
        """

    def on_snapshot(self, meta: SnapshotMeta | None) -> None:
        """Handle the end of a snapshot fetch.

        `meta` describes the verified, durable snapshot, or is None on failure.
        """

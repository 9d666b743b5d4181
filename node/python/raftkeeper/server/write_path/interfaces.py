"""What the driver needs of the world, as protocols: loop, links to the others, clients, snapshots.

A node passes in asyncio, TCP and the disk, the simulator its twins of them. Nothing behind these interfaces
may block the caller, and everything that calls back does so on the loop's thread.
"""

from collections.abc import Callable, Iterator, Mapping
from typing import NamedTuple, Protocol

from raftkeeper.raft import Member, MemberId, Message
from raftkeeper.storage import DataFault, SnapshotMeta

# The bits of `Engine.pending_work`, which explains them.
WANTS_BATCH = 1
WANTS_ACTIONS = 2
WANTS_BARRIER = 4
WANTS_RECONFIGS = 8
WANTS_LOGINS = 16
WANTS_WHOLE_BATCH = 32
WANTS_PROMPT_BATCH = 64

RandInt = Callable[[int, int], int]
"""A random whole number from the first to the second, both possible."""


class Capacity(NamedTuple):
    """How much state the sender can hold, for the leader of `term`."""

    term: int
    state_bytes_max: int
    under_pressure: bool


class ForwardedBatch(NamedTuple):
    """Requests of a follower's clients, for the leader of `term` to put into the log."""

    term: int
    number: int
    """Within the run of the follower's process: they come in order, without a gap."""
    data: bytes
    is_prompt: bool = False
    """Its clients ask again at once when they are answered."""


class LeaseGrant(NamedTuple):
    """The leader's response to a report of client activity, sent after a quorum has confirmed its leadership."""

    data: bytes
    """For `Engine.renew_leases`."""
    commit_index: int
    """The leader's. Heartbeats carry it only as far as the receiver has acknowledged entries."""
    log_stalled: bool
    """The leader's log is not making progress."""


class Loop(Protocol):
    """The two calls of an event loop that are needed. asyncio's fits."""

    def call_soon(self, callback: Callable[..., object], *args: object) -> object:
        """In the next turn."""

    def call_later(self, delay: float, callback: Callable[..., object], *args: object) -> object:
        """After so many seconds."""


class Clients(Protocol):
    """All client connections of this node."""

    @property
    def connected(self) -> int:
        """How many there are."""

    def deliver(self) -> None:
        """Sends what the engine has for them: answers and events first, then what it wants of connections."""

    def admit(self) -> None:
        """Lets clients in."""

    def disconnect_all(self) -> None:
        """Closes all at once, and lets none in until `admit`. Each is gone a little later."""


class Snapshots(Protocol):
    """The snapshots on this member's disk."""

    def read(self, meta: SnapshotMeta) -> Iterator[bytes]:
        """The engine's pieces of one, in order."""

    def keep_only(
        self, meta: SnapshotMeta, on_done: Callable[[BaseException | None], None]
    ) -> None:
        """Removes all others, in the background: they hold a state that is not the ensemble's. Ends
        with one `on_done`, and what went wrong.
        """


class DataFaults(Protocol):
    """What this member knows against its own state, on its disk."""

    @property
    def diverged(self) -> DataFault | None:
        """Why the state is wrong and who has the right one; None when it is not known to be."""

    def mark_diverged(self, fault: DataFault) -> None:
        """Durable on return; StorageFull where there is no room for it now."""

    def mark_healed(self) -> None:
        """The state on this disk is right again."""


class PeerLinks(Protocol):
    """The connections to the other members. What cannot be sent is dropped, except for batches."""

    def set_members(self, members: Mapping[MemberId, Member], level: int) -> None:
        """Everyone to talk to, without this member. New ones are dialled, others dropped. Who speaks
        less than the feature level in use is refused from now on.
        """

    def is_up(self, member: MemberId) -> bool:
        """Whether there is a link in both directions."""

    def level_of(self, member: MemberId) -> int:
        """The feature level of the member's release, 0 while there is no link."""

    def client_address_of(self, member: MemberId) -> str:
        """Where clients reach it, as it says itself; empty while there is no link."""

    def send(self, message: Message) -> None:
        """To `message.to`; may be lost."""

    def send_batch(self, to: MemberId, batch: ForwardedBatch) -> None:
        """In order with the others on this link. A link that cannot take one ends, instead of
        leaving it out; when there is one again, all unsettled batches are sent again.
        """

    def send_touches(self, to: MemberId, term: int, touches: bytes) -> None:
        """May be lost."""

    def send_lease_grant(self, to: MemberId, grant: LeaseGrant) -> None:
        """Send the response to a member's touches. It may be lost."""

    def send_eligibility(self, to: MemberId, term: int, ineligible: str) -> None:
        """Why this member should not lead, '' when it may, for the leader of `term`. May be lost."""

    def send_capacity(self, to: MemberId, report: Capacity) -> None:
        """Report how much state this member can hold to the leader. May be lost."""

    def send_disk_latency(self, to: MemberId, fsync_us: int) -> None:
        """Report this member's mean fsync time. May be lost."""

    def send_digest(self, to: MemberId, index: int, zxid: int, digest: int) -> None:
        """May be lost."""

    def send_reconfig_request(self, to: MemberId, number: int, body: bytes) -> None:
        """A client's change of the membership, for the leader; may be lost."""

    def send_reconfig_result(
        self, to: MemberId, number: int, error: int, config_index: int
    ) -> None:
        """To the one that asked; may be lost."""

    def fetch_snapshot(self, sender: MemberId, covers_index: int) -> None:
        """In the background; ends with exactly one `on_snapshot`."""

    def cancel_fetch(self) -> None:
        """Then none comes."""

    def drop(self, member: MemberId, reason: str) -> None:
        """Ends a link that brought what cannot be; it is dialled again after a while."""


class PeerHandler(Protocol):
    """What the links call back."""

    def on_message(self, message: Message) -> None:
        """From the authenticated member that it names."""

    def on_batch(self, sender: MemberId, batch: ForwardedBatch) -> None:
        """A follower's requests."""

    def on_touches(self, sender: MemberId, term: int, touches: bytes) -> None:
        """Sessions that a follower has heard of."""

    def on_lease_grant(self, sender: MemberId, grant: LeaseGrant) -> None:
        """Handle the leader's response to this member's touches."""

    def on_eligibility(self, sender: MemberId, term: int, ineligible: str) -> None:
        """Why a follower should not lead, '' when it may."""

    def on_capacity(self, sender: MemberId, report: Capacity) -> None:
        """Record how much state a follower can hold."""

    def on_contact(self, member: MemberId) -> None:
        """Handle progress of a fragmented message to or from `member`."""

    def on_disk_latency(self, sender: MemberId, fsync_us: int) -> None:
        """Handle a member's report of its mean fsync time."""

    def on_digest(self, sender: MemberId, index: int, zxid: int, digest: int) -> None:
        """The state of a member at an index."""

    def on_reconfig_request(self, sender: MemberId, number: int, body: bytes) -> None:
        """A change of the membership that a client of another member asks for."""

    def on_reconfig_result(
        self, sender: MemberId, number: int, error: int, config_index: int
    ) -> None:
        """What became of one that was asked of the leader."""

    def on_link_up(self, member: MemberId) -> None:
        """A new link, which carries nothing of an earlier one."""

    def on_link_lost(self, member: MemberId, *, reset: bool) -> None:
        """`reset`: by the other side, so its process is gone. Otherwise nothing was heard."""

    def on_snapshot(self, meta: SnapshotMeta | None) -> None:
        """The one that was fetched, verified and durable; None when it was given up."""


class NoLinks:
    """A node that is alone, and talks to nobody."""

    def set_members(self, members: Mapping[MemberId, Member], level: int) -> None:
        """There are none."""

    def is_up(self, member: MemberId) -> bool:
        return False

    def level_of(self, member: MemberId) -> int:
        return 0

    def client_address_of(self, member: MemberId) -> str:
        return ""

    def send(self, message: Message) -> None:
        """Lost."""

    def send_batch(self, to: MemberId, batch: ForwardedBatch) -> None:
        """Lost."""

    def send_touches(self, to: MemberId, term: int, touches: bytes) -> None:
        """Lost."""

    def send_lease_grant(self, to: MemberId, grant: LeaseGrant) -> None:
        """Lost."""

    def send_eligibility(self, to: MemberId, term: int, ineligible: str) -> None:
        """Lost."""

    def send_capacity(self, to: MemberId, report: Capacity) -> None:
        """Lost."""

    def send_disk_latency(self, to: MemberId, fsync_us: int) -> None:
        """Lost."""

    def send_digest(self, to: MemberId, index: int, zxid: int, digest: int) -> None:
        """Lost."""

    def send_reconfig_request(self, to: MemberId, number: int, body: bytes) -> None:
        """Lost."""

    def send_reconfig_result(
        self, to: MemberId, number: int, error: int, config_index: int
    ) -> None:
        """Lost."""

    def fetch_snapshot(self, sender: MemberId, covers_index: int) -> None:
        """Never asked for: nobody offers one."""

    def cancel_fetch(self) -> None:
        """Nothing is under way."""

    def drop(self, member: MemberId, reason: str) -> None:
        """There is none."""

"""All that a node says to other members and hears from them: what the driver and `app` see of it.

Its life: `start` on the bound port; then `wait` while the node belongs to no ensemble, or `serve`
when it does; `stop`. Before that everybody who comes is told that nothing is ready. It implements
`write_path.interfaces.PeerLinks`.

One connection for each pair of members, dialed by whichever is first, and not one for each
direction: a member whose membership is older than the caller's, or that has just been added, can
answer without knowing an address; acknowledgements travel with the replies; and a link is there or
is not, for both at once. Crossing dials cost a rule (`handshake.is_crossed`).
"""

import asyncio
import random
import secrets
import socket
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from pathlib import Path

from raftkeeper.raft import BASE_LEVEL, Member, MemberId, Message
from raftkeeper.server.clock import Clock
from raftkeeper.server.ensemble.feature_level import FEATURE_LEVEL
from raftkeeper.server.logs import get_logger
from raftkeeper.server.peers import link_limits
from raftkeeper.server.peers.authentication import (
    AcceptedPeer,
    Credentials,
    SecretFile,
    Tickets,
    dial_handshake,
)
from raftkeeper.server.peers.codec import (
    CodecError,
    Digest,
    DiskReport,
    Eligibility,
    ReconfigRequest,
    ReconfigResult,
    Touches,
)
from raftkeeper.server.peers.handshake import (
    NO_CLUSTER,
    NO_MEMBER,
    Hello,
    LocalMember,
    Purpose,
    Refusal,
    RefusalCause,
    adopts,
    judge_dialer,
    judge_level,
)
from raftkeeper.server.peers.link_table import LinkTable
from raftkeeper.server.peers.listener import Listener, RefusalLog
from raftkeeper.server.peers.peer_connection import (
    ConnectionClosed,
    DialFailed,
    PeerConnection,
    dial,
)
from raftkeeper.server.peers.peer_metrics import PeerMetrics, PeerView
from raftkeeper.server.peers.peer_snapshots import (
    SnapshotFetcher,
    SnapshotNotYet,
    Snapshots,
    SnapshotServer,
)
from raftkeeper.server.scheduler import Scheduler
from raftkeeper.server.tls import PeerTls, PeerTlsSettings
from raftkeeper.server.write_path.interfaces import (
    Capacity,
    ForwardedBatch,
    LeaseGrant,
    PeerHandler,
)
from raftkeeper.storage import Identity

log = get_logger(__name__)


@dataclass(frozen=True, slots=True)
class PeerSettings:
    """What an operator may set, as `app` hands it over."""

    frame_bytes_max: int = link_limits.FRAME_BYTES_MAX
    """At least the longest log entry and a MiB; the same on all members."""
    snapshot_bytes_per_s: int = 0
    """Of all snapshots that this node sends; 0 for no bound."""
    tls: PeerTlsSettings | None = None
    secret_file: Path | None = None
    tickets: Tickets | None = None
    address: str = ""
    """Where the others reach this node, host:port."""
    software: str = ""
    """Name and version of this release, for people."""
    zone: str = ""
    priority: int = 1
    """Of this node, for the membership that takes it in."""
    client_address: str = ""
    """Where clients reach it, host:port."""
    feature_level: int = FEATURE_LEVEL


@dataclass(frozen=True, slots=True)
class DiscoveredNode:
    """Who listens at an address. A node that waits has member id 0 and a cluster id of zeros."""

    cluster_id: bytes
    member_id: int
    incarnation: bytes
    software: str
    feature_level: int
    zone: str = ""
    priority: int = 1
    client_address: str = ""


class PeerTransport:
    """The links of one node. All calls and callbacks on the loop's thread."""

    def __init__(
        self,
        settings: PeerSettings,
        *,
        clock: Clock,
        scheduler: Scheduler,
        uniform: Callable[[float, float], float] = random.uniform,
    ) -> None:
        self.metrics = PeerMetrics()
        self._settings = settings
        self._clock = clock
        self._scheduler = scheduler
        self._uniform = uniform
        self._credentials = Credentials(
            PeerTls(settings.tls) if settings.tls else None,
            SecretFile(settings.secret_file) if settings.secret_file else None,
            settings.tickets,
        )
        self._refusals = RefusalLog(self.metrics)
        self._run = secrets.randbits(63)
        self._who: LocalMember | None = None
        self._on_adopted: Callable[[bytes, int], None] | None = None
        self._listener: Listener | None = None
        self._link_table: LinkTable | None = None
        self._server: SnapshotServer | None = None
        self._fetcher: SnapshotFetcher | None = None
        self._why_no_snapshot: Callable[[], str] = lambda: ""

    # ---- life ------------------------------------------------------------------------------------

    async def start(self, sock: socket.socket) -> None:
        """Listens on this bound socket."""
        self._listener = Listener(
            sock,
            self._credentials,
            self._answer,
            self.metrics,
            self._refusals,
            scheduler=self._scheduler,
        )

    def wait(self, incarnation: bytes, on_adopted: Callable[[bytes, int], None]) -> None:
        """This node belongs to no ensemble; it may be adopted, once, by a member of one."""
        self._who = self._self(NO_CLUSTER, NO_MEMBER, incarnation)
        self._on_adopted = on_adopted

    def serve(
        self,
        identity: Identity,
        handler: PeerHandler,
        snapshots: Snapshots,
        on_missing: Callable[[], object] = lambda: None,
        why_no_snapshot: Callable[[], str] = lambda: "",
    ) -> None:
        """From here on there are links; first to those that `set_members` names.

        `on_missing` is told when somebody asks for a snapshot that is not there: one should be
        taken, because whoever asked will ask again. `why_no_snapshot`: why none is to be sent now, ''
        when they may be.
        """
        self._why_no_snapshot = why_no_snapshot
        who = self._self(identity.cluster_id, identity.member_id, identity.incarnation)
        self._who, self._on_adopted = who, None
        self._link_table = LinkTable(
            who=who,
            handler=handler,
            credentials=self._credentials,
            metrics=self.metrics,
            refusals=self._refusals,
            now_us=self._clock.now_us,
            uniform=self._uniform,
        )
        self._server = SnapshotServer(
            snapshots,
            bytes_per_s=self._settings.snapshot_bytes_per_s,
            metrics=self.metrics,
            now_us=self._clock.now_us,
            on_missing=on_missing,
        )
        self._fetcher = SnapshotFetcher(
            snapshots, self._connect_for_snapshot, handler.on_snapshot, self.metrics
        )

    async def stop(self) -> None:
        """Ends everything; what was said last is still sent, within a bound."""
        if self._listener is not None:
            await self._listener.stop()
        if self._fetcher is not None:
            await self._fetcher.stop()
        if self._server is not None:
            await self._server.stop()
        if self._link_table is not None:
            await self._link_table.stop()

    # ---- what the driver calls -------------------------------------------------------------------

    def set_members(self, members: Mapping[MemberId, Member], level: int) -> None:
        """Everyone to talk to, without this member; and the feature level in use."""
        if self._link_table is not None:
            self._link_table.level_in_use = level
            self._link_table.set_members(members)

    def is_up(self, member: MemberId) -> bool:
        """Whether there is a link, which always carries both directions."""
        return self._link_table is not None and member in self._link_table.links

    def level_of(self, member: MemberId) -> int:
        """As it said when the link was made; 0 while there is none."""
        link = self._link_table and self._link_table.links.get(member)
        return link.hello.feature_level if link else 0

    def client_address_of(self, member: MemberId) -> str:
        """As it said when the link was made; empty where it did not, or while there is none."""
        link = self._link_table and self._link_table.links.get(member)
        return link.hello.client_address if link else ""

    def send(self, message: Message) -> None:
        """To `message.to`; may be lost."""
        link = self._link_table and self._link_table.links.get(message.to)
        if link:
            link.send(message)
        else:
            self.metrics.messages_unlinked += 1

    def send_batch(self, to: MemberId, batch: ForwardedBatch) -> None:
        """In order, or the link ends."""
        link = self._link_table and self._link_table.links.get(to)
        if link:
            link.send_batch(batch)
        else:
            self.metrics.messages_unlinked += 1

    def send_touches(self, to: MemberId, term: int, touches: bytes) -> None:
        """May be lost."""
        link = self._link_table and self._link_table.links.get(to)
        if link:
            link.send(Touches(term, touches))

    def send_lease_grant(self, to: MemberId, grant: LeaseGrant) -> None:
        """May be lost."""
        link = self._link_table and self._link_table.links.get(to)
        if link:
            link.send(grant)

    def send_eligibility(self, to: MemberId, term: int, ineligible: str) -> None:
        """May be lost."""
        link = self._link_table and self._link_table.links.get(to)
        if link:
            link.send(Eligibility(term, ineligible))

    def send_capacity(self, to: MemberId, report: Capacity) -> None:
        """Report how much state this member can hold to the leader. May be lost."""
        link = self._link_table and self._link_table.links.get(to)
        if link:
            link.send(report)

    def send_disk_latency(self, to: MemberId, fsync_us: int) -> None:
        """Report this member's mean fsync time. May be lost."""
        link = self._link_table and self._link_table.links.get(to)
        if link:
            link.send(DiskReport(fsync_us))

    def send_digest(self, to: MemberId, index: int, zxid: int, digest: int) -> None:
        """May be lost."""
        link = self._link_table and self._link_table.links.get(to)
        if link:
            link.send(Digest(index, zxid, digest))

    def send_reconfig_request(self, to: MemberId, number: int, body: bytes) -> None:
        """May be lost."""
        link = self._link_table and self._link_table.links.get(to)
        if link:
            link.send(ReconfigRequest(number, body))

    def send_reconfig_result(
        self, to: MemberId, number: int, error: int, config_index: int
    ) -> None:
        """May be lost."""
        link = self._link_table and self._link_table.links.get(to)
        if link:
            link.send(ReconfigResult(number, error, config_index))

    def fetch_snapshot(self, sender: MemberId, covers_index: int) -> None:
        """In the background; ends with exactly one `on_snapshot`."""
        if self._fetcher is not None:
            self._fetcher.start(sender, covers_index)

    def cancel_fetch(self) -> None:
        """Then none comes."""
        if self._fetcher is not None:
            self._fetcher.cancel()

    def drop(self, member: MemberId, reason: str) -> None:
        """Ends a link that brought what cannot be."""
        link = self._link_table and self._link_table.links.get(member)
        if link:
            self.metrics.links_reset_garbage += 1
            link.end(reason)

    # ---- what people see -------------------------------------------------------------------------

    def views(self) -> tuple[PeerView, ...]:
        """How each other member is reached."""
        return tuple(self._link_table.views()) if self._link_table is not None else ()

    async def discover(self, address: str, timeout_s: float) -> DiscoveredNode | None:
        """Which node answers at an address, a member or not; None when none does, or one that refuses us."""
        who = self._who or self._self(NO_CLUSTER, NO_MEMBER, NO_CLUSTER)
        try:
            async with asyncio.timeout(timeout_s):
                greeted = await self._greet(address, Hello.of(who, Purpose.DISCOVERY), 0)
        except (DialFailed, ConnectionClosed, CodecError, TimeoutError) as error:
            log.debug("peer.discovery_failed", address=address, reason=str(error))
            return None
        connection, answer, by_us = greeted
        connection.abort()
        if isinstance(answer, Refusal):
            self._refusals.note(address, answer, by_us=by_us)
            return None
        self._refusals.over(address)
        return DiscoveredNode(
            answer.cluster_id,
            answer.member_id,
            answer.incarnation,
            answer.software,
            answer.feature_level,
            answer.zone,
            answer.priority,
            answer.client_address,
        )

    # ---- those who come in -----------------------------------------------------------------------

    def _answer(self, guest: AcceptedPeer) -> Refusal | None:
        who, hello = self._who, guest.hello
        if who is None:
            return Refusal(RefusalCause.NOT_READY, "this node is starting")
        if hello.purpose is Purpose.DISCOVERY:
            guest.welcome(Hello.of(who, Purpose.DISCOVERY))
            guest.connection.close()
            return None
        link_table, server = self._link_table, self._server
        if link_table is None or server is None:
            return self._answer_waiting(who, hello)
        in_use = link_table.level_in_use
        welcome = Hello.of(who, hello.purpose, hello.member_id, hello.incarnation, in_use)
        if hello.purpose is Purpose.SNAPSHOT:
            expected = link_table.incarnation_of(hello.member_id)
            refusal = judge_dialer(hello, who, expected, in_use)
            if refusal is None and server.is_busy:
                refusal = Refusal(RefusalCause.BUSY, "enough snapshots are being sent; try again")
            if refusal is None and (reason := self._why_no_snapshot()):
                refusal = Refusal(RefusalCause.BUSY, reason)
            if refusal is None:
                guest.welcome(welcome)
                server.serve(guest.connection, hello.member_id)
            return refusal
        refusal = link_table.judge(hello)
        if refusal is None:
            guest.welcome(welcome)
            link_table.establish(guest.connection, hello, dialed_by_us=False)
        return refusal

    def _answer_waiting(self, who: LocalMember, hello: Hello) -> Refusal:
        on_adopted = self._on_adopted
        if on_adopted is None:
            return Refusal(RefusalCause.NOT_READY, "this node becomes a member just now")
        if not adopts(hello, who.incarnation):
            return Refusal(
                RefusalCause.WAITING,
                f"this node waits to be added, as incarnation {who.incarnation.hex()}:"
                " raftkeeper member add",
            )
        other = judge_level(hello, NO_MEMBER, who.feature_level, BASE_LEVEL)
        if other is not None:
            return other
        self._on_adopted = None
        log.info("peer.adopted", cluster=hello.cluster_id.hex(), member=hello.to_member)
        on_adopted(hello.cluster_id, hello.to_member)
        return Refusal(RefusalCause.ADOPTED, "this node becomes a member now; dial again")

    # ---- those we go to --------------------------------------------------------------------------

    async def _greet(
        self, address: str, hello: Hello, attempt: int
    ) -> tuple[PeerConnection, Hello | Refusal, bool]:
        connection = await dial(address, self._credentials.tls, attempt)
        try:
            return connection, *await dial_handshake(connection, hello, self._credentials)
        except BaseException:
            connection.abort()
            raise

    async def _connect_for_snapshot(self, member: MemberId, attempt: int) -> PeerConnection:
        link_table, who = self._link_table, self._who
        assert link_table is not None
        assert who is not None
        address = link_table.address_of(member)
        if not address:
            raise DialFailed(f"the address of member {member} is not known")
        incarnation = link_table.incarnation_of(member)
        in_use = link_table.level_in_use
        hello = Hello.of(who, Purpose.SNAPSHOT, member, incarnation, in_use)
        connection, answer, _ = await self._greet(address, hello, attempt)
        if isinstance(answer, Refusal):
            connection.abort()
            if answer.cause is RefusalCause.BUSY:
                raise SnapshotNotYet(answer.reason)
            raise ConnectionClosed(answer.reason)
        return connection

    def _self(self, cluster_id: bytes, member_id: int, incarnation: bytes) -> LocalMember:
        return LocalMember(
            cluster_id=cluster_id,
            member_id=member_id,
            incarnation=incarnation,
            run=self._run,
            address=self._settings.address,
            software=self._settings.software,
            frame_bytes_max=self._settings.frame_bytes_max,
            zone=self._settings.zone,
            priority=self._settings.priority,
            client_address=self._settings.client_address,
            feature_level=self._settings.feature_level,
        )

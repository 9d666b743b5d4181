"""The observer's and follower's side of ZooKeeper's quorum protocol, for releases 3.4 to 3.10. It does no I/O.

A packet has no length prefix: `type i32, zxid i64, data buffer, identities vector`. The leader answers our
position with SNAP, DIFF or TRUNC, then sends NEWLEADER and UPTODATE. An observer receives each committed transaction
as INFORM. A follower receives PROPOSAL, and later COMMIT.
"""

import struct
from abc import ABC, abstractmethod
from collections.abc import Callable, Generator
from typing import Final

from raftkeeper.client.errors import ClientError, ConnectionLost
from raftkeeper.client.sasl import PasswordLogin
from raftkeeper.migration.takeover.shadow import TRANSACTION_HEADER, Shadow
from raftkeeper.protocol import wire

REQUEST, PROPOSAL, ACK, COMMIT, LEADER_PING, INFORM = 1, 2, 3, 4, 5, 8
COMMIT_AND_ACTIVATE, NEWLEADER, FOLLOWERINFO, UPTODATE, DIFF, TRUNC, SNAP = range(9, 16)
OBSERVERINFO, LEADERINFO, ACKEPOCH, INFORM_AND_ACTIVATE = range(16, 20)

OBSERVER_ID: Final = 1 << 40
"""A server ID that no ensemble uses."""
BACKLOG_BYTES_MAX: Final = 256 << 20
"""Maximum size of a packet, and of the proposals that wait for their commit."""

_PROTOCOL_VERSION: Final = 0x10000
_NO_POSITION: Final = -1
_LAST_COUNTER: Final = 0xFFFFFFFE
_SASL_MAGIC: Final = 0x5F2435013501EDCC
_SASL_FAILED: Final = -1
_NULL: Final = struct.pack(">i", -1)
_PACKET = struct.Struct(">iq")
_SASL_PACKET = struct.Struct(">qi")

type Parsing[T] = Generator[None, None, T]
"""A parser that yields whenever it needs more bytes."""


class Reconfigured(ClientError):
    """The source's members are changing, so its quorums are no longer known."""

    def __init__(self) -> None:
        super().__init__(
            "the source is being reconfigured. Update --source-config, and continue with --resume"
        )


class QuorumRole(ABC):
    """The state of one connection to the leader. The caller transmits what `receive` and `marker_request` return."""

    def __init__(self, server_id: int, credential: str) -> None:
        self.epoch = 0
        """The leader's epoch, or 0 if the peer has not yet answered as a leader."""
        self.membership = ""
        """The leader's member list, in the syntax of zoo.cfg. ZooKeeper 3.4 sends none."""
        self.is_synchronized = False
        self.committed = 0
        """The zxid of the latest commit."""
        self.committed_time_ms = 0
        """The leader's clock when it proposed that transaction."""
        self.proposals: dict[int, bytes] = {}
        """The transactions that wait for their commit, by zxid."""
        self.marker_zxid = 0
        """The zxid of the marker, once it has arrived."""
        self._marker_session: int | None = None
        self._proposal_bytes = 0
        self._has_new_leader = False
        self._input, self._output = bytearray(), bytearray()
        self._steps = self._converse(server_id, credential)

    def receive(self, data: bytes) -> bytes:
        """Process bytes from the leader, and return the bytes to send. The first call passes no bytes.

        Raises:
            ConnectionLost: The connection is unusable, but another one may work.
            ClientError: The migration cannot continue.
        """
        self._input += data
        try:
            next(self._steps)
        except struct.error:
            raise ConnectionLost("the leader sent a malformed transaction") from None
        output, self._output = self._output, bytearray()
        return bytes(output)

    def marker_request(self, session: int, *, with_digest: bool = False) -> bytes:
        """Return a write that changes nothing if `session` does not exist. `with_digest` closes one that does."""
        self._marker_session, self.marker_zxid = session, 0
        write = wire.set_data_request("/", b"", version=-2)
        if with_digest:  # an error has no digest, and closing that session changes nothing either
            write = wire.request(wire.CLOSE_SESSION, b"")
        return _packet(REQUEST, -1, struct.pack(">qi", session, 1) + write)

    @abstractmethod
    def _position(self) -> int:
        """Return the zxid after which the leader should continue."""

    @abstractmethod
    def _synchronize(self, kind: int, zxid: int) -> Parsing[None]:
        """Handle the leader's answer to `_position`."""

    @abstractmethod
    def _on_commit(self, zxid: int, transaction: bytes) -> None:
        """Handle a committed transaction."""

    def _converse(self, server_id: int, credential: str) -> Parsing[None]:
        if credential:
            yield from self._log_in(credential)
        role = OBSERVERINFO if server_id == OBSERVER_ID else FOLLOWERINFO
        self._output += _packet(role, 0, struct.pack(">qiq", server_id, _PROTOCOL_VERSION, 0))
        kind, zxid, _ = yield from self._take_packet()
        if kind != LEADERINFO:
            raise ConnectionLost(f"received packet type {kind}, expected LEADERINFO")
        self.epoch = zxid >> 32
        # A leader that is being established does not count an acknowledgement with epoch -1.
        self._output += _packet(ACKEPOCH, self._position(), _NULL)
        kind, zxid, _ = yield from self._take_packet()
        yield from self._synchronize(kind, zxid)
        while True:
            self._on_packet(*(yield from self._take_packet()))

    def _log_in(self, credential: str) -> Parsing[None]:
        def exchange(token: bytes) -> Parsing[bytes]:
            self._output += _SASL_PACKET.pack(_SASL_MAGIC, 0) + wire.buffer(token)
            _, status = _SASL_PACKET.unpack((yield from self._take(_SASL_PACKET.size)))
            if status == _SASL_FAILED:
                raise ClientError("the source's leader rejected the credentials in --quorum-auth")
            return (yield from self._take_buffer())

        login = PasswordLogin(credential, "zookeeper-quorum/", "zk-quorum-sasl-md5")
        challenge = yield from exchange(b"")
        if not login.verify((yield from exchange(login.respond(challenge)))):
            raise ClientError("the source's leader does not know the password in --quorum-auth")

    def _on_packet(self, kind: int, zxid: int, data: bytes) -> None:
        if kind in (PROPOSAL, INFORM):
            self._on_proposal(zxid, data)
        if kind in (COMMIT, INFORM):
            if (transaction := self.proposals.pop(zxid, None)) is None:
                raise ConnectionLost(f"the leader committed {zxid:#x} without proposing it")
            self._proposal_bytes -= len(transaction)
            self.committed, self.committed_time_ms = (
                zxid,
                TRANSACTION_HEADER.unpack_from(transaction)[3],
            )
            self._on_commit(zxid, transaction)
        elif kind in (COMMIT_AND_ACTIVATE, INFORM_AND_ACTIVATE):
            raise Reconfigured
        elif kind == NEWLEADER:
            self.membership, self._has_new_leader = data.decode(errors="replace"), True
            self._output += _packet(ACK, zxid)
        elif kind == UPTODATE:
            self.is_synchronized = True
        elif kind == LEADER_PING and self._has_new_leader:  # the first response must be the ACK
            self._output += _packet(LEADER_PING, zxid)

    def _on_proposal(self, zxid: int, transaction: bytes) -> None:
        session, _, _, _, operation = TRANSACTION_HEADER.unpack_from(transaction)
        if operation == wire.RECONFIG:
            raise Reconfigured
        if session == self._marker_session:
            self.marker_zxid = zxid
        self.proposals[zxid] = transaction
        self._proposal_bytes += len(transaction)
        if self._proposal_bytes > BACKLOG_BYTES_MAX:
            raise ConnectionLost(f"uncommitted proposals exceed {BACKLOG_BYTES_MAX} bytes")

    def _take_packet(self) -> Parsing[tuple[int, int, bytes]]:
        kind, zxid = _PACKET.unpack((yield from self._take(_PACKET.size)))
        data = yield from self._take_buffer()
        if (yield from self._take(4)) != _NULL:  # only requests to the leader have identities
            raise ConnectionLost("the peer does not speak ZooKeeper's quorum protocol")
        return kind, zxid, data

    def _take_buffer(self) -> Parsing[bytes]:
        length = int.from_bytes((yield from self._take(4)), signed=True)
        if length > BACKLOG_BYTES_MAX:
            raise ConnectionLost(f"a packet of {length} bytes exceeds {BACKLOG_BYTES_MAX} bytes")
        return (yield from self._take(max(length, 0)))

    def _take(self, size: int) -> Parsing[bytes]:
        while len(self._input) < size:
            yield
        taken = bytes(self._input[:size])
        del self._input[:size]
        return taken


class QuorumObserver(QuorumRole):
    """An observer that applies every committed transaction to a shadow.

    Args:
        shadow: The shadow of an earlier connection, or None to request a snapshot.
        new_shadow: Creates a shadow for a snapshot with the given zxid.
        credential: `user:password` for DIGEST-MD5, or ''.
    """

    def __init__(
        self, shadow: Shadow | None, new_shadow: Callable[[int], Shadow], credential: str
    ) -> None:
        super().__init__(OBSERVER_ID, credential)
        self.shadow = shadow
        """The source's state. After a connection that ended before `is_synchronized`, it may be inconsistent."""
        self._new_shadow = new_shadow

    def _position(self) -> int:
        return self.shadow.zxid if self.shadow else _NO_POSITION

    def _synchronize(self, kind: int, zxid: int) -> Parsing[None]:
        if kind == SNAP:
            self.shadow = self._new_shadow(zxid)
            while (rest := self.shadow.feed(bytes(self._input))) is None:
                self._input.clear()
                yield
            self._input[:] = rest
            if (yield from self._take_buffer()) != b"BenWasHere":
                raise ConnectionLost("the leader's snapshot lacks its signature")
        # A leader informs its observers before it applies, so it can consider a quick reconnect to be ahead. It then
        # repeats those transactions. In any other epoch, TRUNC means that the histories differ.
        elif not self.shadow or not (
            kind == DIFF or (kind == TRUNC and self.shadow.zxid >> 32 == self.epoch)
        ):
            raise ConnectionLost(f"the leader cannot continue after zxid {self._position():#x}")

    def _on_commit(self, zxid: int, transaction: bytes) -> None:
        assert self.shadow is not None
        self.shadow.apply(transaction)


class QuorumWitness(QuorumRole):
    """A follower with the ID of a stopped voter. It sees proposals, but never helps to commit one."""

    def _position(self) -> int:
        # The observer has the committed transactions. Claiming to be ahead gets a TRUNC and the open proposals, and
        # never a snapshot, which would take too long.
        return self.epoch << 32 | _LAST_COUNTER

    def _synchronize(self, kind: int, zxid: int) -> Parsing[None]:
        if kind != TRUNC:
            raise ConnectionLost(f"received packet type {kind}, expected TRUNC")
        self.committed = zxid
        yield from ()

    def _on_commit(self, zxid: int, transaction: bytes) -> None:
        # The leader ignores this acknowledgement, but drops a follower that sends none.
        if self._has_new_leader:
            self._output += _packet(ACK, zxid)


def _packet(kind: int, zxid: int, data: bytes = b"") -> bytes:
    return _PACKET.pack(kind, zxid) + wire.buffer(data) + _NULL

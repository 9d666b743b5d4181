"""Handshake messages, and the rules for accepting or rejecting a peer. No I/O.

    dialer: Hello      acceptor: Hello, or a Rejection followed by close

Both are msgpack maps whose unknown keys are ignored, so later releases can add fields. Authentication happens
between the two frames (see `authentication`).
"""

from collections.abc import Callable, Mapping
from dataclasses import dataclass
from enum import Enum
from typing import Any, Final, NamedTuple

from raftkeeper.protocol.addresses import is_address
from raftkeeper.raft import BASE_LEVEL, NO_MEMBER
from raftkeeper.server.basics.feature_level import FEATURE_LEVEL, why_incompatible, why_too_low
from raftkeeper.server.basics.member_bounds import PRIORITY_MAX, ZONE_CHARACTERS_MAX
from raftkeeper.server.peers import codec, link_limits

NO_CLUSTER: Final = bytes(16)
NO_RUN: Final = 0


class Purpose(Enum):
    """The purpose of a peer connection."""

    MESSAGES = "messages"
    SNAPSHOT = "snapshot"
    DISCOVERY = "discover"
    """A query for the peer's identity, after which the connection is closed."""


class JoinRole(Enum):
    """The role in which a node asks to be added to an ensemble. The values are sent on the wire."""

    VOTER = "voter"
    OBSERVER = "observer"


class RejectionCause(Enum):
    """The reason for rejecting a peer. The values are sent on the wire."""

    CLUSTER = "cluster"
    MEMBER = "member"
    INCARNATION = "incarnation"
    ADDRESS = "address"
    COPY = "copy"
    PROTOCOL = "protocol"
    NAME = "name"
    CERTIFICATE = "certificate"
    SECRET = "secret"  # noqa: S105  # not a password
    TICKET = "ticket"
    NOT_READY = "not_ready"
    WAITING = "waiting"
    ADOPTED = "adopted"
    CROSSED = "crossed"
    BUSY = "busy"
    MALFORMED = "malformed"
    NO_SNAPSHOT = "no_snapshot"

    @property
    def needs_attention(self) -> bool:
        """Whether the cause needs an operator's attention. Other causes are transient and are not logged."""
        return self not in {
            RejectionCause.CROSSED,
            RejectionCause.ADOPTED,
            RejectionCause.NOT_READY,
            RejectionCause.BUSY,
        }


@dataclass(frozen=True, slots=True, kw_only=True)
class Announcement:
    """The settings that a node tells its peers."""

    address: str = ""
    """The host:port advertised to other members."""
    software: str = ""
    """Name and version of this release, for logs and status output."""
    zone: str = ""
    priority: int = 1
    """The configured leader priority, recorded when the node is added."""
    client_address: str = ""
    """The host:port advertised to clients."""
    admin_address: str = ""
    """The host:port of the admin API. Peers pass it on, so that tools can discover every member from any one."""
    feature_level: int = FEATURE_LEVEL
    zones_checksum: int = 0
    """A checksum of `ensemble.preferred_zones`, which may be too long for a hello."""
    capacity_bytes: int = 0
    """The largest state size that this node can hold."""
    client_endpoint: str = ""
    """The host:port of the client port, which peers pass on to tools."""
    listed: tuple[str, ...] = ()
    """The addresses in `ensemble.members` or else `peer.address`, at which members that have moved are looked for."""


@dataclass(frozen=True, slots=True)
class LocalMember(Announcement):
    """This node's identity. A node that is waiting to be added has no cluster ID or member ID."""

    cluster_id: bytes
    member_id: int
    incarnation: bytes
    run: int
    """A random number chosen at process start, which lets peers detect a restart."""


class MemberRecord(NamedTuple):
    """What the sender of a hello knows about one member."""

    id: int
    address: int
    """The checksum of the recorded address."""
    moves: int
    run: int
    """The process to which the sender is linked, or NO_RUN."""


@dataclass(frozen=True, slots=True)
class Hello:
    """The first message from each side of a connection, which identifies the sender."""

    purpose: Purpose
    cluster_id: bytes
    member_id: int
    incarnation: bytes
    run: int
    to_member: int
    to_incarnation: bytes
    """The incarnation (data directory ID) that the receiver is expected to have, or empty if unknown."""
    protocol_min: int
    protocol_max: int
    feature_level: int
    address: str
    software: str
    zone: str = ""
    priority: int = 1
    level_in_use: int = BASE_LEVEL
    """The feature level in use in the sender's ensemble."""
    client_address: str = ""
    admin_address: str = ""
    zones_checksum: int = 0
    """A checksum of the sender's `ensemble.preferred_zones`."""
    capacity_bytes: int = 0
    """The largest state size that the sender could hold when it started, or 0 if it has no memory budget."""
    joins_as: JoinRole | None = None
    """In discovery, the role that the sender asks for, if it has found an ensemble and is joining it.

    See docs/design/migration.md#image-variants.
    """
    client_endpoint: str = ""
    """The host:port at which tools reach the sender's client port, even if it advertises none to clients."""
    records: tuple[MemberRecord, ...] = ()
    """In a discovery response, the sender's membership (docs/design/membership.md#moves-and-copies)."""
    listed: tuple[int, ...] = ()
    """In a discovery response, the checksums of the addresses in the sender's `ensemble.members`."""
    admitted: tuple[int, ...] = ()
    """In a discovery response, the checksums of the unrecorded addresses at which the sender has admitted members."""
    uptime_ms: int = 0
    """In a discovery response, how long the sender has been accepting links."""
    own_ips: tuple[str, ...] = ()
    """In a request for a link, the IP addresses and port to which `address` resolves on the sender's host."""

    @classmethod
    def of(
        cls,
        local: LocalMember,
        purpose: Purpose,
        to_member: int = NO_MEMBER,
        to_incarnation: bytes = b"",
        level_in_use: int = BASE_LEVEL,
    ) -> Hello:
        return cls(
            purpose=purpose,
            cluster_id=local.cluster_id,
            member_id=local.member_id,
            incarnation=local.incarnation,
            run=local.run,
            to_member=to_member,
            to_incarnation=to_incarnation,
            protocol_min=link_limits.PROTOCOL_MIN,
            protocol_max=link_limits.PROTOCOL_MAX,
            feature_level=local.feature_level,
            address=local.address,
            software=local.software,
            zone=local.zone,
            priority=local.priority,
            level_in_use=level_in_use,
            client_address=local.client_address,
            admin_address=local.admin_address,
            zones_checksum=local.zones_checksum,
            capacity_bytes=local.capacity_bytes,
            client_endpoint=local.client_endpoint,
        )


@dataclass(frozen=True, slots=True)
class Rejection:
    """The rejection of a connection, with a human-readable reason."""

    cause: RejectionCause
    reason: str
    run: int = NO_RUN
    """The process that was dialed, if it has named itself before this side failed to authenticate. It is not sent."""


def encode_hello(hello: Hello) -> bytes:
    value = {name: getattr(hello, name) for name in Hello.__slots__}
    if role := value.pop("joins_as"):
        value["joins_as"] = role.value
    value["records"] = [list(record) for record in hello.records]
    for optional in ("client_endpoint", "records", "listed", "admitted", "uptime_ms", "own_ips"):
        if not value[optional]:
            del value[optional]
    return codec.pack({**value, "purpose": hello.purpose.value})


def encode_rejection(rejection: Rejection) -> bytes:
    return codec.pack({"rejected": rejection.cause.value, "reason": rejection.reason})


def decode_hello(body: bytes) -> Hello | Rejection:
    """Decode a hello or a rejection. Raise CodecError if the frame is neither."""
    value = codec.unpack(body)
    if not isinstance(value, Mapping):
        raise codec.CodecError("handshake message is not a map")
    if "rejected" in value:
        known = {cause.value: cause for cause in RejectionCause}
        cause = known.get(_field(value, "rejected", str), RejectionCause.MALFORMED)
        return Rejection(cause, printable(_field(value, "reason", str)))
    purposes = {purpose.value: purpose for purpose in Purpose}
    purpose = purposes.get(_field(value, "purpose", str))
    if purpose is None:
        raise codec.CodecError("handshake message has an unknown purpose")
    return Hello(
        purpose=purpose,
        cluster_id=_identifier(value, "cluster_id"),
        member_id=_count(value, "member_id"),
        incarnation=_identifier(value, "incarnation"),
        run=_count(value, "run"),
        to_member=_count(value, "to_member"),
        to_incarnation=_field(value, "to_incarnation", bytes),
        protocol_min=_count(value, "protocol_min"),
        protocol_max=_count(value, "protocol_max"),
        feature_level=_count(value, "feature_level"),
        address=printable(_field(value, "address", str)),
        software=printable(_field(value, "software", str)),
        zone=_zone(value),
        priority=_priority(value),
        level_in_use=_count(value, "level_in_use"),
        client_address=_address(_field(value, "client_address", str)),
        admin_address=_address(value.get("admin_address")),
        zones_checksum=_count(value, "zones_checksum"),
        capacity_bytes=_count(value, "capacity_bytes"),
        joins_as=next((role for role in JoinRole if role.value == value.get("joins_as")), None),
        client_endpoint=_address(value.get("client_endpoint")),
        records=tuple(map(_member_record, _array(value.get("records", ())))),
        listed=_numbers(value.get("listed", ())),
        admitted=_numbers(value.get("admitted", ())),
        uptime_ms=_count(value, "uptime_ms") if "uptime_ms" in value else 0,
        own_ips=_own_ips(value.get("own_ips", ())),
    )


def printable(text: str) -> str:
    """Truncate and sanitize text from a peer so that it is safe to log."""
    kept = text[: link_limits.REASON_BYTES_MAX]
    return "".join(character if character.isprintable() else "?" for character in kept)


def protocol_of(hello: Hello) -> int | None:
    """Return the highest protocol version that both sides support, or None."""
    version = min(hello.protocol_max, link_limits.PROTOCOL_MAX)
    return version if version >= max(hello.protocol_min, link_limits.PROTOCOL_MIN) else None


def check_dialer(
    hello: Hello, local: LocalMember, expected_incarnation: bytes, level_in_use: int
) -> Rejection | None:
    """Check an incoming peer's hello. Return a rejection, or None to accept it.

    `expected_incarnation` is empty if the peer is not in the local membership. Such a peer is
    accepted, because the local membership may be out of date.
    """
    if protocol_of(hello) is None:
        return _protocol_mismatch(hello)
    if (
        other := check_level(hello, local.member_id, local.feature_level, level_in_use)
    ) is not None:
        return other
    if hello.cluster_id != local.cluster_id:
        return Rejection(
            RejectionCause.CLUSTER,
            f"the remote node is a member of cluster {local.cluster_id.hex()}, not of "
            f"{hello.cluster_id.hex()}; check the peer addresses",
        )
    if hello.to_member != local.member_id:
        return Rejection(
            RejectionCause.MEMBER,
            f"the remote node is member {local.member_id}, not {hello.to_member}; this is expected "
            f"while it replaces member {hello.to_member}. Otherwise, check the peer "
            f"addresses or, if it has a copy of the data of member {local.member_id} or that member was "
            "removed, restart it with an empty data directory",
        )
    if hello.to_incarnation and hello.to_incarnation != local.incarnation:
        return Rejection(
            RejectionCause.INCARNATION,
            f"member {local.member_id} has a different data directory than the membership "
            "records; remove the member and add it again",
        )
    if hello.member_id in {NO_MEMBER, local.member_id}:
        return Rejection(
            RejectionCause.MEMBER,
            f"the connecting node has the invalid member ID {hello.member_id}",
        )
    if expected_incarnation and hello.incarnation != expected_incarnation:
        return Rejection(
            RejectionCause.INCARNATION,
            f"connecting member {hello.member_id} has a different data directory than the "
            "membership records; remove the member and add it again with an empty data "
            "directory",
        )
    return None


def check_acceptor(response: Hello, hello: Hello) -> Rejection | None:
    """Check that the responding peer is the member that was dialed. Return a rejection, or None to accept it."""
    if protocol_of(response) is None:
        return _protocol_mismatch(response)
    own = hello.member_id, hello.feature_level, hello.level_in_use
    if (other := check_level(response, *own)) is not None:
        return other
    if response.cluster_id != hello.cluster_id or response.member_id != hello.to_member:
        return Rejection(
            RejectionCause.MEMBER,
            f"expected member {hello.to_member}, but reached member {response.member_id} of "
            f"cluster {response.cluster_id.hex()}; correct the address in the membership",
        )
    if hello.to_incarnation and response.incarnation != hello.to_incarnation:
        return Rejection(
            RejectionCause.INCARNATION,
            f"member {response.member_id} has a different data directory than the membership "
            "records; remove the member and add it again",
        )
    return None


def check_level(
    other: Hello, member_id: int, feature_level: int, level_in_use: int
) -> Rejection | None:
    """Check that this node and a peer have compatible feature levels. Return a rejection, or None.

    The two releases must be compatible, and each must support the level that the other has in use. Both directions
    matter, because a newly added node has no membership yet and learns the level from its peer.
    """
    me = f"member {member_id}" if member_id != NO_MEMBER else "the node waiting to be added"
    reason = (
        why_too_low(other.feature_level, level_in_use, f"member {other.member_id}")
        or why_too_low(feature_level, other.level_in_use, me)
        or why_incompatible(feature_level, other.feature_level)
    )
    return Rejection(RejectionCause.PROTOCOL, reason) if reason else None


def adopts(hello: Hello, incarnation: bytes) -> bool:
    """Return whether `hello` tells this waiting node, identified by `incarnation`, to join a cluster."""
    return (
        hello.purpose is Purpose.MESSAGES
        and hello.to_incarnation == incarnation
        and hello.to_member != NO_MEMBER
        and hello.member_id not in {NO_MEMBER, hello.to_member}
        and hello.cluster_id != NO_CLUSTER
    )


@dataclass(frozen=True, slots=True)
class LinkState:
    """The state of the local link to a member that has just dialed this node."""

    handshaking: bool = False
    """Whether this node has also dialed the member and is waiting for its hello."""
    linked: bool = False
    dialed_by_us: bool = False
    run: int = 0
    age_s: float = 0.0


def is_crossed(own_id: int, hello: Hello, link_state: LinkState) -> bool:
    """Return whether an incoming connection must be rejected in favor of this node's simultaneous dial.

    When two members dial each other at once, the one with the higher ID keeps its connection.

    A peer dials only when it has no link, so an existing local link is normally stale. The exception is a link that
    this node dialed within the last `CROSSING_S` seconds, if the peer has not restarted since.
    """
    if own_id < hello.member_id:
        return False
    if not link_state.linked:
        return link_state.handshaking
    return (
        link_state.dialed_by_us
        and link_state.run == hello.run
        and link_state.age_s <= link_limits.CROSSING_S
    )


def _protocol_mismatch(hello: Hello) -> Rejection:
    return Rejection(
        RejectionCause.PROTOCOL,
        f"no common protocol version: this node supports {link_limits.PROTOCOL_MIN} to "
        f"{link_limits.PROTOCOL_MAX} and the peer {hello.protocol_min} to {hello.protocol_max}; "
        "upgrade members one release at a time",
    )


def _field(value: Mapping[object, object], name: str, kind: Callable[..., object]) -> Any:
    field = value.get(name)
    if type(field) is not kind:
        raise codec.CodecError(f"handshake field {name} is missing or has the wrong type")
    return field


def _count(value: Mapping[object, object], name: str) -> int:
    number: int = _field(value, name, int)
    if not 0 <= number < 1 << 64:
        raise codec.CodecError(f"handshake field {name} is out of range")
    return number


def _zone(value: Mapping[object, object]) -> str:
    """Return the zone, sanitized and truncated to fit in a membership."""
    zone = _field(value, "zone", str)
    return printable(zone)[:ZONE_CHARACTERS_MAX]


def _priority(value: Mapping[object, object]) -> int:
    return min(_count(value, "priority"), PRIORITY_MAX)


def _address(address: object) -> str:
    """Return an address, or '' if it is invalid and so must not be passed on to clients and tools."""
    return address if isinstance(address, str) and is_address(address) else ""


def _own_ips(items: object) -> tuple[str, ...]:
    """Return the valid addresses among the first few, because the receiver may dial each of them."""
    addresses = map(_address, _array(items)[: link_limits.OWN_IPS_MAX])
    return tuple(address for address in addresses if address)


def _array(items: object) -> tuple[Any, ...]:
    if not isinstance(items, list | tuple):
        raise codec.CodecError("handshake field records, listed or own_ips is not an array")
    return tuple(items)


def _numbers(items: object) -> tuple[int, ...]:
    numbers = _array(items)
    if any(type(number) is not int for number in numbers):
        raise codec.CodecError("handshake field records or listed has a value that is not a number")
    return numbers


def _member_record(item: object) -> MemberRecord:
    numbers = _numbers(item)
    if len(numbers) != len(MemberRecord._fields):
        raise codec.CodecError("handshake field records has an item of the wrong length")
    return MemberRecord(*numbers)


def _identifier(value: Mapping[object, object], name: str) -> bytes:
    identifier: bytes = _field(value, name, bytes)
    if len(identifier) != len(NO_CLUSTER):
        raise codec.CodecError(f"handshake field {name} is not 16 bytes long")
    return identifier

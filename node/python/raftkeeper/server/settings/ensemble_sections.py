"""Configuration sections for replication: `[ensemble]` and `[peer]`."""

from dataclasses import dataclass
from typing import Self

from pydantic import Field, field_validator, model_validator

from raftkeeper.protocol.addresses import is_address
from raftkeeper.server.basics.limits import OUTAGE_TOLERANCE_MS
from raftkeeper.server.basics.member_bounds import PRIORITY_MAX, ZONE_CHARACTERS_MAX
from raftkeeper.server.settings.section import MIB, Port, Section

BOOTSTRAP_MEMBERS_MAX = 9
"""Maximum size of a new ensemble. Nine voters tolerate four failures; more only slow down writes."""


EPOCH_MAX = (1 << 31) - 1
"""Largest recovery epoch: the maximum of an int32 field in the Kubernetes API."""


@dataclass(frozen=True, slots=True)
class RecoverySetting:
    """A parsed `ensemble.recovery` value. Data from an earlier recovery epoch belongs to the abandoned ensemble."""

    epoch: int
    survivor: str
    """Peer address (host:port) of the member whose data seeds the new ensemble."""


def parse_recovery(text: str) -> RecoverySetting | None:
    """Parse a value such as `1@host:2888`. Return None if it is empty; raise ValueError if it is malformed."""
    if not text:
        return None
    epoch, _, survivor = text.partition("@")
    if not (epoch.isascii() and epoch.isdigit() and is_address(survivor)):
        raise ValueError(f"{text!r} must have the form EPOCH@host:port, such as 1@node-a:2888")
    if not 1 <= int(epoch) <= EPOCH_MAX:
        raise ValueError(f"{text!r}: the epoch must be between 1 and {EPOCH_MAX}")
    return RecoverySetting(int(epoch), survivor)


class Ensemble(Section):
    """Ensemble formation, leader preference and failure detection.

    By default a node runs standalone, and cannot have other members. With `members` or `join`, a node with an empty
    data directory waits until it is added, or until `raftkeeper data init` lets the first members create an ensemble.
    Once the directory contains a membership, `members` only locates members that have moved.
    """

    members: tuple[str, ...] = Field(
        (),
        description="Initial members of a new ensemble, such as "
        "`1=host-a:2888,2=host-b:2888,3=host-c:2888`. Use the same list on every member. "
        "Editing it later changes addresses (docs/operating/changing-addresses.md), but adds and removes no members.",
    )
    member: int = Field(
        0,
        ge=0,
        le=255,
        description="This node's ID in ensemble.members. 0 selects the entry that matches peer.address. A "
        "node that is not listed waits to be added.",
    )
    bootstrap: bool = Field(
        False,
        description="Act as if `raftkeeper data init` ran before every start, for ensembles whose data is disposable. "
        "Whenever all nodes in ensemble.members run with empty data directories, as when their disks are not mounted, "
        "they create a new, empty ensemble. If the list has no other node, no member can be added while this is set.",
    )
    bootstrap_managed: bool = Field(
        False,
        description="Set by the operator and the image variants, which decide before every start whether the node may "
        "bootstrap. It allows adding members to a node that has bootstrapped alone. Do not set it yourself: after "
        "losing its disk, the node would create a second ensemble.",
    )
    hold: bool = Field(
        False,
        description="Create the ensemble in the state held, so that it admits no clients and never tells one that its "
        "session has expired until a migration into it is complete. Set it on all members. "
        "It has no effect on an existing ensemble.",
    )
    join: bool = Field(
        False,
        description="If the data directory is empty, wait to be added to an existing ensemble through the admin API. "
        "Also set it on a single node before adding a second member. The node keeps its data.",
    )
    recovery: str = Field(
        "",
        description="Force a recovery after permanent quorum loss. The value has the form "
        "`EPOCH@host:2888`: an epoch higher than that of any earlier recovery, and the peer "
        "address of the surviving member. Use the same value on every node. The survivor "
        "restarts as a single-member ensemble. Other nodes move their older data aside and "
        "wait to be added, so that members that come back cannot re-form the old ensemble. "
        "Nodes with an empty data directory no longer bootstrap. See "
        "docs/runbook/permanent-quorum-loss.md.",
    )
    zone: str = Field(
        "",
        max_length=ZONE_CHARACTERS_MAX,
        description="Availability zone of this member, used for leader placement. Used only when "
        "the member first joins the ensemble, and only if the request that adds it "
        "specifies no zone. After that, the zone stored in the membership applies: change "
        "it with `raftkeeper member update`. If this setting differs from the stored zone, "
        "the node logs that at startup.",
    )
    priority: int = Field(
        1,
        ge=0,
        le=PRIORITY_MAX,
        description="Leader priority; members with a higher value are preferred. Applies only when the "
        "member first joins the ensemble.",
    )
    preferred_zones: tuple[str, ...] = Field(
        (),
        description="Zones whose members are preferred as leader. The leader hands over to a preferred member "
        "only if that member has the same list, so leadership does not flap during a rolling change.",
    )
    tick_ms: int = Field(
        100,
        ge=5,
        le=1_000,
        description="Heartbeat interval, which determines how quickly an unresponsive leader is detected. "
        "If the leader's process exits, the other members detect it immediately, because its "
        "connections are reset.",
    )
    election_ticks: int = Field(
        10,
        ge=4,
        le=100,
        description="Minimum election timeout, in ticks (heartbeat intervals). Each timeout is "
        "chosen at random between this value and almost twice this value. Set the minimum "
        "above the longest pause expected under load to avoid unnecessary elections.",
    )
    outage_tolerance_ms: int = Field(
        OUTAGE_TOLERANCE_MS,
        ge=1_000,
        le=600_000,
        description="How long a member that is paused or cut off from the leader keeps its clients connected, like "
        "ZooKeeper's syncLimit times tickTime. A session is kept for at most a third of its timeout, so that it has "
        "time to move. Neither limit shortens the wait for a failover, which is 4.5 s with the default election "
        "timeout. A higher value lets the clients of an isolated member read stale data for longer, and lets a write "
        "without a response take effect later (docs/operating/connecting.md). It does not delay elections.",
    )

    @field_validator("zone")
    @classmethod
    def check_zone(cls, value: str) -> str:
        """Require a printable zone name, since it appears in tables and logs."""
        if not value.isprintable():
            raise ValueError("must contain only printable characters")
        return value

    @field_validator("recovery")
    @classmethod
    def check_recovery(cls, value: str) -> str:
        """Require the form `EPOCH@host:port`."""
        parse_recovery(value)
        return value

    @field_validator("members")
    @classmethod
    def check_members(cls, value: tuple[str, ...]) -> tuple[str, ...]:
        """Require well-formed entries with unique IDs."""
        ids = [_member_id(item) for item in value]
        for member_id in ids:
            if ids.count(member_id) > 1:
                raise ValueError(f"duplicate member ID {member_id}")
        if len(ids) > BOOTSTRAP_MEMBERS_MAX:
            raise ValueError(
                f"more than {BOOTSTRAP_MEMBERS_MAX} voters are not supported (got {len(ids)})"
            )
        return value

    @model_validator(mode="after")
    def check_member(self) -> Self:
        """Check that `member`, `members` and `join` are consistent."""
        ids = [_member_id(item) for item in self.members]
        if ids and self.member and self.member not in ids:
            listed = ", ".join(map(str, sorted(ids)))
            raise ValueError(
                f"this node's ID (ensemble.member) is {self.member}, but must be one of the IDs "
                f"in ensemble.members ({listed})"
            )
        if self.member and not ids:
            raise ValueError(
                "this node has an ID (ensemble.member), but the list of initial members "
                "(ensemble.members) is empty: fill in the list, or remove the ID"
            )
        if self.join and ids:
            raise ValueError(
                "ensemble.join and ensemble.members are mutually exclusive: use ensemble.join "
                "to join an existing ensemble, or ensemble.members to create a new one"
            )
        return self


def _member_id(item: str) -> int:
    """Return the ID in an entry such as `1=host:2888`, or raise ValueError if it is malformed."""
    number, equals, address = item.partition("=")
    if not (number.isdecimal() and equals and is_address(address)):
        raise ValueError(f"{item!r} must have the form ID=host:port, such as 1=node-a:2888")
    if not 1 <= int(number) <= 255:
        raise ValueError(f"{item!r}: member ID must be between 1 and 255")
    return int(number)


class Peer(Section):
    """Connections between members.

    The peer port opens only if `ensemble.members`, `ensemble.join` or `ensemble.recovery` is set.
    """

    listen: str = Field(
        "127.0.0.1", description="Address on which to accept connections from other members."
    )
    port: Port = Field(
        2888,
        description="Port on which to accept connections from other members. The default is "
        "ZooKeeper's conventional quorum port.",
    )
    address: str = Field(
        "",
        description="host:port advertised to other members. Defaults to this node's entry in "
        "ensemble.members. Without such an entry, it is built from peer.listen and "
        "peer.port.",
    )
    secret_file: str = Field(
        "",
        description="File with the shared secret that members use to authenticate each other; create it "
        "with `raftkeeper secret create`. Required on non-loopback addresses unless TLS or "
        "Kerberos is configured. On loopback, members default to an automatically created "
        "`~/.raftkeeper/peer.secret`. Reloaded when it changes; see docs/operating/tls.md for "
        "rotation.",
    )
    catch_up_bytes_per_s: int = Field(
        16 * MIB,
        ge=0,
        le=100 * 1024 * MIB,
        description="Total rate limit for reading old log entries from disk to send to lagging members; 0 "
        "for no limit. In addition to this limit, each member may receive twice the current "
        "write rate, so that it eventually catches up. Entries still in memory are not counted. "
        "The limit does not apply to a member that writes wait for.",
    )
    snapshot_bytes_per_s: int = Field(
        32 * MIB,
        ge=0,
        le=100 * 1024 * MIB,
        description="Total rate limit for sending snapshots to other members; 0 for no limit. Snapshots "
        "use dedicated connections. The limit does not apply to a member that writes wait for.",
    )
    tls_certificate: str = Field(
        "",
        description="PEM file with the certificate chain presented to other members. Empty disables TLS "
        "between members.",
    )
    tls_key: str = Field(
        "",
        description="PEM file with the private key for peer.tls_certificate. Leave empty if the "
        "certificate file contains the key.",
    )
    tls_ca: str = Field(
        "",
        description="PEM file with the CA used to verify other members' certificates, on incoming and "
        "outgoing connections.",
    )
    tls_names: tuple[str, ...] = Field(
        (),
        description="Patterns such as `*.raftkeeper.svc`, one of which must match a DNS name in a peer's "
        "certificate. Empty accepts any certificate signed by peer.tls_ca. If that CA also signs the certificates of "
        "clients, this setting, peer.secret_file or Kerberos is required.",
    )
    kerberos_keytab: str = Field(
        "",
        description="Keytab with the key for peer.kerberos_principal. Empty disables Kerberos between members.",
    )
    kerberos_principal: str = Field(
        "", description="Kerberos principal of this member, such as `zkquorum/host-a@EXAMPLE.COM`."
    )
    kerberos_members: tuple[str, ...] = Field(
        (),
        description="Kerberos principals of the other members, or patterns such as "
        "`zkquorum/*@EXAMPLE.COM`. If empty, all members must use the same principal.",
    )

    @field_validator("address")
    @classmethod
    def check_address(cls, value: str) -> str:
        """Validate the address, which is stored in the replicated membership."""
        if value and not is_address(value):
            raise ValueError("must have the form host:port, such as node-a:2888")
        return value

    @model_validator(mode="after")
    def check_tls(self) -> Self:
        """Require that TLS between members is mutual."""
        if bool(self.tls_certificate) != bool(self.tls_ca):
            raise ValueError(
                "peer.tls_certificate and peer.tls_ca must be set together, because members use mutual TLS"
            )
        if self.tls_names and not self.tls_ca:
            raise ValueError("peer.tls_names requires peer.tls_certificate and peer.tls_ca")
        return self

    @model_validator(mode="after")
    def check_kerberos(self) -> Self:
        """Require complete Kerberos settings and fully qualified principals, which are compared as strings."""
        if bool(self.kerberos_keytab) != bool(self.kerberos_principal) or (
            self.kerberos_members and not self.kerberos_keytab
        ):
            raise ValueError(
                "Kerberos between members requires peer.kerberos_keytab and peer.kerberos_principal"
            )
        for principal in filter(None, (self.kerberos_principal, *self.kerberos_members)):
            if "@" not in principal:
                raise ValueError(
                    f"principal {principal} has no realm; expected a name such as {principal}@EXAMPLE.COM"
                )
        return self

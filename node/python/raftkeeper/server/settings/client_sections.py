"""The sections of the configuration about clients: where they come in, and what they may do.

They are `[client]`, `[session]`, `[four_letter]`, `[auth]` and `[features]`.
"""

from base64 import b64decode
from typing import Final, Literal, Self

from pydantic import Field, ValidationInfo, field_validator, model_validator

from raftkeeper.server.ensemble.member_bounds import is_address
from raftkeeper.server.sasl.name_rules import parse_rules
from raftkeeper.server.settings import FOUR_LETTER_WORDS
from raftkeeper.server.settings.section import KIB, MIB, Port, Section


class Client(Section):
    """Where clients connect, and how much of the node one of them may take."""

    listen: str = Field(
        "127.0.0.1",
        description="Address to listen on. Loopback, so that a first try is open to nobody else; "
        "`0.0.0.0` or `::` for all.",
    )
    port: Port = Field(2181, description="Port of the client protocol; ZooKeeper's.")
    address: str = Field(
        "",
        description="host:port at which clients reach this node. They find it in /zookeeper/config; Curator reads "
        "that at each start. Empty: the host is `listen`, or that of peer.address where `listen` is "
        "all addresses; the port is `port`, or `tls_port` where `plaintext` is off. Clients are told none where "
        "`listen` is all addresses and peer.address is a loopback address.",
    )
    plaintext: bool = Field(
        True, description="Whether `port` is opened. Off leaves `tls_port` as the only way in."
    )
    tls_port: int = Field(
        0,
        ge=0,
        le=65535,
        description="Port of the client protocol over TLS; ZooKeeper's secureClientPort, 2281 by "
        "custom. 0 opens none.",
    )
    tls_certificate: str = Field(
        "",
        description="PEM file with the node's certificate and its chain. This file and the next "
        "two are read again when they change.",
    )
    tls_key: str = Field(
        "", description="PEM file with its key; empty when it is in the certificate's file."
    )
    tls_ca: str = Field("", description="PEM file with the CA that signs clients' certificates.")
    tls_client_auth: Literal["none", "want", "need"] = Field(
        "none",
        description="Whether clients are asked for a certificate, and whether they get in without "
        "one. The subject of one is an identity for ACLs, scheme x509.",
    )
    connections_max: int = Field(
        16_000,
        ge=1,
        le=1_000_000,
        description="Connections in all. Lowered at start to what the limit of open files allows.",
    )
    connections_per_address_max: int = Field(
        12_000,
        ge=0,
        le=1_000_000,
        description="Connections from one address; 0 for no bound. Three quarters of all, so that "
        "one host gone wild leaves room for others; ZooKeeper's 60 stops honest ones.",
    )
    frame_bytes_max: int = Field(
        0xFFFFF,
        ge=4 * KIB,
        le=256 * MIB,
        description="Longest request, ZooKeeper's jute.maxbuffer and its default. Clients must "
        "agree with it, or they fail to read what others wrote. ClickHouse clients may send longer "
        "multiReads and writes, within limits that follow from `memory_bytes_max` and storage.segment_bytes.",
    )
    connection_outstanding_max: int = Field(
        1_000,
        ge=1,
        le=1_000_000,
        description="Unanswered requests of one connection before it is no longer read.",
    )
    outstanding_max: int = Field(
        50_000,
        ge=1,
        le=10_000_000,
        description="Unanswered requests in all before connections that have some of them are no "
        "longer read: 300 connections of depth 160.",
    )
    unsent_bytes_max: int = Field(
        64 * MIB,
        ge=64 * KIB,
        le=4096 * MIB,
        description="Unread responses and events at which a connection is closed, and the longest "
        "value or list of names in a response. The names of a million children are about 20 MiB. A whole "
        "multiRead may be longer, because it is streamed.",
    )
    memory_bytes_max: int = Field(
        0,
        ge=0,
        le=1024 * 1024 * MIB,
        description="Memory for all clients together: watches (up to half), requests that wait for the log (about an "
        "eighth), unsent responses, partial requests, identities and TLS buffers. Large requests wait while it is "
        "short. When it runs out, the largest connection of the address that uses most is closed. A million "
        "watches of short paths take 200 MiB. It is raised to four times `frame_bytes_max` if it is lower. "
        "At least 4 MiB. 0 uses an eighth of the memory limit, up to 512 MiB.",
    )
    linearizable_reads: bool = Field(
        False,
        description="Every read first makes sure that it sees all that was acknowledged anywhere, "
        "at the cost of a round to the leader. Otherwise a read sees the state of its node, and "
        "`sync` before it does the same.",
    )
    read_only_mode: bool = Field(
        False,
        description="Serve clients that say they are content with reading while there is no "
        "leader. ZooKeeper's readonlymode.enabled.",
    )
    unsent_stall_ms: int = Field(
        30_000,
        ge=100,
        le=3_600_000,
        description="How long a client may take nothing of what waits for it before it is closed.",
    )

    @field_validator("memory_bytes_max")
    @classmethod
    def check_memory_bytes(cls, value: int) -> int:
        """Reject a client budget that is too small for a few large requests."""
        if 0 < value < 4 * MIB:
            raise ValueError(f"must be at least {4 * MIB}, or 0 to derive it from the memory limit")
        return value

    @field_validator("address")
    @classmethod
    def check_address(cls, value: str) -> str:
        """It goes into the membership, and from there to all clients."""
        if value and not is_address(value):
            raise ValueError("must look like host:2181")
        return value

    @model_validator(mode="after")
    def check_ports(self) -> Self:
        """There is a way in, and TLS has what it needs."""
        if not self.plaintext and not self.tls_port:
            raise ValueError("plain is off and tls_port is 0: no client could come in")
        if self.tls_port and not self.tls_certificate:
            raise ValueError("tls_port needs tls_certificate")
        if self.tls_client_auth != "none" and not self.tls_ca:
            raise ValueError(f"tls_client_auth = {self.tls_client_auth} needs tls_ca")
        if self.plaintext and self.tls_port == self.port:
            raise ValueError("port and tls_port must be different")
        return self


class Session(Section):
    """What a client may ask for as its session's timeout.

    ZooKeeper allows 2 to 20 ticks; its sample configuration, which is what people run, has a tick
    of 2 s, hence 4 s and 40 s.
    """

    min_timeout_ms: int = Field(
        4_000, ge=100, le=86_400_000, description="Shorter requests are raised to this value."
    )
    max_timeout_ms: int = Field(
        40_000, ge=100, le=86_400_000, description="Longer requests are lowered to this value."
    )

    @model_validator(mode="after")
    def check_order(self) -> Self:
        """The shortest timeout is not above the longest."""
        if self.min_timeout_ms > self.max_timeout_ms:
            raise ValueError("min_timeout_ms must not be above max_timeout_ms")
        return self


class FourLetter(Section):
    """Four-letter commands on the client port."""

    whitelist: tuple[str, ...] = Field(
        tuple(
            "apiv conf cons crst dirs envi ftfl isro lgif mntr pfev ruok srst srvr stat uptm wchs".split()
        ),
        description="Commands that are answered, `*` for all there are: "
        f"{' '.join(FOUR_LETTER_WORDS)}. ZooKeeper answers `srvr` only; the default is what "
        "monitoring asks for. Left out are those that print every session or watch (dump, wchc, "
        "wchp), and those that act: csnp takes a snapshot, clrs frees memory, "
        "rqld and ydld move leadership. A command "
        "has no password, so whoever reaches the client port could keep the disk busy and "
        "leadership moving. `raftkeeper admin` does the same and asks for a token. ClickHouse "
        "Keeper answers csnp, rqld and ydld to everybody; add them here if your scripts use them. "
        "The list also applies to the equivalent commands under /commands on the HTTP port.",
    )

    @field_validator("whitelist", mode="before")
    @classmethod
    def split_words(cls, value: object) -> object:
        """Environment and flags give one string, `srvr,mntr`."""
        if isinstance(value, str):
            return tuple(word for word in value.replace(",", " ").split() if word)
        return value

    @field_validator("whitelist")
    @classmethod
    def check_words(cls, value: tuple[str, ...]) -> tuple[str, ...]:
        """Every word is a command of ours."""
        for word in value:
            if word != "*" and word not in FOUR_LETTER_WORDS:
                raise ValueError(f"{word!r} is no command; there are {' '.join(FOUR_LETTER_WORDS)}")
        return value


DigestAlgorithm = Literal[
    "SHA1",
    "SHA-224",
    "SHA-256",
    "SHA-384",
    "SHA-512",
    "SHA3-224",
    "SHA3-256",
    "SHA3-384",
    "SHA3-512",
    "none",
]

SHA1_BITS: Final = 160
"""Length of a SHA1 hash. The names of all other algorithms end with theirs."""


class Auth(Section):
    """Who may do what."""

    digest_algorithm: DigestAlgorithm = Field(
        "SHA1",
        description="The hash with which scheme digest makes an id of `user:password`. It must be the same on all "
        "members, and the one that existing ACLs were made with, or these refuse their owners. `none` "
        "switches the scheme off. ZooKeeper's DigestAuthenticationProvider.digestAlg and .enabled.",
    )
    super_digest: str = Field(
        "",
        description="`user:base64(HASH(user:password))` of the one who passes every ACL, with the hash "
        "that digest_algorithm names; empty for nobody. ZooKeeper's superDigest.",
        json_schema_extra={"secret": True},
    )
    super_subject: str = Field(
        "",
        description="Subject of the client certificate that passes every ACL, as in the ACLs of "
        "scheme x509: `CN=admin,O=Example`; empty for nobody. ZooKeeper's "
        "X509AuthenticationProvider.superUser.",
    )
    sasl_users_file: str = Field(
        "",
        description="File with the users that log in with a password by SASL (DIGEST-MD5): `user:password`, one in a "
        "line. It is read again when it changes. ZooKeeper's DigestLoginModule in the section Server of its "
        "JAAS file.",
    )
    kerberos_keytab: str = Field(
        "",
        description="Keytab with the key of `zookeeper/HOST@REALM`, where HOST is the name by which clients reach "
        "this node. Clients log in by Kerberos then (SASL with GSSAPI). It needs the package gssapi: "
        "`pip install 'raftkeeper[kerberos]'`.",
    )
    kerberos_remove_host: bool = Field(
        False,
        description="ACLs know `hbase/host@REALM` as `hbase@REALM`. Members with different values give a client "
        "different ids. ZooKeeper's kerberos.removeHostFromPrincipal.",
    )
    kerberos_remove_realm: bool = Field(
        False,
        description="ACLs know `hbase@REALM` as `hbase`. Principals of "
        "other realms keep their whole name. ZooKeeper's kerberos.removeRealmFromPrincipal.",
    )
    kerberos_name_rules: str = Field(
        "DEFAULT",
        description="Rules that make a short name of a principal, such as "
        "`RULE:[2:$1]s/hbase/hb/ DEFAULT`; the first that fits counts. Host and realm are added to it "
        "unless they are removed. ZooKeeper's security.auth_to_local.",
    )
    super_user: str = Field(
        "",
        description="Who passes every ACL after a login by SASL, as in ACLs of scheme sasl; empty for nobody. "
        "ZooKeeper's superUser.",
    )
    required_schemes: tuple[Literal["digest", "x509", "sasl"], ...] = Field(
        (),
        description="A client must authenticate by one of these schemes first; its connection is closed when it "
        "asks for anything else before. Empty: no client has to authenticate. Anybody can make up a "
        "user and a password of scheme digest, so only x509 and sasl keep strangers out. "
        "ZooKeeper's enforce.auth.enabled and "
        "enforce.auth.schemes, and sessionRequireClientSASLAuth.",
    )
    ensemble_names: tuple[str, ...] = Field(
        (),
        description="What clients may call this ensemble by an auth packet of scheme ensemble. One that names another "
        "is closed, so it tries its next address. Empty: the scheme is not known. ZooKeeper's "
        "EnsembleAuthenticationProvider and ensembleAuthName.",
    )
    skip_acl: bool = Field(False, description="Check no ACL at all. ZooKeeper's skipACL.")

    @field_validator("kerberos_name_rules")
    @classmethod
    def check_name_rules(cls, value: str) -> str:
        """A rule that cannot be read would change who may do what."""
        parse_rules(value)
        return value

    @field_validator("super_digest")
    @classmethod
    def check_digest(cls, value: str, info: ValidationInfo) -> str:
        """It must be a user, a colon, and a hash of the algorithm's length."""
        algorithm = info.data.get("digest_algorithm", "SHA1")
        if not value:
            return value
        if algorithm == "none":
            raise ValueError("is of no use while auth.digest_algorithm is none")
        user, _, encoded = value.partition(":")
        try:
            hashed = b64decode(encoded, validate=True)
        except ValueError:
            hashed = b""
        bits = SHA1_BITS if algorithm == "SHA1" else int(algorithm[-3:])
        if not user or len(hashed) * 8 != bits:
            raise ValueError(
                f"must look like user:base64({algorithm}(user:password)), {bits // 8} bytes in base64"
            )
        return value


class Features(Section):
    """What ZooKeeper lets an operator switch."""

    ttl_nodes: bool = Field(
        True, description="TTL nodes. ZooKeeper's extendedTypesEnabled, which is off there."
    )
    reconfig: bool = Field(False, description="The reconfig request. ZooKeeper's reconfigEnabled.")
    enforce_quotas: bool = Field(
        False,
        description="Refuse writes beyond the hard limits of quotas. ZooKeeper's enforceQuota. The "
        "leader's setting counts, and not before all members run a release that knows of it.",
    )
    container_check_interval_ms: int = Field(
        60_000,
        ge=100,
        le=86_400_000,
        description="How often empty containers and expired TTL nodes are deleted. ZooKeeper's "
        "znode.container.checkIntervalMs. When it is much shorter, a container may be deleted just "
        "before its users come back to it.",
    )
    container_unused_ms: int = Field(
        0,
        ge=0,
        le=365 * 86_400_000,
        description="How long a container that never had a child is kept; 0 for ever. ZooKeeper's "
        "znode.container.maxNeverUsedIntervalMs. The leader's setting counts, once all members run a "
        "release that knows it.",
    )

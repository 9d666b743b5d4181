"""The schema of the configuration: one model for the TOML file, the environment and the flags.

Every key has a default, a range and a sentence that says why; the reference page and
`raftkeeper server --help` are printed from here. This module reads nothing: see `sources`.
The serving process must not import it except for annotations: see `handover`.
"""

import ipaddress
from pathlib import Path
from typing import Literal, Self

from pydantic import Field, computed_field, model_validator

from raftkeeper.server.listening import EVERYWHERE, EVERYWHERE_4
from raftkeeper.server.settings.client_sections import Auth, Client, Features, FourLetter, Session
from raftkeeper.server.settings.ensemble_sections import Ensemble, Peer
from raftkeeper.server.settings.section import KIB, MIB, Port, Section

ENTRY_OVERHEAD_BYTES = 64 * KIB
"""Of an entry beside its requests: headers, and the ids of the client whose request overfilled it, generously."""
DECISIONS_BYTES_MAX = 128 * KIB
"""What a leader decides by itself in one entry, where a batch and a request are shorter than that: the engine stops
at 64 KiB, and the ends of 4,096 sessions may come on top."""


class Storage(Section):
    """The log and the snapshots on disk."""

    data_dir: Path = Field(
        Path("data"),
        description="This node's data folder. No other process may use it. The folder `log` in it may be a "
        "volume of its own, mounted there.",
    )
    segment_bytes: int = Field(
        32 * MIB,
        ge=1 * MIB,
        le=4096 * MIB,
        multiple_of=4 * KIB,
        description="Length of a preallocated segment of the log, two of which lie ready. Longer "
        "ones mean fewer directory fsyncs, shorter ones give space back sooner. At least four "
        "times what a batch can be. One write of a ClickHouse client may fill three quarters of a segment, so "
        "use the same value on all members.",
    )
    batch_bytes_max: int = Field(
        1 * MIB,
        ge=4 * KIB,
        le=64 * MIB,
        description="Bytes of requests that share one fsync. More would lengthen the wait of the "
        "first of them without a gain in throughput.",
    )


class Snapshot(Section):
    """When the state is written down as a whole, so that the log can be cut."""

    every_log_bytes: int = Field(
        256 * MIB,
        ge=64 * KIB,
        le=1024 * 1024 * MIB,
        description="Bytes of log after which a snapshot is taken: a bound on replay at start.",
    )
    every_entries: int = Field(
        1_000_000,
        ge=100,
        le=1_000_000_000,
        description="Log entries after which a snapshot is taken. An entry is a batch.",
    )
    retain: int = Field(
        3,
        ge=1,
        le=100,
        description="Snapshots kept; the log is kept from the oldest of them on, so that each can "
        "be started from.",
    )
    on_exit: bool = Field(
        False,
        description="Take one at SIGTERM. The next start is faster, the stop slower.",
    )


class Memory(Section):
    """The memory budget. See docs/operating/memory.md."""

    limit_bytes: int = Field(
        0,
        ge=0,
        le=16 * 1024 * 1024 * MIB,
        description="Memory limit of this node, at least 64 MiB. The maximum size of the data and the sizes of all "
        "large buffers are derived from it. 0 uses the cgroup limit, or physical memory if there is none.",
    )

    @model_validator(mode="after")
    def check_limit(self) -> Self:
        """Reject a limit that an empty node would exhaust, which would block writes on all members."""
        if 0 < self.limit_bytes < 64 * MIB:
            raise ValueError(
                f"limit_bytes is {self.limit_bytes}: use at least {64 * MIB} (64 MiB), or 0 to detect it"
            )
        return self


class Log(Section):
    """What the node says on standard error."""

    level: Literal["debug", "info", "warning", "error"] = Field(
        "info", description="Least important line that is shown."
    )
    format: Literal["auto", "json", "console"] = Field(
        "auto", description="`auto` is console at a terminal and JSON otherwise."
    )
    audit_file: str = Field(
        "",
        description="File for the audit log: a line for each write of a client of this node, with who it was, in "
        "ZooKeeper's format. Ten older files of 10 MB are kept beside it. `/dev/stdout` is the standard output. "
        "No client ever waits for it: while the disk is full or slow, 8 MB of lines wait, and what is more is lost "
        "and counted in `audit_lines_dropped`. A crash loses the last lines. Empty: there is no audit log. "
        "ZooKeeper's audit.enable.",
    )


class Http(Section):
    """Metrics, health and ZooKeeper's AdminServer commands."""

    enabled: bool = Field(True, description="Whether to serve HTTP at all.")
    listen: str = Field(
        "127.0.0.1", description="Address to listen on. There is no password: keep it private."
    )
    port: Port = Field(8080, description="Port of ZooKeeper's AdminServer.")
    allowed_hosts: tuple[str, ...] = Field(
        (),
        description="Additional names that the HTTP and admin ports accept in the Host header when they listen on "
        "loopback, such as the name of a local reverse proxy. `localhost` and IP addresses are always accepted. "
        "Other names are rejected to prevent DNS rebinding.",
    )


class Admin(Section):
    """The admin API: membership, leadership, drain, snapshots. See docs/reference/admin-api.md.

    The port opens when there is a way to know who asks: a token file, a client CA, or both.
    """

    listen: str = Field(
        "127.0.0.1",
        description="Address to listen on. Beyond loopback use TLS: a token in plain text can be "
        "read on the way.",
    )
    port: Port = Field(8081, description="Port of the admin API, beside that of metrics.")
    token_file: str = Field(
        "",
        description="File with the tokens that are accepted, one a line, at least 16 characters. "
        "The same one on all members, so that a request can go to whoever leads. It is read again "
        "when it changes.",
    )
    tls_certificate: str = Field(
        "", description="PEM file with the node's certificate and its chain; empty for plain HTTP."
    )
    tls_key: str = Field(
        "", description="PEM file with its key; empty when it is in the certificate's file."
    )
    tls_client_ca: str = Field(
        "", description="PEM file with the CA whose client certificates are accepted too."
    )

    @computed_field  # type: ignore[prop-decorator]  # so that it is handed over with the rest
    @property
    def enabled(self) -> bool:
        """Whether anybody could pass."""
        return bool(self.token_file or self.tls_client_ca)

    @model_validator(mode="after")
    def check_tls(self) -> Self:
        """Client certificates come over TLS only."""
        if self.tls_client_ca and not self.tls_certificate:
            raise ValueError("tls_client_ca needs tls_certificate: certificates come over TLS only")
        return self


class Config(Section):
    """The whole configuration of a node."""

    client: Client = Client()
    session: Session = Session()
    storage: Storage = Storage()
    snapshot: Snapshot = Snapshot()
    memory: Memory = Memory()
    log: Log = Log()
    http: Http = Http()
    admin: Admin = Admin()
    ensemble: Ensemble = Ensemble()
    peer: Peer = Peer()
    four_letter: FourLetter = FourLetter()
    auth: Auth = Auth()
    features: Features = Features()

    @computed_field  # type: ignore[prop-decorator]  # so that it is handed over with the rest
    @property
    def record_bytes_max(self) -> int:
        """The longest log entry without a large write: a full batch, and the request that overfilled it."""
        requested = self.storage.batch_bytes_max + self.client.frame_bytes_max
        return max(requested, DECISIONS_BYTES_MAX) + ENTRY_OVERHEAD_BYTES

    @computed_field  # type: ignore[prop-decorator]  # the same
    @property
    def large_write_bytes_max(self) -> int:
        """The longest write of a ClickHouse client. The last quarter of a segment holds the rest of its entry."""
        return self.storage.segment_bytes // 4 * 3

    @computed_field  # type: ignore[prop-decorator]  # the same
    @property
    def talks_to_members(self) -> bool:
        """Whether the port for members is opened."""
        ensemble = self.ensemble
        asked_for = bool(ensemble.members or ensemble.recovery)
        return self.peer.enabled or asked_for or ensemble.join

    @computed_field  # type: ignore[prop-decorator]  # the same
    @property
    def open_addresses(self) -> dict[str, str]:
        """Which part listens where, for the line that says that the node serves."""
        client = self.client
        hosts = {"http": self.http.listen, "admin": self.admin.listen, "peer": self.peer.listen}
        return {
            part: f"{hosts.get(part.partition('_')[0], client.listen)}:{port}"
            for part, _, port in self._ports()
            if port
        }

    @computed_field  # type: ignore[prop-decorator]  # the same
    @property
    def listed_as(self) -> int:
        """Which of ensemble.members this node is; 0 when it is none of them."""
        if self.ensemble.member:
            return self.ensemble.member
        by_address = {address: number for number, address in self._listed()}
        return by_address.get(self.peer.address, 0)

    @computed_field  # type: ignore[prop-decorator]  # the same
    @property
    def peer_address(self) -> str:
        """Where the others reach this node."""
        default = f"{self.peer.listen}:{self.peer.port}"
        return self.peer.address or dict(self._listed()).get(self.ensemble.member, default)

    @computed_field  # type: ignore[prop-decorator]  # the same
    @property
    def client_address(self) -> str:
        """Where clients reach this node; empty where that cannot be told."""
        client = self.client
        host = client.listen
        if host in {EVERYWHERE, EVERYWHERE_4} and self.talks_to_members:
            host = self.peer_address.rpartition(":")[0]
            if is_loopback(host.strip("[]")):
                # On another machine a loopback address is that machine itself, and Curator would connect to it.
                return client.address
        return client.address or f"{host}:{client.port if client.plaintext else client.tls_port}"

    def _listed(self) -> list[tuple[int, str]]:
        pairs = (item.split("=", 1) for item in self.ensemble.members)
        return [(int(number), address) for number, address in pairs]

    @model_validator(mode="after")
    def check_listed(self) -> Self:
        """A list of members is of use only to a node that knows which of them it is."""
        ensemble = self.ensemble
        if ensemble.members and not ensemble.member and not self.peer.address:
            raise ValueError(
                "ensemble.members is set, but not which of them this node is: set peer.address to "
                "its own address, or ensemble.member to its id"
            )
        addresses = [address for _, address in self._listed()]
        if len(set(addresses)) != len(addresses):
            raise ValueError("ensemble.members: an address stands twice")
        return self

    @model_validator(mode="after")
    def check_peer_authentication(self) -> Self:
        """Beyond loopback members must prove that they are members: a member can read and change everything."""
        peer = self.peer
        has_proof = peer.secret_file or peer.tls_ca or peer.kerberos_keytab
        if not self.talks_to_members or has_proof or is_loopback(peer.listen):
            return self
        raise ValueError(
            f"peer.listen is {peer.listen}, and whoever reaches that port could read and change "
            "everything: make a secret with `raftkeeper make-secret FILE`, put the same file on all members, "
            "and set peer.secret_file; or use TLS between members (peer.tls_certificate, peer.tls_ca)"
        )

    @model_validator(mode="after")
    def check_required_schemes(self) -> Self:
        """At least one required scheme must be possible, or no client could connect."""
        required, client = self.auth.required_schemes, self.client
        asks_for_certificates = client.tls_port and client.tls_client_auth != "none"
        possible = {"x509"} if asks_for_certificates else set()
        if self.auth.digest_algorithm != "none":
            possible.add("digest")
        if self.auth.sasl_users_file or self.auth.kerberos_keytab:
            possible.add("sasl")
        if required and not possible & set(required):
            raise ValueError(
                "auth.required_schemes would keep everybody out: x509 needs client.tls_client_auth, "
                "digest an auth.digest_algorithm, and sasl an auth.sasl_users_file or auth.kerberos_keytab"
            )
        return self

    @model_validator(mode="after")
    def check_ports(self) -> Self:
        """No two parts are given the same port: the first to bind would answer for the other."""
        taken: dict[int, str] = {}
        for _, name, port in self._ports():
            if port and port in taken:
                raise ValueError(f"{taken[port]} and {name} are both {port}: each needs its own")
            taken[port] = name
        return self

    def _ports(self) -> list[tuple[str, str, int]]:
        """(part, setting, port) of those that will be opened; a port of 0 is any, or none."""
        client = self.client
        ports = [
            ("client", "client.port", client.port if client.plaintext else 0),
            ("client_tls", "client.tls_port", client.tls_port),
        ]
        if self.http.enabled:
            ports.append(("http", "http.port", self.http.port))
        if self.admin.enabled:
            ports.append(("admin", "admin.port", self.admin.port))
        if self.talks_to_members:
            ports.append(("peer", "peer.port", self.peer.port))
        return ports

    @model_validator(mode="after")
    def check_segment(self) -> Self:
        """A segment holds several of the longest entries."""
        if self.storage.segment_bytes < 4 * self.record_bytes_max:
            raise ValueError(
                f"storage.segment_bytes must be at least {4 * self.record_bytes_max}: four times "
                "storage.batch_bytes_max and client.frame_bytes_max together"
            )
        return self


def is_loopback(listen: str) -> bool:
    """Whether only this machine can connect to this address. Of names only `localhost` is believed to be such."""
    try:
        return ipaddress.ip_address(listen).is_loopback
    except ValueError:
        return listen == "localhost"


def section_models() -> dict[str, type[Section]]:
    """Each section's name and model, in the order of the reference."""
    models: dict[str, type[Section]] = {}
    for name, field in Config.model_fields.items():
        model = field.annotation
        if isinstance(model, type) and issubclass(model, Section):
            models[name] = model
    return models

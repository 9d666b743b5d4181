"""Settings of the members that a user can choose: consensus, sessions, limits, logs.

The operator itself decides about addresses, ports, paths and the membership. They are not here, and `extra`
does not accept them.
"""

from typing import Annotated, ClassVar, Literal

from pydantic import Field

from raftkeeper_operator.api.part import Part, Rule
from raftkeeper_operator.api.scalars import DurationMs, Quantity

OWNED_SECTIONS = ("admin", "ensemble", "http", "peer")
"""Sections of the node's configuration that belong completely to the operator."""
OWNED_KEYS = (
    "auth.super_digest",
    "client.listen",
    "client.plaintext",
    "client.port",
    "storage.data_dir",
    "storage.log_dir",
)
"""Single keys that belong to the operator. So do all that begin with `client.tls_`."""

_OWNED_RULE = " && ".join(
    [f"!k.startsWith('{section}.')" for section in OWNED_SECTIONS]
    + ["!k.startsWith('client.tls_')"]
    + [f"k != '{key}'" for key in OWNED_KEYS]
)


class RaftSpec(Part):
    """Consensus among the members, and when snapshots are taken."""

    rules: ClassVar[tuple[Rule, ...]] = (
        Rule(
            "duration(self.heartbeatInterval).getMilliseconds() >= 5 && "
            "duration(self.heartbeatInterval).getMilliseconds() <= 1000",
            "must be between 5ms and 1s",
            ".heartbeatInterval",
        ),
        Rule(
            "duration(self.electionTimeout).getMilliseconds() >= "
            "4 * duration(self.heartbeatInterval).getMilliseconds() && "
            "duration(self.electionTimeout).getMilliseconds() <= "
            "100 * duration(self.heartbeatInterval).getMilliseconds()",
            "must be 4 to 100 times heartbeatInterval: with a shorter timeout one late heartbeat "
            "would cause an election",
            ".electionTimeout",
        ),
        Rule(
            "quantity(self.snapshotEveryLogBytes).compareTo(quantity('64Ki')) >= 0 && "
            "quantity(self.snapshotEveryLogBytes).compareTo(quantity('1Ti')) <= 0",
            "must be between 64Ki and 1Ti",
            ".snapshotEveryLogBytes",
        ),
    )

    heartbeat_interval_ms: Annotated[DurationMs, Field(alias="heartbeatInterval")] = 50
    """Time between two heartbeats of the leader."""
    election_timeout_ms: Annotated[DurationMs, Field(alias="electionTimeout")] = 1_000
    """Members elect a new leader when they have heard nothing from the leader for this long. If the leader's
    process ends, they notice it at once; this timeout is for nodes and networks that fail silently. Rounded to
    whole heartbeats."""
    snapshot_every_log_bytes: Quantity = "256Mi"
    """A snapshot is taken after this many bytes of log. This limits how much log a member has to replay when it
    starts."""
    snapshot_every_entries: Annotated[int, Field(ge=100, le=1_000_000_000)] = 1_000_000
    """A snapshot is taken after this many log entries. An entry is a batch of requests."""
    snapshots_retained: Annotated[int, Field(ge=1, le=100)] = 3
    """Number of snapshots to keep. The log since the oldest of them is kept too."""


FourLetterWord = Annotated[str, Field(pattern=r"^([a-z]{4}|\*)$", max_length=4)]


class KeeperSpec(Part):
    """Sessions, connections and features for clients."""

    rules: ClassVar[tuple[Rule, ...]] = (
        Rule(
            "duration(self.minSessionTimeout) >= duration('100ms') && "
            "duration(self.maxSessionTimeout) <= duration('24h')",
            "session timeouts must be between 100ms and 24h",
        ),
        Rule(
            "duration(self.minSessionTimeout) <= duration(self.maxSessionTimeout)",
            "must not be above maxSessionTimeout",
            ".minSessionTimeout",
        ),
        Rule(
            f"self.extra.all(k, {_OWNED_RULE})",
            "contains a setting that belongs to the operator: addresses, ports, TLS, paths and "
            "membership follow from other fields of the spec",
            ".extra",
        ),
        Rule(
            "self.extra.all(k, k.matches('^[a-z_]+[.][a-z_]+$'))",
            "keys have the form section.key, for instance client.outstanding_max",
            ".extra",
        ),
    )

    min_session_timeout_ms: Annotated[DurationMs, Field(alias="minSessionTimeout")] = 4_000
    """Shortest session timeout. A client that asks for less gets this one."""
    max_session_timeout_ms: Annotated[DurationMs, Field(alias="maxSessionTimeout")] = 40_000
    """Longest session timeout. A client that asks for more gets this one."""
    max_connections: Annotated[int, Field(ge=1, le=1_000_000)] = 16_000
    """Maximum number of client connections to one member."""
    linearizable_reads: bool = False
    """Every read sees all writes that were acknowledged before it, by any member. Each read then costs a round
    trip to the leader."""
    read_only_mode: bool = False
    """While there is no leader, serve clients that accept a read-only server."""
    ttl_nodes: bool = True
    """Whether clients can create znodes with a time to live (TTL)."""
    four_letter_words: Annotated[
        tuple[FourLetterWord, ...],
        Field(max_length=40, json_schema_extra={"x-kubernetes-list-type": "set"}),
    ] = ()
    """Four-letter words that members answer on the client port; `*` means all. Empty: the default, which leaves
    out expensive ones."""
    extra: Annotated[
        dict[str, Annotated[str, Field(max_length=1024)]],
        Field(max_length=32, json_schema_extra={"x-kubernetes-map-type": "granular"}),
    ] = {}
    """More settings of the members, as `section.key: value` (docs/reference/configuration.md). With an unknown
    setting the first restarted pod does not start; the rollout then stops, and the condition Upgraded reports
    it."""


class LoggingSpec(Part):
    """What members write to their logs."""

    level: Literal["debug", "info", "warning", "error"] = "info"
    """Lowest level of messages that are written."""
    format: Literal["json", "console"] = "json"

"""Type stubs and documentation for the Rust extension module. Checked with stubtest.

Calls are coarse-grained: they take whole socket reads or batches, and return encoded responses. The
engine never reads a clock or generates random numbers; the caller passes in times and secrets.
`now_us` is a monotonic clock, and `now_ms` is the wall clock.

Attributes marked `Final` are read-only from Python, but their values can change.
"""

from collections.abc import Callable, Iterator, Mapping, Sequence
from typing import Any, Final, Literal, Protocol, Self, TypedDict, final, type_check_only

from typing_extensions import disjoint_base

__version__: str
DEBUG_BUILD: bool
"""Whether this is a development build, which has assertions and few optimizations."""

# The engine that processes client requests.

@final
class Engine:
    """The znode tree, sessions, watches and client connections of one node.

    Call it only from the event loop thread. The threads of a `ClientServer` share it under a lock,
    so a call can block for a fraction of a millisecond.
    """

    def __new__(
        cls,
        *,
        origin: int,
        min_session_timeout_ms: int,
        max_session_timeout_ms: int,
        frame_bytes_max: int,
        batch_bytes_max: int,
        connection_outstanding_max: int,
        outstanding_max: int,
        digest_algorithm: str = "SHA1",
        super_digest: str = "",
        required_schemes: Sequence[str] = ...,
        ensemble_names: Sequence[str] = ...,
        skip_acl: bool = False,
        sasl_enabled: bool = False,
        reconfig_enabled: bool = False,
        ttl_enabled: bool = True,
        container_unused_ms: int = 0,
        zone: str = "",
        member: int = 1,
        linearizable_reads: bool = False,
        read_only_mode: bool = False,
        unsent_bytes_max: int = 67108864,
        memory_bytes_max: int = 536870912,
        apply_steps_max: int = ...,
    ) -> Self:
        """Create an empty engine. Restore a snapshot and apply the log before serving clients.

        Args:
            origin: A random u64 that identifies this process. Only requests with this origin get a
                response.
            min_session_timeout_ms: Lower bound for negotiated session timeouts.
            max_session_timeout_ms: Upper bound for negotiated session timeouts.
            frame_bytes_max: Maximum size of a client request.
            batch_bytes_max: Target size of a batch or log entry.
            connection_outstanding_max: Maximum outstanding requests per connection.
            outstanding_max: Maximum outstanding requests across all connections.
            digest_algorithm: Java name of the hash for the `digest` scheme, or "none" to disable
                it.
            super_digest: The `digest` ID of the superuser, or empty.
            required_schemes: If not empty, a client must authenticate with one of these schemes.
                Otherwise its requests are rejected and it is disconnected.
            ensemble_names: Names of this ensemble. A client that asks for another is disconnected.
            skip_acl: Disable ACL checks.
            sasl_enabled: Accept SASL authentication.
            reconfig_enabled: Accept reconfig requests from clients.
            ttl_enabled: Allow TTL znodes.
            container_unused_ms: Lifetime of a container that never had a child; 0 for unlimited.
            zone: This node's availability zone, for clients that prefer a local server.
            member: This node's member ID.
            linearizable_reads: Make every read wait for a read barrier, as `sync` does.
            read_only_mode: Serve read-only clients while there is no lease. See `read_only`.
            unsent_bytes_max: Limit on one connection's unsent responses, above which it is aborted.
            memory_bytes_max: Memory budget for all client connections together.
            apply_steps_max: Work limit for one call of `apply`, in steps of tens of nanoseconds.

        Raises:
            ValueError: `digest_algorithm` is unknown.
        """

    def set_applications(self, lines: Sequence[tuple[str, str, str]]) -> None:
        """Confine all clients to the subtrees in these lines of (top-level znode or "/", scheme, ID).

        The ID of a line that pins a certificate is its reserved subject, a space, `sha256=` and the hash in hex.

        Raises:
            ValueError: An `ip` ID is invalid. The previous lines stay in force.
        """

    def ensemble_key(self) -> bytes:
        """Return a secret that all members derive from the replicated state."""

    def set_public_settings(self, settings: str) -> None:
        """Set the JSON text that is sent to any client that requests IMPORT_STATUS."""

    def set_superuser_token(self, secret: bytes, file: str) -> None:
        """Grant superuser rights to clients that authenticate with the `token` scheme.

        Args:
            secret: The 16-byte token.
            file: The path of the token file. The path, but not the token, is sent to any client that
                requests IMPORT_STATUS.
        """

    # Methods that serve client connections without sockets or a `ClientServer`. The simulator, tests and tools use
    # them.
    def connect(self, address: str, now_us: int) -> int:
        """Register a client connection and return its ID, which is unique within this process.

        `address` has no port. It becomes the connection's implicit identity, `ip:<address>`.
        """

    def feed(self, conn: int, data: bytes, now_us: int) -> bytes:
        """Process one socket read and return the responses that are ready, if any.

        Reads are served immediately, unless they follow a write on the same connection. Writes are
        queued for `next_batch`. A malformed frame closes the connection through `take_actions`.
        Each call counts as session activity. Check `pending_work` afterwards.

        If a call produces a megabyte of responses or runs for a millisecond, the remaining input is buffered and
        `take_actions` asks the caller to pause reading. Once the socket is writable, call `feed` again, with b"" if
        there is no new data. Responses produced by `apply` are limited in the same way.

        Requests beyond `connection_outstanding_max` are also buffered, until `apply` completes earlier ones.
        """

    def disconnect(self, conn: int) -> None:
        """Remove a closed connection and its watches. The session remains until it expires."""

    pending_work: Final[int]
    """Bit mask of the work that is waiting for the event loop.

    - 1: writes are ready to be proposed.
    - 2: there are actions to take or responses to send.
    - 4: a barrier is requested (`take_barrier`).
    - 8: a client requested a membership change (`take_reconfigs`).
    - 16: a client sent a SASL token (`take_sasl_events`).
    - 32: writes are ready, and waiting is unlikely to enlarge the batch.
    """
    def take_actions(self) -> list[tuple[int, int, str]]:
        """Return the pending connection actions. Send the result of `take_replies` first.

        Returns:
            (connection, action, reason) tuples. The action is 1 (flush and close), 2 (abort), 3
            (pause reading) or 4 (resume reading). The reason is for logging, and empty for an
            orderly close.
        """

    # Proposing and applying log entries
    def bootstrap_entry(
        self,
        *,
        cluster_id: bytes,
        secret: bytes,
        first_session: int,
        now_ms: int,
        hold: bool = False,
    ) -> bytes:
        """Return the payload of a new cluster's first entry.

        Args:
            cluster_id: 16 random bytes.
            secret: The 32-byte key from which session passwords are derived.
            first_session: The first session ID to assign.
            now_ms: The entry's timestamp.
            hold: Keep clients out until a migration releases the ensemble.
        """

    held: Final[bool]
    """Whether a migration keeps clients out of the ensemble."""
    bootstrapped: Final[bool]
    def take_entry(self, now_ms: int) -> bytes | None:
        """Return the payload of the next log entry (see `next_entry`), for tools and tests that run without Raft."""

    def apply(self, index: int, payload: bytes, now_us: int) -> bool:
        """Apply the next committed entry, or part of it.

        Responses and watch events are queued for `take_replies`.

        Args:
            index: The entry's log index.
            payload: The encoded entry. Empty for Raft's own entries, which only advance the index.
            now_us: The current time.

        Returns:
            True if the entry is fully applied. False if it used up its work limit of a few
            milliseconds; call again with the same entry.

        Raises:
            EngineError: The payload is malformed or has an unsupported version, or the index is out
                of order. The node must stop.
        """

    def take_replies(self) -> list[tuple[int, bytes]]:
        """Return (connection, bytes) for each connection that has output to send."""

    applied_index: Final[int]
    """Index of the last fully applied entry."""
    entry_in_progress: Final[bool]
    """True while an entry is partially applied. `snapshot_begin` fails in this state."""
    last_zxid: Final[int]

    # Session expiry and periodic maintenance
    def tick(self, now_us: int) -> None:
        """Advance the session clock. Call this every 100 to 500 ms.

        On the leader, all expired sessions are closed by a single request in the next entry. A late tick advances
        the clock by only one interval, so that a stall of this node does not cause sessions to expire.
        """

    def propose_capacities(self, capacities: Sequence[tuple[int, int, bool]]) -> None:
        """Propose recording each member's memory capacity in the next log entry.

        Does nothing unless this member is the leader and can write.

        Args:
            capacities: (member ID, maximum state size in bytes, under memory pressure) tuples.
        """

    def capacities(self) -> list[tuple[int, int, bool]]:
        """Return the memory capacities last recorded in the log, as (member ID, maximum state size, under pressure)."""

    def state_size(self) -> tuple[int, int]:
        """Return the size of the replicated state, and the memory that this member has allocated for the tree."""

    def longest_child_list(self) -> tuple[str, int] | None:
        """Return (parent's path, estimated bytes in a response) of the longest child list, if any is long."""

    def fullest_counter(self) -> tuple[str, int, int] | None:
        """Return (parent's path, counter, limit) of the sequence counter that is closest to its limit.

        Only counters that have numbered a znode since the state was loaded are considered. The limit is that of
        the client that did so last: 2^31 for ZooKeeper's clients, and 10^10 for ClickHouse's.
        """

    def compact(self) -> bool:
        """Compact the znode store for about a millisecond, if needed. Return whether to call this again soon."""

    def limit_snapshot_backlog(self, bytes_max: int) -> None:
        """Limit the memory that the copy-on-write records of a snapshot in progress may use. Unlimited by default."""

    def allow_large_writes(self, bytes_max: int) -> None:
        """Raise the write size limit for ClickHouse clients from `frame_bytes_max` to `bytes_max`."""

    def is_blocked_by_snapshot(self) -> bool:
        """Return whether applying entries is paused until the snapshot in progress catches up.

        This happens when the snapshot's copy-on-write records exceed their memory limit. Call `snapshot_next` to
        free them.
        """

    def collect(self, now_ms: int) -> bool:
        """Propose the deletion of the next batch of empty containers and expired TTL znodes.

        The state machine checks each znode again when the entry is applied.

        Returns:
            True if the current scan has more znodes to examine.
        """

    def reject_writes(self, reason: str) -> None:
        """Fail writes with SYSTEMERROR, or accept them again if `reason` is empty.

        Writes that are queued but not yet in a batch also fail, and connections that request a new
        session are closed. Reads and pings are still served.
        """

    # Batching writes and forwarding them to the leader
    def set_member(self, member: int) -> None:
        """Set the member ID if it was unknown at construction. Call before the first client connects."""

    def next_batch(self, pending_bytes_max: int) -> tuple[int, bytes] | None:
        """Return the oldest batch of writes from this node's clients.

        The batch stays pending until it is applied or discarded. If a batch is lost, all later batches are
        discarded too, and their clients are disconnected. This ensures that a session's later write is never
        applied without its earlier ones.

        Returns:
            (number, encoded batch), or None if there are no writes or `pending_bytes_max` is
            reached. Numbers start at 1 and are never reused within a process.
        """

    pending_batch_count: Final[int]
    has_own_writes: Final[bool]  # whether this node's clients have writes that are not applied yet
    def pending_batches(self) -> list[tuple[int, bytes]]:
        """Return all pending batches in order, to resend after a leader change or a reconnect.

        Resending is safe because every member skips duplicates. A newly elected leader proposes its
        own pending batches again automatically.
        """

    def discard_batches(self) -> None:
        """Stop resending the pending batches, and close the connections that are waiting for a write.

        The discarded batches may still commit.
        """

    def queue_batch(self, member: int, number: int, data: bytes) -> None:
        """Queue a follower's batch for the leader's next entry. Duplicates are ignored.

        Raises:
            ValueError: The batch is malformed, or an earlier one is missing. Close the peer
                connection.
        """

    def discard_queued_batches(self, member: int) -> bool:
        """Drop a member's queued batches, and return whether there were any. A follower resends them on reconnect."""

    def next_entry(self, now_ms: int, pending_bytes_max: int) -> tuple[bytes, list[int]] | None:
        """Build the leader's next entry from the queued batches, including its own.

        The entry holds as many batches as fit in `batch_bytes_max`, in order, and always at least one. Session
        expirations and container deletions are added if they fit. The entry's timestamp is `now_ms`. If the clock
        was set back, timestamps advance slowly instead of going backwards.

        Returns:
            (payload, IDs of the followers whose clients wait for it), or None if nothing is queued.
        """

    # Leadership and session leases
    def set_leader(self, leading: bool, now_us: int) -> None:
        """Set whether this node is the leader. A new engine starts as the leader.

        On becoming the leader, the node restarts every session's timeout and queues its own pending batches for the
        next entry. On stepping down, it drops everything that was queued for the next entry.
        """

    def set_quota_enforcement(self, *, enabled: bool) -> None:
        """Set whether hard quotas are enforced. The leader records this setting in each entry, for all members."""

    def set_dated_sessions(self, *, enabled: bool) -> None:
        """Set whether session IDs contain the time. The leader records this in each entry, which needs level 2."""

    def require_leases(self, required: bool, now_us: int) -> None:
        """Set whether serving a session requires a lease from the leader (docs/design/sessions.md#leases).

        Leases are off in a new engine, and a single-member ensemble needs none.
        """

    def take_touches(self, now_us: int) -> bytes:
        """Return an encoded report of recently active sessions, to be sent to the leader.

        If a report is lost, a later one covers the same sessions.
        """

    has_urgent_touches: Final[bool]
    """Whether a session lease is about to expire, in which case the activity report should be sent immediately."""

    def merge_touches(self, touches: bytes, now_us: int) -> bytes:
        """Extend the sessions in a member's activity report, and return the encoded acknowledgement.

        Send the acknowledgement only if two conditions hold. All entries from earlier terms must have been applied
        before this call. A quorum must confirm this node's leadership after this call.

        Raises:
            ValueError: The report is malformed.
        """

    def renew_leases(self, grant: bytes, now_us: int) -> bool:
        """Renew session leases with the leader's acknowledgement from `merge_touches`.

        Return False if the acknowledgement matches no activity report in flight, or one that is older than the longest
        lease.

        Raises:
            ValueError: The acknowledgement is malformed.
        """

    def have_all_leases_ended(self, now_us: int) -> bool:
        """Return whether this member may no longer serve any session, however long its timeout is."""

    def check_leases(self, now_us: int, grace_us: int, tolerance_us: int, paused_us: int) -> None:
        """Close the connections whose session lease has expired (`front/session/lease.rs`).

        Args:
            now_us: The current time.
            grace_us: How long a member of a healthy ensemble may go without a renewal.
            tolerance_us: How long a session with a long timeout is served without a renewal.
            paused_us: For how long this member has not run since the previous call.
        """

    def suspend_leases(self, suspended: bool) -> None:
        """Stop or resume serving sessions, even if the leader still renews their leases."""

    def note_login_backlog(self, now_us: int) -> None:
        """Record that logins are waiting, as the I/O threads do, so that the leader postpones expiries.

        See docs/design/sessions.md#login-backlogs.
        """

    def extend_sessions(self, now_us: int) -> None:
        """Restart the timeout of every session."""

    read_only: Final[bool]
    """True while this member has no lease and rejects new sessions.

    In `read_only_mode` it still serves clients that opted in. Their writes and syncs fail with
    NOT_READ_ONLY.
    """

    # Read barriers, which implement sync and linearizable reads
    def take_barrier(self) -> int | None:
        """Return a token for the requests that are waiting for a read barrier, or None if none are waiting.

        Pass the token to `RaftCore.read_index`. If that read index request is lost, retry with the
        same token.
        """

    def complete_barrier(self, token: int, index: int) -> None:
        """Set the read index for `token` and all earlier tokens.

        The requests waiting on these tokens are served once `index` is applied. Check `pending_work` afterwards.
        """

    def clickhouse_features(self) -> list[tuple[str, bool]]:
        """Return (name, enabled) for each ClickHouse Keeper feature flag."""

    def digest(self) -> tuple[int, int, int]:
        """Return (applied index, zxid, 64-bit digest) in constant time.

        The digest covers the tree, ACLs, sessions and applied batches, and is equal on all members
        at the same index. Snapshots store it, and `restore_end` verifies it.
        """

    def drain(self, count: int) -> int:
        """Reject new clients, close up to `count` existing connections, and return how many connections remain.

        Outstanding requests complete first. Sessions survive, so clients can reconnect to another
        member. ClickHouse never does that, so its sessions are closed, and count as connections until then.
        """

    def shed(self, count: int) -> int:
        """Close up to `count` connections, oldest first, and return how many were chosen.

        Outstanding requests complete first, and new clients are still accepted. Connections whose
        clients might not resume their session are skipped.
        """

    def undrain(self) -> None:
        """Accept new clients again."""

    # Taking and restoring snapshots
    def snapshot_begin(self) -> tuple[int, int]:
        """Start a copy-on-write snapshot and return its (applied index, zxid).

        Only one snapshot can be in progress.

        Raises:
            EngineError: An entry is partially applied.
        """

    def snapshot_next(self, bytes_max: int) -> bytes:
        """Return the next snapshot chunk of about `bytes_max` bytes, or b"" at the end.

        Changes applied since `snapshot_begin` are not included.
        """

    def snapshot_abort(self) -> None: ...
    def restore_begin(self) -> None:
        """Discard all state and prepare to restore a snapshot."""

    def restore_chunk(self, data: bytes) -> None:
        """Restore the next part of a snapshot. Chunks may be split at any byte.

        Raises:
            EngineError: The snapshot is corrupt.
        """

    def fork_cluster(self, *, cluster_id: bytes, secret: bytes, now_ms: int) -> int:
        """Turn the restored state into the initial state of a new cluster.

        Zxids and session IDs jump far ahead, and clients of the old cluster find their sessions
        expired. Call this before any client connects.

        Returns:
            The milliseconds to wait before the state is used, so that a later fork starts above this one.

        Raises:
            EngineError: There is no state, or the zxids are exhausted.
        """

    def restore_step(self, znodes: int) -> bool:
        """Verify about `znodes` more znodes of the restored snapshot, and return whether any remain.

        Call this after the last chunk to avoid blocking the event loop.

        Raises:
            EngineError: The snapshot is incomplete or corrupt.
        """

    def restore_end(self) -> None:
        """Finish the restore and verify counts, parent links and the digest.

        Raises:
            EngineError: The snapshot is incomplete or corrupt.
        """

    # Metrics and introspection for the admin commands
    def metrics(self) -> dict[str, Any]:
        """Return gauges and counters, under ZooKeeper's names where those exist.

        `latency_read_us` and `latency_write_us` are histograms, with one count per bound in
        `latency_bounds_us` plus an overflow bucket. Their sums are in `latency_*_sum_us`. Latencies
        with ZooKeeper's names are in milliseconds.
        """

    def reset_metrics(self) -> None: ...
    # Iterators over connections, sessions and watches. Callers must yield to the event loop periodically.
    def connections(self) -> Iterator[dict[str, Any]]:
        """Iterate over the statistics of each connection.

        The keys are conn, address, port, session, timeout_ms, queued, received, sent, last_op
        (ZooKeeper's abbreviation), established_us, last_cxid, last_zxid, last_response_us, and
        last_latency, min_latency, avg_latency and max_latency in milliseconds.
        """

    def reset_connection_metrics(self) -> None: ...
    def sessions(self) -> Iterator[tuple[int, int, int]]:
        """Iterate over (session ID, timeout in ms, ms until expiration)."""

    def ephemerals(self) -> Iterator[tuple[int, list[str]]]:
        """Iterate over (session ID, ephemeral paths). A long list spans several consecutive rows."""

    def watches(self) -> Iterator[tuple[int, list[str]]]:
        """Iterate over (session ID, paths with a data watch), for the `wchc` command.

        A row's list of paths may be partial or empty.
        """

    def watched_paths(self) -> Iterator[tuple[str, list[int]]]:
        """Iterate over (path, IDs of the watching sessions), for the `wchp` command.

        A row's list of sessions may be partial or empty.
        """

    def watch_counts(self) -> tuple[int, int, int]:
        """Return the numbers of watching connections, watched paths and data watches."""

    def znode_data(self, path: str) -> bytes | None:
        """Return a znode's stored data regardless of its ACL, or None if the znode or its data is absent."""

    def quota_totals(self) -> tuple[dict[str, list[int]], int]:
        """Return the quotas summed by top-level znode name, and the number of quotas omitted to bound the work.

        The values are the znode limit, the byte limit, the znodes used and the bytes used. A limit is the hard one if
        it is set, otherwise the soft one, otherwise -1.
        """

    def quota_errors(self) -> dict[str, int]:
        """Return how many writes of this node's clients exceeded a hard quota, by top-level znode name."""

    def set_config(self, data: bytes) -> None:
        """Set the data that this node serves for /zookeeper/config, and trigger its watches if it changed."""

    # Reconfig requests from clients (requires `reconfig_enabled`)
    def take_reconfigs(self) -> list[tuple[int, bytes]]:
        """Return (connection, body) for each authorized reconfig request since the last call.

        The body holds three strings and an i64: joining, leaving, new members and version. The
        connection is blocked until `complete_reconfig`.
        """

    def complete_reconfig(self, conn: int, error: int, now_us: int) -> None:
        """Respond to a reconfig request with an error code, or with /zookeeper/config if `error` is 0.

        Check `pending_work` and `take_replies` afterwards.
        """

    # Audit logging
    def set_audit_time(self, time: str, user: str) -> None:
        """Enable audit logging, and set the timestamp and OS user name for subsequent audit lines."""

    def take_audit_lines(self) -> str:
        """Return the audit log lines produced since the last call.

        Lines beyond 8 MiB are dropped and counted in `audit_lines_dropped`.
        """

    # SASL authentication (requires `sasl_enabled`)
    def take_sasl_events(self) -> list[int]:
        """Return the connections that have closed during an exchange since the last call.

        The caller must then call `take_sasl_token` until it returns None.
        """

    def take_sasl_token(self) -> tuple[int, bytes] | None:
        """Return the token that is to be verified next as (conn, token), or None if none is waiting.

        Later requests on the connection wait for the SASL response.
        """

    def send_sasl_response(
        self,
        conn: int,
        token: bytes | None,
        now_us: int,
        *,
        name: str | None = None,
        is_super: bool = False,
    ) -> None:
        """Send a SASL token to the client. If `name` is given, also authenticate the client with that `sasl` ID."""

    def fail_sasl(self, conn: int, now_us: int) -> None:
        """Send an authentication failure and close the connection."""

# Types for inspecting the state of a running member.

type _Identities = Sequence[tuple[str, str]]
"""Verified (scheme, ID) pairs for ACL checks. Empty for an anonymous caller; ("super", "") bypasses ACLs."""
type _ZnodeKind = Literal["persistent", "ephemeral", "container", "ttl"]
type _WatchKind = Literal["data", "children", "persistent", "recursive"]

@type_check_only
class ZnodeInfo(TypedDict):
    stat: bytes
    """The Stat in wire format."""
    kind: _ZnodeKind
    ttl_ms: int | None
    acl: list[tuple[int, str, str]]
    """Up to 1,000 ACL entries, as (permissions, scheme, ID).

    Password hashes are masked unless the caller has the ADMIN permission.
    """

@type_check_only
class ChildInfo(TypedDict):
    name: str
    kind: _ZnodeKind
    stat: bytes | None
    """The child's encoded Stat, or None if the caller may not read the child."""

@type_check_only
class ChildPage(TypedDict):
    children: list[ChildInfo]
    total: int
    """The number of children of the znode, regardless of the filter."""
    cursor: str | None
    """The cursor to pass in to get the next page, or None if this is the last page."""

@type_check_only
class WatchInfo(TypedDict):
    session: int
    address: str
    path: str
    """The watched path. For a recursive watch, this can be an ancestor of the requested path."""
    kinds: list[_WatchKind]

@type_check_only
class WatchList(TypedDict):
    watches: list[WatchInfo]
    total: int

@type_check_only
class ConnectionInfo(TypedDict):
    """Statistics of a session's connection to this member, counted since the connection was established."""

    port: int
    identities: list[tuple[str, str]]
    """The connection's identities as (scheme, ID) pairs. For the digest scheme, only the user name is given."""
    established_us: int
    idle_ms: int
    requests: int
    writes: int
    received_bytes: int
    sent_bytes: int
    requests_per_second: float
    """The request rate, averaged over roughly the last 5 to 10 seconds. `bytes_per_second` uses the same period."""
    bytes_per_second: float
    queued: int
    watches: int
    """The number of watched paths."""
    throttle: int | None
    """The lowest rate limit that applies to the connection, in requests per second, or None if it is not throttled."""

@type_check_only
class SessionInfo(TypedDict):
    session: int
    timeout_ms: int
    ephemerals: int
    address: str | None
    """The client's latest address, or None if this member knows the session only from a snapshot."""
    member: int | None
    """The member that the client last connected to."""
    connection: ConnectionInfo | None
    """The session's connection, or None if the client is not connected to this member."""

@type_check_only
class SessionPage(TypedDict):
    sessions: list[SessionInfo]
    total: int
    """The number of sessions in the ensemble, regardless of the filters."""
    cursor: int | None
    """The cursor to pass in to get the next page, or None if this is the last page."""

@type_check_only
class SessionDetail(SessionInfo):
    ephemeral_paths: list[str]
    watches: list[WatchInfo]

@type_check_only
class EndedSession(TypedDict):
    session: int
    cause: Literal["closed", "expired", "closed_by_admin"]
    time_ms: int
    """The time of the log entry that ended the session, in Unix milliseconds. It is the same on all members."""
    zxid: int
    timeout_ms: int | None
    address: str | None
    member: int | None
    ephemerals: int
    """The number of ephemeral znodes that were deleted."""
    idle_ms: int | None
    """How long the client had been silent when the session ended.

    Known only to the member that served the session and to the leader that expired it.
    """
    disconnect_reason: str | None
    """Why the session's last connection closed, if it closed before the session ended.

    Only the member that served the session knows this.
    """

@type_check_only
class ClosedConnection(TypedDict):
    session: int
    address: str
    time_us: int
    reason: str

@type_check_only
class Hot(TypedDict):
    """The estimated totals of one path, address, identity or operation during the measurement window."""

    name: str
    reads: int
    writes: int
    bytes: int
    session: int
    """The session that sent the most sampled requests."""

@type_check_only
class HotPaths(TypedDict):
    window_ms: int
    """The duration of the measurement window that the totals cover.

    It is 10 to 20 seconds, or as little as one second just after startup.
    """
    paths: list[Hot]
    addresses: list[Hot]
    identities: list[Hot]
    operations: list[Hot]
    parents: list[Hot]
    """Requests grouped by the parent of their path, which reveals load that is spread over many children."""

@type_check_only
class SlowRequest(TypedDict):
    time_us: int
    operation: str
    """ZooKeeper's name of the operation, such as "setData"."""
    path: str
    """The path of the request, or an empty string if the operation has none."""
    session: int
    address: str
    latency_us: int
    request_bytes: int

@type_check_only
class SlowRequests(TypedDict):
    threshold_us: int
    total: int
    """The number of slow requests since startup, including those that were not recorded."""
    requests: list[SlowRequest]

@type_check_only
class ThrottleInfo(TypedDict):
    session: int | None
    address: str | None
    requests_per_second: int
    remaining_ms: int

@type_check_only
class SubtreeUsage(TypedDict):
    """The size of a znode and all its descendants."""

    path: str
    znodes: int
    data_bytes: int
    total_bytes: int
    """The size as counted toward the state size limit: names, data and a fixed overhead per znode."""

@type_check_only
class ChildListUsage(TypedDict):
    path: str
    children: int
    response_bytes: int
    """The size of the getChildren2 response for this znode.

    By default, Java clients reject responses larger than 1,048,575 bytes.
    """

@type_check_only
class Usage(TypedDict):
    total: SubtreeUsage
    subtrees: list[SubtreeUsage]
    child_lists: list[ChildListUsage]

@final
class UsageScan:
    """An incremental scan that measures a subtree. Znodes that change during the scan may be miscounted."""

    def step(self) -> Usage | None:
        """Scan for a few milliseconds.

        Return the largest subtrees and child lists once the scan is complete, or None if more steps are needed.
        """

@final
class Inspector:
    """Bounded queries and administrative actions on a running engine. No query needs a quorum.

    Each call holds the engine lock for at most a few milliseconds. A `limit` is clamped to between 1 and 1,000, and a
    list of long paths can be shorter than its limit. Times that end in `_us` are on the monotonic clock.

    Methods that take `identities` check ACLs, and raise:

    - FileNotFoundError: The znode does not exist.
    - PermissionError: The identities may not read the znode.
    - BlockingIOError: A large write or a snapshot is partially applied. Retry after yielding to the event loop.
    """

    def __new__(cls, engine: Engine) -> Self: ...
    def digest_identities(self, credentials: str) -> list[tuple[str, str]]:
        """Return the identities that a client gets for "user:password". Empty if the digest scheme is disabled."""

    def znode(self, path: str, identities: _Identities) -> ZnodeInfo:
        """Return a znode's Stat and ACL. Requires the READ or ADMIN permission."""

    def children(
        self,
        path: str,
        identities: _Identities,
        *,
        limit: int,
        cursor: str | None = None,
        contains: str = "",
    ) -> ChildPage:
        """Return a page of children in creation order, optionally only those whose name includes `contains`.

        Each call examines a bounded number of children, so a page can be short or empty and still have a cursor.

        If the child at the cursor was deleted, the listing resumes at the first child with the same or a higher
        czxid. Children created by the same multi may then be repeated. Imported children are not ordered by czxid,
        so they may be repeated or skipped.

        Raises:
            ValueError: The cursor is malformed.
        """

    def scan_usage(
        self, path: str, identities: _Identities, *, limit: int, depth_max: int
    ) -> UsageScan:
        """Start a scan for the largest subtrees and child lists at `path`.

        Subtrees are listed down to `depth_max` levels below `path`, and child lists at any depth. The descendants of
        an unreadable znode count toward its size but are not listed.
        """

    def watchers(self, path: str, *, limit: int) -> WatchList:
        """Return this member's watches on `path`, followed by the recursive watches on its ancestors.

        The znode need not exist, and no ACL is checked.
        """

    def sessions(
        self,
        *,
        limit: int,
        cursor: int | None = None,
        local_only: bool = False,
        address: str | None = None,
    ) -> SessionPage:
        """Return a page of the ensemble's sessions in ID order. A short page is not necessarily the last.

        Args:
            limit: Maximum number of sessions.
            cursor: The lowest session ID to return.
            local_only: Return only sessions that are connected to this member.
            address: Return only sessions from this IP address.
        """

    def top_sessions(
        self,
        order: Literal["requests", "bytes", "watches", "ephemerals"],
        *,
        limit: int,
        address: str | None = None,
    ) -> list[SessionInfo]:
        """Return the sessions connected to this member that rank highest by the metric `order`.

        For requests and bytes, the ranking uses the recent rate.
        """

    def session(self, session: int, *, limit: int) -> SessionDetail | None:
        """Return a session with up to `limit` ephemeral znodes and watches, or None if it does not exist.

        Raises:
            BlockingIOError: A large write or a snapshot is partially applied.
        """

    def ended_sessions(self, *, limit: int, session: int | None = None) -> list[EndedSession]:
        """Return recently ended sessions of the whole ensemble, newest first.

        The engine remembers the last 2,048 sessions that were closed by their clients. Separately, it remembers the
        last 2,048 that ended for any other reason.
        """

    def terminated_sessions(self, *, limit: int) -> list[EndedSession]:
        """Return the sessions that recently expired or were closed by an administrator, newest first."""

    def closed_connections(
        self, *, limit: int, session: int | None = None
    ) -> list[ClosedConnection]:
        """Return this member's recently closed connections whose session was still alive, newest first."""

    def hot_paths(self, *, limit: int) -> HotPaths:
        """Return the paths that this member's clients requested most, estimated from a sample.

        A multi counts toward its first path. Paths are truncated to 256 bytes, here and in `slow_requests`.
        """

    def slow_requests(self, *, limit: int) -> SlowRequests:
        """Return the latest slow requests of this member's clients, newest first.

        The engine keeps the latest 1,024 slow requests, and normally records at most 20 per second. Beyond that, a
        request must be more than twice as slow as the slowest one recorded in that second.
        """

    def set_slow_request_threshold(self, threshold_us: int) -> None:
        """Set the latency at which a request counts as slow. The default is 100 ms."""

    def close_session(self, session: int) -> bool:
        """Queue a write that closes a session, whichever member serves it. Check `Engine.pending_work` afterwards.

        Closing requires a quorum, and is complete once the `session` method returns None. Repeating the call is
        safe.

        Returns:
            False if this member does not know the session.

        Raises:
            OSError: This member is rejecting writes, has lost contact with the leader, or is overloaded.
        """

    def throttle(self, target: int | str, *, requests_per_second: int, duration_ms: int) -> None:
        """Limit the request rate of a session ID or an IP address on this member, replacing its previous limit.

        Excess requests are delayed rather than rejected, and the session stays alive. All connections from one
        address share the limit. Each connection may still send one request per second, so that its client does not
        time out.

        Raises:
            ValueError: The rate or duration is not positive, or there are already 1,000 throttles.
        """

    def unthrottle(self, target: int | str) -> bool:
        """Remove the rate limit on a session ID or an IP address, and return whether there was one."""

    def throttles(self) -> list[ThrottleInfo]:
        """Return the request rate limits that have not expired."""

# Importing and exporting the data files of other servers

@final
class StateImport:
    """Builds a RaftKeeper state from another server's data files. See `raftkeeper.migration.conversion`.

    For each file, call `open`, then `feed` with its content, then `end`. Call `finish` after the
    last file. Corrupt input raises EngineError with the offset and the cause; discard the import
    after that.
    """

    def __new__(cls, server: str, *, seed: int, verify_digest: bool = True) -> Self:
        """Start an empty import.

        Args:
            server: The kind of source server, which selects the digest hash.
            seed: A random u64 that seeds the hash tables.
            verify_digest: Verify the digests recorded in the source files.
        """

    zxid: int
    """Zxid of the last imported transaction.

    Set it before feeding a snapshot, because a snapshot does not contain its own zxid.
    """
    def begin_empty(self) -> None:
        """Start from an empty tree, for logs that have no snapshot."""

    def open(self, kind: str) -> None:
        """Start reading a file. `kind` is "zookeeper snapshot", "zookeeper snapshot body" or "zookeeper log"."""

    def feed(self, data: bytes) -> None: ...
    def rest(self) -> bytes | None:
        """Return the bytes that were fed after the end of a snapshot body, or None if the body is incomplete."""

    def replay(self, transaction: bytes) -> None:
        """Apply one of ZooKeeper's transactions, unless it is already applied. Raises EngineError if it is invalid."""

    def begin_journal(self) -> None:
        """Mark every znode and session as unsent, and record changes from now on."""

    def take_changes(
        self, bytes_max: int
    ) -> tuple[list[str], list[tuple[int, int]], list[tuple[str, bytes, int, int]], bool] | None:
        """Return the next unsent changes, or None if the journal has overflowed or has not begun.

        Returns:
            The deleted paths, sessions as (ID, timeout in ms or 0 if closed), about `bytes_max` bytes of import
            records, and whether nothing is left.
        """

    def contents(self) -> tuple[int, int]:
        """Return the numbers of znodes and sessions that a release must find."""

    @property
    def digests_compared(self) -> int: ...
    @property
    def is_digest_inconclusive(self) -> bool: ...
    def verify(self) -> None:
        """Raise EngineError if the state is incomplete or inconsistent."""

    def data(self, path: str) -> bytes:
        """Return a znode's data, or b"" if it has none or does not exist."""

    def end_dead_sessions(self) -> None:
        """Delete the ephemeral znodes whose session does not exist."""

    def end(self) -> str | None:
        """Finish the current file. Return a warning for the operator, or None if there is nothing to report."""

    def put_acl(self, encoded: bytes) -> int:
        """Register a Jute-encoded ACL and return its ID for use in `put_znodes`."""

    def put_znodes(self, znodes: Sequence[tuple[str, bytes | None, tuple[int, ...]]]) -> None:
        """Add (path, data, stat) tuples. Parents may come before or after their children.

        The stat is (czxid, mzxid, pzxid, ctime, mtime, version, child creation count, aversion,
        owner, ACL ID).
        """

    def put_session(self, session: int, timeout_ms: int) -> None: ...
    def request(
        self,
        session: int,
        op: int,
        body: bytes,
        auth: Sequence[tuple[str, str]],
        zxid: int,
        time_ms: int,
    ) -> int:
        """Execute a client request as transaction `zxid`, with the (scheme, ID) identities in `auth`.

        Returns:
            The request's error code. For a multi, the code of the operation that failed.
        """

    def set_election_zxid(self, zxid: int) -> None:
        """Record the zxid that the source's last leader took without logging it. Call this before `finish`."""

    def contains(self, path: str) -> bool:
        """Return whether the znode exists."""

    def require_zxid(self, zxid: int) -> None:
        """Make `finish` fail unless the import has applied all transactions up to `zxid`."""

    def finish(self) -> None:
        """Verify the imported state and convert it to RaftKeeper's representation.

        Raises:
            EngineError: The state is incomplete or inconsistent.
        """

    def counts(self) -> dict[str, int]: ...
    def ephemeral_owners(self, limit: int) -> list[tuple[int, int, int]]:
        """Return (session ID, timeout in ms, ephemeral count) for up to `limit` sessions with ephemerals."""

    def session_timeouts_ms(self) -> list[int]: ...
    def schemes(self) -> list[str]:
        """Return the sorted names of the schemes used in ACLs."""

    def fork_cluster(self, *, cluster_id: bytes, secret: bytes, now_ms: int) -> int:
        """Turn the imported state into the initial state of a new cluster. See `Engine.fork_cluster`."""

    def snapshot_begin(self) -> tuple[int, int]: ...
    def snapshot_next(self, bytes_max: int) -> bytes: ...

@final
class ZookeeperSnapshot:
    """Iterator over an engine's state in ZooKeeper's snapshot format. Do not apply entries while iterating."""

    def __new__(cls, engine: Engine) -> Self: ...
    @property
    def largest_znode_bytes(self) -> int:
        """Size of the largest znode record written so far: path, data and Stat."""

    @property
    def has_ttl_znodes(self) -> bool:
        """Whether a znode written so far has a TTL."""

    @property
    def overflowed_counters(self) -> list[str]:
        """Paths of up to 100 znodes written so far whose sequence counter does not fit into ZooKeeper's 31 bits."""

    def __iter__(self) -> Self: ...
    def __next__(self) -> bytes: ...

def uncompress_snappy(block: bytes) -> bytes:
    """Decompress one raw Snappy block.

    Raises:
        ValueError: The block is corrupt or too large.
    """

class EngineError(Exception):
    """An entry, snapshot or imported file is invalid. Client requests never cause this error."""

@final
class DigestMismatch(EngineError):
    """An imported tree does not match the digest that its source recorded."""

IMPORT_EPOCH_BITS: int
"""The number of low bits of a zxid that an import epoch spans."""

def next_import_epoch(zxid: int, now_ms: int) -> int:
    """Return the import epoch that follows `zxid`, and is not below the clock if that is plausible."""

def zxid_after_source(zxid: int, source_zxid: int, now_ms: int) -> int:
    """Return the zxid that a migration's target must reach: its own `zxid`, if that leaves the source its reserve."""

def describe_entry(payload: bytes) -> dict[str, Any]:
    """Decode an entry payload for display.

    Returns:
        A dict with time_ms, enforces_quotas, dates_sessions and batches. Each batch has member, run, origin, sequence
        and requests. Each request has conn, session, xid, op and text, a one-line summary without znode data.

    Raises:
        EngineError: The payload is malformed or has an unsupported version.
    """

# Log replay, which the history commands use to rebuild a past state.

def replace_snapshot_secret(chunk: bytes, secret: bytes) -> bytes:
    """Return a snapshot's first chunk with another 32-byte secret behind its session passwords.

    Raises:
        EngineError: The chunk does not start with a complete header.
    """

@final
class SnapshotVerifier:
    """Checks a snapshot in two passes, without holding its znodes in memory. Corrupt input raises EngineError."""

    def __new__(cls, *, seed: int) -> Self: ...
    def scan(self, chunk: bytes) -> None:
        """Read the next chunk of the first pass, which records how the znodes are linked."""

    def check(self, chunk: bytes) -> None:
        """Read the next chunk of the second pass, which checks the links and computes the digest."""

    def finish(self) -> tuple[int, int, int]:
        """Compare the totals with the trailer, and return the applied index, the zxid and the number of znodes."""

@final
class Replay:
    """A state machine that applies log entries up to a given point. See `raftkeeper.history`.

    It starts empty, before entry 1. To start later, restore a snapshot first. Corrupt input raises EngineError.
    """

    def __new__(cls, *, seed: int) -> Self:
        """Create an empty state. `seed` is a random u64 that seeds the hash tables."""

    def restore_begin(self) -> None: ...
    def restore_chunk(self, data: bytes) -> None: ...
    def restore_end(self) -> None: ...
    def apply(
        self, index: int, payload: bytes, until_zxid: int | None = None, until_ms: int | None = None
    ) -> bool:
        """Apply the next committed entry, up to an optional stop point.

        The replay stops after the request with zxid `until_zxid`, or before the first entry with a timestamp later
        than `until_ms`.

        Returns:
            True if the whole entry was applied. Otherwise the next call must pass the same entry.
        """

    index: Final[int]
    """Index of the last entry that is fully or partially applied."""
    zxid: Final[int]
    previous_zxid: Final[int]
    """The zxid before the most recent request was applied.

    An import can skip zxids, so this is not always `zxid - 1`.
    """
    time_ms: Final[int]
    """Timestamp of the last applied entry."""

    def record_changes(self, path: str) -> None:
        """Start recording the changes to `path`, its descendants and its ancestors."""

    def take_changes(self) -> list[tuple[int, Any, str, Any, bool, int, list[str], int, bytes]]:
        """Return the newly recorded changes.

        Each is (zxid, operation, path, cause, is ephemeral, session, identities, previous zxid, ACL of a deleted
        znode). `raftkeeper.history.model` lists the values of operation and cause.
        """

    def read(self, path: str) -> tuple[bytes | None, bytes, bytes, int, int] | None:
        """Return a znode's data, encoded ACL, encoded Stat, owner (which includes its type) and sequence counter."""

    def record_sequence_counters(self) -> None:
        """Start recording the sequence numbers that are assigned to new znodes."""

    def take_sequence_counters(self) -> dict[str, int]:
        """Stop recording sequence numbers, and return the next unused number for each parent path."""

    def snapshot_begin(self) -> tuple[int, int]: ...
    def snapshot_next(self, bytes_max: int) -> bytes: ...

# Serving client sockets

@final
class TlsConfig:
    """TLS configuration for client connections."""

    def __new__(cls, *, certificate: bytes, key: bytes, ca: bytes | None, client_auth: str) -> Self:
        """Build a configuration from PEM data. `client_auth` is "none", "want" or "need".

        Raises:
            ValueError: A certificate, the key or `client_auth` is invalid.
        """

@final
class ClientServer:
    """The I/O threads that serve client connections."""

    def __new__(
        cls,
        engine: Engine,
        *,
        plain_fds: list[int],
        tls_fds: list[int],
        tls: TlsConfig | None,
        work_fd: int,
        notice_fd: int,
        now_us: int,
        connections_max: int,
        reconnect_reserve: int,
        connections_per_address_max: int,
        unsent_bytes_max: int,
        unsent_stall_ms: int,
        super_subject: str,
        threads: int = 0,
    ) -> Self:
        """Start the I/O threads. An engine can have only one server in its lifetime.

        Args:
            engine: The engine that processes requests.
            plain_fds: The plaintext listening sockets. The server takes ownership.
            tls_fds: The TLS listening sockets. The server takes ownership.
            tls: The configuration for connections on `tls_fds`.
            work_fd: An eventfd or pipe, signaled when `Engine.pending_work` gains a bit.
            notice_fd: An eventfd or pipe, signaled when there are notices or the last client disconnects.
            now_us: The current time on the clock that is passed to `Engine`.
            connections_max: Maximum number of connections.
            reconnect_reserve: Number of connections beyond `connections_max` for clients that resume a session.
            connections_per_address_max: Maximum number of connections from one address.
            unsent_bytes_max: Limit on one connection's unsent responses.
            unsent_stall_ms: How long a client may go without reading its responses.
            super_subject: The certificate subject of the superuser, or empty.
            threads: Number of I/O threads; 0 to choose from the CPU count.
        """

    def set_tls(self, config: TlsConfig) -> None:
        """Use this TLS configuration for new connections."""

    def admit(self) -> None:
        """Start accepting client sessions. Until then, only four-letter commands are served."""

    def disconnect_all(self) -> None:
        """Abort all client connections, and reject new ones until `admit` is called."""

    connected: Final[int]
    """Number of connected clients."""
    def deliver(self) -> None:
        """Send the engine's pending output to clients. The I/O threads also do this after each engine call."""

    def take_notices(self) -> list[tuple[str, int, str, str]]:
        """Return (kind, command ID, peer, detail) for each event since the last call.

        `rejected`, `closed` and `accept_failed` are for logging. `command` requests the output of a
        four-letter command, `command_continue` requests its next chunk, and `command_canceled`
        means that the client has disconnected.
        """

    def take_rejections(self) -> list[tuple[str, int, int, str, list[str], str]]:
        """Return (cause, count, limit, address, identities, path) for each cause of rejections since the last call.

        `server/logs/rejection_log.py` lists the causes. The last three describe the first client, and the last two
        are empty unless it is confined. A cause may appear twice.
        """

    def send_command_output(self, command: int, chunk: bytes) -> None:
        """Send a chunk of a four-letter command's output. An empty chunk ends it."""

    def metrics(self) -> dict[str, int]:
        """Return the connection counters.

        The keys are rejected, evicted, idle_timeouts, handshakes, handshakes_failed,
        handshakes_queued and engine_lock_wait_us, the total time that the event loop waited for the
        engine lock.
        """

    def stop_accepting(self) -> None: ...
    def stop_reading(self) -> None:
        """Stop passing requests to the engine, and close connections that are not client sessions."""

    def close_clients(self) -> None:
        """Close each client connection once its responses are sent."""

    def stop(self) -> None:
        """Stop the threads and close all sockets."""

def certificate_key(certificate: bytes) -> bytes:
    """Return the DER-encoded SubjectPublicKeyInfo of a DER certificate.

    Raises:
        ValueError: The certificate cannot be parsed.
    """

def first_certificate(encoded: bytes) -> bytes:
    """Return the DER certificate at the start of `encoded`, without what follows it.

    Malformed data is returned whole.
    """

def certificate_dates(certificate: bytes) -> tuple[int, int]:
    """Return the start and end of a DER certificate's validity period, in Unix seconds.

    Raises:
        ValueError: The certificate cannot be parsed.
    """

# Writing and reading the write-ahead log

SECTOR_BYTES_MAX: int
"""The largest supported sector, which is also the unit in which the page cache writes."""

type _Mark = tuple[tuple[int, int], tuple[int, int], tuple[int, int], bool]
"""The durable position of the log, as the fields of `storage.hard_state.LogMark`."""
type _DiskWrite = tuple[int, int, bytes]
type _Record = tuple[int, int, int, bytes]
type _RecordPosition = tuple[int, int, int, int, int]

def is_ip_prefix(text: str) -> bool:
    """Return whether a text is an address or a prefix that the `ip` scheme accepts."""

def is_reserved_subject(subject: str) -> bool:
    """Return whether a certificate with this formatted subject has an identity only while a line pins it."""

def crc32c(data: bytes, seed: int = 0) -> int: ...
def encode_mark(mark: _Mark) -> bytes: ...
def decode_mark(data: bytes) -> _Mark | None: ...

class _Segment(Protocol):
    """The fields of `storage.segments.Segment` that the writer reads."""

    write_fds: list[int]
    sequence: int
    salt: int
    sector_bytes: int
    size: int
    end: int

class _HardState(Protocol):
    def writes(self, term: int, vote: int) -> list[tuple[int, bytes]]: ...

@disjoint_base
class LogWriter:
    """Buffers log writes, packs them into blocks and submits them to the disk thread.

    At most `depth` group commits are in flight. Writes that arrive meanwhile form the next group.
    """

    depth: int
    """The number of group commits that may be in flight, initially 1. The segment's descriptors limit it further."""
    in_flight: Final[int | None]
    """The number of the last write in the oldest group commit in flight, or None if no commit is in flight."""
    idle: Final[bool]
    """Whether no write is in flight or queued. This is the best time to propose the next batch."""
    available_bytes: Final[int]
    """The largest payload size that is guaranteed to fit in the log as one more record."""
    full: Final[str]
    """The reason for rejecting writes when the log is out of space, or an empty string if it has space."""
    allocation_error: str
    """The error from allocating the next segment, or an empty string.

    After such an error, writes continue until the current segment is full.
    """
    expects_space: bool
    """Whether space is being freed. If so, the log has no `available_bytes` where it would otherwise be `full`."""
    needed_segment_bytes: Final[int]
    """The size of the log segment to allocate next, or 0 if an empty one with room for the next block exists."""
    durable_segment: Final[int]
    """The sequence number of the first log segment that may contain blocks that are not durable yet."""
    bytes_written: Final[int]
    """Total size of the blocks written since startup."""

    def __new__(
        cls,
        disk: object,
        wakeup: object,
        hard_state: _HardState,
        mark: tuple[int, int, _Mark],
        previous: int,
        segment: _Segment,
        segment_bytes: int,
        block_bytes_max: int,
        reserve_bytes: int,
    ) -> Self:
        """Create a writer that appends to `segment`.

        Args:
            disk: A `DiskThread`, or a fake with the same methods.
            wakeup: The event loop's wakeup. `poll` calls its `drain` method.
            hard_state: Encodes the term and vote as writes to the hard state file.
            mark: (descriptor of the hard state file, offset of the mark, current mark).
            previous: Checksum of the last block, or 0 if there is none.
            segment: The active segment.
            segment_bytes: Size of a segment.
            block_bytes_max: Target size of a block.
            reserve_bytes: The log is full when it has less space than this and no new segment can
                be allocated.
        """

    def write(
        self,
        number: int,
        hard_state: tuple[int, int] | None,
        records: Sequence[_Record],
        *,
        restart: tuple[int, int] | None = None,
    ) -> None:
        """Queue a write without blocking. `poll` reports when it is durable.

        The hard state is written first, then `restart`, then the records. A snapshot can have a newer term than the
        stored hard state, and recovery rejects a log in that state, so the hard state must come first.

        The queue is unbounded. The caller must check `available_bytes` before proposing.

        Args:
            number: Identifies this write in the result of `poll`.
            hard_state: The new (term, vote), if changed.
            records: (index, term, kind, payload) tuples.
            restart: (index, term) of a durable snapshot from another member. The log restarts after
                it.
        """

    def poll(self) -> int | None:
        """Collect completed disk jobs and submit the queued writes. Call this after each wakeup.

        Calls the subclass's `_on_disk_failed(text, errno)` after a failure, and its
        `_on_segment_needed()` while `needed_segment_bytes` is not 0. Their exceptions propagate.

        Returns:
            The highest write number that became durable, or None.
        """

    def add_segment(self, segment: _Segment) -> None:
        """Add an empty segment for the writer to use once the earlier segments are full."""

    def remove_spare(self) -> None:
        """Forget the last segment, unless it is the active one."""

    def sync_mark(self, closed: bool = False) -> None:
        """Fsync the log's durable position (the mark), if it has changed since the last sync.

        With `closed`, first write the queued records that fit, and record a clean shutdown.
        """

    def take_block_positions(self) -> list[tuple[int, int, int, list[tuple[int, int, int]]]]:
        """Return the positions of the blocks written since the last call.

        Each is (segment sequence number, start offset, end offset, [(index, term, kind)]).
        """

def scan_block(
    data: bytes, offset: int, salt: int
) -> tuple[list[_RecordPosition], int, int, int] | None:
    """Decode the block at `offset`, or return None if there is no valid block.

    Returns:
        (records, offset of the next block, checksum, checksum of the previous block). Each record
        is (index, term, kind, payload offset, payload length).
    """

def block_overlap(data: bytes, offset: int, salt: int) -> int | None:
    """Return how many bytes before the block at `offset` were not known to be durable when it was issued.

    The result is None if there is no valid block.
    """

def scan_run(
    data: bytes, end: tuple[int, int, int, int], offset_max: int, salt: int, stop_kinds: bytes
) -> tuple[int, int, int]:
    """Verify consecutive blocks that continue the log in the same term, without returning their records.

    Stops before any other block, which the caller examines with `scan_block`.

    Args:
        data: The bytes to scan.
        end: The end of the log so far: (offset in `data`, last checksum, last index, last term).
        offset_max: The offset in `data` that no verified block may extend beyond.
        salt: The salt of the segment.
        stop_kinds: The record kinds that stop the scan.

    Returns:
        The new end of the log: (offset in `data`, last checksum, last index).
    """

def direct_alignment(fd: int) -> int | None:
    """Return a file's alignment for direct I/O in bytes: 0 if it is unsupported, and None if `statx` cannot tell."""

@final
class DiskThread:
    """The threads that write and fsync the log, without the GIL.

    Jobs start in order and are reported as done in order, through `notify_fd`, an eventfd or pipe. After one job
    fails, all later jobs fail too.
    """

    def __new__(cls, notify_fd: int, threads: int = 1) -> Self: ...
    def write_sync(
        self,
        fd: int,
        offset: int,
        data: bytes,
        note: _DiskWrite | None = None,
        overlaps: bool = False,
    ) -> int:
        """Queue a job that writes and syncs `data`.

        The job waits until all earlier jobs are done, unless it `overlaps` them. Overlapping jobs must not share an
        open file description. Once this job and all earlier ones are durable, `note` is written without syncing,
        unless a later job's note already supersedes it.

        Returns:
            The job number, starting at 1.

        Raises:
            OSError: The thread is closed.
        """

    def done(self) -> tuple[int, str, int]:
        """Return (number of the job up to which all have succeeded, error message or "", errno)."""

    def fsync_us(self) -> list[tuple[int, bool]]:
        """Return a bounded sample of the jobs since the last call: (duration, whether it overlapped another)."""

    def close(self) -> None:
        """Finish the queued jobs and join the threads."""

@final
class FdWakeup:
    """Wakes the event loop through a non-blocking eventfd or pipe. The caller owns the descriptors."""

    def __new__(cls, read_fd: int, write_fd: int) -> Self: ...
    def notify(self) -> None: ...
    def drain(self) -> None: ...

# Framing and encoding of peer messages

def frame_body(body: bytes) -> bytes:
    """Return `body` prefixed with a header, which has its length and the checksums of both."""

@final
class FrameReader:
    """Splits a byte stream into frame bodies, buffering any incomplete frame."""

    bytes_max: int
    """Maximum body size. A larger frame is rejected as soon as its header arrives."""
    def __new__(cls, bytes_max: int) -> Self: ...
    def add(self, data: bytes) -> None: ...
    def next_body(self) -> bytes | None:
        """Return the next frame's body, or None if it is incomplete.

        Raises:
            ValueError: The frame is too large or has a bad checksum. A corrupt header is reported
                without waiting for the body. The stream is unusable afterwards.
        """

    def take_rest(self) -> bytes:
        """Remove and return the buffered bytes, to hand the connection to another reader."""

@final
class MessageCodec:
    """Encodes named tuples as frames and decodes them. The only instance is in `server/peers/codec.py`."""

    def __new__(
        cls,
        messages: Sequence[tuple[int, type, Sequence[str]]],
        entry: type,
        payload_checks: Mapping[int, Callable[[bytes], object] | None],
    ) -> Self:
        """Create a codec for a set of message types.

        Args:
            messages: (type number, class, field types) tuples. A field type is int (63 bits, not
                negative), member, mark (64 bits), bool, bytes, str or entries. Two leading member
                fields are the sender and the receiver.
            entry: The named tuple class for log entries.
            payload_checks: For each valid entry kind, None or a function that raises ValueError for
                an invalid payload.
        """

    def frame(self, message: tuple[Any, ...]) -> bytes:
        """Encode a peer message as one frame, including its header."""

    def read(self, reader: FrameReader, data: bytes) -> list[Any]:
        """Consume one socket read and return the complete messages, in order.

        Raises:
            ValueError: A frame or message is malformed. The stream is unusable afterwards.
        """

@disjoint_base
class MessageStream:
    """Sends and receives messages over an asyncio transport. A subclass handles errors and flow control."""

    ended: bool
    """Whether the stream has ended, after which messages are neither sent nor delivered."""
    credit_bytes: int
    """Flow control credit: the number of bytes of `bulk_types` messages that may still be sent immediately.

    A message that is larger than the remaining credit is passed to the subclass's `_enqueue(frame)` instead.
    """
    queued_bytes: int
    """Bytes in the subclass's queue, maintained by the subclass. Included in `unsent_bytes`."""
    unsent_bytes: Final[int]
    received_us: Final[int]
    """Time of the last socket read."""

    def __new__(
        cls,
        codec: MessageCodec,
        reader: FrameReader,
        transport: object,
        handler: object,
        metrics: object,
        now_us: Callable[[], int],
        route: tuple[int, int],
        unsent_bytes_max: int,
        bulk_types: tuple[type, ...],
    ) -> Self:
        """Attach a codec to a transport.

        Args:
            codec: Encodes and decodes messages.
            reader: Holds any bytes received before the stream was created.
            transport: The asyncio transport.
            handler: Receives messages through `on_message`.
            metrics: Has the counters `messages_sent`, `messages_received` and `messages_dropped`.
            now_us: The monotonic clock.
            route: The expected (sender, receiver) of incoming messages.
            unsent_bytes_max: Unsent bytes above which `send` drops messages.
            bulk_types: The message classes that are subject to flow control.
        """

    def send(self, message: tuple[Any, ...], may_drop: bool = True) -> None:
        """Send a message. If `may_drop` is set, drop the message when the send buffer is over its limit."""

    def data_received(self, data: bytes) -> None:
        """Consume one socket read and deliver the complete messages, in order.

        Messages that match `route` go to `handler.on_message`, and others to `_on_other_message`.
        Malformed input is reported to `_on_malformed(reason)`.
        """

def monotonic_us() -> int: ...
def wall_ms() -> int: ...

@final
class Histogram:
    """A fixed-bucket histogram. Unlike a summary, it can be aggregated across nodes."""

    bounds: list[int]
    counts: list[int]
    """The number of values in each bucket. The last bucket counts the values above the highest bound."""
    count: int
    total: int
    last: int
    """The most recently added value."""
    minimum: int
    """The smallest value, or 0 if the histogram is empty."""
    maximum: int

    def __new__(cls, bounds: Sequence[int]) -> Self: ...
    @staticmethod
    def for_durations() -> Histogram:
        """Return a histogram for durations in microseconds, with buckets from 0.1 ms to 5 s."""

    def add(self, value: int) -> None: ...
    def begin(self, number: int, now_us: int) -> None:
        """Start timing operation `number`, unless 1,024 timers are running. Numbers must increase."""

    def end(self, number: int, now_us: int) -> None:
        """Stop all timers with a number up to and including `number`, and record their durations."""

    average: Final[float]
    """The mean of the values, or 0 if the histogram is empty."""
    def quantile(self, share: float) -> int:
        """Return the upper bound of the bucket that contains the quantile `share`, which is between 0 and 1."""

# The load generator of `raftkeeper bench`

@final
class LoadTls:
    """The TLS configuration of the load generator's connections.

    Args:
        authorities: The trusted CA certificates, in PEM.
        identity: The client's certificate chain and private key, in PEM.

    Raises:
        ValueError: A certificate or the key is missing or invalid.
    """

    def __new__(cls, authorities: bytes, identity: tuple[bytes, bytes] | None) -> Self: ...

@final
class LoadConnection:
    """A client connection for the load generator.

    It works like a blocking socket until it is passed to a `LoadRun`. Its methods release the GIL.

    Args:
        fd: A connected socket. It is duplicated, so the caller closes the original.
        tls: The TLS configuration, or None for a plain connection.
        host: The name that the server's certificate must have.
        timeout_s: The time after which `sendall` and `recv` raise TimeoutError.
    """

    def __new__(cls, fd: int, tls: LoadTls | None, host: str, timeout_s: float) -> Self: ...
    def sendall(self, data: bytes) -> None: ...
    def recv(self, size: int) -> bytes: ...

@final
class LoadPlan:
    """The parameters of a run, as described in `raftkeeper.bench.options`. Paths include the chroot.

    The workload "preload" creates the dataset's znodes from `first_znode` up to `znodes`. Other
    workloads create their znodes below `scratch`.

    Raises:
        ValueError: A parameter is out of range.
    """

    def __new__(
        cls,
        *,
        workload: str,
        dataset: str,
        scratch: str,
        first_znode: int,
        znodes: int,
        value_bytes: int,
        creates_per_request: int,
        connections: int,
        threads: int,
        depth: int,
        rate: float | None,
        warm_up_s: float,
        measured_s: float,
        drain_s: float,
        response_timeout_s: float,
        seed: int,
        keep: bool,
    ) -> Self: ...
    def directories(self) -> list[str]:
        """Return the znodes that must exist below `dataset` or `scratch` before the run, parents first."""

@final
class LoadRun:
    """A benchmark run in progress.

    The load is generated by native threads that never take the GIL. Deleting this object stops the threads.

    Args:
        plan: The load to apply.
        connections: One connection with an open session for each connection of the plan.
        ping_interval_s: The time between two pings of a session.
    """

    def __new__(
        cls, plan: LoadPlan, connections: Sequence[LoadConnection], ping_interval_s: float
    ) -> Self: ...
    def elapsed_s(self) -> float:
        """Return the time since the warm-up started."""

    def completed(self) -> int:
        """Return the number of successful operations so far, including the warm-up."""

    def stop(self) -> None:
        """End the measurement window early.

        The threads still wait for unfinished operations, clean up and close their sessions.
        """

    def is_finished(self) -> bool: ...
    def join(self) -> dict[str, Any]:
        """Wait for the threads, and return the fields of `raftkeeper.bench.results.Result`.

        Histograms map nanoseconds to counts, and `lost_connections` lists (connection number, reason) pairs.
        """

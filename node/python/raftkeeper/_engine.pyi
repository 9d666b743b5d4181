"""The Rust engine's bindings for Python (documentation for Python readers; checked by stubtest).

Calls are few and coarse: whole socket reads and whole batches go in, whole replies come out.
The engine reads no clock and no random number: time and secrets are passed in.

An attribute that is `Final` cannot be set from Python. Its value may change.
"""

from collections.abc import Callable, Iterator, Mapping, Sequence
from typing import Any, Final, Protocol, Self, TypeAlias, final

from typing_extensions import disjoint_base

__version__: str

# ---- the data path -------------------------------------------------------------------------------------------------

@final
class Engine:
    """Tree, sessions, watches, connections of one node.

    Python uses it from the event loop's thread only. With a `ClientServer`, threads in Rust use it as well: each call
    here waits until such a thread has done what it is at, a fraction of a millisecond.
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
        held_bytes_max: int = 536870912,
        apply_steps_max: int = ...,
    ) -> Self:
        """Makes an empty engine; restore a snapshot and apply the log next.

        `origin` names this process (random u64, from outside): replies go only to requests of this process.
        `digest_algorithm`, by Java's name, is how scheme digest hashes; "none" refuses the scheme; ValueError
        for an unknown one. A client without an id of one of `required_schemes` is refused everything, and
        closed. `ensemble_names`: a client that looks for another one is closed. `container_unused_ms`: how long a
        container may stay that never had a child, 0 for ever.
        `zone`: where this node is, for clients that prefer their own.
        `linearizable_reads` makes every read wait for a barrier, as sync does. `read_only_mode`: see
        `read_only`. `unsent_bytes_max`: a connection whose requests ask for more answers at once is cut off.
        `apply_steps_max`: the work of one call of `apply`, in steps of some ten nanoseconds.
        """

    def set_superuser_token(self, secret: bytes, file: str) -> None:
        """Makes a client a superuser if it authenticates by scheme `token` with these 16 bytes.

        `file` is where the caller has stored them. Any client may ask for its name.
        """

    # -- connections, where there is no `ClientServer`: for the simulator, tests and tools
    def connect(self, address: str, now_us: int) -> int:
        """A client connected from `address`; returns the connection's id, never reused within a run.

        The address comes without its port: it becomes the implicit identity `ip:<address>`.
        """

    def feed(self, conn: int, data: bytes, now_us: int) -> bytes:
        """Takes one socket read; returns the replies that are ready now (may be empty).

        Reads that wait for nothing are answered here; writes are gathered for `next_batch`; reads
        behind a write of the same connection wait for it. `now_us` is a monotonic clock.
        Look at `pending_work` afterwards. A malformed frame closes its connection, through `take_actions`.

        When the answers are more than a megabyte, or took more than a millisecond, the rest is kept
        back and the driver is told to stop reading, once: the next call goes on, with b"" if nothing
        else has come. It is due when there is room for answers. That holds for answers that `apply`
        makes, too. Input over `connection_outstanding_max` is kept back likewise, and taken up by
        `apply`.

        Each call is a sign of life of the client, and so is `touch`.
        """

    def touch(self, conn: int) -> None:
        """Some of what was written to it has left: it has a client, who takes its answers.

        What that client says, pings as well, may lie in the socket meanwhile.
        """

    def disconnect(self, conn: int) -> None:
        """The socket is gone. Watches go with it; the session stays until its deadline."""

    pending_work: Final[int]
    """What the driver should do, as bits.

    1: there is something for the log; 2: there are actions, or replies to be written; 4: a barrier can be
    taken; 8: a client asks for a change of the membership (`take_reconfigs`); 16: a client sent a token of a
    login (`take_sasl_events`); 32: there is something for the log, and no prompt client is missing in it;
    64: there is something for the log, and its clients are prompt: they ask again at once when they are answered.
    On a leader the batches and clients of followers count too.
    """
    def take_actions(self) -> list[tuple[int, int, str]]:
        """What is to be done with connections: (conn, action, reason). Write `take_replies` first.

        Actions: 1 close after what is written, 2 abort at once, 3 stop reading, 4 read again.
        `reason` is for the log, '' for an orderly close.
        """

    # -- the log
    def bootstrap_entry(
        self, *, cluster_id: bytes, secret: bytes, first_session: int, now_ms: int
    ) -> bytes:
        """The first entry of a new cluster.

        16 bytes of id, 32 bytes of the secret behind session passwords.
        """

    bootstrapped: Final[bool]
    def take_entry(self, now_ms: int) -> bytes | None:
        """The payload of `next_entry`, for tools and tests that have neither followers nor a log."""

    def apply(self, index: int, payload: bytes, now_us: int) -> bool:
        """Applies one committed entry, in index order, or a part of it; returns whether the entry is finished.

        One that takes longer than some milliseconds comes back unfinished, so that the loop can do other things.
        Call it again then, with the same entry and no other.

        Replies and watch events gather for `take_replies`. An empty payload is an entry without
        requests: those of the Raft core take an index too.

        Raises EngineError when the payload is not an entry, has a format of another version, or the
        index is not the next: the node must stop.
        """

    def take_replies(self) -> list[tuple[int, bytes]]:
        """(conn, bytes) of every connection that has something to be written; one write each."""

    applied_index: Final[int]
    """The last entry that is finished."""
    entry_in_progress: Final[bool]
    """An entry is applied in part: the state belongs to no index, so `snapshot_begin` is refused."""
    last_zxid: Final[int]

    # -- sessions and housekeeping
    def tick(self, now_us: int) -> None:
        """Moves the session clock (call it every 100 to 500 ms).

        A leader puts sessions past their deadline into its next entry, as one request however many.
        A tick that comes late moves the clock by one interval only, so a stall of the node
        expires nobody.
        """

    def propose_capacities(self, capacities: Sequence[tuple[int, int, bool]]) -> None:
        """Add (member, largest state size in bytes, under memory pressure) for all members to the next entry.

        Does nothing unless this member leads and can write.
        """

    def capacities(self) -> list[tuple[int, int, bool]]:
        """Return the capacities that were applied last, in the format of `propose_capacities`."""

    def state_size(self) -> tuple[int, int]:
        """Return the replicated state size and the bytes that this member has allocated for the tree."""

    def compact(self) -> bool:
        """Compact the store for about a millisecond, if needed. Return whether to call this again soon."""

    def limit_snapshot_backlog(self, bytes_max: int) -> None:
        """Bound the copy-on-write records of a snapshot in progress. Unbounded by default."""

    def allow_large_writes(self, bytes_max: int) -> None:
        """Let ClickHouse clients exceed `frame_bytes_max` with writes of up to `bytes_max`. Disabled by default."""

    def is_blocked_by_snapshot(self) -> bool:
        """Return whether `apply` is paused until `snapshot_next` has drained some copy-on-write records."""

    def collect(self, now_ms: int) -> bool:
        """Puts removable containers and outlived TTL nodes into the leader's next entry, a portion of them;
        whether something is left of this round through all of them.

        The state machine checks each again when the entry is applied.
        """

    def reject_writes(self, reason: str) -> None:
        """Answers writes with SYSTEMERROR until told otherwise ('' allows them again).

        Reads and pings go on; new sessions are closed. What was gathered and not taken is
        refused too.
        """

    # -- batches: what followers forward, and entries made of them
    def set_member(self, member: int) -> None:
        """For a node that learns only later which member it is; before its first client."""

    def next_batch(self, pending_bytes_max: int) -> tuple[int, bytes] | None:
        """The oldest batch of writes of this node's clients: (number, bytes). None while so many bytes are unsettled.

        Numbers count 1, 2, 3 … and never repeat in a process. The engine keeps a batch until it is settled: applied,
        or given up. Batches are given up when one before them was lost: the connections that waited are cut off,
        so that no later write of a session is carried out without an earlier one.
        """

    pending_batch_count: Final[int]
    has_own_writes: Final[bool]  # gathered, or in an unsettled batch
    def pending_batches(self) -> list[tuple[int, bytes]]:
        """All of them, in order, to be sent again to every new leader and over every new connection to it. A batch that
        comes twice is applied once, on every node alike. A leader proposes its own ones again when it is elected.
        """

    def discard_batches(self) -> None:
        """Drop the unsettled batches, which may still commit, and close the connections that wait for a write."""

    def queue_batch(self, member: int, number: int, data: bytes, is_prompt: bool) -> None:
        """For the leader: a follower's batch waits for the next entry. One that came before is passed over.

        Raises ValueError when it is malformed, or when one before it is missing: drop the link that it came by.
        """

    def discard_queued_batches(self, member: int) -> None:
        """Drops the follower's batches that wait. Over a new link it sends all unsettled ones again."""

    def next_entry(self, now_ms: int, pending_bytes_max: int) -> tuple[bytes, list[int]] | None:
        """For the leader: the payload of one entry, and the followers whose clients wait for it. None without any.

        The own `next_batch` joins the batches that wait. The entry has as many of them as fit into `batch_bytes_max`,
        in order, and one at least. What this engine decided as the leader (expiry, collection) goes along if it fits.
        The entry's time is `now_ms`; if that clock was put back, time goes on slowly.
        """

    # -- leadership and session leases
    def set_leader(self, leading: bool, now_us: int) -> None:
        """This node decides what a leader decides (as a new engine does), or stops to.

        On becoming the leader every session gets its full timeout. Its own unsettled batches wait
        for the next entry then. What is in no entry yet is dropped when it ceases to be the leader.
        """

    def set_feature_level(self, level: int, *, enforce_quotas: bool) -> None:
        """The feature level in use: this node builds entries as members of that level read them. With
        `enforce_quotas` these are refused, by every member alike, where they exceed the hard limit of a quota.
        """

    def require_leases(self, required: bool, now_us: int) -> None:
        """Set whether sessions need leases (ADR 13). A new engine, like a sole member, needs none."""

    def take_touches(self, now_us: int) -> bytes:
        """Return the next report of client activity for the leader. A lost report is repeated in a later one."""

    has_urgent_touches: Final[bool]
    """A lease is running out, so the next report should be sent immediately."""

    def merge_touches(self, touches: bytes, now_us: int) -> bytes:
        """Extend the sessions in a report, and return the grant for it. Raises ValueError if it is malformed.

        The grant is valid only if every entry of earlier terms was applied before this call, and a quorum
        confirms the leadership after it.
        """

    def renew_leases(self, grant: bytes, now_us: int) -> bool:
        """Apply a grant, and return whether it matches a report in flight. Raises ValueError if it is malformed."""

    def check_leases(self, now_us: int, grace_us: int) -> None:
        """Close idle connections whose lease has lapsed.

        Without grants, a connection lasts at most `grace_us` plus a third of its session timeout.
        """

    def suspend_leases(self, suspended: bool) -> None:
        """Stop or resume serving sessions, regardless of grants."""

    def extend_sessions(self, now_us: int) -> None:
        """Restart the timeout of every session."""

    read_only: Final[bool]
    """This member has no lease, and rejects new sessions. In `read_only_mode` it serves clients that opted in until
    it has a lease again; their writes and syncs fail with NOT_READ_ONLY."""

    # -- barriers: sync, and reads that must see what others wrote
    def take_barrier(self) -> int | None:
        """One token for every such request since the last call; to be asked of the Raft core.

        When the core lost it, ask again with the same token.
        """

    def complete_barrier(self, token: int, index: int) -> None:
        """What was committed when the token was asked for ends at `index`.

        What waits for this token or an earlier one is answered once that is applied; look at
        `pending_work` afterwards.
        """

    # -- comparing, and moving clients away
    def clickhouse_features(self) -> list[tuple[str, bool]]:
        """Each feature by ClickHouse Keeper's name, and whether clients may ask for it now."""

    def digest(self) -> tuple[int, int, int]:
        """(applied index, zxid, 64 bits over tree, ACLs, sessions and batches); costs nothing.

        Members at the same index have the same. It is kept in snapshots, and `restore_end` checks it.
        """

    def drain(self, count: int) -> int:
        """Takes no new clients, and asks `count` more to go; how many are left.

        What they asked is answered before. Sessions live on wherever their clients go.
        """

    def undrain(self) -> None:
        """Takes clients again."""

    # -- snapshots
    def snapshot_begin(self) -> tuple[int, int]:
        """Freezes the state as it is, at once; returns (applied index, zxid). One at a time."""

    def snapshot_next(self, bytes_max: int) -> bytes:
        """The next piece, about `bytes_max` long; empty at the end.

        State changes between two calls do not show.
        """

    def snapshot_abort(self) -> None: ...
    def restore_begin(self) -> None:
        """Forgets all state, for pieces to come."""

    def restore_chunk(self, data: bytes) -> None:
        """One stretch of a snapshot's bytes, cut anywhere. Raises EngineError where it is damaged."""

    def fork_cluster(self, *, cluster_id: bytes, secret: bytes, now_ms: int) -> None:
        """Makes the state the beginning of another cluster: zxids and session ids go on far above the
        last, and clients of before are told that their sessions have expired. Before any client
        connects. Raises EngineError where there is no state, or no further epoch.
        """

    def restore_step(self, znodes: int) -> bool:
        """After the last piece, where nobody may wait for long: goes on by about so many znodes with
        what `restore_end` does at once; whether something is left. Raises EngineError like it.
        """

    def restore_end(self) -> None:
        """Checks that everything arrived (counts, parents). Raises EngineError otherwise."""

    # -- views (admin, metrics): plain values, nothing on the hot path
    def metrics(self) -> dict[str, Any]:
        """Gauges and counters by ZooKeeper's metric names where they exist.

        `latency_read_us` and `latency_write_us` are histograms: counts per bucket, one more than
        the upper bounds in `latency_bounds_us`; their sums are `latency_*_sum_us`. The latencies
        with ZooKeeper's names are milliseconds.
        """

    def reset_metrics(self) -> None: ...
    # Lists are made row by row, as they are iterated over: let others go first now and then.
    def connections(self) -> Iterator[dict[str, Any]]:
        """What is known of each connection.

        conn, address, port, session, timeout_ms, queued, received, sent, last_op, established_us,
        last_cxid, last_zxid, last_response_us, last/min/avg/max latency in milliseconds;
        `last_op` is ZooKeeper's abbreviation.
        """

    def reset_connection_metrics(self) -> None: ...
    def sessions(self) -> Iterator[tuple[int, int, int]]:
        """(session id, timeout ms, ms until it expires)."""

    def ephemerals(self) -> Iterator[tuple[int, list[str]]]:
        """(session id, some of its ephemeral paths); one with many has several rows, in sequence."""

    def watches(self) -> Iterator[tuple[int, list[str]]]:
        """The same of the paths it watches, or none: data watches, as ZooKeeper's wchc dumps them."""

    def watched_paths(self) -> Iterator[tuple[str, list[int]]]:
        """(path, ids of the sessions that watch it, or none), the same by path."""

    def watch_counts(self) -> tuple[int, int, int]:
        """(connections, paths, watches)."""

    def set_config(self, data: bytes) -> None:
        """The data of /zookeeper/config as this node serves it; its watches fire when it differs."""

    # -- changes of the membership, asked for by clients (with `reconfig_enabled`)
    def take_reconfigs(self) -> list[tuple[int, bytes]]:
        """(conn, body) of the reconfig requests since the last call, whose senders may make them.

        The body is three strings and an i64: joining, leaving, new members, version. The connection
        takes nothing more until `complete_reconfig`.
        """

    def complete_reconfig(self, conn: int, error: int, now_us: int) -> None:
        """How it ended. 0 is answered with /zookeeper/config as `set_config` has it by now.

        Look at `pending_work` and `take_replies` afterwards.
        """

    # -- the audit log
    def set_audit_time(self, time: str, user: str) -> None:
        """Makes lines from now on, with this time. `user`: who this process runs as."""

    def take_audit_lines(self) -> str:
        """The lines since the last call. Beyond 8 MiB they are dropped, and counted in `audit_lines_dropped`."""

    # -- logins of clients by SASL (with `sasl_enabled`)
    def take_sasl_events(self) -> list[tuple[int, str | None]]:
        """Return (conn, remote address) for each new token, and (conn, None) for each abandoned exchange."""

    def take_sasl_token(self, conn: int) -> bytes | None:
        """Take a waiting token; None if the connection has closed. Later requests wait until it is answered."""

    def send_sasl_response(
        self,
        conn: int,
        token: bytes | None,
        now_us: int,
        *,
        name: str | None = None,
        is_super: bool = False,
    ) -> None:
        """The client gets this token. With `name` the login has ended, and that is its id of scheme sasl."""

    def fail_sasl(self, conn: int, now_us: int) -> None:
        """The client is told that it has failed, and its connection closed."""

# ---- states of other servers ---------------------------------------------------------------------------------------

@final
class StateImport:
    """A state that is made of the files of another server. See `raftkeeper.migration.offline`.

    `open` a file, hand its content to `take` in pieces, `end` it; after the last file `finish`. EngineError says where
    in a file, and why, when it is damaged; throw the state away then.
    """

    def __new__(cls, server: str, *, seed: int, verify_digest: bool = True) -> Self:
        """`server` chooses the hash of its digests. For the seed see `origin` of an Engine."""

    zxid: int
    """The last transaction in the state. A snapshot does not say it: set it before its content is taken."""
    def begin_empty(self) -> None:
        """There is no snapshot: the logs begin with the first transaction."""

    def open(self, kind: str) -> None:
        """Begins a file: "zookeeper snapshot", "zookeeper log"."""

    def feed(self, data: bytes) -> None: ...
    def end(self) -> str | None:
        """The file has no more content. Returns what a person should know about it."""

    def put_acl(self, encoded: bytes) -> int:
        """For formats that are read in Python. A list in jute becomes the id that its znodes name."""

    def put_znodes(self, znodes: Sequence[tuple[str, bytes | None, tuple[int, ...]]]) -> None:
        """Many at once, parents before or after their children: (path, data, stat).

        The stat is (czxid, mzxid, pzxid, ctime, mtime, version, creates of children, aversion, owner, ACL).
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
        """Carries out a client's request as our machine does, as that transaction. Identities are (scheme, id).

        Returns its error code; for a multi that of the operation that failed.
        """

    def contains(self, path: str) -> bool:
        """Return whether the znode exists."""

    def require_zxid(self, zxid: int) -> None:
        """`finish` refuses a state that does not reach this transaction."""

    def finish(self) -> None:
        """Checks that the state is whole, and makes it one of ours."""

    def counts(self) -> dict[str, int]: ...
    def ephemeral_owners(self, limit: int) -> list[tuple[int, int, int]]:
        """(session, timeout in ms, ephemeral znodes) of the first sessions that have any."""

    def schemes(self) -> list[str]:
        """Those in the ACLs, in order."""

    def fork_cluster(self, *, cluster_id: bytes, secret: bytes, now_ms: int) -> None:
        """This and what follows: as of an `Engine`."""

    def snapshot_begin(self) -> tuple[int, int]: ...
    def snapshot_next(self, bytes_max: int) -> bytes: ...

@final
class ZookeeperSnapshot:
    """The state of an engine as the pieces of a ZooKeeper snapshot. Nothing may be applied meanwhile."""

    def __new__(cls, engine: Engine) -> Self: ...
    @property
    def largest_znode_bytes(self) -> int:
        """Size of the largest znode record written so far: path, data and Stat."""

    def __iter__(self) -> Self: ...
    def __next__(self) -> bytes: ...

def uncompress_snappy(block: bytes) -> bytes:
    """One raw block. ValueError when it is none."""

@final
class EngineError(Exception):
    """The engine refuses to go on: state and input do not fit. Never a client's fault."""

def describe_entry(payload: bytes) -> dict[str, Any]:
    """What a log entry asks for, for people: time_ms, enforces_quotas, and batches of requests.

    A batch has member, run, origin, sequence, requests; a request conn, session, xid, op, and text: one
    line, without data. Raises EngineError where `apply` would.
    """

# ---- clients -------------------------------------------------------------------------------------------------------

@final
class TlsConfig:
    """What a TLS connection of a client begins with."""

    def __new__(cls, *, certificate: bytes, key: bytes, ca: bytes | None, client_auth: str) -> Self:
        """Of the contents of PEM files. `client_auth`: none, want or need. ValueError says why they cannot be used."""

@final
class ClientServer:
    """The threads that serve clients, on the listening sockets that they are given."""

    def __new__(
        cls,
        engine: Engine,
        *,
        plain_fd: int | None,
        tls_fd: int | None,
        tls: TlsConfig | None,
        work_fd: int,
        notice_fd: int,
        now_us: int,
        connections_max: int,
        connections_per_address_max: int,
        unsent_bytes_max: int,
        unsent_stall_ms: int,
        super_subject: str,
        threads: int = 0,
    ) -> Self:
        """Owns both sockets from now on. The eventfd `work_fd` is written to when `Engine.pending_work` has something new,
        `notice_fd` when there are notices or the last client is gone. `now_us` is the clock that `Engine` is told.
        One engine has one of these, once. `threads`: 0 for as many as fit the machine.
        """

    def set_tls(self, config: TlsConfig) -> None:
        """New connections begin with this one."""

    def admit(self) -> None:
        """Lets clients in. Without it only four-letter commands are answered."""

    def disconnect_all(self) -> None:
        """Closes all clients at once, and lets none in until `admit`."""

    connected: Final[int]
    """How many clients there are."""
    def deliver(self) -> None:
        """Sends what the engine has for clients. The threads do so themselves after each use of the engine."""

    def take_notices(self) -> list[tuple[str, int, str, str]]:
        """What happened since the last call: (kind, number of a command, who, what).

        `refused`, `closed` and `accept_failed` are for the log. `command` wants the answer to a four-letter command,
        `command_continue` the next piece of it, and `command_canceled` none any more.
        """

    def send_command_output(self, command: int, piece: bytes) -> None:
        """A piece of a command's answer; an empty one is the end."""

    def metrics(self) -> dict[str, int]:
        """rejected, evicted, idle_timeouts, handshakes, handshakes_failed, handshakes_queued;
        and engine_lock_wait_us: how long
        the loop's thread has waited for the engine, in all.
        """

    def stop_accepting(self) -> None: ...
    def stop_reading(self) -> None:
        """The engine gets no further request of any client. Sockets that are no clients are closed."""

    def close_clients(self) -> None:
        """Closes each client when it has taken its answers."""

    def stop(self) -> None:
        """Ends the threads, and closes what is open."""

def certificate_dates(certificate: bytes) -> tuple[int, int]:
    """Seconds since 1970 from which, and until which, a certificate in DER is good. ValueError if it cannot be read."""

# ---- the log --------------------------------------------------------------------------------------------------------

_Mark: TypeAlias = tuple[tuple[int, int], tuple[int, int], tuple[int, int], bool]
"""How far the log was durable: the fields of `storage.hard_state.LogMark`."""
_DiskWrite: TypeAlias = tuple[int, int, bytes]
_Record: TypeAlias = tuple[int, int, int, bytes]
_Place: TypeAlias = tuple[int, int, int, int, int]

def crc32c(data: bytes, seed: int = 0) -> int: ...
def encode_mark(mark: _Mark) -> bytes: ...
def decode_mark(data: bytes) -> _Mark | None: ...

class _Segment(Protocol):
    """A file that blocks go to: `storage.segments.Segment`."""

    fd: int
    sequence: int
    salt: int
    size: int
    end: int

class _HardState(Protocol):
    def writes(self, term: int, vote: int) -> list[tuple[int, bytes]]: ...

@disjoint_base
class LogWriter:
    """Gathers what must become durable, gives it a place in the log, and hands it to the disk.

    One round is under way at a time. What comes meanwhile is the next one.
    """

    in_flight: Final[int | None]
    """The number that the disk is working for; None when it has nothing to do."""
    idle: Final[bool]
    """Nothing is under way or waiting: the moment to propose the next batch."""
    available_bytes: Final[int]
    """Bytes of payload that surely fit now in one more record."""
    full: Final[str]
    """Why writes should be refused for now; '' when they need not."""
    allocation_error: str
    """Why the next segment cannot be made; '' when it can. While there is room in this one, the log is not full."""
    needs_segment: Final[bool]
    """There is no empty segment behind the one that is written to."""
    durable_segment: Final[int]
    """All blocks before the segment of this sequence are durable."""
    blocks: Final[int]
    bytes_written: Final[int]
    """Bytes of all blocks since the start."""
    waiting_bytes: Final[int]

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
        """`disk` is a `DiskThread` or does what it does. `mark`: (descriptor, offset, the mark as it stands there).
        `previous`: the checksum of the last block, 0 without one. The log is full when it lacks a next segment and has
        less than `reserve_bytes` of room.
        """

    def write(
        self,
        number: int,
        hard_state: tuple[int, int] | None,
        records: Sequence[_Record],
        *,
        restart: tuple[int, int] | None = None,
    ) -> None:
        """Hands over what must become durable; `poll` tells when. Never waits.

        In this order: hard state, `restart`, (index, term, kind, payload) records. The driver keeps it bounded: it
        looks at `available_bytes` before it proposes. `restart` is the (index, term) of another member's snapshot, which
        is durable: the log begins anew behind it. The snapshot may be of a newer term than the disk knows, and no start
        accepts a log of such a term. So the hard state goes first. ValueError for a record that fits no segment.
        """

    def poll(self) -> int | None:
        """To be called when the loop is woken: drains `wakeup`, and looks at what the disk has done. Returns the
        highest number that became durable by that, and lets go what has gathered.

        Calls two methods of the subclass, which may raise: `_on_disk_failed(text, errno)`, and `_on_segment_needed()`
        while `needs_segment`.
        """

    def add_segment(self, segment: _Segment) -> None:
        """An empty one, behind all others."""

    def sync_mark(self, closed: bool = False) -> None:
        """Makes the mark of the log's end durable, if it has moved. `closed`: writes all that waits, as far as there is
        room, and says that nothing comes behind it.
        """

    def take_block_positions(self) -> list[tuple[int, int, int, list[tuple[int, int, int]]]]:
        """Where blocks went since the last call: (sequence of the segment, start, end, (index, term, kind) records)."""

def scan_block(data: bytes, offset: int, salt: int) -> tuple[list[_Place], int, int, int] | None:
    """([(index, term, kind, payload offset, payload length)], offset of the next block, its checksum, the checksum that
    it names as previous). None where there is no whole block.
    """

@final
class DiskThread:
    """The one thread that writes and fsyncs the log, job by job, and never takes the interpreter lock.

    When one ends, `notify_fd` (an eventfd) is written to. All that follow a failing one fail alike."""

    def __new__(cls, notify_fd: int) -> Self: ...
    def write_sync(self, fd: int, offset: int, data: bytes, note: _DiskWrite | None = None) -> int:
        """pwrite and fdatasync of `data`, then `note`, unsynced. Returns the job's number, from 1."""

    def done(self) -> tuple[int, str, int]:
        """(number of the last job that succeeded, '' or the error's text, its errno)."""

    def fsync_us(self) -> list[int]:
        """Durations of the fsyncs since the last call, µs (bounded; for the histogram)."""

    def close(self) -> None:
        """Finishes the jobs that it was given, then joins the thread."""

@final
class EventFdWakeup:
    """Wakes the loop by an eventfd that does not block. The caller owns the descriptor."""

    def __new__(cls, fd: int) -> Self: ...
    def notify(self) -> None: ...
    def drain(self) -> None: ...

# ---- the links between members --------------------------------------------------------------------------------------

def frame_body(body: bytes) -> bytes:
    """One frame with this body."""

@final
class FrameReader:
    """Cuts what a connection brings into the bodies of frames, and keeps what is not a whole frame yet."""

    bytes_max: int
    """Of a body. A longer one is refused when its head has come."""
    def __new__(cls, bytes_max: int) -> Self: ...
    def add(self, data: bytes) -> None: ...
    def next_body(self) -> bytes | None:
        """None while it is not whole. Raises ValueError for what is no frame; then all that follows is worthless."""

    def take_rest(self) -> bytes:
        """What was read and not cut yet, for the next owner of the connection."""

@final
class MessageCodec:
    """Named tuples as frames, and back. `server/peers/codec.py` has the one that there is."""

    def __new__(
        cls,
        messages: Sequence[tuple[int, type, Sequence[str]]],
        entry: type,
        payload_checks: Mapping[int, Callable[[bytes], object] | None],
    ) -> Self:
        """`messages`: number, class, and what each field holds: int, member, mark, bool, bytes, str or entries. An int
        is not negative and has 63 bits, a mark 64. A message that begins with two members names sender and receiver.

        Entries become tuples of the class `entry`. `payload_checks` names each kind that an entry may have, and
        what raises ValueError for a payload that is none of that kind.
        """

    def frame(self, message: tuple[Any, ...]) -> bytes:
        """One frame with this message."""

    def read(self, reader: FrameReader, data: bytes) -> list[Any]:
        """Takes one socket read, and returns the messages that are whole now, in order.

        Raises ValueError for what no member sends. Then none of them is returned, and all that follows is worthless.
        """

@disjoint_base
class MessageStream:
    """Messages over one asyncio transport. What is unusual goes to methods of the subclass, which are named below."""

    ended: bool
    """Once this is set, nothing is sent, and the rest of a read is not handed on."""
    credit_bytes: int
    """Bytes of `bulk_types` messages that `send` may still write directly. A longer one goes to `_enqueue(frame)`."""
    queued_bytes: int
    """Bytes in the subclass's queue, maintained by the subclass. Included in `unsent_bytes`."""
    unsent_bytes: Final[int]
    sent_bytes: Final[int]
    received_bytes: Final[int]
    received_us: Final[int]
    """When something came last."""

    def __new__(
        cls,
        codec: MessageCodec,
        reader: FrameReader,
        transport: object,
        handler: object,
        metrics: object,
        now_us: Callable[[], int],
        route: tuple[int, int],
        frame_bytes_max: int,
        unsent_bytes_max: int,
        bulk_types: tuple[type, ...],
    ) -> Self:
        """`route`: sender and receiver of what comes in. `metrics` has the counters `messages_sent`,
        `messages_received` and `messages_dropped`. Both bounds are for what is sent.
        """

    def send(self, message: tuple[Any, ...], may_drop: bool = True) -> None:
        """Drops it when too much is unsent, if it may. A frame that is too long goes to `_on_too_long(length)`."""

    def data_received(self, data: bytes) -> None:
        """One socket read. Whole messages are handed on in order: to `handler.on_message` if they name `route`, all
        others to `_on_other_message`. What is no message goes to `_on_malformed(reason)`.
        """

# ---- time -----------------------------------------------------------------------------------------------------------

def monotonic_us() -> int: ...
def wall_ms() -> int: ...

@final
class Histogram:
    """Counts of values in fixed buckets. Unlike a summary, it can be added up over nodes."""

    bounds: list[int]
    counts: list[int]
    """How many values are at most each bound, and one more for all above."""
    count: int
    total: int
    last: int
    """The newest value."""
    minimum: int
    """Exact, as are the others; 0 without any value."""
    maximum: int

    def __new__(cls, bounds: Sequence[int]) -> Self: ...
    @staticmethod
    def for_durations() -> Histogram:
        """For microseconds of disk and loop work: 0.1 ms to 5 s."""

    def add(self, value: int) -> None: ...
    def begin(self, number: int, now_us: int) -> None:
        """Begins to time the step of this number. Numbers ascend; only the newest 64 steps are remembered."""

    def end(self, number: int, now_us: int) -> None:
        """Adds the durations of all steps up to this number."""

    average: Final[float]
    """The mean of the values, 0 without any."""
    def quantile(self, share: float) -> int:
        """The upper bound of the bucket in which this share of the values is reached."""

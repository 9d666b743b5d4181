//! Fixed limits for handling client connections and requests, each with the rationale for its value.

/// Maximum number of identities per connection. The identities are replicated in every batch that contains a write from
/// the connection.
pub const AUTH_IDS_MAX: usize = 64;
/// Maximum size of the credentials in an auth packet. The limit is small because they hold only a name and a
/// password.
pub const AUTH_BYTES_MAX: usize = 4096;
/// Maximum size of a SASL token. Kerberos tickets from Active Directory can reach 65,535 bytes.
pub const SASL_TOKEN_BYTES_MAX: usize = 64 * 1024;
/// The number of SASL tokens that a login may send for one wait in the queue. DIGEST-MD5 needs two, and Kerberos three.
/// An exchange that goes on waits again, so that it cannot keep other clients from starting theirs.
pub const SASL_TOKENS_PER_TURN: usize = 3;
/// How long a SASL token may wait for its turn before its connection is closed. A TLS handshake may wait as long.
pub const SASL_WAIT_US_MAX: i64 = 10_000_000;
/// Maximum total size of a connection's identities, including a certificate subject. This fits about a hundred
/// typical identities. Identities must stay small, because they are replicated with the connection's writes and
/// copied into every ACL that uses the `auth` scheme.
pub const AUTH_IDS_BYTES_MAX: usize = 4096;
/// Maximum number of full batches waiting for the log. At this limit, the node stops reading from clients that write.
/// Two batches keep the disk busy, and two more absorb a slow fsync.
pub const BATCHES_WAITING_MAX: usize = 4;
/// Maximum advance of the session expiry clock per tick, equal to the server's longest tick interval. This prevents
/// sessions from expiring merely because the node itself was stalled.
pub const TICK_INTERVAL_MAX_US: i64 = 500_000;
/// Width of one bucket of the session timer wheel. A session expires late by at most this time plus one tick.
pub const BUCKET_US: i64 = 100_000;
/// Maximum number of sessions expired by one request (a *round*), so that it can be applied within a few
/// milliseconds. A round starts at each tick, and whenever the earlier rounds have been applied.
pub const EXPIRIES_PER_ROUND_MAX: usize = 4096;
/// Limit on the number of ephemeral znodes that the session expiries of one round may delete. Deleting this
/// many takes about 10 ms.
pub const EXPIRED_ZNODES_PER_ROUND: usize = 10_000;
/// Maximum number of containers and TTL znodes whose removal one `collect` call proposes, so that the
/// resulting log entry can be applied quickly.
pub const COLLECT_MAX: usize = 1000;
/// Maximum number of containers and TTL znodes scanned by one call to `collect`: 1 to 2 ms of work.
pub const COLLECT_SCAN_MAX: usize = 10_000;
/// Maximum number of output buffers kept for reuse.
pub const POOLED_BUFFERS_MAX: usize = 64;
/// Maximum capacity of an output buffer that is kept for reuse. Larger buffers are freed.
pub const POOLED_BUFFER_BYTES_MAX: usize = 64 * 1024;
/// Maximum size of buffered audit lines: about one second at peak write throughput.
pub const AUDIT_BYTES_MAX: usize = 8 << 20;
/// Time allowed for a connection to send its handshake. Matches ZooKeeper's default.
pub const HANDSHAKE_US_MAX: i64 = 10_000_000;
/// The amount of unsent output at which a connection's remaining requests are deferred. Without this limit, a
/// few hundred pipelined reads of large znodes could allocate hundreds of megabytes.
pub const OUTPUT_BYTES_MAX: usize = 1 << 20;
/// Maximum work per call into the engine, in steps of about 10 ns. This is about 1 ms, during which no other client is
/// served. Size limits are not enough, since a small request with a small response can scan every znode.
pub const STEPS_MAX: u64 = 100_000;
/// The node stops reading from a connection once its queued read requests reach this size. A thousand typical read
/// requests take about a tenth of it.
pub const QUEUED_BYTES_MAX: usize = 1 << 20;
/// After a disconnect, the node checks whether any flow-controlled connection can resume, but only if there are at
/// most this many. Otherwise the check waits for the next log entry or tick, so that a mass disconnect does not
/// take quadratic time.
pub const STOPPED_CHECKED_MAX: usize = 256;
/// Maximum capacity retained by an empty request queue. A larger allocation is left over from a burst and is freed.
pub const IDLE_QUEUE_SLOTS_MAX: usize = 8;
/// The amount of work that a read may do even after the engine call has reached `STEPS_MAX`. Suspending a small read
/// costs more than finishing it.
pub const STEPS_MIN: u64 = 500;
/// The work limit each time a suspended read is resumed, in steps of about 10 ns. It is kept small because another
/// client's request may have to wait for several resumptions.
pub const SUSPENDED_STEPS_MAX: u64 = STEPS_MAX / 4;
/// Old znode values kept for long-running reads may use at most `memory_bytes_max / HISTORY_SHARE` bytes.
pub const HISTORY_SHARE: usize = 8;
/// Responses larger than `memory_bytes_max / BUFFERED_SHARE` are streamed instead of buffered. Streaming takes
/// twice the CPU time.
pub const BUFFERED_SHARE: usize = 16;
/// Maximum time for which long-running reads may block writes, in steps of about 10 ns. This is about 0.2 s, enough
/// to list a million znodes. Writes are blocked when old znode values reach their memory limit (see
/// `HISTORY_SHARE`).
pub const OVERDUE_STEPS_MAX: u64 = 20_000_000;
/// The work limit of one call to `apply`, in steps of about 10 ns: about 4 ms. A typical batch needs only one call.
pub const APPLY_STEPS_MAX: usize = 400_000;
/// An isolated member keeps serving a connection for at most the lease grace period plus `session timeout /
/// UNRENEWED_PARTS`.
///
/// This wait uses a third of the session timeout, and the client may already have been idle for another third. That
/// leaves the client one third to move to a healthy member.
pub const UNRENEWED_PARTS: i64 = 3;
/// The most that a session's timeout adds to the grace period. With the default timing, this leaves room for a second
/// election. Only the configured tolerance makes a member wait longer.
pub const UNRENEWED_US_MAX: i64 = 2_000_000;
/// A session lease ends early by `session timeout / LEASE_MARGIN_PARTS`, as a safety margin. Half of the margin
/// covers a 1% difference in clock rates (NTP slews by 0.05%). The other half allows time for the disconnect to
/// reach the client.
pub const LEASE_MARGIN_PARTS: i64 = 50;
/// Maximum number of connections examined by one call to `check_leases`: about 2 ms of work.
pub const LEASE_CHECKS_MAX: usize = 8192;
/// Maximum number of connections in one activity report: about 2 ms of work.
pub const REPORT_SESSIONS_MAX: usize = 8192;
/// Maximum number of unacknowledged activity reports. Beyond this, the oldest is considered lost. At one
/// report per default tick, this covers 25 seconds.
pub const REPORTS_IN_FLIGHT_MAX: usize = 256;
/// Maximum total number of connections in unacknowledged activity reports (8 MiB of memory). Further connections
/// stay queued until the leader acknowledges a report.
pub const TOUCHES_IN_FLIGHT_MAX: usize = 1 << 19;
/// Maximum number of reconnecting or recently disconnected sessions that are queued for the next activity report
/// (about 10 MiB of memory). When the queue is full, further sessions do not have their timeouts extended.
pub const UNATTACHED_TOUCHES_MAX: usize = 1 << 18;
/// A member has a login backlog if a new connection, a TLS handshake or a SASL token has waited this long for its
/// turn. Clients wait for a second or more before they give up.
pub const LOGIN_BACKLOG_US: i64 = 500_000;
/// How long a login backlog postpones expiries after it was last seen. A client that gave up just before then needs
/// this time for its backoff and an attempt at a failed member.
pub const POSTPONE_US: i64 = 5_000_000;
/// The most that login backlogs can add to the life of a session. Anyone who can connect can cause a backlog, so this
/// is also how much longer an attacker can keep the locks of a dead client.
pub const POSTPONED_US_MAX: i64 = 30_000_000;
/// Maximum number of session creation requests that a member has in flight. This bounds how long a reconnect waits
/// behind them, since this many are applied in a few milliseconds. Even with a 200 ms round trip, a member can
/// still open 2,500 sessions per second.
pub const NEW_SESSIONS_IN_FLIGHT_MAX: usize = 1024;
/// The leader stops adding internal requests, such as session expiries, to its next entry once they reach this
/// size. This is a soft limit: one round of expiries, or one request with a long path, may exceed it.
pub const DECISIONS_BYTES_MAX: usize = 64 * 1024;
/// Maximum number of watches that one cleanup pass removes for closed connections. This is about 2 ms of
/// work. Cleanup is incremental because a single client can leave 100,000 watches behind.
pub const WATCHES_SWEPT_MAX: usize = 2000;
/// Each time a watch is added, this many leftover watches of closed connections are removed. Cleanup therefore
/// outpaces a client that repeatedly adds watches and disconnects.
pub const WATCHES_SWEPT_PER_ADD: usize = 2;
/// Maximum number of watch events that one write sends on a member. Sending this many takes about a second, during
/// which reads wait.
pub const WRITE_EVENTS_MAX: usize = 8_000_000;
/// Number of watch events that each connection may receive from one write, even after `WRITE_EVENTS_MAX` is reached.
/// Locks and leader elections need only a few.
pub const EVENTS_PER_WATCHER_MIN: usize = 100;
/// Maximum number of watches or ephemeral znodes examined per row of an administrative listing: a few microseconds of
/// work.
pub const LISTED_PER_ROW: usize = 100;
/// Maximum total size of the paths in one row of an administrative listing. The row ends once it reaches this
/// size. A count limit alone is not enough, because a single path can be 1 MB.
pub const LISTED_BYTES_PER_ROW: usize = 64 * 1024;
/// Watches may use at most `memory_bytes_max / WATCH_SHARE` bytes. They get the largest share because they are
/// long-lived, and thousands of clients together can hold a million watches.
pub const WATCH_SHARE: usize = 2;
/// Uncommitted requests may use at most `memory_bytes_max / REQUEST_SHARE` bytes.
pub const REQUEST_SHARE: usize = 8;
/// `1 / WATCH_RESERVE_PARTS` of the watch memory is reserved for clients with few watches. A client that leaks
/// watches therefore gets errors before any other connection has to be closed.
pub const WATCH_RESERVE_PARTS: usize = 8;
/// `1 / SESSION_RESERVE_PARTS` of the ensemble's session limit is reserved for client addresses with few sessions.
/// An address qualifies if it has fewer than `limit / SESSION_HOG_PARTS` sessions.
pub const SESSION_RESERVE_PARTS: u64 = 8;
pub const SESSION_HOG_PARTS: u64 = 64;
/// The minimum size of the client memory budget, as a multiple of the maximum request size. Only a quarter of
/// the budget is guaranteed to be free, and the largest request must fit into that quarter.
pub const BUDGET_FRAMES_MIN: usize = 4;
/// Requests and responses up to this size never wait for memory. Most are far smaller.
pub const SMALL_BYTES: usize = 4096;
/// If no large request or response makes progress for this long, the node stops applying backpressure and evicts
/// the largest consumers instead. Healthy clients make progress within this time, even after a TCP retransmission.
pub const MEMORY_PROGRESS_US_MAX: i64 = 1_000_000;
/// A request waits for memory for at most `session timeout / MEMORY_WAIT_PARTS`. The wait must be short, because
/// clients may time out after a third of the session timeout.
pub const MEMORY_WAIT_PARTS: i64 = 4;
/// The unit for measuring how long a client's transfer has been stalled. It is about the time needed to transfer the
/// largest znode.
pub const STALL_PERIOD_US: i64 = 100_000;
/// The number of `STALL_PERIOD_US` intervals without progress after which a transfer counts as stalled. This
/// is half a second, which is longer than a TCP retransmission takes.
pub const STALLED_PERIODS_MIN: usize = 5;
/// The cap on the stall time that is used to choose a connection to evict, in units of `STALL_PERIOD_US`.
///
/// Stalled bytes are weighted by their stall time. The cap ensures that a connection with a few stalled bytes
/// is never evicted before one that holds megabytes.
pub const STALLED_PERIODS_MAX: usize = 64;
/// How long the log is considered contended after two different sessions have written to it. Long enough to cover
/// clients that write every few seconds.
pub const CONTENTION_US: i64 = 10_000_000;
/// The number of znodes that a connection's in-flight writes may scan before its next write has to wait.
/// Scanning this many takes a few milliseconds.
pub const SCANNED_ZNODES_MAX: u64 = 100_000;
/// `1 / BATCH_RESERVE_PARTS` of each batch is filled from the fair queue instead of in arrival order. This lets a
/// small write that arrives late still join the batch.
pub const BATCH_RESERVE_PARTS: usize = 8;
/// Memory overhead of a watched path: its table entry, its link in the index, and allocator overhead.
pub const WATCHED_PATH_BYTES: usize = 120;
/// Memory used per connection that watches a path.
pub const WATCHER_BYTES: usize = 24;
/// Connections with a shorter session timeout than this are never closed for load balancing, because their sessions
/// could expire. An idle client may already have used a third of its timeout, and the Java client waits up to two
/// seconds before reconnecting.
pub const MOVABLE_SESSION_TIMEOUT_MS_MIN: i32 = 6_000;

/// The maximum number of sessions and addresses that can be throttled at the same time.
pub const THROTTLES_MAX: usize = 1000;
/// Maximum size of the input that waits behind a throttled request: about 100,000 small requests. The connection is
/// closed beyond this, because the node could not see the client's pings if it stopped reading instead.
pub const THROTTLED_BYTES_MAX: usize = 4 << 20;
/// The maximum number of sessions that the admin API examines to produce one page of a filtered session list.
pub const INSPECTED_SESSIONS_MAX: usize = 10_000;
/// The size limit of a list of ephemeral or watched paths returned by the admin API. No more paths are added
/// once it is reached.
pub const INSPECTED_PATH_BYTES_MAX: usize = 128 * 1024;

//! The bounds of the front that are not configuration, each with the reason for its number.

/// Ids one connection may gather with auth packets: each travels with every batch that it writes
/// in.
pub const AUTH_IDS_MAX: usize = 64;
/// Bytes of one auth packet's credentials: names and passwords, not documents.
pub const AUTH_BYTES_MAX: usize = 4096;
/// Bytes of one SASL token. Kerberos tickets from Active Directory can reach 65,535 bytes.
pub const SASL_TOKEN_BYTES_MAX: usize = 64 * 1024;
/// Bytes of all ids of one connection, the subject of a certificate among them: a hundred usual ones. They
/// travel with its writes, and `auth` in an ACL stands for all of them, in znode after znode.
pub const AUTH_IDS_BYTES_MAX: usize = 4096;
/// Full batches that may wait for the log. With more, connections that write are not read. Two are needed to keep the
/// disk busy, and two more absorb a slow fsync.
pub const BATCHES_WAITING_MAX: usize = 4;
/// A client that asks for a write so soon after its last answer does not think in between. A batch waits as long for
/// it (`BATCH_SPACING_US`).
pub const PROMPT_US: i64 = 3_000;
/// What the session clock moves at most in one tick: the longest interval the driver promises.
/// A node that stalled must not count its own absence against its sessions.
pub const TICK_INTERVAL_MAX_US: i64 = 500_000;
/// Width of one bucket of the deadline wheel; a session expires at most this late, plus a tick.
pub const BUCKET_US: i64 = 100_000;
/// Sessions expired by one tick: the entry stays small enough to apply within a few milliseconds.
pub const EXPIRIES_PER_TICK_MAX: usize = 4096;
/// Ephemeral znodes of those sessions at which one tick expires no further session: deleting as many takes ten
/// milliseconds.
pub const EXPIRED_ZNODES_PER_TICK: usize = 10_000;
/// Containers and TTL nodes put into the log by one call of `collect`, for the same reason.
pub const COLLECT_MAX: usize = 1000;
/// Containers and TTL nodes that one call of `collect` looks at: about a millisecond or two of work.
pub const COLLECT_SCAN_MAX: usize = 10_000;
/// Reply buffers kept for reuse, and the size above which one is given back to the allocator.
pub const POOLED_BUFFERS_MAX: usize = 64;
pub const POOLED_BUFFER_BYTES_MAX: usize = 64 * 1024;
/// Bytes of lines for the audit log that wait to be written: a second of the most writes that a node takes.
pub const AUDIT_BYTES_MAX: usize = 8 << 20;
/// How long a connection may take until it asks for a session, as ZooKeeper's default.
pub const HANDSHAKE_US_MAX: i64 = 10_000_000;
/// Bytes of answers that one read of a socket may cause before the rest of its requests is kept
/// back: a few hundred requests for a megabyte each must not become a few hundred megabytes.
pub const OUTPUT_BYTES_MAX: usize = 1 << 20;
/// Work of one turn, in steps of about ten nanoseconds, before the rest of it waits for the next one:
/// about a millisecond, in which nobody else is served. A small request with a small answer can ask for
/// a look at every znode.
pub const STEPS_MAX: u64 = 100_000;
/// Bytes of queued reads at which a connection is no longer read. A thousand typical reads take a tenth of it.
pub const QUEUED_BYTES_MAX: usize = 1 << 20;
/// Stopped connections that are checked again after each disconnect. With more, the next entry or tick checks them:
/// otherwise a mass disconnect would take quadratic time.
pub const STOPPED_CHECKED_MAX: usize = 256;
/// Slots that an empty request queue keeps. A larger allocation is left over from a burst, and is freed.
pub const IDLE_QUEUE_SLOTS_MAX: usize = 8;
/// Steps that a read may take even in a turn that is over. Suspending a small read would cost more than finishing it.
pub const STEPS_MIN: u64 = 500;
/// Steps of each further turn of a suspended read. Other clients may wait for one at every step of their requests.
pub const SUSPENDED_STEPS_MAX: u64 = STEPS_MAX / 4;
/// Old values that are saved for suspended reads may use an eighth of `memory_bytes_max`.
pub const HISTORY_SHARE: usize = 8;
/// A response is streamed once it exceeds a sixteenth of `memory_bytes_max`. Streaming takes twice the CPU time.
pub const BUFFERED_SHARE: usize = 16;
/// Steps for which writes wait for suspended reads when that share is used up: about 0.2 s, which is enough to
/// list a million znodes.
pub const OVERDUE_STEPS_MAX: u64 = 20_000_000;
/// Steps of one turn of applying writes: about four milliseconds. A batch of usual size is applied in one turn.
pub const APPLY_STEPS_MAX: usize = 400_000;
/// A member that gets no grants keeps a connection for this fraction (1/n) of its session timeout. A client is silent
/// for a third at most, which leaves it another third to move to a healthy member.
pub const UNRENEWED_PARTS: i64 = 3;
/// A lease ends this fraction (1/n) of the session timeout early. Half of it covers clocks whose rates differ by 1%
/// (NTP slews by 0.05%); the rest lets the disconnect reach the client.
pub const LEASE_MARGIN_PARTS: i64 = 50;
/// Connections examined by one call of `check_leases`, and connections in one report: about two milliseconds each.
pub const LEASE_CHECKS_MAX: usize = 8192;
pub const REPORT_SESSIONS_MAX: usize = 8192;
/// Unacknowledged reports at which the oldest counts as lost: six seconds of one report per default tick.
pub const REPORTS_IN_FLIGHT_MAX: usize = 256;
/// Connections in all unacknowledged reports (8 MiB). Further ones stay queued until a grant arrives.
pub const TOUCHES_IN_FLIGHT_MAX: usize = 1 << 19;
/// Sessions on their way to this node that are reported at once. Further ones have only the time that is left to
/// them.
pub const UNATTACHED_TOUCHES_MAX: usize = 4096;
/// Bytes of decisions at which a leader decides nothing more until they are in an entry. One more portion of
/// expiries, or one long path, may come on top.
pub const DECISIONS_BYTES_MAX: usize = 64 * 1024;
/// Watches of lost connections forgotten in one step, about two milliseconds: one client may have had
/// a hundred thousand, and nobody is to wait for that.
pub const WATCHES_SWEPT_MAX: usize = 2000;
/// The same with each new watch. It is two, so that old watches go faster than new ones come, even if a client adds
/// watches and leaves again and again.
pub const WATCHES_SWEPT_PER_ADD: usize = 2;
/// Watch events that one write may send to all connections of a member: about a second, during which reads wait.
pub const WRITE_EVENTS_MAX: usize = 8_000_000;
/// Events of one write that a connection gets even beyond that limit. Locks and elections need only a few.
pub const EVENTS_PER_WATCHER_MIN: usize = 100;
/// Watches, or ephemeral znodes, that one row of a list looks at: some microseconds.
pub const LISTED_PER_ROW: usize = 100;
/// Bytes of paths at which a row ends earlier: one path may have a megabyte.
pub const LISTED_BYTES_PER_ROW: usize = 64 * 1024;
/// Shares of `memory_bytes_max`: 2 is a half of it, 8 an eighth. Watches get the most, as they stay for as long
/// as their clients, and thousands of clients have a million of them.
pub const WATCH_SHARE: usize = 2;
/// For requests that wait for the log.
pub const REQUEST_SHARE: usize = 8;
/// The last eighth of the watch memory is reserved for smaller consumers, so that one leaking client is rejected
/// before any connection has to be closed.
pub const WATCH_RESERVE_PARTS: usize = 8;
/// The last eighth of the ensemble's sessions is reserved for addresses that have less than 1/64 of the limit.
pub const SESSION_RESERVE_PARTS: u64 = 8;
pub const SESSION_HOG_PARTS: u64 = 64;
/// The budget holds at least this many of the largest requests, since only a quarter of it is certain to be available.
/// A ClickHouse client may use all of that quarter for one request.
pub const BUDGET_FRAMES_MIN: usize = 4;
/// Requests and responses up to this size never wait for memory. Most are far smaller.
pub const SMALL_BYTES: usize = 4096;
/// How long no large transfer may advance before backpressure gives way to eviction. Clients that do read
/// make progress sooner, even after a TCP retransmission.
pub const MEMORY_PROGRESS_US_MAX: i64 = 1_000_000;
/// A request waits for memory for at most a quarter of the session timeout. Clients may time out after a third.
pub const MEMORY_WAIT_PARTS: i64 = 4;
/// The unit in which time without progress is counted: about the time to transfer the largest znode.
pub const STALL_PERIOD_US: i64 = 100_000;
/// Periods without progress after which a transfer counts as stalled: half a second, more than a TCP retransmission.
pub const STALLED_PERIODS_MIN: usize = 5;
/// Periods without progress that count against a connection. Capped so that a few bytes never outrank megabytes.
pub const STALLED_PERIODS_MAX: usize = 64;
/// How long the log counts as contended after writes of two sessions: covers clients that write every few seconds.
pub const CONTENTION_US: i64 = 10_000_000;
/// Znodes that the writes of one connection may scan before its next write waits for them: a few milliseconds.
pub const SCANNED_ZNODES_MAX: u64 = 100_000;
/// The last eighth of a batch is always filled by fair queuing, so that a late small write still joins it.
pub const BATCH_RESERVE_PARTS: usize = 8;
/// Memory of a watched path beside its text: its entry in the list, its link in the index, and allocator overhead.
pub const WATCHED_PATH_BYTES: usize = 120;
/// Memory of each connection that watches a path.
pub const WATCHER_BYTES: usize = 24;

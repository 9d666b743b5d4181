//! Read-only views for monitoring: metrics, and lists of connections, sessions, ephemeral znodes and watches.
//!
//! A list can have a million entries, so it is produced in rows of bounded size, and clients are served between
//! rows. An entry that exists during the whole listing appears exactly once. Entries added or removed during the
//! listing may be missed.

use super::Front;
use super::connection::Connection;
use super::limits::{LISTED_BYTES_PER_ROW, LISTED_PER_ROW};
use super::metrics::{ConnectionMetrics, LATENCY_BOUNDS_US, Latencies, Metrics};
use super::read::clickhouse::features;
use crate::ops;

/// The names of the watch metrics, by event type. Each metric reports the number of changes that fired
/// watches, and the total, minimum and maximum number of events per change.
const WATCHES_FIRED: [&str; 4] = [
    "node_created_watch_count",
    "node_deleted_watch_count",
    "node_changed_watch_count",
    "node_children_watch_count",
];

/// The value of a metric.
#[derive(Clone, Debug, PartialEq)]
pub enum Value {
    Count(i64),
    Mean(f64),
    Histogram(Vec<i64>),
}

/// The position at which a paginated listing resumes. It consists of a key (a session, connection or path)
/// and an offset into that key's entries.
#[derive(Clone, Copy, Debug)]
pub struct Cursor {
    key: i64,
    entry: u32,
}

impl Cursor {
    pub const START: Self = Self { key: i64::MIN, entry: 0 };
    const END: Self = Self { key: i64::MAX, entry: 0 };

    /// Returns the cursor that resumes a listing at offset `rest` within `key`, or at the next key if `rest` is `None`.
    fn after(key: i64, rest: Option<u32>) -> Self {
        match (rest, key.checked_add(1)) {
            (Some(entry), _) => Self { key, entry },
            (None, Some(key)) => Self { key, entry: 0 },
            (None, None) => Self::END,
        }
    }

    /// Returns the cursor's key as an index into the table of connections or of watched paths.
    fn number(self) -> u32 {
        u32::try_from(self.key.max(0)).unwrap_or(u32::MAX)
    }
}

/// The statistics of one connection, as shown by the four-letter command `cons`.
#[derive(Clone, Debug)]
pub struct ConnectionView {
    pub address: Box<str>,
    pub conn: u64,
    pub session: i64,
    pub timeout_ms: i32,
    pub queued: usize,
    /// ZooKeeper's short name of the last operation.
    pub last_op: &'static str,
    pub metrics: ConnectionMetrics,
}

impl Front {
    /// Returns all gauges and counters. Metrics that also exist in ZooKeeper have the same names and units as in
    /// ZooKeeper.
    pub fn metrics(&self) -> Vec<(&'static str, Value)> {
        let mut out = self.gauges();
        let all = &self.metrics;
        let counters = [
            ("packets_received", all.received),
            ("packets_sent", all.sent),
            ("bytes_received_count", all.bytes_received),
            ("response_bytes", all.bytes_sent),
            ("commit_count", all.commits),
            ("connection_request_count", all.connections_accepted),
            ("connection_drop_count", all.connections_dropped),
            ("connection_rejected", all.handshakes_rejected),
            ("connection_revalidate_count", all.sessions_revalidated),
            ("large_requests_rejected", all.large_requests_rejected),
            ("clients_ahead_count", all.clients_ahead),
            ("session_leases_expired", all.leases_expired),
            ("login_backlogs", all.login_backlogs),
            ("throttled_ops", all.throttled),
            ("connections_shed", all.connections_shed),
            ("client_memory_waits", all.memory_waits),
            ("auth_failed_count", all.auth_failed),
            ("quota_exceeded_count", all.quota_exceeded),
            ("stale_sessions_expired", all.sessions_expired),
            ("reads_after_write_in_session_queue", all.reads_behind_writes),
            ("reads_suspended", all.reads_suspended),
            ("reads_streamed", all.reads_streamed),
            ("reads_aborted", all.reads_aborted),
            ("writes_too_large", all.writes_too_large),
            ("read_history_bytes", self.machine.history_bytes() as u64),
            ("audit_lines_dropped", self.auth.audit_lines_dropped()),
            ("batches_skipped", all.batches_skipped),
            ("batches_discarded", all.batches_discarded),
        ];
        out.extend(counters.map(|(name, value)| (name, count(value))));
        out.extend(WATCHES_FIRED.into_iter().zip(&all.events).map(|(name, fired)| {
            let parts = [fired.count.cast_signed(), fired.sum, fired.min, fired.max];
            (name, Value::Histogram(parts.to_vec()))
        }));
        let summary = all.all;
        out.push(("avg_latency", Value::Mean(summary.mean() / 1000.0)));
        out.push(("min_latency", Value::Count(summary.min / 1000)));
        out.push(("max_latency", Value::Count(summary.max / 1000)));
        out.push(("last_client_response_size", Value::Count(all.written_bytes.last)));
        out.push(("min_client_response_size", Value::Count(all.written_bytes.min)));
        out.push(("max_client_response_size", Value::Count(all.written_bytes.max)));
        out.push(("latency_bounds_us", Value::Histogram(LATENCY_BOUNDS_US.to_vec())));
        out.push(("latency_read_us", histogram(&all.reads)));
        out.push(("latency_write_us", histogram(&all.writes)));
        out.push(("latency_read_sum_us", Value::Count(all.reads.summary.sum)));
        out.push(("latency_write_sum_us", Value::Count(all.writes.summary.sum)));
        out
    }

    fn gauges(&self) -> Vec<(&'static str, Value)> {
        let (machine, usage) = (&self.machine, self.budget.usage());
        vec![
            ("num_alive_connections", count(self.connections.len() as u64)),
            ("outstanding_requests", count(self.connections.outstanding() as u64)),
            ("watch_count", count(self.watches.watch_count() as u64)),
            ("global_sessions", count(self.sessions.len() as u64)),
            ("znode_count", count(machine.node_count())),
            ("ephemerals_count", count(machine.ephemerals_count() as u64)),
            ("approximate_data_size", count(machine.data_bytes())),
            ("memory_bytes", count(machine.memory_bytes())),
            ("state_bytes", count(machine.state_bytes())),
            ("state_limit_bytes", count(machine.state_limit_bytes().unwrap_or(0))),
            ("memory_alarm", count(machine.has_memory_alarm().into())),
            ("memory_reserve_used_bytes", count(machine.reserve_used_bytes())),
            ("memory_rejected_writes_total", count(machine.memory_rejections())),
            ("snapshot_backlog_bytes", count(machine.store().walk_backlog_bytes() as u64)),
            ("held_watches_bytes", count(self.watches.bytes() as u64)),
            ("held_responses_bytes", count(usage.responses as u64)),
            ("held_input_bytes", count((usage.partial + usage.blocked) as u64)),
            ("held_connections_bytes", count(usage.overhead as u64)),
            ("held_requests_bytes", count(self.admission().requests_bytes() as u64)),
            ("writes_rejected", count(u64::from(self.proposals.rejects_writes()))),
        ]
    }

    pub fn reset_metrics(&mut self) {
        self.metrics = Metrics::default();
    }

    /// Returns how many writes of this node's clients exceeded a hard quota, by top-level znode.
    pub fn quota_errors(&self) -> std::collections::BTreeMap<String, u64> {
        self.metrics.quota_exceeded_by_namespace.clone()
    }

    pub fn reset_connection_metrics(&mut self) {
        for connection in self.connections.iter_mut() {
            connection.metrics.reset();
        }
    }

    /// Returns the numbers of connections, paths and watches that the `wchs` command shows. Child watches are not
    /// counted.
    pub fn watch_counts(&self) -> (usize, usize, usize) {
        self.watches.data_counts()
    }

    /// Returns the size of the client memory budget.
    pub const fn memory_bytes_max(&self) -> usize {
        self.config.memory_bytes_max
    }

    /// Returns one connection's fair share of the memory budget. A quarter of the free budget is split evenly among
    /// the connections. The result is clamped between `SMALL_BYTES` and `OUTPUT_BYTES_MAX`.
    pub fn fair_share_bytes(&self) -> usize {
        self.admission().fair_share_bytes()
    }

    /// Returns the name of each ClickHouse Keeper feature and whether it is enabled.
    pub fn clickhouse_features(&self) -> Vec<(&'static str, bool)> {
        features(&self.config).collect()
    }

    /// Returns the statistics of the next connection, or `None` at the end of the listing.
    pub fn next_connection(&self, cursor: &mut Cursor) -> Option<ConnectionView> {
        let connection = self.connections.next(cursor.number())?;
        *cursor = Cursor::after(slot_of(connection), None);
        Some(view(connection))
    }

    /// Returns the next session as (session ID, timeout in ms, ms until expiry), or `None` at the end of the listing.
    pub fn next_session(&self, cursor: &mut Cursor) -> Option<(i64, i32, i64)> {
        let (session, view) = self.machine.sessions_from(cursor.key).next()?;
        *cursor = Cursor::after(session, None);
        let left_us = self.sessions.remaining_us(session, &self.connections).unwrap_or_default();
        Some((session, view.timeout_ms, left_us / 1000))
    }

    /// Returns the next session that has ephemeral znodes, with a bounded number of their paths. Returns `None` at the
    /// end of the listing.
    pub fn next_ephemerals(&self, cursor: &mut Cursor) -> Option<(i64, Vec<String>)> {
        let from = (cursor.key, cursor.entry);
        let limits = (LISTED_PER_ROW, LISTED_BYTES_PER_ROW);
        let (session, paths, rest) = self.machine.next_ephemerals(from, limits)?;
        *cursor = Cursor::after(session, rest);
        Some((session, paths))
    }

    /// Returns the next session and a bounded, possibly empty, batch of the paths on which it has data watches.
    pub fn next_watches(&self, cursor: &mut Cursor) -> Option<(i64, Vec<&str>)> {
        let connection = self.connections.next(cursor.number())?;
        let slot = slot_of(connection);
        let from = if slot == cursor.key { cursor.entry } else { 0 };
        let (paths, rest) = self.watches.paths_of_connection(connection.id, from, LISTED_PER_ROW);
        *cursor = Cursor::after(slot, rest);
        Some((connection.session, paths))
    }

    /// Returns the next watched path, with the sessions that have data watches on it. The list of sessions may be
    /// empty.
    pub fn next_watched_path(&self, cursor: &mut Cursor) -> Option<(&str, Vec<i64>)> {
        let number = cursor.number();
        let (path, conns) = self.watches.at(number)?;
        *cursor = Cursor::after(i64::from(number), None);
        let session = |conn| self.connections.get(conn).map(|c| c.session);
        Some((path, conns.filter_map(session).collect()))
    }
}

fn count(value: u64) -> Value {
    Value::Count(i64::try_from(value).unwrap_or(i64::MAX))
}

fn histogram(latencies: &Latencies) -> Value {
    Value::Histogram(latencies.counts.iter().map(|&n| n as i64).collect())
}

fn slot_of(connection: &Connection) -> i64 {
    i64::from(connection.id as u32)
}

fn view(connection: &Connection) -> ConnectionView {
    ConnectionView {
        address: connection.address.clone(),
        conn: connection.id,
        session: connection.session,
        timeout_ms: connection.timeout_ms,
        queued: connection.queue.len(),
        last_op: short_name(&connection.metrics),
        metrics: connection.metrics,
    }
}

/// Returns the abbreviation that `cons` prints for the last operation.
fn short_name(own: &ConnectionMetrics) -> &'static str {
    match own.last_op {
        _ if own.sent == 0 => "NA",
        ops::CREATE
        | ops::CREATE2
        | ops::CREATE_CONTAINER
        | ops::CREATE_TTL
        | ops::CREATE_IF_NOT_EXISTS => "CREA",
        ops::DELETE | ops::TRY_REMOVE | ops::REMOVE_RECURSIVE => "DELE",
        ops::CHECK_NOT_EXISTS | ops::CHECK_STAT => "CHEC",
        ops::EXISTS => "EXIS",
        ops::GET_DATA => "GETD",
        ops::SET_DATA => "SETD",
        ops::GET_ACL | ops::GET_ACL_AND_TYPE => "GETA",
        ops::SET_ACL => "SETA",
        ops::GET_CHILDREN
        | ops::GET_CHILDREN2
        | ops::FILTERED_LIST
        | ops::LIST_WITH_STATS_AND_DATA
        | ops::LIST_RECURSIVE
        | ops::LIST_WITH_OPTIONS => "GETC",
        ops::SYNC => "SYNC",
        ops::PING => "PING",
        ops::MULTI => "MULT",
        ops::MULTI_READ => "MLTR",
        ops::IMPORT | ops::IMPORT_STATUS => "IMPO",
        ops::RECONFIG => "RECO",
        ops::CHECK_WATCHES => "CHKW",
        ops::REMOVE_WATCHES => "REMW",
        ops::ADD_WATCH => "ADDW",
        ops::SET_WATCHES | ops::SET_WATCHES2 => "SETW",
        ops::GET_EPHEMERALS => "GETE",
        ops::GET_ALL_CHILDREN_NUMBER => "GETACN",
        ops::WHO_AM_I => "HOMI",
        ops::AUTH => "AUTH",
        ops::CREATE_SESSION | ops::ATTACH_SESSION => "SESS",
        ops::CLOSE_SESSION => "CLOS",
        _ => "NA",
    }
}

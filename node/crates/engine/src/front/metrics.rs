//! Per-node and per-connection counters. Times are in microseconds.

use std::collections::BTreeMap;

/// The number of top-level znodes whose quota errors are counted separately. Clients choose the names.
const QUOTA_NAMESPACES_MAX: usize = 1000;

/// Upper bounds of the latency histogram buckets. A final bucket holds all larger values.
pub const LATENCY_BOUNDS_US: [i64; 18] = [
    50, 100, 250, 500, 1_000, 2_500, 5_000, 10_000, 20_000, 50_000, 100_000, 250_000, 500_000,
    1_000_000, 2_500_000, 5_000_000, 10_000_000, 30_000_000,
];

/// The count, sum, minimum, maximum and latest value of a series of measurements.
#[derive(Clone, Copy, Debug, Default)]
pub struct Summary {
    pub count: u64,
    pub sum: i64,
    pub min: i64,
    pub max: i64,
    pub last: i64,
}

impl Summary {
    pub fn add(&mut self, value: i64) {
        self.min = if self.count == 0 { value } else { self.min.min(value) };
        self.max = self.max.max(value);
        self.sum += value;
        self.count += 1;
        self.last = value;
    }

    /// Changes `count` measurements from the placeholder 0 to `value`. The minimum stays 0.
    pub fn replace_zeros(&mut self, count: u32, value: i64) {
        if count > 0 {
            self.sum += i64::from(count) * value;
            self.max = self.max.max(value);
        }
    }

    #[allow(clippy::cast_precision_loss, reason = "only used for display")]
    pub fn mean(&self) -> f64 {
        if self.count == 0 { 0.0 } else { self.sum as f64 / self.count as f64 }
    }
}

/// A histogram of latencies.
#[derive(Clone, Debug, Default)]
pub struct Latencies {
    pub summary: Summary,
    pub counts: [u64; LATENCY_BOUNDS_US.len() + 1],
    /// The number of latencies recorded with the placeholder 0 since the last call to `replace_zeros`.
    zeros: u32,
}

impl Latencies {
    pub fn add(&mut self, latency_us: i64) {
        self.summary.add(latency_us);
        self.counts[bucket_of(latency_us)] += 1;
        self.zeros = self.zeros.saturating_add(u32::from(latency_us == 0));
    }

    /// Replaces the placeholder latencies of 0 with the measured `latency_us`, and returns how many were replaced.
    /// A request that completes within one engine call is first recorded as 0, because the engine has no clock.
    pub fn replace_zeros(&mut self, latency_us: i64) -> u32 {
        let zeros = core::mem::take(&mut self.zeros);
        self.summary.replace_zeros(zeros, latency_us);
        self.counts[0] -= u64::from(zeros);
        self.counts[bucket_of(latency_us)] += u64::from(zeros);
        zeros
    }
}

fn bucket_of(latency_us: i64) -> usize {
    let bucket = LATENCY_BOUNDS_US.iter().position(|&bound| latency_us <= bound);
    bucket.unwrap_or(LATENCY_BOUNDS_US.len())
}

/// Node-wide counters. `Front::metrics` exports them under ZooKeeper's names.
#[derive(Clone, Debug, Default)]
pub struct Metrics {
    pub received: u64,
    pub sent: u64,
    pub bytes_received: u64,
    pub bytes_sent: u64,
    pub commits: u64,
    pub connections_accepted: u64,
    pub connections_dropped: u64,
    pub handshakes_rejected: u64,
    pub large_requests_rejected: u64,
    /// Clients rejected because they had seen a zxid that the ensemble has not reached.
    pub clients_ahead: u64,
    /// Connections closed because their lease expired.
    pub leases_expired: u64,
    /// Times that this member found a login backlog, which postpones session expiries.
    pub login_backlogs: u64,
    /// Requests rejected because there was no memory for their watches.
    pub throttled: u64,
    /// Connections closed because of memory pressure, or because one write would have sent them too many
    /// watch events.
    pub connections_shed: u64,
    /// Times that a connection had to wait for memory.
    pub memory_waits: u64,
    pub auth_failed: u64,
    /// Writes of this node's clients that were rejected by a hard quota.
    pub quota_exceeded: u64,
    pub quota_exceeded_by_namespace: BTreeMap<String, u64>,
    pub sessions_expired: u64,
    pub sessions_revalidated: u64,
    pub reads_behind_writes: u64,
    /// Reads that were too large to finish in one engine call and were continued later.
    pub reads_suspended: u64,
    pub reads_streamed: u64,
    pub reads_aborted: u64,
    /// Writes that exceeded the size limit of an atomic write.
    pub writes_too_large: u64,
    /// Batches in the log that were not applied, usually because they were duplicates.
    pub batches_skipped: u64,
    /// Times that this node abandoned its pending batches and closed the connections waiting for them.
    pub batches_discarded: u64,
    /// The number of watch events sent per change to a watched znode, by event type: created, deleted, data
    /// changed, children changed.
    pub events: [Summary; 4],
    pub all: Summary,
    pub reads: Latencies,
    pub writes: Latencies,
    /// The sizes, in bytes, of the chunks of output that were handed to the I/O threads.
    pub written_bytes: Summary,
}

impl Metrics {
    pub fn count_quota_exceeded(&mut self, namespace: &str) {
        self.quota_exceeded += 1;
        let counts = &mut self.quota_exceeded_by_namespace;
        if counts.len() < QUOTA_NAMESPACES_MAX || counts.contains_key(namespace) {
            *counts.entry(namespace.to_owned()).or_default() += 1;
        }
    }
}

/// Counters of one connection.
#[derive(Clone, Copy, Debug, Default)]
pub struct ConnectionMetrics {
    pub established_us: i64,
    pub received: u64,
    pub sent: u64,
    pub last_op: i32,
    pub last_cxid: i64,
    pub last_zxid: i64,
    pub last_response_us: i64,
    pub latency: Summary,
}

impl ConnectionMetrics {
    /// Resets all counters, keeping the time at which the connection was established.
    pub fn reset(&mut self) {
        *self = Self { established_us: self.established_us, ..Self::default() };
    }
}

//! What the admin side shows in numbers: kept up as things happen, so that asking costs nothing.

use super::Front;
use super::metrics::{LATENCY_BOUNDS_US, Latencies, Metrics};

/// By kind of event: changes that were watched, events sent for them in all, and the fewest and the most
/// for one.
const WATCHES_FIRED: [&str; 4] = [
    "node_created_watch_count",
    "node_deleted_watch_count",
    "node_changed_watch_count",
    "node_children_watch_count",
];

/// A statistic.
#[derive(Clone, Debug, PartialEq)]
pub enum Value {
    Count(i64),
    Mean(f64),
    Histogram(Vec<i64>),
}

impl Front {
    /// Gauges and counters, by ZooKeeper's names where it has them; latencies in milliseconds
    /// there.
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
            ("connection_rejected", all.handshakes_refused),
            ("connection_revalidate_count", all.sessions_revalidated),
            ("large_requests_rejected", all.large_requests_refused),
            ("clients_ahead_count", all.clients_ahead),
            ("session_leases_expired", all.leases_lapsed),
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
            ("audit_lines_dropped", self.audit.as_ref().map_or(0, |audit| audit.dropped)),
            ("batches_skipped", all.batches_skipped),
            ("batches_discarded", all.batches_discarded),
        ];
        out.extend(counters.map(|(name, value)| (name, count(value))));
        out.extend(WATCHES_FIRED.into_iter().zip(&all.events).map(|(name, fired)| {
            let parts = [fired.count.cast_signed(), fired.sum, fired.min, fired.max];
            (name, Value::Histogram(parts.to_vec()))
        }));
        let spread = all.all;
        out.push(("avg_latency", Value::Mean(spread.mean() / 1000.0)));
        out.push(("min_latency", Value::Count(spread.min / 1000)));
        out.push(("max_latency", Value::Count(spread.max / 1000)));
        out.push(("last_client_response_size", Value::Count(all.written_bytes.last)));
        out.push(("min_client_response_size", Value::Count(all.written_bytes.min)));
        out.push(("max_client_response_size", Value::Count(all.written_bytes.max)));
        out.push(("latency_bounds_us", Value::Histogram(LATENCY_BOUNDS_US.to_vec())));
        out.push(("latency_read_us", histogram(&all.reads)));
        out.push(("latency_write_us", histogram(&all.writes)));
        out.push(("latency_read_sum_us", Value::Count(all.reads.spread.sum)));
        out.push(("latency_write_sum_us", Value::Count(all.writes.spread.sum)));
        out
    }

    fn gauges(&self) -> Vec<(&'static str, Value)> {
        let (machine, usage) = (&self.machine, &self.budget.usage);
        vec![
            ("num_alive_connections", count(self.connections.len() as u64)),
            ("outstanding_requests", count(self.outstanding as u64)),
            ("watch_count", count(self.watches.watch_count() as u64)),
            ("global_sessions", count(self.clock.len() as u64)),
            ("znode_count", count(machine.node_count())),
            ("ephemerals_count", count(machine.ephemerals_count() as u64)),
            ("approximate_data_size", count(machine.data_bytes())),
            ("memory_bytes", count(machine.memory_bytes())),
            ("state_bytes", count(machine.state_bytes())),
            ("state_limit_bytes", count(machine.state_limit_bytes().unwrap_or(0))),
            ("memory_alarm", count(machine.has_memory_alarm().into())),
            ("memory_rejected_writes_total", count(machine.memory_rejections())),
            ("snapshot_backlog_bytes", count(machine.store().walk_backlog_bytes() as u64)),
            ("held_watches_bytes", count(self.watches.bytes() as u64)),
            ("held_responses_bytes", count(usage.responses as u64)),
            ("held_input_bytes", count((usage.partial + usage.blocked) as u64)),
            ("held_connections_bytes", count(usage.overhead as u64)),
            ("held_requests_bytes", count(self.requests_bytes() as u64)),
            ("writes_rejected", count(u64::from(self.refusing.is_some()))),
            ("read_only", count(u64::from(self.read_only()))),
        ]
    }

    pub fn reset_metrics(&mut self) {
        self.metrics = Metrics::default();
    }

    pub fn reset_connection_metrics(&mut self) {
        for connection in self.connections.iter_mut() {
            connection.metrics.reset();
        }
    }

    /// (connections, paths, watches) of the data table.
    pub fn watch_counts(&self) -> (usize, usize, usize) {
        self.watches.data_counts()
    }
}

fn count(value: u64) -> Value {
    Value::Count(i64::try_from(value).unwrap_or(i64::MAX))
}

fn histogram(latencies: &Latencies) -> Value {
    Value::Histogram(latencies.counts.iter().map(|&n| n as i64).collect())
}

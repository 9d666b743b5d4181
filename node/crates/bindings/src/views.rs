//! Converts metrics and connection details to Python dictionaries.

use pyo3::prelude::*;
use pyo3::types::PyDict;
use raftkeeper_engine::front::{ConnectionView, Value};

use crate::inspector_results::{Dict, dict};

/// Limit on the capacity preallocated for a snapshot chunk.
pub const CHUNK_CAPACITY_MAX: usize = 4 << 20;

pub fn metrics<'py>(py: Python<'py>, metrics: Vec<(&'static str, Value)>) -> Dict<'py> {
    let out = PyDict::new(py);
    for (name, value) in metrics {
        match value {
            Value::Count(count) => out.set_item(name, count)?,
            Value::Mean(mean) => out.set_item(name, mean)?,
            Value::Histogram(counts) => out.set_item(name, counts)?,
        }
    }
    Ok(out)
}

/// Converts a connection's statistics to a dictionary. Latencies are in milliseconds, as ZooKeeper prints them, and
/// timestamps are in microseconds.
pub fn connection<'py>(py: Python<'py>, view: &ConnectionView, port: u16) -> Dict<'py> {
    let latency = view.metrics.latency;
    dict!(py, view.metrics => [received, sent, established_us, last_cxid, last_zxid, last_response_us],
        conn = view.conn,
        address = &*view.address,
        port = port,
        session = view.session,
        timeout_ms = view.timeout_ms,
        queued = view.queued,
        last_op = view.last_op,
        last_latency = latency.last / 1000,
        min_latency = latency.min / 1000,
        avg_latency = latency.mean() / 1000.0,
        max_latency = latency.max / 1000,
    )
}

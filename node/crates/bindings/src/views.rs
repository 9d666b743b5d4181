//! Converts metrics and connection details to Python dictionaries.

use pyo3::prelude::*;
use pyo3::types::PyDict;
use raftkeeper_engine::front::{ConnectionView, Value};

/// Limit on the capacity preallocated for a snapshot chunk.
pub const CHUNK_CAPACITY_MAX: usize = 4 << 20;

pub fn metrics<'py>(
    py: Python<'py>,
    metrics: Vec<(&'static str, Value)>,
) -> PyResult<Bound<'py, PyDict>> {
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
pub fn connection<'py>(
    py: Python<'py>,
    view: &ConnectionView,
    port: u16,
) -> PyResult<Bound<'py, PyDict>> {
    let out = PyDict::new(py);
    out.set_item("conn", view.conn)?;
    out.set_item("address", &*view.address)?;
    out.set_item("port", port)?;
    out.set_item("session", view.session)?;
    out.set_item("timeout_ms", view.timeout_ms)?;
    out.set_item("queued", view.queued)?;
    out.set_item("received", view.received)?;
    out.set_item("sent", view.sent)?;
    out.set_item("last_op", view.last_op)?;
    out.set_item("established_us", view.established_us)?;
    out.set_item("last_cxid", view.last_cxid)?;
    out.set_item("last_zxid", view.last_zxid)?;
    out.set_item("last_response_us", view.last_response_us)?;
    out.set_item("last_latency", view.last_latency_ms)?;
    out.set_item("min_latency", view.min_latency_ms)?;
    out.set_item("avg_latency", view.mean_latency_ms)?;
    out.set_item("max_latency", view.max_latency_ms)?;
    Ok(out)
}

//! Decodes log entries into Python values for `raftkeeper data inspect`.

use pyo3::prelude::*;
use pyo3::types::{PyDict, PyList};
use raftkeeper_engine::entry::{Batch, Entry};
use raftkeeper_engine::front::FatalError;
use raftkeeper_engine::machine::describe;

use crate::errors::to_py;

/// Describes the requests in an entry payload. Raises `EngineError` if it is malformed.
#[pyfunction]
pub fn describe_entry<'py>(py: Python<'py>, payload: &[u8]) -> PyResult<Bound<'py, PyDict>> {
    let entry = Entry::decode(payload).map_err(|why| to_py(FatalError::from(why)))?;
    let out = PyDict::new(py);
    out.set_item("time_ms", entry.time_ms)?;
    out.set_item("enforces_quotas", entry.rules.enforces_quotas)?;
    let batches = PyList::empty(py);
    for batch in entry.batches {
        batches.append(describe_batch(py, batch)?)?;
    }
    out.set_item("batches", batches)?;
    Ok(out)
}

fn describe_batch<'py>(py: Python<'py>, mut batch: Batch<'_>) -> PyResult<Bound<'py, PyDict>> {
    let out = PyDict::new(py);
    out.set_item("member", batch.id.member)?;
    out.set_item("run", batch.id.run)?;
    out.set_item("origin", batch.id.origin)?;
    out.set_item("sequence", batch.id.sequence)?;
    let requests = PyList::empty(py);
    while let Some(request) = batch.next_request().map_err(|why| to_py(FatalError::from(why)))? {
        let row = PyDict::new(py);
        row.set_item("conn", request.conn)?;
        row.set_item("session", request.session)?;
        row.set_item("xid", request.xid)?;
        row.set_item("op", request.op)?;
        row.set_item("text", describe(request.op, request.body))?;
        requests.append(row)?;
    }
    out.set_item("requests", requests)?;
    Ok(out)
}

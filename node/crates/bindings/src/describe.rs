//! Decodes log entries into Python values for `raftkeeper data inspect`.

use pyo3::prelude::*;
use pyo3::types::{PyDict, PyList};
use raftkeeper_engine::entry::{Batch, Entry, Request};
use raftkeeper_engine::front::FatalError;
use raftkeeper_engine::machine::describe;

use crate::errors::to_py;
use crate::inspector_results::{Dict, dict};

/// Describes the requests in an entry payload. Raises `EngineError` if it is malformed.
#[pyfunction]
pub fn describe_entry<'py>(py: Python<'py>, payload: &[u8]) -> Dict<'py> {
    let entry = Entry::decode(payload).map_err(|why| to_py(FatalError::from(why)))?;
    let batches = PyList::empty(py);
    for batch in entry.batches {
        batches.append(describe_batch(py, batch)?)?;
    }
    dict!(py, entry => [time_ms], enforces_quotas = entry.rules.enforces_quotas, dates_sessions = entry.rules.dates_sessions, batches = batches)
}

fn describe_batch<'py>(py: Python<'py>, mut batch: Batch<'_>) -> Dict<'py> {
    let requests = PyList::empty(py);
    while let Some(request) = batch.next_request().map_err(|why| to_py(FatalError::from(why)))? {
        requests.append(describe_request(py, &request)?)?;
    }
    dict!(py, batch.id => [member, run, origin, sequence], requests = requests)
}

fn describe_request<'py>(py: Python<'py>, request: &Request<'_>) -> Dict<'py> {
    dict!(py, request => [conn, session, xid, op], text = describe(request.op, request.body))
}

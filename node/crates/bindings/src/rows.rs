//! Lazy Python iterators over connections, sessions and watches, for the admin commands.

use pyo3::IntoPyObjectExt;
use pyo3::prelude::*;
use raftkeeper_client_io::RoutedEngine;
use raftkeeper_engine::front::{ConnectionView, Cursor};

use crate::engine::Engine;
use crate::views;

pub enum Row {
    /// A connection and its remote port.
    Connection(ConnectionView, u16),
    Session((i64, i32, i64)),
    /// A session ID and one chunk of its ephemeral or watched paths.
    Paths((i64, Vec<String>)),
    /// A watched path and the sessions that have data watches on it.
    Watchers((String, Vec<i64>)),
}

/// A function that returns the next row of an admin command's listing, or `None` at the end.
type Next = fn(&RoutedEngine, &mut Cursor) -> Option<Row>;

#[pyclass(module = "raftkeeper._engine")]
pub struct Rows {
    engine: Py<Engine>,
    next: Next,
    cursor: Cursor,
}

impl Rows {
    pub const fn new(engine: Py<Engine>, next: Next) -> Self {
        Self { engine, next, cursor: Cursor::START }
    }
}

#[pymethods]
impl Rows {
    const fn __iter__(slf: Py<Self>) -> Py<Self> {
        slf
    }

    fn __next__<'py>(&mut self, py: Python<'py>) -> PyResult<Option<Bound<'py, PyAny>>> {
        let Self { engine, next, cursor } = self;
        let row = engine.borrow_mut(py).with_routes(|routed| next(routed, cursor));
        match row {
            None => Ok(None),
            Some(Row::Connection(view, port)) => {
                Ok(Some(views::connection(py, &view, port)?.into_any()))
            }
            Some(Row::Session(row)) => row.into_bound_py_any(py).map(Some),
            Some(Row::Paths(row)) => row.into_bound_py_any(py).map(Some),
            Some(Row::Watchers(row)) => row.into_bound_py_any(py).map(Some),
        }
    }
}

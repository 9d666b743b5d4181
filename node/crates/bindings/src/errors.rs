//! `EngineError`, raised when an entry or snapshot is invalid for the current state.

use pyo3::create_exception;
use pyo3::exceptions::PyException;
use pyo3::prelude::*;
use raftkeeper_engine::front::FatalError;

create_exception!(raftkeeper._engine, EngineError, PyException);

/// Converts an engine error to `EngineError`. The orphan rule prevents a `From` implementation.
pub fn to_py(error: FatalError) -> PyErr {
    EngineError::new_err(error.0.into_owned())
}

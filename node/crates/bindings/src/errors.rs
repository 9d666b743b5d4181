//! `EngineError`, raised when an entry or snapshot is invalid for the current state.

use pyo3::create_exception;
use pyo3::exceptions::PyException;
use pyo3::prelude::*;
use raftkeeper_engine::front::FatalError;
use raftkeeper_engine::machine::DIGEST_MISMATCH;

create_exception!(raftkeeper._engine, EngineError, PyException);
create_exception!(raftkeeper._engine, DigestMismatch, EngineError);

/// Converts an engine error to `EngineError`. The orphan rule prevents a `From` implementation.
pub fn to_py(error: FatalError) -> PyErr {
    EngineError::new_err(error.0.into_owned())
}

/// Converts the error of an import to `EngineError`, or to the subclass that has a remedy of its own.
pub fn import_error(error: &str) -> PyErr {
    if error == DIGEST_MISMATCH {
        DigestMismatch::new_err(DIGEST_MISMATCH)
    } else {
        EngineError::new_err(error.to_owned())
    }
}

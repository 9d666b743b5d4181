//! Works on snapshot contents without an engine, for backups. The functions are documented in `_engine.pyi`.

use pyo3::prelude::*;
use raftkeeper_engine::machine::{self, SECRET_BYTES};

use crate::errors::to_py;
use crate::exclusive::Exclusive;

#[pyfunction]
pub fn replace_snapshot_secret(chunk: &[u8], secret: [u8; SECRET_BYTES]) -> PyResult<Vec<u8>> {
    machine::replace_snapshot_secret(chunk, secret).map_err(|corrupt| to_py(corrupt.into()))
}

/// Both passes release the GIL, so that another thread can read the next chunks meanwhile.
#[pyclass(module = "raftkeeper._engine")]
pub struct SnapshotVerifier(Exclusive<machine::SnapshotVerifier>);

#[pymethods]
impl SnapshotVerifier {
    #[new]
    #[pyo3(signature = (*, seed))]
    fn new(seed: u64) -> Self {
        Self(Exclusive::new(machine::SnapshotVerifier::new(seed)))
    }

    fn scan(&mut self, py: Python<'_>, chunk: &[u8]) -> PyResult<()> {
        let verifier = self.0.get();
        py.detach(|| verifier.scan(chunk)).map_err(|corrupt| to_py(corrupt.into()))
    }

    fn check(&mut self, py: Python<'_>, chunk: &[u8]) -> PyResult<()> {
        let verifier = self.0.get();
        py.detach(|| verifier.check(chunk)).map_err(|corrupt| to_py(corrupt.into()))
    }

    fn finish(&mut self) -> PyResult<(u64, i64, u64)> {
        self.0.get().finish().map_err(|corrupt| to_py(corrupt.into()))
    }
}

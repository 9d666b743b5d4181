//! The Python `Replay` class, which `raftkeeper.history` uses. Its methods are documented in `_engine.pyi`.

use std::collections::BTreeMap;

use pyo3::prelude::*;
use pyo3::types::PyBytes;
use raftkeeper_engine::machine::encode_stat;
use raftkeeper_engine::replay::{self, Change, Until};

use crate::errors::to_py;
use crate::exclusive::Exclusive;

/// A change as passed to Python: (zxid, operation, path, cause, `is_ephemeral`, session, identities, previous zxid,
/// ACL).
type ChangeRow = (i64, &'static str, String, &'static str, bool, i64, Vec<String>, i64, Vec<u8>);

/// A znode as passed to Python: (data, ACL, `Stat`, owner, sequence counter).
type ZnodeRow = (Option<Vec<u8>>, Vec<u8>, Vec<u8>, i64, u64);

#[pyclass(module = "raftkeeper._engine")]
pub struct Replay(Exclusive<replay::Replay>);

#[pymethods]
impl Replay {
    #[new]
    #[pyo3(signature = (*, seed))]
    fn new(seed: u64) -> Self {
        Self(Exclusive::new(replay::Replay::new(seed)))
    }

    fn restore_begin(&mut self) {
        self.0.get().machine.restore_begin();
    }

    fn restore_chunk(&mut self, data: &[u8]) -> PyResult<()> {
        self.0.get().machine.restore_chunk(data).map_err(|corrupt| to_py(corrupt.into()))
    }

    fn restore_end(&mut self, py: Python<'_>) -> PyResult<()> {
        let machine = &mut self.0.get().machine;
        py.detach(|| machine.restore_end()).map_err(|corrupt| to_py(corrupt.into()))
    }

    #[pyo3(signature = (index, payload, until_zxid = None, until_ms = None))]
    fn apply(
        &mut self,
        index: u64,
        payload: &[u8],
        until_zxid: Option<i64>,
        until_ms: Option<i64>,
    ) -> PyResult<bool> {
        let until =
            Until { zxid: until_zxid.unwrap_or(i64::MAX), time_ms: until_ms.unwrap_or(i64::MAX) };
        self.0.get().apply(index, payload, until).map_err(to_py)
    }

    #[getter]
    fn index(&mut self) -> u64 {
        self.0.get().machine.applied_index()
    }

    #[getter]
    fn zxid(&mut self) -> i64 {
        self.0.get().machine.last_zxid()
    }

    #[getter]
    fn previous_zxid(&mut self) -> i64 {
        self.0.get().previous_zxid()
    }

    #[getter]
    fn time_ms(&mut self) -> i64 {
        self.0.get().machine.time_ms()
    }

    fn record_changes(&mut self, path: String) {
        self.0.get().record_changes(path);
    }

    fn take_changes(&mut self) -> Vec<ChangeRow> {
        let row = |change: Change| {
            let Change { zxid, operation, path, cause, is_ephemeral, session, identities, .. } =
                change;
            (
                zxid,
                operation,
                path,
                cause,
                is_ephemeral,
                session,
                identities,
                change.previous_zxid,
                change.acl,
            )
        };
        self.0.get().take_changes().into_iter().map(row).collect()
    }

    fn read(&mut self, path: &str) -> Option<ZnodeRow> {
        let machine = &self.0.get().machine;
        let znode = machine.store().read(machine.store().lookup(path)?)?;
        let (data, meta) = (znode.data.map(<[u8]>::to_vec), znode.meta);
        Some((data, machine.acl(meta.acl).to_vec(), encode_stat(&znode), meta.owner, meta.creates))
    }

    fn record_sequence_counters(&mut self) {
        self.0.get().record_sequence_counters();
    }

    fn take_sequence_counters(&mut self) -> BTreeMap<String, u64> {
        self.0.get().take_sequence_counters()
    }

    fn snapshot_begin(&mut self) -> (u64, i64) {
        self.0.get().machine.snapshot_begin()
    }

    fn snapshot_next<'py>(&mut self, py: Python<'py>, bytes_max: usize) -> Bound<'py, PyBytes> {
        let mut chunk = Vec::new();
        self.0.get().machine.snapshot_next(bytes_max, &mut chunk);
        PyBytes::new(py, &chunk)
    }
}

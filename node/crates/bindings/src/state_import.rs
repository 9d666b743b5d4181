//! Bindings for importing another server's data (`StateImport`) and exporting to ZooKeeper (`ZookeeperSnapshot`).

use pyo3::IntoPyObjectExt;
use pyo3::exceptions::PyValueError;
use pyo3::prelude::*;
use pyo3::pybacked::PyBackedBytes;
use pyo3::types::{IntoPyDict, PyBytes, PyDict};
use raftkeeper_engine::auth::AuthId;
use raftkeeper_engine::entry::Request;
use raftkeeper_engine::machine::{self, Changes, ClusterIdentity, StateImport as State};
use raftkeeper_engine::store::Meta;
use raftkeeper_engine::zookeeper_format::{self, FileReader, ZookeeperExport, format_named};

use crate::engine::Engine;
use crate::errors::{EngineError, import_error};
use crate::exclusive::Exclusive;
use crate::views::CHUNK_CAPACITY_MAX;

#[pyfunction]
pub fn next_import_epoch(zxid: i64, now_ms: i64) -> i64 {
    machine::next_import_epoch(zxid, now_ms)
}

#[pyfunction]
pub fn zxid_after_source(zxid: i64, source_zxid: i64, now_ms: i64) -> i64 {
    machine::zxid_after_source(zxid, source_zxid, now_ms)
}

#[pyclass(module = "raftkeeper._engine")]
pub struct StateImport {
    state: Exclusive<State>,
    file: Exclusive<Option<FileReader>>,
}

#[pymethods]
impl StateImport {
    #[new]
    #[pyo3(signature = (server, *, seed, verify_digest = true))]
    fn new(server: &str, seed: u64, verify_digest: bool) -> Self {
        let state = State::new(seed, zookeeper_format::hash_of_server(server), verify_digest);
        Self { state: Exclusive::new(state), file: Exclusive::new(None) }
    }

    fn begin_empty(&mut self) {
        self.state.get().begin_empty();
    }

    fn open(&mut self, kind: &str) -> PyResult<()> {
        let format = format_named(kind)
            .ok_or_else(|| PyValueError::new_err(format!("unknown file format {kind:?}")))?;
        *self.file.get() = Some(FileReader::new(format));
        Ok(())
    }

    fn feed(&mut self, py: Python<'_>, data: &[u8]) -> PyResult<()> {
        let file = self.file.get().as_mut().ok_or_else(no_file)?;
        let state = self.state.get();
        py.detach(|| file.feed(data, state)).map_err(EngineError::new_err)
    }

    fn rest<'py>(&mut self, py: Python<'py>) -> Option<Bound<'py, PyBytes>> {
        Some(PyBytes::new(py, self.file.get().as_ref()?.rest()?))
    }

    fn replay(&mut self, transaction: &[u8]) -> PyResult<()> {
        zookeeper_format::replay(transaction, self.state.get()).map_err(import_error)?;
        Ok(())
    }

    fn begin_journal(&mut self) {
        self.state.get().begin_journal();
    }

    fn take_changes<'py>(
        &mut self,
        py: Python<'py>,
        bytes_max: usize,
    ) -> PyResult<Bound<'py, PyAny>> {
        let changes = self.state.get().take_changes(bytes_max);
        let fields = |all: Changes| (all.deleted, all.sessions, all.written, all.is_last);
        changes.map(fields).into_bound_py_any(py)
    }

    fn contents(&mut self) -> (u64, u64) {
        self.state.get().contents()
    }

    #[getter]
    fn digests_compared(&mut self) -> u64 {
        self.state.get().digests_compared()
    }

    #[getter]
    fn is_digest_inconclusive(&mut self) -> bool {
        self.state.get().is_digest_inconclusive()
    }

    fn verify(&mut self) -> PyResult<()> {
        self.state.get().verify().map_err(|error| import_error(&error))
    }

    fn data<'py>(&mut self, py: Python<'py>, path: &str) -> Bound<'py, PyBytes> {
        let state = self.state.get();
        PyBytes::new(py, state.find(path).and_then(|id| state.read(id).data).unwrap_or_default())
    }

    fn end_dead_sessions(&mut self) {
        self.state.get().end_dead_sessions();
    }

    fn end(&mut self) -> PyResult<Option<String>> {
        let file = self.file.get().take().ok_or_else(no_file)?;
        file.end(self.state.get()).map_err(EngineError::new_err)
    }

    fn put_acl(&mut self, encoded: &[u8]) -> PyResult<u32> {
        self.state.get().acl(encoded).map_err(EngineError::new_err)
    }

    #[allow(clippy::needless_pass_by_value)] // PyO3 extracts the arguments into owned values
    fn put_znodes(&mut self, znodes: Vec<(String, Option<PyBackedBytes>, Stat)>) -> PyResult<()> {
        for (path, data, stat) in &znodes {
            let meta = to_meta(*stat);
            self.state
                .get()
                .put(path, data.as_deref(), &meta)
                .map_err(|reason| EngineError::new_err(format!("{path}: {reason}")))?;
        }
        Ok(())
    }

    fn put_session(&mut self, session: i64, timeout_ms: i32) {
        self.state.get().put_session(session, timeout_ms);
    }

    fn request(
        &mut self,
        session: i64,
        op: i32,
        body: &[u8],
        auth: Vec<(String, String)>,
        zxid: i64,
        time_ms: i64,
    ) -> i32 {
        let auth = auth.into_iter();
        let auth: Vec<AuthId> =
            auth.map(|(scheme, id)| AuthId { scheme: scheme.into(), id: id.into() }).collect();
        let request = Request {
            origin: 0,
            conn: 0,
            session,
            xid: 0,
            op,
            auth: 0,
            is_clickhouse: false,
            body,
        };
        self.state.get().request(&request, &auth, zxid, time_ms).0
    }

    #[getter]
    fn zxid(&mut self) -> i64 {
        self.state.get().zxid
    }

    #[setter]
    fn set_zxid(&mut self, zxid: i64) {
        self.state.get().zxid = zxid;
    }

    fn set_election_zxid(&mut self, zxid: i64) {
        self.state.get().election_zxid = zxid;
    }

    fn contains(&mut self, path: &str) -> bool {
        self.state.get().find(path).is_some()
    }

    fn require_zxid(&mut self, zxid: i64) {
        self.state.get().require_zxid(zxid);
    }

    fn finish(&mut self, py: Python<'_>) -> PyResult<()> {
        let state = self.state.get();
        py.detach(|| state.finish()).map_err(EngineError::new_err)
    }

    fn counts<'py>(&mut self, py: Python<'py>) -> PyResult<Bound<'py, PyDict>> {
        self.state.get().counts().into_py_dict(py)
    }

    fn ephemeral_owners(&mut self, limit: usize) -> Vec<(i64, i32, usize)> {
        let machine = self.state.get().machine();
        let rows =
            machine.sessions().map(|(id, view)| (id, view.timeout_ms, machine.ephemerals_of(id)));
        rows.filter(|(_, _, ephemerals)| *ephemerals > 0).take(limit).collect()
    }

    fn session_timeouts_ms(&mut self) -> Vec<i32> {
        self.state.get().machine().sessions().map(|(_, view)| view.timeout_ms).collect()
    }

    fn schemes(&mut self) -> Vec<String> {
        self.state.get().machine().acl_schemes().into_iter().collect()
    }

    #[pyo3(signature = (*, cluster_id, secret, now_ms))]
    fn fork_cluster(&mut self, cluster_id: &[u8], secret: &[u8], now_ms: i64) -> PyResult<i64> {
        let identity = match (cluster_id.try_into(), secret.try_into()) {
            (Ok(cluster_id), Ok(secret)) => ClusterIdentity { cluster_id, secret },
            _ => {
                return Err(PyValueError::new_err(
                    "cluster_id must be 16 bytes and secret must be 32 bytes",
                ));
            }
        };
        self.state.get().fork_cluster(identity, now_ms).map_err(|_| {
            EngineError::new_err("cannot convert this state: its zxid is too close to the maximum")
        })
    }

    fn snapshot_begin(&mut self) -> (u64, i64) {
        self.state.get().machine().snapshot_begin()
    }

    fn snapshot_next<'py>(&mut self, py: Python<'py>, bytes_max: usize) -> Bound<'py, PyBytes> {
        let mut chunk = Vec::with_capacity(bytes_max.min(CHUNK_CAPACITY_MAX));
        self.state.get().machine().snapshot_next(bytes_max, &mut chunk);
        PyBytes::new(py, &chunk)
    }
}

/// An iterator over the chunks of a snapshot in ZooKeeper's format.
#[pyclass(module = "raftkeeper._engine")]
pub struct ZookeeperSnapshot {
    engine: Py<Engine>,
    export: ZookeeperExport,
}

#[pymethods]
impl ZookeeperSnapshot {
    #[new]
    fn new(engine: Py<Engine>) -> Self {
        Self { engine, export: ZookeeperExport::default() }
    }

    #[getter]
    const fn largest_znode_bytes(&self) -> usize {
        self.export.largest_znode_bytes()
    }

    #[getter]
    const fn has_ttl_znodes(&self) -> bool {
        self.export.has_ttl_znodes()
    }

    #[getter]
    fn overflowed_counters(&self) -> Vec<String> {
        self.export.overflowed_counters().to_vec()
    }

    const fn __iter__(slf: Py<Self>) -> Py<Self> {
        slf
    }

    fn __next__<'py>(&mut self, py: Python<'py>) -> Option<Bound<'py, PyBytes>> {
        let mut chunk = Vec::with_capacity(CHUNK_CAPACITY_MAX);
        let (mut engine, export) = (self.engine.borrow_mut(py), &mut self.export);
        engine.with(|front| export.next(front.machine(), CHUNK_CAPACITY_MAX / 4, &mut chunk));
        (!chunk.is_empty()).then(|| PyBytes::new(py, &chunk))
    }
}

#[pyfunction]
pub fn uncompress_snappy<'py>(py: Python<'py>, block: &[u8]) -> PyResult<Bound<'py, PyBytes>> {
    let plain = zookeeper_format::uncompress_snappy(block);
    plain
        .map(|plain| PyBytes::new(py, &plain))
        .map_err(|_| PyValueError::new_err("corrupt Snappy block"))
}

/// The metadata of an imported znode: (czxid, mzxid, pzxid, ctime, mtime, version, child creation count, aversion,
/// owner, ACL).
type Stat = (i64, i64, i64, i64, i64, i32, u64, i32, i64, u32);

const fn to_meta(stat: Stat) -> Meta {
    let (czxid, mzxid, pzxid, ctime, mtime, version, creates, aversion, owner, acl) = stat;
    Meta { czxid, mzxid, pzxid, ctime, mtime, version, creates, aversion, owner, acl }
}

fn no_file() -> PyErr {
    PyValueError::new_err("cannot continue the import: no source file is open")
}

//! The Python `Engine` class, a thin wrapper around `Front`. Its methods are documented in `_engine.pyi`.
//!
//! The engine is shared with the client I/O threads, and `with` holds its lock for one call. Do not use Python objects
//! while holding the lock: creating one can run arbitrary Python code, which could try to take the lock again.

use std::sync::Arc;

use pyo3::exceptions::PyValueError;
use pyo3::prelude::*;
use pyo3::types::{PyBytes, PyDict};
use raftkeeper_client_io::{LoopKey, RoutedEngine, SharedEngine};
use raftkeeper_engine::auth::AuthId;
use raftkeeper_engine::front::limits::APPLY_STEPS_MAX;
use raftkeeper_engine::front::{
    Applications, BatchError, Config, DigestAlgorithm, Front, LeaseTiming, SaslStep, SuperuserToken,
};
use raftkeeper_engine::machine::{Capacity, Network};

use crate::errors::to_py;
use crate::rows::{Row, Rows};
use crate::views;

#[pyfunction]
pub fn is_ip_prefix(text: &str) -> bool {
    Network::parse(text).is_some()
}

#[pyfunction]
pub fn is_reserved_subject(subject: &str) -> bool {
    raftkeeper_engine::front::is_reserved_subject(subject)
}

#[pyclass(module = "raftkeeper._engine")]
pub struct Engine {
    pub shared: Arc<SharedEngine<RoutedEngine>>,
    pub key: LoopKey,
}

impl Engine {
    pub fn with<T: Send>(&mut self, work: impl FnOnce(&mut Front) -> T + Send) -> T {
        self.with_routes(|routed| work(&mut routed.front))
    }

    pub fn with_routes<T: Send>(&mut self, work: impl FnOnce(&mut RoutedEngine) -> T + Send) -> T {
        self.shared.call(&mut self.key, work)
    }
}

#[pymethods]
impl Engine {
    #[new]
    #[pyo3(signature = (
        *, origin, min_session_timeout_ms, max_session_timeout_ms, frame_bytes_max, batch_bytes_max,
        connection_outstanding_max, outstanding_max, digest_algorithm = "SHA1", super_digest = "",
        required_schemes = vec![], ensemble_names = vec![], skip_acl = false, sasl_enabled = false,
        reconfig_enabled = false, ttl_enabled = true, container_unused_ms = 0, zone = "", member = 1,
        linearizable_reads = false, read_only_mode = false, unsent_bytes_max = 67_108_864,
        memory_bytes_max = 536_870_912, apply_steps_max = APPLY_STEPS_MAX
    ))]
    // Allow the long argument list, because Python callers pass these arguments by keyword.
    #[allow(clippy::too_many_arguments, clippy::fn_params_excessive_bools)]
    fn new(
        origin: u64,
        min_session_timeout_ms: i32,
        max_session_timeout_ms: i32,
        frame_bytes_max: usize,
        batch_bytes_max: usize,
        connection_outstanding_max: usize,
        outstanding_max: usize,
        digest_algorithm: &str,
        super_digest: &str,
        required_schemes: Vec<String>,
        ensemble_names: Vec<String>,
        skip_acl: bool,
        sasl_enabled: bool,
        reconfig_enabled: bool,
        ttl_enabled: bool,
        container_unused_ms: i64,
        zone: &str,
        member: u32,
        linearizable_reads: bool,
        read_only_mode: bool,
        unsent_bytes_max: usize,
        memory_bytes_max: usize,
        apply_steps_max: usize,
    ) -> PyResult<Self> {
        let digest_algorithm = match digest_algorithm {
            "none" => None,
            name => Some(DigestAlgorithm::from_name(name).ok_or_else(|| {
                PyValueError::new_err(format!("unknown digest_algorithm {name:?}"))
            })?),
        };
        let front = Front::new(Config {
            origin,
            member,
            min_session_timeout_ms,
            max_session_timeout_ms,
            frame_bytes_max,
            large_write_bytes_max: 0,
            batch_bytes_max,
            connection_outstanding_max,
            outstanding_max,
            unsent_bytes_max,
            memory_bytes_max,
            digest_algorithm,
            super_digest: super_digest.to_owned(),
            superuser_token: None,
            public_settings: String::new(),
            required_schemes,
            ensemble_names,
            skip_acl,
            sasl_enabled,
            reconfig_enabled,
            ttl_enabled,
            container_unused_ms,
            zone: zone.to_owned(),
            linearizable_reads,
            read_only_mode,
            apply_steps_max,
        });
        let (shared, key) = SharedEngine::new(RoutedEngine::new(front));
        Ok(Self { shared: Arc::new(shared), key })
    }

    fn set_superuser_token(&mut self, secret: [u8; 16], file: String) {
        self.with(|front| front.set_superuser_token(SuperuserToken { secret, file }));
    }

    fn set_applications(&mut self, lines: Vec<(String, String, String)>) -> PyResult<()> {
        let mut applications = Applications::default();
        for (znode, scheme, id) in lines {
            if !applications.add(&znode, AuthId { scheme: scheme.into(), id: id.as_str().into() }) {
                return Err(PyValueError::new_err(format!("{id} is not an IP address or prefix")));
            }
        }
        self.with(|front| front.set_applications(applications));
        Ok(())
    }

    /// No session has the ID 0, so no client is given this password.
    fn ensemble_key(&mut self) -> [u8; 16] {
        self.with(|front| front.machine().password(0))
    }

    fn set_public_settings(&mut self, settings: String) {
        self.with(|front| front.set_public_settings(settings));
    }

    // Client connections

    fn connect(&mut self, address: &str, now_us: i64) -> u64 {
        self.with(|front| front.connect(address, now_us))
    }

    fn feed(&mut self, conn: u64, data: &[u8], now_us: i64) -> Vec<u8> {
        self.with(|front| {
            front.feed(conn, data, now_us);
            front.take_output(conn)
        })
    }

    fn disconnect(&mut self, conn: u64) {
        self.with(|front| front.disconnect(conn));
    }

    #[getter]
    fn pending_work(&self) -> u8 {
        self.shared.pending_work()
    }

    fn take_actions(&mut self) -> Vec<(u64, u8, String)> {
        let actions = self.with(Front::take_actions).into_iter();
        actions.map(|(conn, action, reason)| (conn, action as u8, reason.into_owned())).collect()
    }

    // Proposing and applying log entries

    #[pyo3(signature = (*, cluster_id, secret, first_session, now_ms, hold = false))]
    fn bootstrap_entry(
        &mut self,
        cluster_id: &[u8],
        secret: &[u8],
        first_session: i64,
        now_ms: i64,
        hold: bool,
    ) -> Vec<u8> {
        self.with(|front| front.bootstrap_entry(cluster_id, secret, first_session, now_ms, hold))
    }

    #[getter]
    fn held(&mut self) -> bool {
        self.with(|front| front.machine().is_held())
    }

    #[getter]
    fn bootstrapped(&mut self) -> bool {
        self.with(|front| front.machine().bootstrapped())
    }

    fn take_entry(&mut self, now_ms: i64) -> Option<Vec<u8>> {
        self.with(|front| front.take_entry(now_ms))
    }

    fn apply(&mut self, index: u64, payload: &[u8], now_us: i64) -> PyResult<bool> {
        self.with(|front| front.apply(index, payload, now_us)).map_err(to_py)
    }

    fn take_replies(&mut self) -> Vec<(u64, Vec<u8>)> {
        self.with(|front| core::iter::from_fn(|| front.take_reply()).collect())
    }

    #[getter]
    fn applied_index(&mut self) -> u64 {
        self.with(|front| front.applied_index())
    }

    #[getter]
    fn entry_in_progress(&mut self) -> bool {
        self.with(|front| front.is_entry_in_progress())
    }

    #[getter]
    fn last_zxid(&mut self) -> i64 {
        self.with(|front| front.machine().last_zxid())
    }

    // Session expiry and periodic maintenance

    fn tick(&mut self, now_us: i64) {
        self.with(|front| front.tick(now_us));
    }

    fn collect(&mut self, now_ms: i64) -> bool {
        self.with(|front| front.collect(now_ms))
    }

    fn reject_writes(&mut self, reason: &str) {
        self.with(|front| front.reject_writes(reason));
    }

    // Memory limits

    fn propose_capacities(&mut self, capacities: Vec<(u32, u64, bool)>) {
        let convert = |(member, state_bytes_max, under_pressure)| Capacity {
            member,
            state_bytes_max,
            under_pressure,
        };
        let capacities: Vec<_> = capacities.into_iter().map(convert).collect();
        self.with(|front| front.propose_capacities(&capacities));
    }

    fn capacities(&mut self) -> Vec<(u32, u64, bool)> {
        let convert = |one: &Capacity| (one.member, one.state_bytes_max, one.under_pressure);
        self.with(|front| front.machine().capacities().iter().map(convert).collect())
    }

    fn state_size(&mut self) -> (u64, u64) {
        self.with(|front| (front.machine().state_bytes(), front.machine().memory_bytes()))
    }

    fn longest_child_list(&mut self) -> Option<(String, u64)> {
        self.with(|front| front.machine().store().longest_child_list())
    }

    fn fullest_counter(&mut self) -> Option<(String, u64, u64)> {
        self.with(|front| front.machine().fullest_counter())
    }

    fn compact(&mut self) -> bool {
        self.with(Front::compact)
    }

    fn limit_snapshot_backlog(&mut self, bytes_max: usize) {
        self.with(|front| front.limit_snapshot_backlog(bytes_max));
    }

    fn allow_large_writes(&mut self, bytes_max: usize) {
        self.with(|front| front.allow_large_writes(bytes_max));
    }

    fn is_blocked_by_snapshot(&mut self) -> bool {
        self.with(|front| front.is_blocked_by_snapshot())
    }

    // Ensemble membership and leadership

    fn set_member(&mut self, member: u32) {
        self.with(|front| front.set_member(member));
    }

    fn next_batch<'py>(
        &mut self,
        py: Python<'py>,
        pending_bytes_max: usize,
    ) -> Option<(u64, Bound<'py, PyBytes>)> {
        let (number, batch) = self.with(|front| front.next_batch(pending_bytes_max))?;
        Some((number, PyBytes::new(py, &batch)))
    }

    #[getter]
    fn has_own_writes(&mut self) -> bool {
        self.with(Front::has_own_writes)
    }

    #[getter]
    fn pending_batch_count(&mut self) -> usize {
        self.with(|front| front.pending_batches().len())
    }

    fn pending_batches<'py>(&mut self, py: Python<'py>) -> Vec<(u64, Bound<'py, PyBytes>)> {
        let batches = self.with(|front| front.pending_batches().clone());
        batches.into_iter().map(|(number, batch)| (number, PyBytes::new(py, &batch))).collect()
    }

    fn queue_batch(&mut self, member: u32, number: u64, data: &[u8]) -> PyResult<()> {
        self.with(|front| front.queue_batch(member, number, data)).map_err(|error| {
            PyValueError::new_err(match error {
                BatchError::Malformed => "malformed batch of forwarded writes",
                BatchError::Gap => "batch is out of order: an earlier batch is missing",
            })
        })
    }

    fn discard_queued_batches(&mut self, member: u32) -> bool {
        self.with(|front| front.discard_queued_batches(member))
    }

    fn next_entry(&mut self, now_ms: i64, pending_bytes_max: usize) -> Option<(Vec<u8>, Vec<u32>)> {
        let proposal = self.with(|front| front.next_entry(now_ms, pending_bytes_max))?;
        Some((proposal.payload, proposal.followers))
    }

    fn discard_batches(&mut self) {
        self.with(Front::discard_batches);
    }

    fn set_leader(&mut self, leading: bool, now_us: i64) {
        self.with(|front| front.set_leader(leading, now_us));
    }

    #[pyo3(signature = (*, enabled))]
    fn set_quota_enforcement(&mut self, enabled: bool) {
        self.with(|front| front.set_quota_enforcement(enabled));
    }

    #[pyo3(signature = (*, enabled))]
    fn set_dated_sessions(&mut self, enabled: bool) {
        self.with(|front| front.set_dated_sessions(enabled));
    }

    #[getter]
    fn has_urgent_touches(&mut self) -> bool {
        self.with(|front| front.has_urgent_touches())
    }

    fn take_touches(&mut self, now_us: i64) -> Vec<u8> {
        self.with(|front| front.take_touches(now_us))
    }

    fn merge_touches(&mut self, touches: &[u8], now_us: i64) -> PyResult<Vec<u8>> {
        let grant = self.with(|front| front.merge_touches(touches, now_us));
        grant.map_err(|_| PyValueError::new_err("malformed session activity report"))
    }

    fn renew_leases(&mut self, grant: &[u8], now_us: i64) -> PyResult<bool> {
        let renewed = self.with(|front| front.renew_leases(grant, now_us));
        renewed.map_err(|_| PyValueError::new_err("malformed lease grant"))
    }

    fn take_barrier(&mut self) -> Option<u64> {
        self.with(Front::take_barrier)
    }

    fn complete_barrier(&mut self, token: u64, index: u64) {
        self.with(|front| front.complete_barrier(token, index));
    }

    fn require_leases(&mut self, required: bool, now_us: i64) {
        self.with(|front| front.require_leases(required, now_us));
    }

    fn suspend_leases(&mut self, suspended: bool) {
        self.with(|front| front.suspend_leases(suspended));
    }

    fn check_leases(&mut self, now_us: i64, grace_us: i64, tolerance_us: i64, paused_us: i64) {
        let timing = LeaseTiming { grace_us, tolerance_us };
        self.with(|front| front.check_leases(now_us, timing, paused_us));
    }

    fn have_all_leases_ended(&mut self, now_us: i64) -> bool {
        self.with(|front| front.have_all_leases_ended(now_us))
    }

    fn note_login_backlog(&mut self, now_us: i64) {
        self.with(|front| front.note_login_backlog(now_us));
    }

    fn extend_sessions(&mut self, now_us: i64) {
        self.with(|front| front.extend_sessions(now_us));
    }

    #[getter]
    fn read_only(&mut self) -> bool {
        self.with(|front| front.read_only())
    }

    fn clickhouse_features(&mut self) -> Vec<(&'static str, bool)> {
        self.with(|front| front.clickhouse_features())
    }

    fn digest(&mut self) -> (u64, i64, u64) {
        self.with(|front| front.digest())
    }

    fn drain(&mut self, count: usize) -> usize {
        self.with(|front| front.drain(count))
    }

    fn shed(&mut self, count: usize) -> usize {
        self.with(|front| front.shed(count))
    }

    fn undrain(&mut self) {
        self.with(Front::undrain);
    }

    // Reconfig requests

    fn take_reconfigs<'py>(&mut self, py: Python<'py>) -> Vec<(u64, Bound<'py, PyBytes>)> {
        let reconfigs = self.with(Front::take_reconfigs).into_iter();
        reconfigs.map(|(conn, body)| (conn, PyBytes::new(py, &body))).collect()
    }

    fn complete_reconfig(&mut self, conn: u64, error: i32, now_us: i64) {
        self.with(|front| front.complete_reconfig(conn, error, now_us));
    }

    // SASL authentication

    fn take_sasl_events(&mut self) -> Vec<u64> {
        self.with(Front::take_sasl_events)
    }

    fn take_sasl_token<'py>(&mut self, py: Python<'py>) -> Option<(u64, Bound<'py, PyBytes>)> {
        self.with(Front::take_sasl_token).map(|(conn, token)| (conn, PyBytes::new(py, &token)))
    }

    #[pyo3(signature = (conn, token, now_us, *, name = None, is_super = false))]
    fn send_sasl_response(
        &mut self,
        conn: u64,
        token: Option<&[u8]>,
        now_us: i64,
        name: Option<String>,
        is_super: bool,
    ) {
        let token = token.map(Into::into);
        let step = match name {
            Some(name) => SaslStep::Done { name, is_super, token },
            None => SaslStep::Challenge(token.unwrap_or_default()),
        };
        self.with(|front| front.send_sasl_response(conn, step, now_us));
    }

    fn fail_sasl(&mut self, conn: u64, now_us: i64) {
        self.with(|front| front.send_sasl_response(conn, SaslStep::Failed, now_us));
    }

    // Audit logging

    fn set_audit_time(&mut self, time: &str, user: &str) {
        self.with(|front| front.set_audit_time(time, user));
    }

    fn take_audit_lines(&mut self) -> String {
        self.with(Front::take_audit_lines)
    }

    // Taking and restoring snapshots

    #[pyo3(signature = (*, cluster_id, secret, now_ms))]
    fn fork_cluster(&mut self, cluster_id: &[u8], secret: &[u8], now_ms: i64) -> PyResult<i64> {
        self.with(|front| front.fork_cluster(cluster_id, secret, now_ms)).map_err(to_py)
    }

    fn snapshot_begin(&mut self) -> PyResult<(u64, i64)> {
        self.with(Front::snapshot_begin).map_err(to_py)
    }

    /// Releases the GIL, so that another thread can write the previous chunks meanwhile.
    fn snapshot_next<'py>(&mut self, py: Python<'py>, bytes_max: usize) -> Bound<'py, PyBytes> {
        // The last record ends beyond `bytes_max`. Without room for it, every chunk would be reallocated.
        let mut chunk = Vec::with_capacity(bytes_max.min(views::CHUNK_CAPACITY_MAX) * 9 / 8);
        py.detach(|| self.with(|front| front.snapshot_next(bytes_max, &mut chunk)));
        PyBytes::new(py, &chunk)
    }

    fn snapshot_abort(&mut self) {
        self.with(Front::snapshot_abort);
    }

    fn restore_begin(&mut self) {
        self.with(Front::restore_begin);
    }

    /// Releases the GIL, so that another thread can read the next chunks meanwhile.
    fn restore_chunk(&mut self, py: Python<'_>, data: &[u8]) -> PyResult<()> {
        py.detach(|| self.with(|front| front.restore_chunk(data))).map_err(to_py)
    }

    fn restore_step(&mut self, py: Python<'_>, znodes: u32) -> PyResult<bool> {
        py.detach(|| self.with(|front| front.restore_step(znodes))).map_err(to_py)
    }

    fn restore_end(&mut self) -> PyResult<()> {
        self.with(Front::restore_end).map_err(to_py)
    }

    // Metrics and introspection

    fn metrics<'py>(&mut self, py: Python<'py>) -> PyResult<Bound<'py, PyDict>> {
        views::metrics(py, self.with(|front| front.metrics()))
    }

    fn reset_metrics(&mut self) {
        self.with(Front::reset_metrics);
    }

    fn connections(slf: Py<Self>) -> Rows {
        Rows::new(slf, |routed, cursor| {
            let view = routed.front.next_connection(cursor)?;
            let port = routed.port(view.conn);
            Some(Row::Connection(view, port))
        })
    }

    fn reset_connection_metrics(&mut self) {
        self.with(Front::reset_connection_metrics);
    }

    fn sessions(slf: Py<Self>) -> Rows {
        Rows::new(slf, |routed, cursor| routed.front.next_session(cursor).map(Row::Session))
    }

    fn ephemerals(slf: Py<Self>) -> Rows {
        Rows::new(slf, |routed, cursor| routed.front.next_ephemerals(cursor).map(Row::Paths))
    }

    fn watches(slf: Py<Self>) -> Rows {
        Rows::new(slf, |routed, cursor| {
            let (session, paths) = routed.front.next_watches(cursor)?;
            Some(Row::Paths((session, paths.into_iter().map(Into::into).collect())))
        })
    }

    fn watched_paths(slf: Py<Self>) -> Rows {
        Rows::new(slf, |routed, cursor| {
            let (path, sessions) = routed.front.next_watched_path(cursor)?;
            Some(Row::Watchers((path.into(), sessions)))
        })
    }

    fn watch_counts(&mut self) -> (usize, usize, usize) {
        self.with(|front| front.watch_counts())
    }

    fn znode_data(&mut self, path: &str) -> Option<Vec<u8>> {
        self.with(|front| front.machine().stored_data(path).map(<[u8]>::to_vec))
    }

    fn quota_totals(&mut self) -> (std::collections::BTreeMap<String, [i64; 4]>, usize) {
        self.with(|front| front.machine().quota_totals())
    }

    fn quota_errors(&mut self) -> std::collections::BTreeMap<String, u64> {
        self.with(|front| front.quota_errors())
    }

    fn set_config(&mut self, data: &[u8]) {
        self.with(|front| front.set_config(data));
    }
}

//! The Python `Inspector` and `UsageScan` classes, which serve the admin API. They are documented in `_engine.pyi`.

use pyo3::exceptions::{
    PyBlockingIOError, PyFileNotFoundError, PyOSError, PyPermissionError, PyValueError,
};
use pyo3::prelude::*;
use raftkeeper_client_io::RoutedEngine;
use raftkeeper_engine::auth::AuthId;
use raftkeeper_engine::front::limits::THROTTLES_MAX;
use raftkeeper_engine::front::{Front, SessionInfo, SessionOrder, SessionQuery, ThrottleTarget};
use raftkeeper_engine::machine::{self, ChildQuery, InspectError};

use crate::engine::Engine;
use crate::inspector_results::{self as results, Dict};

/// The maximum number of items in a list that `Inspector` returns.
const LIMIT_MAX: i64 = 1000;

type Identities = Vec<(String, String)>;

/// The target of a throttle, as passed from Python: a session ID or an IP address.
#[derive(FromPyObject)]
enum Target {
    Session(i64),
    Address(String),
}

impl From<Target> for ThrottleTarget {
    fn from(target: Target) -> Self {
        match target {
            Target::Session(session) => Self::Session(session),
            Target::Address(address) => Self::Address(address),
        }
    }
}

#[pyclass(module = "raftkeeper._engine")]
pub struct Inspector {
    engine: Py<Engine>,
}

impl Inspector {
    fn with<T: Send>(&self, py: Python<'_>, work: impl FnOnce(&mut Front) -> T + Send) -> T {
        self.engine.borrow_mut(py).with(work)
    }
}

#[pymethods]
impl Inspector {
    #[new]
    const fn new(engine: Py<Engine>) -> Self {
        Self { engine }
    }

    fn digest_identities(&self, py: Python<'_>, credentials: &str) -> Identities {
        let identities = self.with(py, |front| front.digest_identities(credentials));
        identities.into_iter().map(|AuthId { scheme, id }| (scheme.into(), id.into())).collect()
    }

    fn znode<'py>(&self, py: Python<'py>, path: &str, identities: Identities) -> Dict<'py> {
        let znode =
            self.with(py, |front| front.machine().inspect_znode(path, &auth(front, identities)));
        results::znode(py, &znode.map_err(|error| to_py(error, path))?)
    }

    #[pyo3(signature = (path, identities, *, limit, cursor = None, contains = ""))]
    fn children<'py>(
        &self,
        py: Python<'py>,
        path: &str,
        identities: Identities,
        limit: i64,
        cursor: Option<&str>,
        contains: &str,
    ) -> Dict<'py> {
        let cursor = cursor.map(str::parse).transpose().map_err(|_| {
            PyValueError::new_err("malformed cursor: pass the cursor of the previous page")
        })?;
        let query = ChildQuery { cursor, limit: clamp(limit), contains };
        let page = self.with(py, |front| {
            front.machine().inspect_children(path, &auth(front, identities), query)
        });
        results::child_page(py, &page.map_err(|error| to_py(error, path))?)
    }

    #[pyo3(signature = (path, identities, *, limit, depth_max))]
    fn scan_usage(
        &self,
        py: Python<'_>,
        path: &str,
        identities: Identities,
        limit: i64,
        depth_max: usize,
    ) -> PyResult<UsageScan> {
        let scan = self.with(py, |front| {
            let auth = auth(front, identities);
            machine::UsageScan::new(front.machine(), path, auth, clamp(limit), depth_max)
        });
        let scan = scan.map_err(|error| to_py(error, path))?;
        Ok(UsageScan { engine: self.engine.clone_ref(py), scan })
    }

    #[pyo3(signature = (path, *, limit))]
    fn watchers<'py>(&self, py: Python<'py>, path: &str, limit: i64) -> Dict<'py> {
        let (watches, total) = self.with(py, |front| front.watchers(path, clamp(limit)));
        results::watch_list(py, &watches, total)
    }

    #[pyo3(signature = (*, limit, cursor = None, local_only = false, address = None))]
    fn sessions<'py>(
        &self,
        py: Python<'py>,
        limit: i64,
        cursor: Option<i64>,
        local_only: bool,
        address: Option<&str>,
    ) -> Dict<'py> {
        let cursor = cursor.unwrap_or(i64::MIN);
        let query = SessionQuery { cursor, limit: clamp(limit), local_only, address };
        let (ports, page) = self.engine.borrow_mut(py).with_routes(|routed| {
            let page = routed.front.session_page(query);
            (ports(routed, &page.sessions), page)
        });
        results::session_page(py, &page, &ports)
    }

    #[pyo3(signature = (order, *, limit, address = None))]
    fn top_sessions<'py>(
        &self,
        py: Python<'py>,
        order: &str,
        limit: i64,
        address: Option<&str>,
    ) -> PyResult<Vec<results::Row<'py>>> {
        let order = match order {
            "requests" => SessionOrder::Requests,
            "bytes" => SessionOrder::Bytes,
            "watches" => SessionOrder::Watches,
            "ephemerals" => SessionOrder::Ephemerals,
            _ => {
                return Err(PyValueError::new_err(format!(
                    "unknown order {order:?}: expected requests, bytes, watches or ephemerals"
                )));
            }
        };
        let (ports, sessions) = self.engine.borrow_mut(py).with_routes(|routed| {
            let sessions = routed.front.top_sessions(order, address, clamp(limit));
            (ports(routed, &sessions), sessions)
        });
        results::sessions(py, &sessions, &ports)
    }

    #[pyo3(signature = (session, *, limit))]
    fn session<'py>(
        &self,
        py: Python<'py>,
        session: i64,
        limit: i64,
    ) -> PyResult<Option<results::Row<'py>>> {
        let found = self.engine.borrow_mut(py).with_routes(|routed| {
            let detail = routed.front.session_detail(session, clamp(limit))?;
            Ok(detail.map(|detail| (port(routed, &detail.info), detail)))
        });
        let found = found.map_err(|error| to_py(error, ""))?;
        found.map(|(port, detail)| results::session_detail(py, &detail, port)).transpose()
    }

    #[pyo3(signature = (*, limit, session = None))]
    fn ended_sessions<'py>(
        &self,
        py: Python<'py>,
        limit: i64,
        session: Option<i64>,
    ) -> PyResult<Vec<results::Row<'py>>> {
        let ended = self.with(py, |front| front.session_history().ended(session, clamp(limit)));
        results::rows(py, &ended, results::ended_session)
    }

    #[pyo3(signature = (*, limit))]
    fn terminated_sessions<'py>(
        &self,
        py: Python<'py>,
        limit: i64,
    ) -> PyResult<Vec<results::Row<'py>>> {
        let ended = self.with(py, |front| front.session_history().terminated(clamp(limit)));
        results::rows(py, &ended, results::ended_session)
    }

    #[pyo3(signature = (*, limit, session = None))]
    fn closed_connections<'py>(
        &self,
        py: Python<'py>,
        limit: i64,
        session: Option<i64>,
    ) -> PyResult<Vec<results::Row<'py>>> {
        let closed = self
            .with(py, |front| front.session_history().closed_connections(session, clamp(limit)));
        results::rows(py, &closed, results::closed_connection)
    }

    #[pyo3(signature = (*, limit))]
    fn hot_paths<'py>(&self, py: Python<'py>, limit: i64) -> Dict<'py> {
        results::hot_paths(py, &self.with(py, |front| front.hot_paths(clamp(limit))))
    }

    #[pyo3(signature = (*, limit))]
    fn slow_requests<'py>(&self, py: Python<'py>, limit: i64) -> Dict<'py> {
        results::slow_requests(py, &self.with(py, |front| front.slow_requests(clamp(limit))))
    }

    fn set_slow_request_threshold(&self, py: Python<'_>, threshold_us: i64) {
        self.with(py, |front| front.set_slow_request_threshold(threshold_us));
    }

    fn close_session(&self, py: Python<'_>, session: i64) -> PyResult<bool> {
        self.with(py, |front| front.close_session(session)).map_err(|reason| {
            PyOSError::new_err(format!("cannot close session {session:#x}: {reason}"))
        })
    }

    #[pyo3(signature = (target, *, requests_per_second, duration_ms))]
    fn throttle(
        &self,
        py: Python<'_>,
        target: Target,
        requests_per_second: i64,
        duration_ms: i64,
    ) -> PyResult<()> {
        let rate = positive("requests_per_second", requests_per_second)?;
        let duration_ms = positive("duration_ms", duration_ms)?;
        self.with(py, |front| front.throttle(target.into(), rate, duration_ms)).map_err(|_| {
            PyValueError::new_err(format!(
                "this member already has the maximum of {THROTTLES_MAX} throttles: remove one first"
            ))
        })
    }

    fn unthrottle(&self, py: Python<'_>, target: Target) -> bool {
        self.with(py, |front| front.unthrottle(&target.into()))
    }

    fn throttles<'py>(&self, py: Python<'py>) -> PyResult<Vec<results::Row<'py>>> {
        results::rows(py, &self.with(py, |front| front.throttles()), results::throttle)
    }
}

#[pyclass(module = "raftkeeper._engine")]
pub struct UsageScan {
    engine: Py<Engine>,
    scan: machine::UsageScan,
}

#[pymethods]
impl UsageScan {
    fn step<'py>(&mut self, py: Python<'py>) -> PyResult<Option<results::Row<'py>>> {
        let Self { engine, scan } = self;
        let usage = engine.borrow_mut(py).with(|front| scan.step(front.machine()).cloned());
        usage.map(|usage| results::usage(py, &usage)).transpose()
    }
}

fn clamp(limit: i64) -> usize {
    limit.clamp(1, LIMIT_MAX) as usize
}

fn positive(name: &str, value: i64) -> PyResult<u32> {
    u32::try_from(value).ok().filter(|&value| value > 0).ok_or_else(|| {
        PyValueError::new_err(format!("{name} is {value}, but must be between 1 and {}", u32::MAX))
    })
}

fn auth(front: &Front, identities: Identities) -> Vec<AuthId> {
    let convert = |(scheme, id): (String, String)| AuthId { scheme: scheme.into(), id: id.into() };
    front.effective_identities(identities.into_iter().map(convert).collect())
}

/// Returns the remote port of a session's connection, or 0 if it is not connected to this member.
fn port(routed: &RoutedEngine, session: &SessionInfo) -> u16 {
    session.connection.as_ref().map_or(0, |connection| routed.port(connection.conn))
}

fn ports(routed: &RoutedEngine, sessions: &[SessionInfo]) -> Vec<u16> {
    sessions.iter().map(|session| port(routed, session)).collect()
}

fn to_py(error: InspectError, path: &str) -> PyErr {
    match error {
        InspectError::NoNode => {
            PyFileNotFoundError::new_err(format!("znode {path} does not exist"))
        }
        InspectError::NoAuth => {
            PyPermissionError::new_err(format!("the ACL of znode {path} does not allow reading it"))
        }
        InspectError::Busy => PyBlockingIOError::new_err(
            "this member is applying a large write or loading a snapshot: try again",
        ),
    }
}

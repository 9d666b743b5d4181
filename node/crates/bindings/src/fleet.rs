//! Bindings for the load generator's fleet of reconnecting clients. `_engine.pyi` documents the class.

use std::net::{Ipv4Addr, SocketAddr};

use pyo3::prelude::*;
use pyo3::types::PyDict;
use raftkeeper_load::{Fleet, FleetPlan};

use crate::load::{buckets, duration};

#[pyclass(module = "raftkeeper._engine")]
pub struct LoadFleet(Fleet);

#[pymethods]
impl LoadFleet {
    #[new]
    #[pyo3(signature = (*, servers, first_server, source, clients, session_timeout_s, parent, watches, seed))]
    #[expect(clippy::too_many_arguments, reason = "they are keyword-only in Python")]
    fn new(
        servers: Vec<String>,
        first_server: usize,
        source: &str,
        clients: usize,
        session_timeout_s: f64,
        parent: String,
        watches: usize,
        seed: u64,
    ) -> PyResult<Self> {
        let servers = servers.into_iter().map(|server| server.parse::<SocketAddr>());
        Ok(Self(Fleet::start(FleetPlan {
            servers: servers.collect::<Result<_, _>>()?,
            first_server,
            source: source.parse::<Ipv4Addr>()?,
            clients,
            session_timeout: duration(session_timeout_s)?,
            parent,
            watches,
            seed,
        })?))
    }

    fn status<'py>(&mut self, py: Python<'py>) -> PyResult<Bound<'py, PyDict>> {
        let status = self.0.status()?;
        let result = PyDict::new(py);
        result.set_item("opened", status.opened)?;
        result.set_item("connected", status.connected)?;
        result.set_item("expired", status.expired)?;
        result.set_item("disconnects", status.disconnects)?;
        result.set_item("failed_attempts", status.failed_attempts)?;
        result.set_item("outages", buckets(&status.outages))?;
        let since_reconnect_s = status.last_reconnect.map(|at| at.elapsed().as_secs_f64());
        result.set_item("since_reconnect_s", since_reconnect_s)?;
        result.set_item("longest_lag_s", status.longest_lag.as_secs_f64())?;
        Ok(result)
    }
}

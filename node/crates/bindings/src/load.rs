//! Bindings for the load generator. `_engine.pyi` documents the classes.

use std::collections::BTreeMap;
use std::io::{self, ErrorKind};
use std::net::TcpStream;
use std::os::fd::{BorrowedFd, RawFd};
use std::time::Duration;

use pyo3::exceptions::PyValueError;
use pyo3::prelude::*;
use pyo3::types::PyDict;
use raftkeeper_load::{Channel, Histogram, Plan, Run, Tls};

use crate::inspector_results::dict;

#[pyclass(frozen, module = "raftkeeper._engine")]
pub struct LoadTls(Tls);

#[pymethods]
impl LoadTls {
    #[new]
    #[expect(clippy::needless_pass_by_value, reason = "PyO3 extracts a tuple only by value")]
    fn new(authorities: &[u8], identity: Option<(Vec<u8>, Vec<u8>)>) -> PyResult<Self> {
        let identity = identity.as_ref().map(|(chain, key)| (&chain[..], &key[..]));
        Tls::new(authorities, identity).map(Self).map_err(PyValueError::new_err)
    }
}

/// A client connection of the load generator. The inner value becomes `None` when a benchmark run takes ownership
/// of the connection.
#[pyclass(module = "raftkeeper._engine")]
pub struct LoadConnection(Option<Channel>);

#[pymethods]
impl LoadConnection {
    #[new]
    fn new(fd: RawFd, tls: Option<&LoadTls>, host: &str, timeout_s: f64) -> PyResult<Self> {
        if fd < 0 {
            return Err(PyValueError::new_err("the socket is closed"));
        }
        // SAFETY: the descriptor is not -1, and the caller keeps it open during this call, which only duplicates it.
        let socket = TcpStream::from(unsafe { BorrowedFd::borrow_raw(fd) }.try_clone_to_owned()?);
        let tls = tls.map(|tls| (&tls.0, host));
        Ok(Self(Some(Channel::new(socket, tls, duration(timeout_s)?)?)))
    }

    fn sendall(&mut self, py: Python<'_>, data: &[u8]) -> PyResult<()> {
        let channel = self.0.as_mut().ok_or_else(already_used)?;
        Ok(py.detach(|| channel.send_blocking(data)).map_err(name_timeout)?)
    }

    fn recv(&mut self, py: Python<'_>, size: usize) -> PyResult<Vec<u8>> {
        let channel = self.0.as_mut().ok_or_else(already_used)?;
        let mut buffer = vec![0; size];
        let count = py.detach(|| channel.receive_blocking(&mut buffer)).map_err(name_timeout)?;
        buffer.truncate(count);
        Ok(buffer)
    }
}

#[pyclass(frozen, module = "raftkeeper._engine")]
pub struct LoadPlan(Plan);

#[pymethods]
impl LoadPlan {
    #[new]
    #[pyo3(signature = (
        *, workload, dataset, scratch, first_znode, znodes, value_bytes, creates_per_request, connections, threads,
        depth, rate, warm_up_s, measured_s, drain_s, response_timeout_s, seed, keep
    ))]
    #[expect(clippy::too_many_arguments, reason = "they are keyword-only in Python")]
    fn new(
        workload: &str,
        dataset: String,
        scratch: String,
        first_znode: u64,
        znodes: u64,
        value_bytes: usize,
        creates_per_request: u64,
        connections: usize,
        threads: usize,
        depth: usize,
        rate: Option<f64>,
        warm_up_s: f64,
        measured_s: f64,
        drain_s: f64,
        response_timeout_s: f64,
        seed: u64,
        keep: bool,
    ) -> PyResult<Self> {
        let plan = Plan {
            kind: workload.parse().map_err(PyValueError::new_err)?,
            dataset,
            scratch,
            znodes: first_znode..znodes,
            value_bytes,
            creates_per_request,
            connections,
            threads,
            depth,
            rate,
            warm_up: duration(warm_up_s)?,
            measured: duration(measured_s)?,
            drain: duration(drain_s)?,
            response_timeout: duration(response_timeout_s)?,
            seed,
            keep,
        };
        plan.validate().map_err(PyValueError::new_err)?;
        Ok(Self(plan))
    }

    fn directories(&self) -> Vec<String> {
        self.0.directories()
    }
}

#[pyclass(module = "raftkeeper._engine")]
pub struct LoadRun(Run);

#[pymethods]
impl LoadRun {
    #[new]
    fn new(
        plan: &LoadPlan,
        connections: Vec<PyRefMut<'_, LoadConnection>>,
        ping_interval_s: f64,
    ) -> PyResult<Self> {
        let channels = connections.into_iter().map(|mut one| one.0.take().ok_or_else(already_used));
        let channels = channels.collect::<PyResult<_>>()?;
        Ok(Self(Run::start(&plan.0, channels, duration(ping_interval_s)?)?))
    }

    fn elapsed_s(&self) -> f64 {
        self.0.elapsed().as_secs_f64()
    }

    fn completed(&self) -> u64 {
        self.0.completed()
    }

    fn stop(&self) {
        self.0.stop();
    }

    fn is_finished(&self) -> bool {
        self.0.is_finished()
    }

    fn join<'py>(&mut self, py: Python<'py>) -> PyResult<Bound<'py, PyDict>> {
        let measured = py.detach(|| self.0.join())?;
        let steps = PyDict::new(py);
        for (step, histogram) in &measured.steps {
            steps.set_item(step.name(), buckets(histogram))?;
        }
        dict!(py, measured => [completed, requests, offered, unfinished, dropped, errors, lost_connections],
            seconds = measured.duration.as_secs_f64(),
            latency = buckets(&measured.latency),
            lag = buckets(&measured.lag),
            steps = steps,
            longest_silence_ms = measured.longest_silence().as_secs_f64() * 1e3,
            generator_cpu_s = measured.cpu.as_secs_f64(),
        )
    }
}

fn buckets(histogram: &Histogram) -> BTreeMap<u64, u64> {
    histogram.buckets().collect()
}

fn duration(seconds: f64) -> PyResult<Duration> {
    Duration::try_from_secs_f64(seconds)
        .map_err(|_| PyValueError::new_err(format!("{seconds} is not a valid number of seconds")))
}

fn already_used() -> PyErr {
    PyValueError::new_err("the connection already belongs to a run")
}

/// Converts `EAGAIN` to a "timed out" error. A blocking socket returns `EAGAIN` when its timeout expires.
fn name_timeout(error: io::Error) -> io::Error {
    match error.kind() {
        ErrorKind::WouldBlock => io::Error::new(ErrorKind::TimedOut, "timed out"),
        _ => error,
    }
}

//! Bindings for the log writer. Turns Python entries into jobs for the disk thread, or for a fake disk in tests.

use std::os::fd::RawFd;

use pyo3::exceptions::PyValueError;
use pyo3::prelude::*;
use pyo3::pybacked::PyBackedBytes;
use pyo3::types::PyBytes;
use pyo3::{PyTraverseError, PyVisit, intern};
use raftkeeper_engine::wal::writer::{
    self, BlockPosition, Entry, Job, Limits, RESTART, Segment, Write,
};

use crate::disk::DiskThread;
use crate::log::{MarkFields, from_fields};

/// The fields read from a Python `Segment`.
#[derive(FromPyObject)]
struct SegmentFields {
    write_fds: Vec<RawFd>,
    sequence: u64,
    salt: u64,
    sector_bytes: u64,
    size: u64,
    end: u64,
}

impl From<SegmentFields> for Segment {
    fn from(fields: SegmentFields) -> Self {
        let SegmentFields { write_fds, sequence, salt, sector_bytes, size, end } = fields;
        Self { fds: write_fds, sequence, salt, sector_bytes, size, end }
    }
}

#[pyclass(subclass, module = "raftkeeper._engine")]
pub struct LogWriter {
    log: writer::LogWriter<PyBackedBytes>,
    disk: Py<PyAny>,
    wakeup: Py<PyAny>,
    hard_state: Py<PyAny>,
    hard_state_fd: RawFd,
    reserve_bytes: u64,
    /// Why the next log segment could not be allocated. Empty if allocation has not failed.
    #[pyo3(get, set)]
    allocation_error: String,
    /// Whether the space for that segment is being freed, so that writes should wait instead of failing.
    #[pyo3(get, set)]
    expects_space: bool,
}

#[pymethods]
impl LogWriter {
    #[new]
    #[allow(clippy::too_many_arguments)] // the constructor has only one caller, so an options struct would not help
    fn new(
        disk: Py<PyAny>,
        wakeup: Py<PyAny>,
        hard_state: Py<PyAny>,
        mark: (RawFd, u64, MarkFields),
        previous: u32,
        segment: SegmentFields,
        segment_bytes: u64,
        block_bytes_max: u64,
        reserve_bytes: u64,
    ) -> Self {
        let limits = Limits { segment: segment_bytes, block: block_bytes_max };
        let (fd, offset, mark) = mark;
        Self {
            log: writer::LogWriter::new(
                limits,
                previous,
                from_fields(mark),
                (fd, offset),
                segment.into(),
            ),
            disk,
            wakeup,
            hard_state,
            hard_state_fd: fd,
            reserve_bytes,
            allocation_error: String::new(),
            expects_space: false,
        }
    }

    #[pyo3(signature = (number, hard_state, records, *, restart = None))]
    fn write(
        &mut self,
        py: Python<'_>,
        number: u64,
        hard_state: Option<(u64, u64)>,
        mut records: Vec<Entry<PyBackedBytes>>,
        restart: Option<(u64, u64)>,
    ) -> PyResult<()> {
        if let Some((index, term)) = restart {
            records.insert(0, (index, term, RESTART, PyBytes::new(py, b"").into()));
        }
        let hard_state = match hard_state {
            Some(state) => self.encode_hard_state(py, state)?,
            None => Vec::new(),
        };
        self.log.add(number, hard_state, records);
        self.write_waiting(py)?;
        if self.log.in_flight().is_none() && self.log.blocked_bytes().is_some() {
            // No disk job will cause the `poll` that allocates the missing segment.
            self.wakeup.call_method0(py, "notify")?;
        }
        Ok(())
    }

    /// Processes completed disk jobs. Calls back into the Python subclass if the disk has failed or a new log
    /// segment is needed.
    fn poll(slf: &Bound<'_, Self>) -> PyResult<Option<u64>> {
        let (py, mut writer) = (slf.py(), slf.borrow_mut());
        // Drain the wakeup descriptor before checking for completed jobs. In the opposite order, the wakeup for a
        // job that completes in between would be lost.
        writer.wakeup.call_method0(py, intern!(py, "drain"))?;
        let (done, failure, errno): (u64, String, i32) =
            writer.disk.call_method0(py, intern!(py, "done"))?.extract(py)?;
        if !failure.is_empty() {
            drop(writer);
            return slf.call_method1("_on_disk_failed", (failure, errno)).map(|_| None);
        }
        let durable = writer.advance(py, done)?;
        if writer.log.needed_segment_bytes() > 0 {
            drop(writer);
            slf.call_method0("_on_segment_needed")?;
        }
        Ok(durable)
    }

    #[pyo3(signature = (closed = false))]
    fn sync_mark(&mut self, py: Python<'_>, closed: bool) -> PyResult<()> {
        if closed {
            self.log.abandon_rounds(); // no caller waits for the writes in flight once the log is closed
            self.write_waiting(py)?;
        }
        match self.log.sync_mark(closed) {
            Some(job) => self.send(py, job).map(drop),
            None => Ok(()),
        }
    }

    fn add_segment(&mut self, py: Python<'_>, segment: SegmentFields) -> PyResult<()> {
        self.log.add_segment(segment.into());
        self.write_waiting(py)
    }

    fn remove_spare(&mut self) {
        self.log.remove_spare();
    }

    /// Lets Python's garbage collector find reference cycles through the writer. Such a cycle occurs in tests,
    /// where the fake disk holds a reference to the whole simulation.
    #[allow(clippy::needless_pass_by_value)] // signature required by PyO3
    fn __traverse__(&self, visit: PyVisit<'_>) -> Result<(), PyTraverseError> {
        visit.call(&self.disk)?;
        visit.call(&self.wakeup)?;
        visit.call(&self.hard_state)
    }

    fn take_block_positions(&mut self) -> Vec<BlockPosition> {
        self.log.take_block_positions()
    }

    #[getter]
    fn in_flight(&self) -> Option<u64> {
        self.log.in_flight()
    }

    #[getter]
    const fn depth(&self) -> usize {
        self.log.depth
    }

    #[setter]
    const fn set_depth(&mut self, depth: usize) {
        self.log.depth = depth;
    }

    #[getter]
    fn idle(&self) -> bool {
        self.log.is_idle()
    }

    #[getter]
    fn needed_segment_bytes(&self) -> u64 {
        self.log.needed_segment_bytes()
    }

    #[getter]
    const fn durable_segment(&self) -> u64 {
        self.log.durable_segment
    }

    #[getter]
    fn available_bytes(&self) -> u64 {
        // Keep the reserve for the waiting writes, in case no space is freed after all.
        if self.expects_space && self.is_in_reserve() { 0 } else { self.log.available_bytes() }
    }

    #[getter]
    fn full(&self) -> &str {
        if !self.expects_space && self.is_in_reserve() { &self.allocation_error } else { "" }
    }

    #[getter]
    const fn bytes_written(&self) -> u64 {
        self.log.bytes_written
    }
}

impl LogWriter {
    fn is_in_reserve(&self) -> bool {
        !self.allocation_error.is_empty() && self.log.available_bytes() < self.reserve_bytes
    }

    /// Processes finished disk jobs: marks their log writes as durable and submits the writes that were
    /// waiting.
    ///
    /// `done` is the total number of finished disk jobs. Returns the sequence number of the latest log write
    /// that became durable, or `None` if no write did.
    fn advance(&mut self, py: Python<'_>, done: u64) -> PyResult<Option<u64>> {
        let mut durable = None;
        while let Some(number) = self.log.end_rounds(done) {
            durable = Some(number);
            self.write_waiting(py)?;
        }
        Ok(durable)
    }

    fn encode_hard_state(&self, py: Python<'_>, state: (u64, u64)) -> PyResult<Vec<Write>> {
        let writes = self
            .hard_state
            .call_method1(py, "writes", state)?
            .extract::<Vec<(u64, Vec<u8>)>>(py)?;
        let fd = self.hard_state_fd;
        Ok(writes.into_iter().map(|(offset, data)| Write { fd, offset, data }).collect())
    }

    fn write_waiting(&mut self, py: Python<'_>) -> PyResult<()> {
        loop {
            let jobs = self.log.take_jobs().map_err(|_| {
                PyValueError::new_err(
                    "log entries that are written together must have consecutive indexes",
                )
            })?;
            if jobs.is_empty() {
                return Ok(());
            }
            for job in jobs {
                let is_awaited = job.is_awaited;
                let number = self.send(py, job)?;
                if is_awaited {
                    self.log.await_job(number);
                }
            }
        }
    }

    fn send(&self, py: Python<'_>, job: Job) -> PyResult<u64> {
        let disk = self.disk.bind(py);
        if let Ok(thread) = disk.cast::<DiskThread>() {
            return thread.get().add(job);
        }
        let bytes = |write: Write| (write.fd, write.offset, PyBytes::new(py, &write.data));
        let (fd, offset, data) = bytes(job.write);
        let arguments = (fd, offset, data, job.note.map(bytes), job.overlaps);
        disk.call_method1(intern!(py, "write_sync"), arguments)?.extract()
    }
}

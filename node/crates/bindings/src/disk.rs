//! The thread that writes and fsyncs the log. It runs jobs in order and never takes the GIL.
//!
//! It stops permanently at the first failure, because the state of a file is unknown after a failed fsync.

use std::collections::VecDeque;
use std::fs::File;
use std::io::{Error, Result};
use std::mem::ManuallyDrop;
use std::os::fd::{FromRawFd, RawFd};
use std::os::unix::fs::FileExt;
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::thread::{self, JoinHandle};
use std::time::Instant;

use pyo3::exceptions::PyOSError;
use pyo3::prelude::*;
use raftkeeper_engine::wal::writer::{Job, Write};

/// Maximum number of fsync latency samples that are buffered until `fsync_us` collects them. If the buffer
/// fills up, all buffered samples are discarded.
const DURATIONS_MAX: usize = 4096;

/// The CPU time slice that the disk thread requests from the Linux scheduler. The thread runs for only tens
/// of microseconds at a time. A short slice gets it scheduled sooner on a busy CPU, without increasing its
/// share of CPU time.
#[cfg(target_os = "linux")]
const SLICE_NS: u64 = 100_000;

#[derive(Default)]
struct State {
    queue: VecDeque<Job>,
    issued: u64,
    done: u64,
    /// Message and errno of the I/O error that stopped the disk thread.
    failure: Option<(String, i32)>,
    closing: bool,
    fsync_us: Vec<u64>,
}

#[derive(Default)]
struct Shared {
    state: Mutex<State>,
    wake: Condvar,
}

impl Shared {
    /// Locks the disk thread's state. Ignores poisoning, because no code panics while it holds the lock.
    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[pyclass(frozen, module = "raftkeeper._engine")]
pub struct DiskThread {
    shared: Arc<Shared>,
    thread: Mutex<Option<JoinHandle<()>>>,
}

#[pymethods]
impl DiskThread {
    #[new]
    fn new(notify_fd: RawFd) -> PyResult<Self> {
        let shared = Arc::new(Shared::default());
        let for_thread = Arc::clone(&shared);
        let thread = thread::Builder::new()
            .name("raftkeeper-disk".into())
            .spawn(move || run(&for_thread, notify_fd))?;
        Ok(Self { shared, thread: Mutex::new(Some(thread)) })
    }

    #[pyo3(signature = (fd, offset, data, note = None))]
    fn write_sync(
        &self,
        fd: RawFd,
        offset: u64,
        data: Vec<u8>,
        note: Option<(RawFd, u64, Vec<u8>)>,
    ) -> PyResult<u64> {
        let note = note.map(|(fd, offset, data)| Write { fd, offset, data });
        self.add(Job { write: Write { fd, offset, data }, note, is_awaited: true })
    }

    fn done(&self) -> (u64, String, i32) {
        let state = self.shared.lock();
        let (text, errno) = state.failure.clone().unwrap_or_default();
        (state.done, text, errno)
    }

    fn fsync_us(&self) -> Vec<u64> {
        std::mem::take(&mut self.shared.lock().fsync_us)
    }

    fn close(&self, py: Python<'_>) {
        self.shared.lock().closing = true;
        self.shared.wake.notify_one();
        let thread = self.thread.lock().unwrap_or_else(PoisonError::into_inner).take();
        if let Some(thread) = thread {
            // A panic in the disk thread can be ignored: `done` reports only completed jobs, so an interrupted
            // write is never acknowledged.
            py.detach(|| drop(thread.join()));
        }
    }
}

impl DiskThread {
    /// Queues a job and returns its sequence number. Jobs are numbered from 1.
    pub fn add(&self, job: Job) -> PyResult<u64> {
        let mut state = self.shared.lock();
        if state.closing {
            return Err(PyOSError::new_err("cannot submit the write: the disk thread has stopped"));
        }
        state.issued += 1;
        let number = state.issued;
        if state.failure.is_none() {
            state.queue.push_back(job);
        }
        // Release the lock before notifying, so that the disk thread does not wake up only to block on the
        // lock.
        drop(state);
        self.shared.wake.notify_one();
        Ok(number)
    }
}

fn run(shared: &Shared, notify_fd: RawFd) {
    #[cfg(target_os = "linux")]
    request_time_slice(SLICE_NS);
    while let Some(job) = next_job(shared) {
        let outcome = write_and_sync(&job);
        let mut state = shared.lock();
        match outcome {
            Ok(micros) => {
                state.done += 1;
                if state.fsync_us.len() == DURATIONS_MAX {
                    state.fsync_us.clear();
                }
                state.fsync_us.push(micros);
            }
            Err(error) => {
                state.failure = Some((error.to_string(), error.raw_os_error().unwrap_or(0)));
                state.queue.clear();
            }
        }
        let failed = state.failure.is_some();
        drop(state);
        notify(notify_fd);
        if failed {
            return;
        }
    }
}

/// Asks the scheduler for a time slice of `slice_ns` for the calling thread. Has no effect before Linux 6.12, or under
/// a scheduling policy other than `SCHED_OTHER`.
#[cfg(target_os = "linux")]
fn request_time_slice(slice_ns: u64) {
    // SAFETY: the calls only affect this thread's scheduling. `attributes` outlives them and has the correct `size`.
    unsafe {
        let attributes = libc::sched_attr {
            size: size_of::<libc::sched_attr>() as u32,
            sched_policy: libc::SCHED_OTHER as u32,
            sched_flags: libc::SCHED_FLAG_KEEP_POLICY as u64,
            sched_nice: libc::getpriority(libc::PRIO_PROCESS, 0),
            sched_priority: 0,
            sched_runtime: slice_ns,
            sched_deadline: 0,
            sched_period: 0,
        };
        libc::syscall(libc::SYS_sched_setattr, 0, &raw const attributes, 0);
    }
}

/// Waits for the next disk job. Returns `None` once the disk thread is shutting down and its queue is empty.
fn next_job(shared: &Shared) -> Option<Job> {
    let mut state = shared.lock();
    loop {
        if let Some(job) = state.queue.pop_front() {
            return Some(job);
        }
        if state.closing {
            return None;
        }
        state = shared.wake.wait(state).unwrap_or_else(PoisonError::into_inner);
    }
}

fn write_and_sync(job: &Job) -> Result<u64> {
    let file = write(&job.write)?;
    let started = Instant::now();
    file.sync_data()?;
    let elapsed = started.elapsed();
    if let Some(note) = &job.note {
        write(note)?;
    }
    Ok(u64::try_from(elapsed.as_micros()).unwrap_or(u64::MAX))
}

fn write(write: &Write) -> Result<ManuallyDrop<File>> {
    if write.fd < 0 {
        return Err(Error::from_raw_os_error(libc::EBADF));
    }
    // SAFETY: the caller keeps the descriptor open until the job is done, and `ManuallyDrop` prevents closing it here.
    let file = ManuallyDrop::new(unsafe { File::from_raw_fd(write.fd) });
    file.write_all_at(&write.data, write.offset)?;
    Ok(file)
}

/// Wakes the event loop through a non-blocking eventfd or pipe. The caller owns the descriptors.
#[pyclass(frozen, module = "raftkeeper._engine")]
pub struct FdWakeup {
    read_fd: RawFd,
    write_fd: RawFd,
}

#[pymethods]
impl FdWakeup {
    #[new]
    const fn new(read_fd: RawFd, write_fd: RawFd) -> Self {
        Self { read_fd, write_fd }
    }

    fn notify(&self) {
        notify(self.write_fd);
    }

    /// Discards all pending wakeups by reading the descriptor until it is empty.
    fn drain(&self) {
        let mut buffer = [0u8; 256];
        loop {
            // SAFETY: `buffer` has the given length and outlives the call.
            let count =
                unsafe { libc::read(self.read_fd, buffer.as_mut_ptr().cast(), buffer.len()) };
            if count < buffer.len() as isize {
                return;
            }
        }
    }
}

/// Signals an eventfd or pipe. Write errors are ignored: they occur only if the pipe or the eventfd counter is
/// full, in which case a wakeup is already pending.
pub fn notify(fd: RawFd) {
    let one = 1u64.to_ne_bytes();
    // SAFETY: `one` is eight bytes and outlives the call.
    unsafe {
        libc::write(fd, one.as_ptr().cast(), one.len());
    }
}

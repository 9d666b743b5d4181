//! The threads that write and fsync the log. They never take the GIL.
//!
//! Jobs start in order. One that is marked as overlapping starts as soon as a thread is free, and any other waits until
//! all earlier jobs are done. A job is *done* once it and all earlier jobs are durable and its note is written.
//!
//! The threads stop permanently at the first failure, because the state of a file is unknown after a failed fsync.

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
use raftkeeper_engine::wal::writer::{Job, SECTOR_BYTES_MAX, Write};

/// Maximum number of fsync latency samples that are buffered until `fsync_us` collects them. If the buffer
/// fills up, all buffered samples are discarded.
const DURATIONS_MAX: usize = 4096;

/// The CPU time slice that the disk thread requests from the Linux scheduler. The thread runs for only tens
/// of microseconds at a time. A short slice gets it scheduled sooner on a busy CPU, without increasing its
/// share of CPU time.
#[cfg(target_os = "linux")]
const SLICE_NS: u64 = 100_000;

/// A job that has started but is not done.
enum Started {
    Running,
    /// The job's write is durable. Holds its note.
    Durable(Option<Write>),
}

#[derive(Default)]
struct State {
    queue: VecDeque<Job>,
    /// The jobs from number `done + 1` on that have started.
    started: VecDeque<Started>,
    issued: u64,
    done: u64,
    /// The threads without a job. The last one became idle most recently, and is woken first.
    idle: Vec<usize>,
    /// Message and errno of the I/O error that stopped the disk threads.
    failure: Option<(String, i32)>,
    closing: bool,
    /// The duration of each recent write with its fsync, and whether an earlier job was running when its job started.
    fsync_us: Vec<(u64, bool)>,
}

impl State {
    fn may_start(&self) -> bool {
        self.queue.front().is_some_and(|job| job.overlaps || self.started.is_empty())
    }

    /// Returns the idle thread to wake, if the next job can start.
    fn take_idle(&mut self) -> Option<usize> {
        if self.may_start() { self.idle.pop() } else { None }
    }

    fn fail(&mut self, error: &Error) {
        self.failure.get_or_insert_with(|| (error.to_string(), error.raw_os_error().unwrap_or(0)));
        self.queue.clear();
    }
}

struct Shared {
    state: Mutex<State>,
    /// Held while a thread writes a note and advances `done`, so that notes are written in order. It is separate from
    /// `state`, because the event loop must not wait for a write.
    completing: Mutex<()>,
    /// One condition variable per thread.
    wakes: Vec<Condvar>,
}

impl Shared {
    /// Locks the disk threads' state. Ignores poisoning, because no code panics while it holds the lock.
    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Releases the lock before waking `thread`, so that the thread does not wake up only to block on the lock.
    fn unlock_and_wake(&self, state: MutexGuard<'_, State>, thread: Option<usize>) {
        drop(state);
        if let Some(thread) = thread {
            self.wakes[thread].notify_one();
        }
    }
}

#[pyclass(frozen, module = "raftkeeper._engine")]
pub struct DiskThread {
    shared: Arc<Shared>,
    threads: Mutex<Vec<JoinHandle<()>>>,
}

#[pymethods]
impl DiskThread {
    #[new]
    #[pyo3(signature = (notify_fd, threads = 1))]
    fn new(notify_fd: RawFd, threads: usize) -> PyResult<Self> {
        let shared = Arc::new(Shared {
            state: Mutex::default(),
            completing: Mutex::default(),
            wakes: (0..threads).map(|_| Condvar::new()).collect(),
        });
        let spawn = |thread| {
            let shared = Arc::clone(&shared);
            thread::Builder::new()
                .name("raftkeeper-disk".into())
                .spawn(move || run(&shared, thread, notify_fd))
        };
        let threads = (0..threads).map(spawn).collect::<Result<_>>()?;
        Ok(Self { shared, threads: Mutex::new(threads) })
    }

    #[pyo3(signature = (fd, offset, data, note = None, overlaps = false))]
    fn write_sync(
        &self,
        fd: RawFd,
        offset: u64,
        data: Vec<u8>,
        note: Option<(RawFd, u64, Vec<u8>)>,
        overlaps: bool,
    ) -> PyResult<u64> {
        let note = note.map(|(fd, offset, data)| Write { fd, offset, data });
        self.add(Job { write: Write { fd, offset, data }, note, is_awaited: true, overlaps })
    }

    fn done(&self) -> (u64, String, i32) {
        let state = self.shared.lock();
        let (text, errno) = state.failure.clone().unwrap_or_default();
        (state.done, text, errno)
    }

    fn fsync_us(&self) -> Vec<(u64, bool)> {
        std::mem::take(&mut self.shared.lock().fsync_us)
    }

    fn close(&self, py: Python<'_>) {
        self.shared.lock().closing = true;
        self.shared.wakes.iter().for_each(Condvar::notify_one);
        let threads =
            std::mem::take(&mut *self.threads.lock().unwrap_or_else(PoisonError::into_inner));
        for thread in threads {
            // A panic in a disk thread can be ignored: `done` reports only completed jobs, so an interrupted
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
        // If other jobs are queued, the thread that takes the preceding one wakes a thread for this one.
        let thread = if state.queue.len() == 1 { state.take_idle() } else { None };
        self.shared.unlock_and_wake(state, thread);
        Ok(number)
    }
}

fn run(shared: &Shared, thread: usize, notify_fd: RawFd) {
    #[cfg(target_os = "linux")]
    request_time_slice(SLICE_NS);
    while let Some((number, job, overlapped)) = next_job(shared, thread) {
        let outcome = write_and_sync(job.write);
        let (mut state, has_news) = match outcome {
            Ok(_) => complete(shared, number, job.note),
            Err(_) => (shared.lock(), true),
        };
        match outcome {
            Ok(micros) => {
                if state.fsync_us.len() == DURATIONS_MAX {
                    state.fsync_us.clear();
                }
                state.fsync_us.push((micros, overlapped));
            }
            // The job stays `Running`, so no later job is ever done.
            Err(error) => state.fail(&error),
        }
        // Become idle before the event loop learns of the job, so that its next job does not wake a second thread.
        state.idle.push(thread);
        drop(state);
        if has_news {
            notify(notify_fd);
        }
    }
}

/// Records that job `number` is durable. If that extends the run of durable jobs after `done`, writes the run's last
/// note, which supersedes the others, and advances `done`. Returns the locked state, and whether `done()` has changed.
fn complete(shared: &Shared, number: u64, note: Option<Write>) -> (MutexGuard<'_, State>, bool) {
    let _completing = shared.completing.lock().unwrap_or_else(PoisonError::into_inner);
    let mut state = shared.lock();
    let position = (number - state.done - 1) as usize;
    state.started[position] = Started::Durable(note);
    if position > 0 || state.failure.is_some() {
        return (state, false);
    }
    let (mut count, mut last_note) = (0, None);
    while let Some(Started::Durable(note)) = state.started.get_mut(count) {
        last_note = note.take().or(last_note);
        count += 1;
    }
    drop(state);
    let outcome = last_note.map(|note| write(note.fd, &note.data, note.offset)).transpose();
    let mut state = shared.lock();
    match outcome {
        Ok(_) => {
            state.started.drain(..count);
            state.done += count as u64;
        }
        Err(error) => state.fail(&error),
    }
    (state, true)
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

/// Waits for a job that can start. Returns its number, the job, and whether an earlier job is still running.
///
/// Returns `None` at shutdown if no job can start. The threads that are still busy then run the remaining jobs.
fn next_job(shared: &Shared, thread: usize) -> Option<(u64, Job, bool)> {
    let mut state = shared.lock();
    while !state.may_start() {
        if state.closing {
            return None;
        }
        if !state.idle.contains(&thread) {
            state.idle.push(thread);
        }
        state = shared.wakes[thread].wait(state).unwrap_or_else(PoisonError::into_inner);
    }
    state.idle.retain(|other| *other != thread);
    let job = state.queue.pop_front()?;
    let overlapped = !state.started.is_empty();
    state.started.push_back(Started::Running);
    let number = state.done + state.started.len() as u64;
    let next = state.take_idle();
    shared.unlock_and_wake(state, next);
    Some((number, job, overlapped))
}

/// Returns the duration in microseconds. Whether the write or the fsync waits for the device depends on the I/O mode.
fn write_and_sync(Write { fd, offset, mut data }: Write) -> Result<u64> {
    // Direct I/O needs an aligned address. Move the data within its buffer, because a block can be very large.
    let length = data.len();
    data.reserve_exact(SECTOR_BYTES_MAX);
    let start = data.as_ptr().align_offset(SECTOR_BYTES_MAX);
    data.resize(start + length, 0);
    data.copy_within(..length, start);
    let started = Instant::now();
    write(fd, &data[start..], offset)?.sync_data()?;
    Ok(u64::try_from(started.elapsed().as_micros()).unwrap_or(u64::MAX))
}

fn write(fd: RawFd, data: &[u8], offset: u64) -> Result<ManuallyDrop<File>> {
    if fd < 0 {
        return Err(Error::from_raw_os_error(libc::EBADF));
    }
    // SAFETY: the caller keeps the descriptor open until the job is done, and `ManuallyDrop` prevents closing it here.
    let file = ManuallyDrop::new(unsafe { File::from_raw_fd(fd) });
    file.write_all_at(data, offset)?;
    Ok(file)
}

/// Asks the file system for the alignment of direct I/O. Python 3.14 has no `statx`.
#[pyfunction]
#[allow(unused_variables)] // on other platforms
pub fn direct_alignment(fd: RawFd) -> Option<u32> {
    #[cfg(all(target_os = "linux", target_env = "gnu"))]
    // SAFETY: zeros are a valid `statx`, and the arguments outlive the call. A failed call leaves the mask empty.
    unsafe {
        let (mut status, mask) = (std::mem::zeroed::<libc::statx>(), libc::STATX_DIOALIGN);
        libc::syscall(
            libc::SYS_statx,
            fd,
            c"".as_ptr(),
            libc::AT_EMPTY_PATH,
            mask,
            &raw mut status,
        );
        if status.stx_mask & mask != 0 {
            return Some(status.stx_dio_offset_align);
        }
    }
    None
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

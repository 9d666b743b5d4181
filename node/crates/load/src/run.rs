//! Divides the connections among threads and merges their measurements.

use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use crate::channel::Channel;
use crate::measurements::Measurements;
use crate::plan::Plan;
use crate::worker::{Control, Worker};

/// A run in progress. Dropping it aborts the threads without closing their sessions.
pub struct Run {
    control: Arc<Control>,
    started: Instant,
    threads: Vec<JoinHandle<io::Result<Measurements>>>,
}

impl Run {
    /// Starts the warm-up. Each channel must have an open session.
    ///
    /// # Errors
    ///
    /// Fails if the plan is invalid or does not match the number of channels, or if a thread cannot be started.
    pub fn start(plan: &Plan, channels: Vec<Channel>, ping_interval: Duration) -> io::Result<Self> {
        plan.validate().map_err(io::Error::other)?;
        if channels.len() != plan.connections {
            let (actual, expected) = (channels.len(), plan.connections);
            return Err(io::Error::other(format!("got {actual} connections; expected {expected}")));
        }
        let threads = plan.threads.min(plan.connections);
        let mut shares: Vec<Vec<_>> = (0..threads).map(|_| Vec::new()).collect();
        for (number, channel) in channels.into_iter().enumerate() {
            shares[number % threads].push((number, channel));
        }
        let started = Instant::now();
        let mut run = Self { control: Arc::default(), started, threads: Vec::new() };
        for (number, share) in shares.into_iter().enumerate() {
            let (plan, control) = (plan.clone(), Arc::clone(&run.control));
            let work =
                move || Worker::new(&plan, &control, number, share, started, ping_interval)?.run();
            run.threads.push(thread::Builder::new().name(format!("load-{number}")).spawn(work)?);
        }
        Ok(run)
    }

    /// Returns the time since the warm-up started.
    pub fn elapsed(&self) -> Duration {
        self.started.elapsed()
    }

    /// Returns the number of successful operations so far, including the warm-up.
    pub fn completed(&self) -> u64 {
        self.control.progress.load(Relaxed)
    }

    /// Ends the measurement window now. The threads still drain, clean up and close their sessions.
    pub fn stop(&self) {
        self.control.stop.store(true, Relaxed);
    }

    pub fn is_finished(&self) -> bool {
        self.threads.iter().all(JoinHandle::is_finished)
    }

    /// Waits for the threads and returns their merged measurements.
    ///
    /// # Errors
    ///
    /// Fails if a thread could not poll its sockets, or panicked.
    pub fn join(&mut self) -> io::Result<Measurements> {
        let mut merged = Measurements::default();
        for thread in self.threads.drain(..) {
            merged.merge(thread.join().map_err(|_| io::Error::other("a load thread panicked"))??);
        }
        Ok(merged)
    }
}

impl Drop for Run {
    fn drop(&mut self) {
        self.control.abort.store(true, Relaxed);
    }
}

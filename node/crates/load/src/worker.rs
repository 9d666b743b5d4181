//! The event loop of one thread: applies the load, waits for unfinished operations, and closes the sessions.

use std::io;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::time::{Duration, Instant};

use rustix::time::{ClockId, clock_gettime};

use crate::arrivals::Arrivals;
use crate::channel::Channel;
use crate::measurements::{Measurements, Recorder};
use crate::plan::{Kind, Plan};
use crate::poller::Poller;
use crate::random::Random;
use crate::session::Session;

/// How often a thread sends pings, checks timeouts, reports progress and checks for a stop request.
const TICK: Duration = Duration::from_millis(20);
/// If the periodic tick is delayed by more than this, the process is assumed to have been suspended.
const PAUSE_MIN: Duration = Duration::from_secs(1);
/// Maximum number of scheduled operations to start between two polls. The limit ensures that responses are still
/// read when the generator falls behind.
const ARRIVALS_PER_TURN: usize = 1024;
const READ_BYTES: usize = 256 << 10;

/// The state that a run shares with its threads.
#[derive(Default)]
pub struct Control {
    /// Ends the measurement window early.
    pub stop: AtomicBool,
    /// Ends the threads without closing their sessions.
    pub abort: AtomicBool,
    /// The number of successful operations so far.
    pub progress: AtomicU64,
}

pub struct Worker<'a> {
    plan: &'a Plan,
    control: &'a Control,
    poller: Poller,
    sessions: Vec<Session>,
    arrivals: Option<Arrivals>,
    recorder: Recorder,
    started: Instant,
    next_tick: Instant,
    /// The start of the run, or the last time that the process resumed after being suspended.
    running_since: Instant,
    ping_interval: Duration,
    pings: u64,
    ready: Vec<usize>,
    buffer: Vec<u8>,
}

impl<'a> Worker<'a> {
    /// Prepares thread number `thread`, which serves `channels`. Each channel comes with its connection number.
    pub fn new(
        plan: &'a Plan,
        control: &'a Control,
        thread: usize,
        channels: Vec<(usize, Channel)>,
        started: Instant,
        ping_interval: Duration,
    ) -> io::Result<Self> {
        let poller = Poller::new()?;
        let mut sessions = Vec::with_capacity(channels.len());
        for (number, channel) in channels {
            poller.register(channel.make_nonblocking()?, sessions.len())?;
            sessions.push(Session::new(plan, number, channel, started));
        }
        let arrivals = plan.rate.map(|rate| {
            let share = rate * sessions.len() as f64 / plan.connections as f64;
            let random = Random::new(plan.seed, (plan.connections + thread) as u64);
            Arrivals::new(share, sessions.len(), random, started)
        });
        let from = started + plan.warm_up;
        Ok(Self {
            plan,
            control,
            poller,
            sessions,
            arrivals,
            recorder: Recorder::new(from, from + plan.measured, plan.rate.is_some()),
            started,
            next_tick: started,
            running_since: started,
            ping_interval,
            pings: 0,
            ready: Vec::new(),
            buffer: vec![0; READ_BYTES],
        })
    }

    pub fn run(mut self) -> io::Result<Measurements> {
        self.sessions.iter_mut().for_each(|session| session.send(self.plan, &mut self.recorder));
        self.run_until(|worker| Some(worker.recorder.from.min(worker.recorder.until)))?;
        let cpu_before = thread_cpu();
        self.run_until(|worker| Some(worker.recorder.until))?;
        self.recorder.measurements.cpu = thread_cpu().saturating_sub(cpu_before);
        self.run_until(|worker| {
            let is_busy =
                worker.next_arrival().is_some() || worker.sessions.iter().any(Session::is_busy);
            is_busy.then(|| worker.recorder.until + worker.plan.drain)
        })?;

        let Recorder { from, until, ref mut measurements, .. } = self.recorder;
        measurements.duration = until.saturating_duration_since(from);
        let missed = self.arrivals.take().map_or(0, |arrivals| arrivals.remaining(from, until));
        measurements.offered += missed;
        measurements.dropped += missed;
        for session in &mut self.sessions {
            session.finish(&mut self.recorder);
            session.send(self.plan, &mut self.recorder);
        }
        // Wait for all sessions to close. No deadline is needed, because a session disconnects if its server does
        // not respond in time.
        self.run_until(|worker| {
            worker.sessions.iter().any(Session::is_open).then(|| Instant::now() + TICK)
        })?;
        Ok(self.recorder.measurements)
    }

    /// Runs the event loop until the deadline returned by `end` has passed, or until `end` returns `None`.
    fn run_until(&mut self, end: impl Fn(&Self) -> Option<Instant>) -> io::Result<()> {
        while !self.control.abort.load(Relaxed) {
            let now = Instant::now();
            let Some(end) = end(self).filter(|end| now < *end) else {
                break;
            };
            self.poller.wait(self.next_arrival(), TICK.min(end - now), &mut self.ready)?;
            for index in &self.ready {
                let session = &mut self.sessions[*index];
                session.receive(&mut self.buffer, &mut self.recorder);
                session.send(self.plan, &mut self.recorder);
            }
            let now = Instant::now();
            self.start_arrivals(now);
            if now >= self.next_tick {
                self.tick(now);
            }
        }
        Ok(())
    }

    fn next_arrival(&self) -> Option<Instant> {
        self.arrivals.as_ref().map(Arrivals::next_time).filter(|time| *time < self.recorder.until)
    }

    fn start_arrivals(&mut self, now: Instant) {
        let Some(arrivals) = &mut self.arrivals else {
            return;
        };
        let limit = now.min(self.recorder.until);
        self.ready.clear();
        for (scheduled, index) in
            std::iter::from_fn(|| arrivals.pop_due(limit)).take(ARRIVALS_PER_TURN)
        {
            self.recorder.offered(scheduled, now);
            self.sessions[index].schedule(self.plan, scheduled, &mut self.recorder);
            self.ready.push(index);
        }
        for index in &self.ready {
            self.sessions[*index].send(self.plan, &mut self.recorder);
        }
    }

    fn tick(&mut self, now: Instant) {
        if now - self.next_tick > PAUSE_MIN {
            self.running_since = now;
        }
        self.next_tick = now + TICK;
        self.control.progress.fetch_add(std::mem::take(&mut self.recorder.progress), Relaxed);
        // If this process was suspended, responses can appear overdue through no fault of the servers. Check for
        // timeouts only once the process has been running for a full response timeout.
        if now - self.running_since > self.plan.response_timeout {
            for session in &mut self.sessions {
                session.check_timeout(self.plan.response_timeout, now, &mut self.recorder);
            }
        }
        self.send_pings(now);
        let has_work =
            if self.plan.kind == Kind::Preload { Session::is_busy } else { Session::is_open };
        if self.control.stop.load(Relaxed) || !self.sessions.iter().any(has_work) {
            self.recorder.until = self.recorder.until.min(now);
        }
    }

    /// Pings each session once per interval, spreading the pings evenly over the interval.
    fn send_pings(&mut self, now: Instant) {
        let count = self.sessions.len() as u64;
        let intervals = (now - self.started).div_duration_f64(self.ping_interval);
        let due = (intervals * count as f64) as u64;
        for ping in self.pings.max(due.saturating_sub(count))..due {
            let session = &mut self.sessions[(ping % count) as usize];
            session.ping(Instant::now(), &mut self.recorder);
            session.send(self.plan, &mut self.recorder);
        }
        self.pings = due;
    }
}

fn thread_cpu() -> Duration {
    clock_gettime(ClockId::ThreadCPUTime).try_into().unwrap_or_default()
}

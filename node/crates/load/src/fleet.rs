//! A fleet of idle clients that open their own sessions and resume them after a failure, as the Java client does.
//!
//! Real clients each have their own CPU, but a fleet shares one thread. If it started thousands of connections at once
//! on a busy machine, they would all time out before it sent their handshakes, and then repeat this until their sessions
//! expired. The thread therefore finishes the work in progress before it starts more or checks any timeout.

mod client;

use std::collections::BTreeSet;
use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::ops::Range;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use client::Client;

use crate::histogram::Histogram;
use crate::poller::{EVENTS_PER_TURN, Poller};
use crate::random::Random;

/// The precision of timers. A longer tick sends more pings per wakeup.
const TICK: Duration = Duration::from_millis(50);
const TIMERS_PER_TURN: usize = 256;
/// Maximum number of clients that are opening their session at the same time.
const OPENING_MAX: usize = 512;
/// The local ports of connections. Choosing them here avoids the kernel's search for a free ephemeral port, which
/// becomes slow with tens of thousands of connections to one server.
const SOURCE_PORTS: Range<u32> = 2000..10_000;
const SOURCE_ADDRESSES: u32 = 250;
const READ_BYTES: usize = 4096;

/// The size and behavior of a fleet.
#[derive(Clone, Debug)]
pub struct FleetPlan {
    pub servers: Vec<SocketAddr>,
    /// The index of the server on which all clients open their sessions.
    pub first_server: usize,
    /// The first of 250 consecutive local addresses from which the clients connect.
    pub source: Ipv4Addr,
    pub clients: usize,
    pub session_timeout: Duration,
    /// The existing znode below which each client creates an ephemeral znode.
    pub parent: String,
    /// The number of missing znodes that each client watches.
    pub watches: usize,
    pub seed: u64,
}

/// The counters of a fleet since it started.
#[derive(Clone, Default)]
pub struct FleetStatus {
    /// Clients that have opened a session and created their znode and watches.
    pub opened: usize,
    /// Clients that currently have a connection, a session and their watches.
    pub connected: usize,
    pub expired: usize,
    /// Established connections that were lost.
    pub disconnects: u64,
    /// Connection attempts that failed or timed out.
    pub failed_attempts: u64,
    /// The times from the loss of a connection until the session and its watches were restored.
    pub outages: Histogram,
    /// When the last of these outages ended.
    pub last_reconnect: Option<Instant>,
    /// The longest delay of a timer. It shows how much the fleet itself was short of CPU time.
    pub longest_lag: Duration,
}

#[derive(Default)]
struct Shared {
    status: Mutex<FleetStatus>,
    stop: AtomicBool,
}

impl Shared {
    fn status(&self) -> MutexGuard<'_, FleetStatus> {
        self.status.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// A running fleet. Dropping it closes the connections but not the sessions.
pub struct Fleet {
    shared: Arc<Shared>,
    thread: Option<JoinHandle<io::Result<()>>>,
}

impl Fleet {
    /// Starts opening the sessions in a new thread.
    ///
    /// # Errors
    ///
    /// Fails if `first_server` is not an index into `servers`, or if the thread cannot be started.
    pub fn start(plan: FleetPlan) -> io::Result<Self> {
        if plan.first_server >= plan.servers.len() {
            let (index, count) = (plan.first_server, plan.servers.len());
            return Err(io::Error::other(format!(
                "first_server is {index}; expected less than {count}"
            )));
        }
        let shared = Arc::new(Shared::default());
        let own = Arc::clone(&shared);
        let thread = thread::Builder::new().name("fleet".into()).spawn(move || run(plan, &own))?;
        Ok(Self { shared, thread: Some(thread) })
    }

    /// Returns the current counters.
    ///
    /// # Errors
    ///
    /// Fails if the thread has stopped because it could not poll, or a server rejected a request.
    pub fn status(&mut self) -> io::Result<FleetStatus> {
        if let Some(thread) = self.thread.take_if(|thread| thread.is_finished()) {
            thread.join().map_err(|_| io::Error::other("the fleet's thread panicked"))??;
        }
        Ok(self.shared.status().clone())
    }
}

impl Drop for Fleet {
    fn drop(&mut self) {
        self.shared.stop.store(true, Relaxed);
    }
}

/// The resources that all clients of a fleet use.
struct Context {
    plan: FleetPlan,
    poller: Poller,
    random: Random,
    /// The next deadline of each client, with the client's index.
    timers: BTreeSet<(Instant, usize)>,
    attempts: u32,
    buffer: Vec<u8>,
}

impl Context {
    fn next_source(&mut self) -> SocketAddr {
        self.attempts = self.attempts.wrapping_add(1);
        let ports = SOURCE_PORTS.end - SOURCE_PORTS.start;
        let address =
            self.plan.source.to_bits().wrapping_add(self.attempts / ports % SOURCE_ADDRESSES);
        (Ipv4Addr::from_bits(address), (SOURCE_PORTS.start + self.attempts % ports) as u16).into()
    }
}

fn run(plan: FleetPlan, shared: &Shared) -> io::Result<()> {
    let mut context = Context {
        random: Random::new(plan.seed, 0),
        plan,
        poller: Poller::new()?,
        timers: BTreeSet::new(),
        attempts: 0,
        buffer: vec![0; READ_BYTES],
    };
    let (mut clients, mut ready) = (Vec::<Client>::new(), Vec::new());
    let mut status = FleetStatus::default();
    let mut next_tick = Instant::now();
    while !shared.stop.load(Relaxed) {
        // Read the clock before polling, and fire only the timers that were due by then. This way, a response that
        // arrived in time is handled before its timeout can fire.
        let polled = Instant::now();
        context.poller.wait(None, next_tick.saturating_duration_since(polled), &mut ready)?;
        for &index in &ready {
            clients[index].on_socket(&mut context, &mut status)?;
        }
        if polled >= next_tick && ready.len() < EVENTS_PER_TURN / 2 {
            while clients.len() < context.plan.clients.min(status.opened + OPENING_MAX) {
                clients.push(Client::new(clients.len(), &mut context));
            }
            let due = context.timers.range(..(polled, 0)).take(TIMERS_PER_TURN);
            let due: Vec<_> = due.copied().collect();
            for &(deadline, index) in &due {
                status.longest_lag = status.longest_lag.max(deadline.elapsed());
                clients[index].on_timer(&mut context, &mut status)?;
            }
            if due.len() < TIMERS_PER_TURN {
                next_tick = polled + TICK;
            }
            shared.status().clone_from(&status);
        }
    }
    Ok(())
}

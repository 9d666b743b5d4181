//! A fleet of idle clients that open their own sessions and resume them after a failure, as the Java client does.
//!
//! Real clients each have their own CPU, but a fleet shares one thread. If it started thousands of connections at once
//! on a busy machine, they would all time out before it sent their handshakes, and then repeat this until their
//! sessions expired. The thread therefore finishes the work in progress before it starts more or checks any timeout.
//!
//! The arguments are the fields of [`FleetPlan`]. For each line of input, the program prints its [`FleetStatus`] as
//! JSON. It exits at the end of the input, without closing its sessions. `tests/harness/fleet.py` builds and runs it.

mod client;
mod messages;
mod prover;

use std::collections::BTreeSet;
use std::error::Error;
use std::net::{Ipv4Addr, SocketAddr};
use std::ops::Range;
use std::sync::{LazyLock, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};
use std::{env, fs, io, process, thread};

use client::Client;
use prover::Prover;
use raftkeeper_load::poller::{EVENTS_PER_TURN, Poller};
use raftkeeper_load::random::Random;
use raftkeeper_load::{Histogram, Tls};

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
    /// The file of the CA that the clients trust, if they use TLS. An empty argument means that they do not.
    pub tls_ca: Option<String>,
    /// The Unix socket of a [`Prover`], if the clients log in with DIGEST-MD5.
    pub prover: Option<String>,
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

fn main() -> Result<(), Box<dyn Error>> {
    let plan = parse_arguments()?;
    thread::spawn(|| {
        for _ in io::stdin().lines().map_while(Result::ok) {
            let status = published_status().clone();
            print_status(&status);
        }
        process::exit(0);
    });
    Ok(run(plan)?)
}

fn parse_arguments() -> Result<FleetPlan, Box<dyn Error>> {
    let mut arguments = env::args().skip(1);
    let mut next = || arguments.next().ok_or("expected an argument for each field of FleetPlan");
    let plan = FleetPlan {
        servers: next()?.split(',').map(str::parse).collect::<Result<_, _>>()?,
        first_server: next()?.parse()?,
        source: next()?.parse()?,
        clients: next()?.parse()?,
        session_timeout: Duration::from_secs(next()?.parse()?),
        parent: next()?,
        watches: next()?.parse()?,
        seed: next()?.parse()?,
        tls_ca: Some(next()?).filter(|path| !path.is_empty()),
        prover: Some(next()?).filter(|path| !path.is_empty()),
    };
    let (index, count) = (plan.first_server, plan.servers.len());
    if index >= count {
        return Err(format!("first_server is {index}; expected less than {count}").into());
    }
    Ok(plan)
}

fn published_status() -> MutexGuard<'static, FleetStatus> {
    static STATUS: LazyLock<Mutex<FleetStatus>> = LazyLock::new(Mutex::default);
    STATUS.lock().unwrap_or_else(PoisonError::into_inner)
}

fn print_status(status: &FleetStatus) {
    let seconds = |duration: Duration| duration.as_secs_f64().to_string();
    let outages: Vec<[u64; 2]> = status.outages.buckets().map(Into::into).collect();
    let since_reconnect = status.last_reconnect.map(|at| at.elapsed());
    let fields = [
        ("opened", status.opened.to_string()),
        ("connected", status.connected.to_string()),
        ("expired", status.expired.to_string()),
        ("disconnects", status.disconnects.to_string()),
        ("failed_attempts", status.failed_attempts.to_string()),
        ("outages", format!("{outages:?}")),
        ("since_reconnect_s", since_reconnect.map_or_else(|| "null".into(), seconds)),
        ("longest_lag_s", seconds(status.longest_lag)),
    ];
    println!("{{{}}}", fields.map(|(name, value)| format!("{name:?}: {value}")).join(", "));
}

/// The resources that all clients of a fleet use.
struct Context {
    plan: FleetPlan,
    tls: Option<Tls>,
    prover: Option<Prover>,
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

fn run(plan: FleetPlan) -> io::Result<()> {
    let authorities = plan.tls_ca.as_ref().map(fs::read).transpose()?;
    let mut context = Context {
        tls: authorities.map(|pem| Tls::new(&pem, None)).transpose().map_err(io::Error::other)?,
        prover: plan.prover.as_deref().map(Prover::connect).transpose()?,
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
    loop {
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
            published_status().clone_from(&status);
        }
    }
}

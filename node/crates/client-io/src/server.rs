//! Starts and stops the I/O threads, and holds their shared state.

use std::io;
use std::net::{IpAddr, TcpListener};
use std::process::abort;
use std::sync::atomic::{AtomicU64, AtomicUsize};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread::{self, JoinHandle, available_parallelism, panicking};
use std::time::Instant;

use mio::{Poll, Token, Waker};
use raftkeeper_engine::front::{Cause, Rejection, Rejections};
use rustls::ServerConnection;

use crate::accept::Acceptor;
use crate::connection_limits::ConnectionLimits;
use crate::io_thread::{FIRST_PORT, IoThread, WAKER_TOKEN};
use crate::limits::THREADS_MAX;
use crate::notices::{CommandId, Notice, Notices};
use crate::routed::{Broadcast, Mail, RoutedEngine};
use crate::shared_engine::{SharedEngine, Wakeup};
use crate::tls::TlsConfig;

/// The node's client connection settings.
#[derive(Clone, Debug)]
pub struct Settings {
    pub connections_max: usize,
    /// The number of connections beyond `connections_max` for clients that resume a session.
    pub reconnect_reserve: usize,
    /// Maximum number of connections per client address. 0 means unlimited.
    pub connections_per_address_max: usize,
    pub unsent_bytes_max: usize,
    pub unsent_stall_us: i64,
    /// The certificate subject that bypasses ACL checks, or empty for none.
    pub super_subject: String,
}

/// Counters and gauges of the client I/O threads.
#[derive(Debug, Default)]
pub struct Metrics {
    /// Connections rejected by a connection limit.
    pub rejected: AtomicU64,
    /// Connections closed because they sent nothing, or stalled during a four-letter command.
    pub idle_timeouts: AtomicU64,
    /// Connections that were closed to make space for another client's connection or TLS handshake.
    pub evicted: AtomicU64,
    /// TLS handshakes that are in progress or waiting to start.
    pub handshakes: AtomicU64,
    pub handshakes_failed: AtomicU64,
    /// TLS handshakes that were delayed by the limit on concurrent handshakes.
    pub handshakes_queued: AtomicU64,
}

/// State shared by all I/O threads.
pub struct Common {
    pub settings: Settings,
    pub metrics: Metrics,
    /// Number of open sockets per thread.
    pub open: Vec<AtomicUsize>,
    limits: Mutex<ConnectionLimits>,
    tls: Mutex<Option<TlsConfig>>,
    notices: Notices,
    /// The rejections that the I/O threads decide. The engine keeps its own.
    rejections: Mutex<Rejections>,
    pub notice_wakeup: Wakeup,
    /// An `Instant` paired with the event loop's clock reading at that moment. I/O threads use it to compute the
    /// current time on the event loop's clock.
    pub clock: (Instant, i64),
}

impl Common {
    pub fn new(
        settings: Settings,
        tls: Option<TlsConfig>,
        threads: usize,
        clock: (Instant, i64),
        notice_wakeup: Wakeup,
    ) -> Self {
        let limits =
            ConnectionLimits::new(settings.connections_max, settings.connections_per_address_max)
                .with_reserve(settings.reconnect_reserve);
        Self {
            settings,
            metrics: Metrics::default(),
            open: (0..threads).map(|_| AtomicUsize::new(0)).collect(),
            limits: Mutex::new(limits),
            tls: Mutex::new(tls),
            notices: Notices::default(),
            rejections: Mutex::default(),
            notice_wakeup,
            clock,
        }
    }

    /// Returns the current time on the event loop's monotonic clock.
    pub fn now_us(&self) -> i64 {
        let (then, us) = self.clock;
        us + then.elapsed().as_micros() as i64
    }

    pub fn limits(&self) -> MutexGuard<'_, ConnectionLimits> {
        self.limits.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Starts a server-side TLS session with the current certificate. `hello` is the unread input of the socket.
    pub fn accept_tls(&self, hello: &[u8]) -> Option<ServerConnection> {
        self.tls.lock().unwrap_or_else(PoisonError::into_inner).as_ref()?.accept(hello).ok()
    }

    /// Records that the client at `address` was not served, with the current value of the limit that `cause` names.
    pub fn record_rejection(&self, cause: Cause, address: IpAddr) {
        let limit = match cause {
            Cause::Connections => self.settings.connections_max as u64,
            Cause::ConnectionsPerAddress => self.settings.connections_per_address_max as u64,
            Cause::UnsentResponses => self.settings.unsent_bytes_max as u64,
            Cause::UnreadResponses => self.settings.unsent_stall_us.unsigned_abs() / 1000,
            _ => 0,
        };
        self.rejections().record(cause, limit, &address.to_string());
    }

    fn rejections(&self) -> MutexGuard<'_, Rejections> {
        self.rejections.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Sends a notice to the event loop.
    pub fn notify(&self, notice: Notice) {
        if self.notices.push(notice) {
            (self.notice_wakeup)();
        }
    }
}

/// A handle to a node's I/O threads, used to start, control and stop them.
pub struct Server {
    engine: Arc<SharedEngine<RoutedEngine>>,
    common: Arc<Common>,
    threads: Vec<JoinHandle<()>>,
}

/// Returns the default number of I/O threads: the CPU count minus one, clamped to `1..=THREADS_MAX`. One CPU
/// is left free for consensus.
pub fn default_thread_count() -> usize {
    let cpus = available_parallelism().map_or(1, usize::from);
    cpus.saturating_sub(1).clamp(1, THREADS_MAX)
}

/// Callbacks that wake the event loop.
pub struct LoopWakeups {
    /// Called when the engine has work for the event loop.
    pub work: Wakeup,
    /// Called when notices are queued, or the last client has disconnected.
    pub notices: Wakeup,
}

impl Server {
    /// Starts the I/O threads. `listeners` holds (socket, uses TLS) pairs. `clock` pairs an `Instant` with the
    /// event loop's clock reading at that moment.
    ///
    /// # Errors
    /// Fails if polling or a thread cannot be set up, or if the engine already has I/O threads.
    pub fn start(
        engine: Arc<SharedEngine<RoutedEngine>>,
        settings: Settings,
        tls: Option<TlsConfig>,
        listeners: Vec<(TcpListener, bool)>,
        threads: usize,
        clock: (Instant, i64),
        wakeups: LoopWakeups,
    ) -> io::Result<Self> {
        let common = Arc::new(Common::new(settings, tls, threads, clock, wakeups.notices));
        let polls = (0..threads).map(|_| Poll::new()).collect::<io::Result<Vec<_>>>()?;
        let wakers = polls.iter().map(waker_for).collect::<io::Result<Vec<_>>>()?;
        let mut acceptor = Some(Acceptor::new(polls[0].registry(), FIRST_PORT, listeners)?);
        let keys = engine.add_threads(wakers, wakeups.work);
        if keys.is_empty() {
            return Err(io::Error::other("the engine already has I/O threads"));
        }
        let mut server = Self { engine, common, threads: Vec::new() };
        for (key, poll) in keys.into_iter().zip(polls) {
            let (common, engine) = (Arc::clone(&server.common), Arc::clone(&server.engine));
            let acceptor = acceptor.take().unwrap_or_default();
            let name = format!("raftkeeper-io-{}", key.thread());
            let run = move || {
                let _guard = AbortOnPanic;
                IoThread::new(common, engine, key, poll, acceptor).run();
            };
            server.threads.push(thread::Builder::new().name(name).spawn(run)?);
        }
        Ok(server)
    }

    pub fn metrics(&self) -> &Metrics {
        &self.common.metrics
    }

    /// Sets the TLS configuration for new connections.
    pub fn set_tls(&self, config: TlsConfig) {
        *self.common.tls.lock().unwrap_or_else(PoisonError::into_inner) = Some(config);
    }

    /// Returns the log events and four-letter command requests that the I/O threads have queued since the last call.
    pub fn take_notices(&self) -> Vec<Notice> {
        self.common.notices.take()
    }

    /// Returns the rejections that the I/O threads have recorded since the last call.
    pub fn take_rejections(&self) -> Vec<Rejection> {
        self.common.rejections().take()
    }

    /// Sends a chunk of a four-letter command's output to its client. An empty chunk marks the end of the output.
    pub fn send_command_output(&self, id: CommandId, chunk: Vec<u8>) {
        let CommandId { thread, socket, serial } = id;
        if usize::from(thread) < self.threads.len() {
            self.engine.send(thread.into(), Mail::CommandOutput { socket, serial, chunk });
        }
    }

    /// Sends an instruction to all I/O threads. Each thread handles it after the messages that are already in its
    /// mailbox.
    pub fn broadcast(&self, broadcast: Broadcast) {
        for thread in 0..self.threads.len() {
            self.engine.send(thread, Mail::All(broadcast));
        }
    }

    /// Stops the threads and closes all sockets.
    pub fn stop(&mut self) {
        self.broadcast(Broadcast::Quit);
        for thread in self.threads.drain(..) {
            // A panic in an I/O thread aborts the process, so `join` cannot return an error.
            let _ = thread.join();
        }
    }
}

pub fn waker_for(poll: &Poll) -> io::Result<Wakeup> {
    let waker = Waker::new(poll.registry(), Token(WAKER_TOKEN))?;
    Ok(Box::new(move || {
        // Ignore the error: `wake` fails only if a wakeup is already pending.
        let _ = waker.wake();
    }))
}

/// A guard that aborts the process if an I/O thread panics. Otherwise the thread's clients would hang, and
/// the engine could be left in an inconsistent state.
struct AbortOnPanic;

impl Drop for AbortOnPanic {
    fn drop(&mut self) {
        if panicking() {
            abort();
        }
    }
}

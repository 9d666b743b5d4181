//! Starts and stops the I/O threads, and holds what they share beside the engine.

use std::io;
use std::net::TcpListener;
use std::process::abort;
use std::sync::atomic::{AtomicU64, AtomicUsize};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread::{self, JoinHandle, available_parallelism, panicking};
use std::time::Instant;

use mio::{Poll, Token, Waker};
use rustls::ServerConnection;

use crate::accept::Acceptor;
use crate::connection_limits::ConnectionLimits;
use crate::io_thread::{BELL, FIRST_PORT, IoThread};
use crate::limits::THREADS_MAX;
use crate::notices::{CommandId, Notice, Notices};
use crate::served::{ForAll, Mail, Served};
use crate::shared_engine::{Bell, SharedEngine};
use crate::tls::TlsConfig;

/// What the node was configured with.
#[derive(Clone, Debug)]
pub struct Settings {
    pub connections_max: usize,
    /// 0 for no bound.
    pub connections_per_address_max: usize,
    pub unsent_bytes_max: usize,
    pub unsent_stall_us: i64,
    /// Whose certificate passes every ACL; empty for nobody's.
    pub super_subject: String,
}

/// Counters and gauges.
#[derive(Debug, Default)]
pub struct Metrics {
    /// Connections over a bound.
    pub rejected: AtomicU64,
    /// Connections that were closed because they said nothing for too long.
    pub idle_timeouts: AtomicU64,
    /// Connections that lost their connection slot or handshake slot to another client.
    pub evicted: AtomicU64,
    /// TLS handshakes under way.
    pub handshakes: AtomicU64,
    pub handshakes_failed: AtomicU64,
    /// Handshakes that had to wait for a slot.
    pub handshakes_queued: AtomicU64,
}

/// What all I/O threads use.
pub struct Common {
    pub settings: Settings,
    pub metrics: Metrics,
    /// Sockets of each thread.
    pub open: Vec<AtomicUsize>,
    limits: Mutex<ConnectionLimits>,
    tls: Mutex<Option<TlsConfig>>,
    notices: Notices,
    pub notice_bell: Bell,
    /// A moment, and what the clock of the loop's thread showed then.
    pub clock: (Instant, i64),
}

impl Common {
    /// The monotonic clock of the loop's thread, in microseconds.
    pub fn now_us(&self) -> i64 {
        let (then, us) = self.clock;
        us + then.elapsed().as_micros() as i64
    }

    pub fn limits(&self) -> MutexGuard<'_, ConnectionLimits> {
        self.limits.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The server's side of a new TLS connection, with the newest certificate.
    pub fn accept_tls(&self) -> Option<ServerConnection> {
        self.tls.lock().unwrap_or_else(PoisonError::into_inner).as_ref()?.accept().ok()
    }

    /// Tells the loop's thread.
    pub fn tell(&self, notice: Notice) {
        if self.notices.push(notice) {
            (self.notice_bell)();
        }
    }
}

/// The I/O threads of a node.
pub struct Server {
    engine: Arc<SharedEngine<Served>>,
    common: Arc<Common>,
    threads: Vec<JoinHandle<()>>,
}

/// One thread less than there are processors, so that consensus has one for itself.
pub fn threads_for_this_machine() -> usize {
    let processors = available_parallelism().map_or(1, usize::from);
    processors.saturating_sub(1).clamp(1, THREADS_MAX)
}

/// The two reasons for which the loop's thread is woken.
pub struct LoopWakeups {
    /// The engine has work for the driver.
    pub work: Bell,
    /// There are notices, or the last client is gone.
    pub notices: Bell,
}

impl Server {
    /// Serves on these listening sockets; with each goes whether it speaks TLS. `clock` is a moment, and what the clock
    /// of the loop's thread showed then.
    pub fn start(
        engine: Arc<SharedEngine<Served>>,
        settings: Settings,
        tls: Option<TlsConfig>,
        listeners: Vec<(TcpListener, bool)>,
        threads: usize,
        clock: (Instant, i64),
        wakeups: LoopWakeups,
    ) -> io::Result<Self> {
        let limits =
            ConnectionLimits::new(settings.connections_max, settings.connections_per_address_max);
        let common = Arc::new(Common {
            settings,
            metrics: Metrics::default(),
            open: (0..threads).map(|_| AtomicUsize::new(0)).collect(),
            limits: Mutex::new(limits),
            tls: Mutex::new(tls),
            notices: Notices::default(),
            notice_bell: wakeups.notices,
            clock,
        });
        let polls = (0..threads).map(|_| Poll::new()).collect::<io::Result<Vec<_>>>()?;
        let bells = polls.iter().map(bell_of).collect::<io::Result<Vec<_>>>()?;
        let mut acceptor = Some(Acceptor::new(polls[0].registry(), FIRST_PORT, listeners)?);
        let keys = engine.add_threads(bells, wakeups.work);
        if keys.is_empty() {
            return Err(io::Error::other("this engine has its threads already"));
        }
        let mut server = Self { engine, common, threads: Vec::new() };
        for (key, poll) in keys.into_iter().zip(polls) {
            let (common, engine) = (Arc::clone(&server.common), Arc::clone(&server.engine));
            let acceptor = acceptor.take().unwrap_or_default();
            let name = format!("raftkeeper-io-{}", key.thread());
            let run = move || {
                let _guard = EndsWithItsThread;
                IoThread::new(common, engine, key, poll, acceptor).run();
            };
            server.threads.push(thread::Builder::new().name(name).spawn(run)?);
        }
        Ok(server)
    }

    pub fn metrics(&self) -> &Metrics {
        &self.common.metrics
    }

    /// New connections get this certificate from now on.
    pub fn set_tls(&self, config: TlsConfig) {
        *self.common.tls.lock().unwrap_or_else(PoisonError::into_inner) = Some(config);
    }

    /// What the threads have told since the last call.
    pub fn take_notices(&self) -> Vec<Notice> {
        self.common.notices.take()
    }

    /// The next piece of the answer to a four-letter command; an empty one is the end.
    pub fn send_command_output(&self, id: CommandId, piece: Vec<u8>) {
        let CommandId { thread, socket, serial } = id;
        if usize::from(thread) < self.threads.len() {
            self.engine.send(thread.into(), Mail::CommandAnswer { socket, serial, piece });
        }
    }

    /// Gives an order for all sockets. It comes after everything that was delivered before.
    pub fn order(&self, order: ForAll) {
        for thread in 0..self.threads.len() {
            self.engine.send(thread, Mail::All(order));
        }
    }

    /// Ends the threads, and closes what is still open.
    pub fn stop(&mut self) {
        self.order(ForAll::Quit);
        for thread in self.threads.drain(..) {
            // A thread that panicked has ended the process.
            let _ = thread.join();
        }
    }
}

fn bell_of(poll: &Poll) -> io::Result<Bell> {
    let waker = Waker::new(poll.registry(), Token(BELL))?;
    Ok(Box::new(move || {
        // It fails only if the thread is woken already.
        let _ = waker.wake();
    }))
}

/// Ends the process if the thread panics. Nobody would serve its clients any more, and what it has done to the engine
/// may be half done.
struct EndsWithItsThread;

impl Drop for EndsWithItsThread {
    fn drop(&mut self) {
        if panicking() {
            abort();
        }
    }
}

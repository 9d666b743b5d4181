//! The engine, plus the table that routes each connection to its I/O thread and socket.
//!
//! All of this code runs under the engine lock, so it must not block or make system calls.

use std::borrow::Cow;
use std::net::SocketAddr;
use std::ops::Range;
use std::time::Instant;

use raftkeeper_engine::front::{Action, ClientCertificate, Front};

use crate::accept::Accepted;
use crate::limits::{DISCONNECT_BYTES, UNCHARGED_MAIL_BYTES};
use crate::shared_engine::Routing;

/// Set when writes are waiting to be batched. The `PENDING_*` flags form a bit mask that tells the event loop what
/// work is pending.
pub const PENDING_BATCH: u8 = 1;
pub const PENDING_ACTIONS: u8 = 2;
pub const PENDING_BARRIER: u8 = 4;
pub const PENDING_RECONFIGS: u8 = 8;
pub const PENDING_SASL: u8 = 16;
pub const PENDING_COMPLETE_BATCH: u8 = 32;

/// Why a connection is closed. Empty for an orderly close.
pub type Reason = Cow<'static, str>;

/// A message for an I/O thread. `socket` is an index into that thread's socket table.
pub enum Mail {
    /// The engine created a connection for this socket.
    Connected { socket: u32, conn: u64 },
    /// The client has presented a valid session password, and waits for its session to be attached.
    Reconnecting { socket: u32, conn: u64 },
    /// The connection was rejected because the node is not serving clients.
    NotServed { socket: u32 },
    /// Output to send to a client. If `is_charged` is set, the bytes count against the client memory budget
    /// until the I/O thread reports that it has received them.
    Write { socket: u32, conn: u64, bytes: Vec<u8>, is_charged: bool },
    /// A socket operation that the engine requests for a connection, such as closing it or pausing reads.
    Act { socket: u32, conn: u64, action: Action, reason: Reason },
    /// A new socket for this thread.
    Accepted(Accepted),
    /// Close the socket whose unique ID is `ticket`, because it was evicted to admit another client.
    Evict { ticket: u64 },
    /// A chunk of a four-letter command's output. An empty chunk marks the end of the output.
    CommandOutput { socket: u32, serial: u32, chunk: Vec<u8> },
    /// An instruction for all sockets of this thread.
    All(Broadcast),
}

/// An instruction that applies to all sockets. Sent during shutdown, or when the node replaces its state
/// machine.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Broadcast {
    /// Close the listening sockets.
    StopAccepting,
    /// Stop reading from ZooKeeper client connections, and close all other sockets, such as those of
    /// four-letter commands.
    StopReading,
    /// Close each client connection once its responses are sent.
    Close,
    /// Close all client connections immediately.
    Abort,
    /// Exit the thread.
    Quit,
}

/// A request from an I/O thread to the engine.
pub enum Request {
    /// Register a new client connection, whose first bytes are `data`. If `must_reconnect` is set, the client may
    /// only resume an existing session. If `has_eof` is set, it has already closed its end.
    Connect {
        socket: u32,
        peer: SocketAddr,
        identity: Option<Box<ClientCertificate>>,
        must_reconnect: bool,
        has_eof: bool,
        data: Vec<u8>,
    },
    /// Process a range of the thread's input buffer. An empty range resumes input that the engine buffered.
    Feed { socket: u32, conn: u64, data: Range<usize> },
    /// Record activity of the connection's client, to keep its session alive.
    Touch { conn: u64 },
    /// New connections have waited `LOGIN_BACKLOG_US` to be accepted, to be read or to start their TLS handshake.
    LoginBacklog,
    /// The socket was closed.
    Disconnect { conn: u64 },
}

#[derive(Clone, Copy, Debug, Default)]
struct Route {
    thread: u8,
    socket: u32,
    port: u16,
}

/// The engine and the table that maps its connections to I/O threads and sockets. Protected by the engine lock.
pub struct RoutedEngine {
    pub front: Front,
    /// The I/O thread and socket of each connection, indexed by the lower half of the connection ID.
    routes: Vec<Route>,
    connected: usize,
    /// Whether new clients are accepted.
    pub is_admitting: bool,
    /// Whether client input is passed to the engine.
    is_reading: bool,
    /// The work limit of a `Feed` request is divided by this number. It is 1 unless an overloaded I/O thread is
    /// splitting its remaining work budget among several requests.
    pub sharers: usize,
    /// An `Instant` paired with the engine's clock reading at that moment, used to compute the engine's current
    /// time. `None` until an I/O thread has used the engine.
    pub clock: Option<(Instant, i64)>,
}

impl RoutedEngine {
    pub const fn new(front: Front) -> Self {
        Self {
            front,
            routes: Vec::new(),
            connected: 0,
            is_admitting: false,
            is_reading: true,
            sharers: 1,
            clock: None,
        }
    }

    /// Updates the engine's clock and returns the current time. Lease checks need a fresh reading, because the
    /// process may have been suspended since the last one.
    pub fn observe_time(&mut self) -> Option<i64> {
        let (then, then_us) = self.clock?;
        let now_us = then_us + then.elapsed().as_micros() as i64;
        self.front.observe(now_us);
        Some(now_us)
    }

    /// Returns the number of connected clients.
    pub const fn connected(&self) -> usize {
        self.connected
    }

    /// Stops passing client input to the engine.
    pub const fn stop_reading(&mut self) {
        self.is_reading = false;
    }

    /// Returns a connection's remote port.
    pub fn port(&self, conn: u64) -> u16 {
        self.routes.get(conn as u32 as usize).map_or(0, |route| route.port)
    }

    /// Runs one request of an I/O thread, whose input buffer is `input`. Returns the number of input bytes consumed
    /// plus the number of output bytes produced.
    pub fn run(
        &mut self,
        thread: usize,
        request: &Request,
        input: &[u8],
        now_us: i64,
        mail: &mut Vec<Mail>,
    ) -> usize {
        match request {
            Request::Feed { socket, conn, data } => {
                return self.feed(*socket, *conn, &input[data.clone()], now_us, mail);
            }
            Request::Connect { socket, peer, identity, must_reconnect, has_eof, data } => {
                if !self.is_admitting || !self.is_reading {
                    mail.push(Mail::NotServed { socket: *socket });
                    return 0;
                }
                let conn = self.connect(thread, *socket, peer, now_us);
                if let Some(certificate) = identity {
                    self.front.set_certificate(conn, certificate);
                }
                if *must_reconnect {
                    self.front.require_reconnect(conn);
                }
                if *has_eof {
                    self.front.note_eof(conn);
                }
                mail.push(Mail::Connected { socket: *socket, conn });
                return self.feed(*socket, conn, data, now_us, mail);
            }
            Request::Touch { conn } => self.front.touch(*conn),
            Request::LoginBacklog => self.front.note_login_backlog(now_us),
            Request::Disconnect { conn } => {
                self.front.disconnect(*conn);
                self.connected -= 1;
                return DISCONNECT_BYTES;
            }
        }
        0
    }

    fn connect(&mut self, thread: usize, socket: u32, peer: &SocketAddr, now_us: i64) -> u64 {
        let conn = self.front.connect(&peer.ip().to_string(), now_us);
        let slot = conn as u32 as usize;
        if slot >= self.routes.len() {
            self.routes.resize(slot + 1, Route::default());
        }
        self.routes[slot] = Route { thread: thread as u8, socket, port: peer.port() };
        self.connected += 1;
        conn
    }

    fn feed(
        &mut self,
        socket: u32,
        conn: u64,
        data: &[u8],
        now_us: i64,
        mail: &mut Vec<Mail>,
    ) -> usize {
        // Ignore new input during shutdown. Calls without data still reach the engine, which then processes the
        // requests that are already buffered.
        if !self.is_reading && !data.is_empty() {
            return 0;
        }
        self.front.feed_shared(conn, data, now_us, self.sharers);
        let bytes = self.front.take_output(conn);
        let moved = data.len() + bytes.len();
        if !bytes.is_empty() {
            mail.push(write_mail(&mut self.front, socket, conn, bytes, &mut 0));
        } else if self.front.is_reconnecting(conn) {
            mail.push(Mail::Reconnecting { socket, conn });
        }
        moved
    }
}

/// Wraps client output in a message for an I/O thread, and adds its size to the running total `mailed_bytes`.
/// Once that total exceeds `UNCHARGED_MAIL_BYTES`, the output counts against the client memory budget until
/// the thread receives it.
fn write_mail(
    front: &mut Front,
    socket: u32,
    conn: u64,
    bytes: Vec<u8>,
    mailed_bytes: &mut usize,
) -> Mail {
    *mailed_bytes += bytes.len();
    let is_charged = *mailed_bytes > UNCHARGED_MAIL_BYTES;
    if is_charged {
        front.charge_in_transit(conn, bytes.len());
    }
    Mail::Write { socket, conn, bytes, is_charged }
}

impl Routing for RoutedEngine {
    type Mail = Mail;

    fn take_mail(&mut self, mut put: impl FnMut(usize, Mail)) {
        if self.front.wants_replies() {
            self.observe_time();
        }
        let Self { front, routes, .. } = self;
        let route = |conn: u64| routes.get(conn as u32 as usize).copied().unwrap_or_default();
        let mut mailed_bytes = 0;
        // Deliver responses before socket actions such as Close, so that a connection is not closed before its
        // responses are sent.
        while let Some((conn, bytes)) = front.take_reply() {
            let Route { thread, socket, .. } = route(conn);
            put(thread.into(), write_mail(front, socket, conn, bytes, &mut mailed_bytes));
        }
        for (conn, action, reason) in front.take_actions() {
            let Route { thread, socket, .. } = route(conn);
            put(thread.into(), Mail::Act { socket, conn, action, reason });
        }
    }

    fn pending_work(&self) -> u8 {
        let bit = |is_pending: bool, bit: u8| if is_pending { bit } else { 0 };
        let front = &self.front;
        bit(front.wants_batch(), PENDING_BATCH)
            | bit(front.wants_complete_batch(), PENDING_COMPLETE_BATCH)
            | bit(front.wants_actions() || front.wants_replies(), PENDING_ACTIONS)
            | bit(front.wants_barrier(), PENDING_BARRIER)
            | bit(front.wants_reconfigs(), PENDING_RECONFIGS)
            | bit(front.wants_sasl_events(), PENDING_SASL)
    }
}

//! The engine together with its clients' places: which I/O thread has the socket of which connection.
//!
//! Everything here happens while the engine's lock is held. So there are no system calls, and no waiting.

use std::borrow::Cow;
use std::net::SocketAddr;
use std::ops::Range;
use std::time::Instant;

use raftkeeper_engine::front::{Action, Front};

use crate::accept::Accepted;
use crate::limits::{DISCONNECT_BYTES, UNCHARGED_MAIL_BYTES};
use crate::shared_engine::Routing;

/// Bits of what the loop's thread has to do.
pub const PENDING_BATCH: u8 = 1;
pub const PENDING_ACTIONS: u8 = 2;
pub const PENDING_BARRIER: u8 = 4;
pub const PENDING_RECONFIGS: u8 = 8;
pub const PENDING_LOGINS: u8 = 16;
pub const PENDING_WHOLE_BATCH: u8 = 32;
pub const PENDING_PROMPT_BATCH: u8 = 64;

/// Why a connection ends; empty for an orderly end.
pub type Reason = Cow<'static, str>;

/// What an I/O thread gets. `socket` is the number of a socket in that thread.
pub enum Mail {
    /// The engine has made a connection for this socket.
    Connected { socket: u32, conn: u64 },
    /// The node serves no clients now.
    NotServed { socket: u32 },
    /// Bytes for the client of this connection. If `is_charged`, the engine expects a report of their arrival.
    Write { socket: u32, conn: u64, bytes: Vec<u8>, is_charged: bool },
    /// What the engine wants done with this connection.
    Act { socket: u32, conn: u64, action: Action, reason: Reason },
    /// A new socket for this thread.
    Accepted(Accepted),
    /// The connection slot with this ticket was given to another client.
    Evict { ticket: u64 },
    /// A piece of the answer to a four-letter command; an empty one is the end.
    CommandAnswer { socket: u32, serial: u32, piece: Vec<u8> },
    /// For all sockets of this thread.
    All(ForAll),
}

/// Steps of the end of a node, or of a state that is replaced.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ForAll {
    /// Nobody comes in any more.
    StopAccepting,
    /// No client is read any more. Sockets that are no clients are closed.
    StopReading,
    /// Each client is closed when its answers have left.
    Close,
    /// Each client is closed at once.
    Abort,
    /// The thread ends.
    Quit,
}

/// What an I/O thread asks of the engine.
pub enum Request {
    /// This socket speaks the client protocol, and has said `data`.
    Connect { socket: u32, peer: SocketAddr, identity: Option<Identity>, data: Vec<u8> },
    /// A client has sent this part of the thread's input; an empty part continues what was kept back.
    Feed { socket: u32, conn: u64, data: Range<usize> },
    /// There is a sign of life of the client.
    Touch { conn: u64 },
    /// The socket is gone.
    Disconnect { conn: u64 },
}

/// Who a client is by its certificate.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Identity {
    pub subject: String,
    /// Passes every ACL.
    pub is_super: bool,
}

#[derive(Clone, Copy, Debug, Default)]
struct Place {
    thread: u8,
    socket: u32,
    port: u16,
}

/// The engine, and what the lock protects besides.
pub struct Served {
    pub front: Front,
    /// By the slot of the connection, which is the lower half of its id.
    places: Vec<Place>,
    connected: usize,
    /// Clients are let in.
    pub admits: bool,
    /// What clients say is taken.
    reads: bool,
    /// Each feed gets this fraction (1/n) of a turn of the engine.
    pub sharers: usize,
    /// An instant and the engine's time at that instant. `None` until an I/O thread has used the engine.
    pub clock: Option<(Instant, i64)>,
}

impl Served {
    pub const fn new(front: Front) -> Self {
        Self {
            front,
            places: Vec::new(),
            connected: 0,
            admits: false,
            reads: true,
            sharers: 1,
            clock: None,
        }
    }

    /// Passes the current time to the engine, and returns it. Leases must not be checked against an earlier reading:
    /// the process may have been stopped since.
    pub fn observe_time(&mut self) -> Option<i64> {
        let (then, then_us) = self.clock?;
        let now_us = then_us + then.elapsed().as_micros() as i64;
        self.front.observe(now_us);
        Some(now_us)
    }

    /// Clients that have a connection now.
    pub const fn connected(&self) -> usize {
        self.connected
    }

    /// From now on the engine gets nothing more of any client.
    pub const fn stop_reading(&mut self) {
        self.reads = false;
    }

    /// The port at the client's end of a connection.
    pub fn port(&self, conn: u64) -> u16 {
        self.places.get(conn as u32 as usize).map_or(0, |place| place.port)
    }

    /// Does one request of thread `thread`. `input` is what that thread has read. Returns how many bytes went in and
    /// out.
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
            Request::Connect { socket, peer, identity, data } => {
                if !self.admits || !self.reads {
                    mail.push(Mail::NotServed { socket: *socket });
                    return 0;
                }
                let conn = self.connect(thread, *socket, peer, now_us);
                if let Some(Identity { subject, is_super }) = identity {
                    self.front.set_certificate(conn, subject, *is_super);
                }
                mail.push(Mail::Connected { socket: *socket, conn });
                return self.feed(*socket, conn, data, now_us, mail);
            }
            Request::Touch { conn } => self.front.touch(*conn),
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
        if slot >= self.places.len() {
            self.places.resize(slot + 1, Place::default());
        }
        self.places[slot] = Place { thread: thread as u8, socket, port: peer.port() };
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
        // An empty feed goes on with what was taken before.
        if !self.reads && !data.is_empty() {
            return 0;
        }
        self.front.feed_shared(conn, data, now_us, self.sharers);
        let bytes = self.front.take_output(conn);
        let moved = data.len() + bytes.len();
        if !bytes.is_empty() {
            mail.push(write_mail(&mut self.front, socket, conn, bytes, &mut 0));
        }
        moved
    }
}

/// Wraps output for its thread, and keeps it charged on the way. `mailed_bytes` sums up one delivery.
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

impl Routing for Served {
    type Mail = Mail;

    fn take_mail(&mut self, mut put: impl FnMut(usize, Mail)) {
        if self.front.wants_replies() {
            self.observe_time();
        }
        let Self { front, places, .. } = self;
        let place = |conn: u64| places.get(conn as u32 as usize).copied().unwrap_or_default();
        let mut mailed_bytes = 0;
        // Answers first: what is said to a client before it is closed has to leave before that.
        while let Some((conn, bytes)) = front.take_reply() {
            let Place { thread, socket, .. } = place(conn);
            put(thread.into(), write_mail(front, socket, conn, bytes, &mut mailed_bytes));
        }
        for (conn, action, reason) in front.take_actions() {
            let Place { thread, socket, .. } = place(conn);
            put(thread.into(), Mail::Act { socket, conn, action, reason });
        }
    }

    fn pending_work(&self) -> u8 {
        let bit = |is_pending: bool, bit: u8| if is_pending { bit } else { 0 };
        let front = &self.front;
        bit(front.wants_batch(), PENDING_BATCH)
            | bit(front.wants_complete_batch(), PENDING_WHOLE_BATCH)
            | bit(front.wants_prompt_batch(), PENDING_PROMPT_BATCH)
            | bit(front.wants_actions() || front.wants_replies(), PENDING_ACTIONS)
            | bit(front.wants_barrier(), PENDING_BARRIER)
            | bit(front.wants_reconfigs(), PENDING_RECONFIGS)
            | bit(front.wants_sasl_events(), PENDING_LOGINS)
    }
}

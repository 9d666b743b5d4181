//! One socket as its I/O thread knows it: how far it has come, what is to be sent, and why it is not read.

use std::net::SocketAddr;

use raftkeeper_engine::front::SocketReport;

use crate::limits::{
    COMMAND_STALL_US_MAX, FIRST_BYTES_US_MAX, UNSENT_HIGH_BYTES, UNSENT_LOW_BYTES,
};
use crate::served::{Identity, Reason, Request};
use crate::stream::{Output, Stream};

/// A four-letter command and the length of a first frame both have four bytes.
pub const FIRST_BYTES: usize = 4;

/// How far a socket has come.
#[derive(Debug, PartialEq, Eq)]
pub enum Stage {
    /// It is on the TLS port and has no handshake slot yet. `is_queued`: its first record has arrived.
    Hello { is_queued: bool },
    /// The TLS handshake is under way.
    Handshake,
    /// The first four bytes decide what it speaks. These have come.
    FirstBytes(Vec<u8>),
    /// Its four-letter command is being answered.
    Command {
        serial: u32,
        /// The loop's thread was asked for the next piece.
        is_asked: bool,
    },
    /// The engine is asked for a connection.
    Connecting,
    /// It is a client with this connection.
    Client(u64),
}

/// The state of one socket.
#[derive(Debug)]
#[allow(clippy::struct_excessive_bools, reason = "each is known by itself, at another time")]
pub struct Connection {
    pub stream: Stream,
    pub peer: SocketAddr,
    /// Identifies its connection slot. Never reused.
    pub ticket: u64,
    /// The engine has responded to its session request.
    pub has_session: bool,
    /// Charged bytes that have arrived from the engine since the last report.
    pub arrived_bytes: usize,
    /// The unsent bytes and TLS bytes of the last report.
    reported: (usize, usize),
    pub stage: Stage,
    pub identity: Option<Identity>,
    pub output: Output,
    /// The socket may have something to read.
    pub is_readable: bool,
    /// It is in the thread's list of sockets to be read.
    pub is_listed: bool,
    /// It is in the thread's list of sockets to be written to.
    pub is_dirty: bool,
    /// It is in the thread's list of sockets that have a deadline.
    pub is_watched: bool,
    /// The engine has enough of this client for now.
    pub is_stopped: bool,
    /// The client does not take its answers.
    pub is_slow: bool,
    /// It is closed as soon as everything is sent.
    pub is_closing: bool,
    /// Bytes have come that nobody has read.
    pub has_spoken: bool,
    /// The other side sends nothing more, or is gone. There is no second event for that.
    pub has_ended: bool,
    /// When its stage began, or when it last took something of what waits for it.
    pub since_us: i64,
    pub reason: Reason,
}

/// What is to be done after some of the output was sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Next {
    Nothing,
    /// Everything is sent, and the socket is to be closed.
    Close,
    /// The client takes its answers again: read it.
    Read,
    /// The next piece of a command's answer is wanted.
    Ask,
}

impl Connection {
    pub fn new(stream: Stream, peer: SocketAddr, ticket: u64, is_tls: bool, now_us: i64) -> Self {
        Self {
            stream,
            peer,
            ticket,
            has_session: false,
            arrived_bytes: 0,
            reported: (0, 0),
            stage: if is_tls {
                Stage::Hello { is_queued: false }
            } else {
                Stage::FirstBytes(Vec::new())
            },
            identity: None,
            output: Output::default(),
            is_readable: false,
            is_listed: false,
            is_dirty: false,
            is_watched: false,
            is_stopped: false,
            is_slow: false,
            is_closing: false,
            has_spoken: false,
            has_ended: false,
            since_us: now_us,
            reason: Reason::default(),
        }
    }

    /// Whether it is to be read now.
    pub const fn wants_input(&self) -> bool {
        !self.is_closing && !self.is_stopped && !self.is_slow
    }

    /// Bytes that have not left.
    pub fn unsent(&self) -> usize {
        // The TLS library does not say how much it holds: 64 KiB at most.
        let encrypted = if self.stream.has_encrypted() { UNSENT_HIGH_BYTES + 1 } else { 0 };
        self.output.unsent() + encrypted
    }

    /// Returns a report for the engine if the memory of this socket has changed, or if a slow client has made progress.
    pub fn report(&mut self, has_progressed: bool) -> Option<(u64, SocketReport)> {
        let Stage::Client(conn) = self.stage else { return None };
        let held @ (unsent_bytes, tls_bytes) =
            (self.stream.buffered_bytes(&self.output), self.stream.tls_bytes());
        let has_changed = std::mem::replace(&mut self.reported, held) != held;
        let arrived_bytes = std::mem::take(&mut self.arrived_bytes);
        let report = SocketReport { arrived_bytes, unsent_bytes, tls_bytes, has_progressed };
        (has_changed || arrived_bytes > 0 || (has_progressed && unsent_bytes > 0))
            .then_some((conn, report))
    }

    /// Some output was sent, or tried to be. `has_moved`: the kernel took some. Adds what the engine has to know.
    pub fn after_write(
        &mut self,
        has_moved: bool,
        now_us: i64,
        requests: &mut Vec<Request>,
    ) -> Next {
        let unsent = self.unsent();
        if has_moved {
            self.since_us = now_us;
        }
        if self.is_closing {
            if unsent == 0 {
                return Next::Close;
            }
            return Next::Nothing;
        }
        match &mut self.stage {
            Stage::Command { is_asked, .. } if unsent <= UNSENT_LOW_BYTES && !*is_asked => {
                *is_asked = true;
                Next::Ask
            }
            &mut Stage::Client(conn) => {
                self.follow_pressure(conn, unsent, has_moved, now_us, requests)
            }
            _ => Next::Nothing,
        }
    }

    /// A client that does not take its answers is not read.
    fn follow_pressure(
        &mut self,
        conn: u64,
        unsent: usize,
        has_moved: bool,
        now_us: i64,
        requests: &mut Vec<Request>,
    ) -> Next {
        if !self.is_slow {
            if unsent <= UNSENT_HIGH_BYTES {
                return Next::Nothing;
            }
            (self.is_slow, self.since_us) = (true, now_us);
        } else if has_moved {
            // What its client says, pings as well, is not read now. Taking answers is a sign of life, too.
            requests.push(Request::Touch { conn });
        }
        if unsent > UNSENT_LOW_BYTES {
            return Next::Nothing;
        }
        self.is_slow = false;
        Next::Read
    }

    /// Whether it has a deadline that somebody must look at.
    pub const fn has_deadline(&self) -> bool {
        self.is_slow || self.is_closing || !matches!(self.stage, Stage::Client(_))
    }

    /// Why its time is up, if it is.
    pub const fn overdue(&self, now_us: i64, stall_us: i64) -> Option<&'static str> {
        let (us_max, reason) = match self.stage {
            _ if self.is_closing || self.is_slow => {
                (stall_us, "takes no answers: client.unsent_stall_ms")
            }
            Stage::Hello { .. } | Stage::Handshake => {
                (FIRST_BYTES_US_MAX, "TLS: no handshake in time")
            }
            Stage::FirstBytes(_) => (FIRST_BYTES_US_MAX, ""),
            Stage::Command { .. } => (COMMAND_STALL_US_MAX, ""),
            Stage::Connecting | Stage::Client(_) => return None,
        };
        if now_us - self.since_us > us_max { Some(reason) } else { None }
    }
}

/// No frame may be as long as four letters are when they are read as a number.
pub fn is_command(word: &[u8]) -> bool {
    word.iter().all(u8::is_ascii_lowercase)
}

//! The per-socket state of an I/O thread: protocol stage, pending output and backpressure.

use std::net::SocketAddr;

use raftkeeper_engine::front::limits::LOGIN_BACKLOG_US;
use raftkeeper_engine::front::{ClientCertificate, SocketReport};

use crate::accept::Accepted;
use crate::limits::{
    COMMAND_STALL_US_MAX, FIRST_BYTES_US_MAX, UNSENT_HIGH_BYTES, UNSENT_LOW_BYTES,
};
use crate::routed::{Reason, Request};
use crate::stream::{Output, Stream};

/// The number of bytes needed to identify the protocol. The first four bytes on a socket are either a
/// four-letter command or the length of the first frame.
pub const FIRST_BYTES: usize = 4;

/// The protocol stage of a socket.
#[derive(Debug, PartialEq, Eq)]
pub enum Stage {
    /// Waiting to start the TLS handshake. `HandshakeSlots` limits the number of concurrent handshakes, and
    /// `is_queued` is true once the socket has received its first TLS record and joined that queue.
    Hello { is_queued: bool },
    /// The TLS handshake is in progress.
    Handshake,
    /// Waiting for the first four bytes, which distinguish a four-letter command from a client handshake. Holds the
    /// bytes received so far.
    FirstBytes(Vec<u8>),
    /// Sending the output of a four-letter command.
    Command {
        serial: u32,
        /// Whether the next chunk of the command's output has been requested from the event loop.
        is_chunk_requested: bool,
    },
    /// Waiting for the engine to register the connection.
    Connecting,
    /// A client connection, with its ID in the engine.
    Client(u64),
}

/// The state of one socket.
#[derive(Debug)]
#[allow(clippy::struct_excessive_bools, reason = "the flags are independent")]
pub struct Connection {
    pub stream: Stream,
    pub peer: SocketAddr,
    /// A unique ID that identifies this socket in `ConnectionLimits` and `HandshakeSlots`. Never reused.
    pub ticket: u64,
    /// Whether the engine has responded to the client's session request, or has verified its session password.
    pub has_session: bool,
    /// Whether the connection was accepted above the connection limit. If so, it may resume an existing session but
    /// not create one.
    pub must_reconnect: bool,
    /// Response bytes received from the engine since the last `SocketReport`. The engine keeps charging these bytes
    /// to the client memory budget as "in transit" until the next report.
    pub arrived_bytes: usize,
    /// The sizes of the unsent output and of the TLS buffers, as last reported to the engine in a `SocketReport`.
    reported: (usize, usize),
    pub stage: Stage,
    pub identity: Option<Box<ClientCertificate>>,
    pub output: Output,
    /// Whether a poll has reported the socket. A new socket is writable, so its first event waits only for the I/O
    /// thread, and never for the client.
    pub is_polled: bool,
    /// Whether the socket may have unread data.
    pub is_readable: bool,
    /// Whether the socket is in its I/O thread's list of sockets to read from (`readable`).
    pub is_listed: bool,
    /// Whether the socket is in its thread's `dirty` list, because it has unsent output.
    pub is_dirty: bool,
    /// Whether the socket is in its thread's `watched` list, because it has a deadline.
    pub is_watched: bool,
    /// Whether the engine has asked the I/O thread to stop reading from this socket.
    pub is_paused: bool,
    /// Whether reading is paused because the client is not consuming its responses.
    pub is_slow: bool,
    /// Whether to close the socket once all output is sent.
    pub is_closing: bool,
    /// Whether data has arrived since the socket was last read or checked for a timeout.
    pub has_new_input: bool,
    /// Whether the peer has closed its end of the connection. This must be remembered because the poll event
    /// that reports it fires only once.
    pub has_eof: bool,
    /// The start time for this socket's timeout: when the socket entered its current state, or when the client last
    /// read some output.
    pub since_us: i64,
    pub reason: Reason,
}

/// What to do with a socket after writing to it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Next {
    Nothing,
    /// All output is sent. Close the socket.
    Close,
    /// The client has read enough of its responses. Resume reading its requests.
    Read,
    /// Request the next chunk of a command's output.
    RequestChunk,
}

impl Connection {
    pub fn new(accepted: Accepted, now_us: i64) -> Self {
        let Accepted { socket, peer, ticket, is_tls, must_reconnect } = accepted;
        Self {
            stream: Stream::new(socket),
            peer,
            ticket,
            has_session: false,
            must_reconnect,
            arrived_bytes: 0,
            reported: (0, 0),
            stage: if is_tls {
                Stage::Hello { is_queued: false }
            } else {
                Stage::FirstBytes(Vec::new())
            },
            identity: None,
            output: Output::default(),
            is_polled: false,
            is_readable: false,
            is_listed: false,
            is_dirty: false,
            is_watched: false,
            is_paused: false,
            is_slow: false,
            is_closing: false,
            has_new_input: false,
            has_eof: false,
            since_us: now_us,
            reason: Reason::default(),
        }
    }

    /// Returns whether the socket should be read.
    pub const fn wants_input(&self) -> bool {
        !self.is_closing && !self.is_paused && !self.is_slow
    }

    /// Returns the number of unsent bytes.
    pub fn unsent(&self) -> usize {
        // rustls buffers up to 64 KiB of encrypted output but does not report how much. If it holds any, assume
        // that the amount exceeds `UNSENT_HIGH_BYTES`, so that backpressure is applied.
        let encrypted = if self.stream.has_encrypted() { UNSENT_HIGH_BYTES + 1 } else { 0 };
        self.output.unsent() + encrypted
    }

    /// Returns a report for the engine if this socket's memory usage has changed, or if a slow client has read more of
    /// its output.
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

    /// Updates the connection's state after a write attempt, and returns what to do next. May append engine requests to
    /// `requests`. `made_progress` is true if the kernel accepted any bytes.
    pub fn after_write(
        &mut self,
        made_progress: bool,
        now_us: i64,
        requests: &mut Vec<Request>,
    ) -> Next {
        let unsent = self.unsent();
        if made_progress {
            self.since_us = now_us;
        }
        if self.is_closing {
            if unsent == 0 {
                return Next::Close;
            }
            return Next::Nothing;
        }
        match &mut self.stage {
            Stage::Command { is_chunk_requested, .. }
                if unsent <= UNSENT_LOW_BYTES && !*is_chunk_requested =>
            {
                *is_chunk_requested = true;
                Next::RequestChunk
            }
            &mut Stage::Client(conn) => {
                self.update_backpressure(conn, unsent, made_progress, now_us, requests)
            }
            _ => Next::Nothing,
        }
    }

    /// Pauses or resumes reading from the client, depending on how much output is waiting to be sent to it.
    fn update_backpressure(
        &mut self,
        conn: u64,
        unsent: usize,
        made_progress: bool,
        now_us: i64,
        requests: &mut Vec<Request>,
    ) -> Next {
        if !self.is_slow {
            if unsent <= UNSENT_HIGH_BYTES {
                return Next::Nothing;
            }
            (self.is_slow, self.since_us) = (true, now_us);
        } else if made_progress {
            // The node does not read from a slow client, so the client's pings go unread and its session could
            // expire. The client has just received more of its responses, so treat that as a ping.
            requests.push(Request::Touch { conn });
        }
        if unsent > UNSENT_LOW_BYTES {
            return Next::Nothing;
        }
        self.is_slow = false;
        Next::Read
    }

    /// Returns whether the socket can time out, and must therefore be included in the periodic timeout check.
    pub const fn has_deadline(&self) -> bool {
        self.is_slow || self.is_closing || !matches!(self.stage, Stage::Client(_))
    }

    /// Returns whether the socket has long been waiting for this node to poll it or to start its TLS handshake.
    pub const fn is_in_backlog(&self, now_us: i64) -> bool {
        let is_waiting = !self.is_polled || matches!(self.stage, Stage::Hello { is_queued: true });
        is_waiting && now_us - self.since_us >= LOGIN_BACKLOG_US
    }

    /// Returns the reason for closing the socket if it has timed out. The reason is empty for timeouts that are not
    /// logged.
    pub const fn overdue(&self, now_us: i64, stall_us: i64) -> Option<&'static str> {
        let (us_max, reason) = match self.stage {
            _ if self.is_closing || self.is_slow => {
                (stall_us, "the client read no responses for longer than client.unsent_stall_ms")
            }
            Stage::Hello { .. } | Stage::Handshake => {
                (FIRST_BYTES_US_MAX, "TLS: handshake timed out")
            }
            Stage::FirstBytes(_) => (FIRST_BYTES_US_MAX, ""),
            Stage::Command { .. } => (COMMAND_STALL_US_MAX, ""),
            Stage::Connecting | Stage::Client(_) => return None,
        };
        if now_us - self.since_us > us_max { Some(reason) } else { None }
    }
}

/// Returns whether the first bytes on a socket are a four-letter command. There is no ambiguity with a frame
/// length: read as an integer, four lowercase letters exceed any frame size limit.
pub fn is_command(word: &[u8]) -> bool {
    word.iter().all(u8::is_ascii_lowercase)
}

/// Returns whether the first bytes on a socket are a four-letter command or the length of a `ConnectRequest`, which is
/// a few dozen bytes. No TLS record starts with a zero or a letter.
pub fn is_zookeeper_protocol(first: [u8; FIRST_BYTES]) -> bool {
    is_command(&first) || matches!(first, [0, 0, ..])
}

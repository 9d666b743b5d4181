//! What goes out, and how sockets begin and end.

use std::io;
use std::mem;
use std::sync::atomic::Ordering::Relaxed;

use mio::{Interest, Token};
use raftkeeper_engine::front::Action;
use raftkeeper_engine::front::limits::{POOLED_BUFFER_BYTES_MAX, POOLED_BUFFERS_MAX};

use super::{FIRST_SOCKET, IoThread};
use crate::accept::Accepted;
use crate::connection::{Connection, Next, Stage};
use crate::limits::SWEEP_EVERY_US;
use crate::notices::Notice;
use crate::served::{ForAll, Reason, Request};
use crate::stream::Stream;

pub const LOST_CONNECTION_SLOT: &str =
    "its slot was given to another client: a connection limit was reached";
const LOST_HANDSHAKE_SLOT: &str = "TLS: the handshake stalled while other clients were waiting";

impl IoThread {
    // ---- beginnings

    /// Takes over a new connection.
    pub(super) fn adopt(&mut self, accepted: Accepted) {
        let Accepted { socket, peer, ticket, is_tls } = accepted;
        let mut connection =
            Box::new(Connection::new(Stream::new(socket), peer, ticket, is_tls, self.now_us));
        let number = self.free.pop().unwrap_or_else(|| {
            self.sockets.push(None);
            self.sockets.len() as u32 - 1
        });
        let token = Token(FIRST_SOCKET + number as usize);
        let interest = Interest::READABLE | Interest::WRITABLE;
        let registered = self.poll.registry().register(connection.stream.socket(), token, interest);
        self.sockets[number as usize] = Some(connection);
        self.by_ticket.insert(ticket, number);
        self.watch(number);
        if registered.is_err() {
            self.remove(number, "the connection cannot be served".into());
        }
    }

    /// The engine has made a connection for this socket.
    pub(super) fn begin_client(&mut self, socket: u32, conn: u64) {
        let Some(connection) = self.sockets[socket as usize].as_deref_mut() else { return };
        connection.stage = Stage::Client(conn);
        self.reports.extend(connection.report(false));
        if connection.is_closing {
            self.mark_dirty(socket);
        }
    }

    /// The engine has refused to make a connection for this socket.
    pub(super) fn forget_connecting(&mut self, socket: u32) {
        if let Some(connection) = self.sockets[socket as usize].as_deref_mut() {
            connection.stage = Stage::FirstBytes(Vec::new());
        }
    }

    // ---- output

    /// Queues output of the engine, if the socket still belongs to `conn`.
    pub(super) fn queue_response(
        &mut self,
        socket: u32,
        conn: u64,
        bytes: Vec<u8>,
        is_charged: bool,
    ) {
        let stage = Stage::Client(conn);
        let connection = self.sockets.get_mut(socket as usize).and_then(Option::as_deref_mut);
        let Some(connection) = connection.filter(|c| c.stage == stage) else { return };
        if is_charged {
            connection.arrived_bytes += bytes.len();
        }
        if !mem::replace(&mut connection.has_session, true) {
            self.common.limits().establish(connection.ticket);
        }
        self.queue(socket, &stage, bytes);
    }

    /// Adds bytes to what is sent to this socket, if it is still at this stage.
    pub(super) fn queue(&mut self, socket: u32, stage: &Stage, bytes: Vec<u8>) {
        if !self.is_at(socket, stage) {
            return;
        }
        let Some(connection) = self.sockets[socket as usize].as_deref_mut() else { return };
        let unsent = connection.output.unsent() + bytes.len();
        let is_slow = connection.is_slow || connection.is_closing;
        if is_slow && unsent > self.common.settings.unsent_bytes_max {
            return self.remove(socket, "takes no answers: client.unsent_bytes_max".into());
        }
        if let Stage::Command { is_asked, .. } = &mut connection.stage {
            *is_asked = false;
        }
        let left_over = connection.output.push(bytes);
        recycle(&mut self.spent, left_over);
        self.mark_dirty(socket);
    }

    pub(super) fn mark_dirty(&mut self, socket: u32) {
        if let Some(connection) = self.sockets[socket as usize].as_deref_mut()
            && !mem::replace(&mut connection.is_dirty, true)
        {
            self.dirty.push(socket);
        }
    }

    /// Sends what is to be sent, as far as the kernel takes it.
    pub(super) fn write_to_sockets(&mut self) {
        let mut dirty = mem::take(&mut self.dirty);
        for socket in dirty.drain(..) {
            let Some(connection) = self.sockets[socket as usize].as_deref_mut() else { continue };
            connection.is_dirty = false;
            match connection.stream.write(&mut connection.output) {
                Ok((has_moved, buffer)) => {
                    self.reports.extend(connection.report(has_moved));
                    let next = connection.after_write(has_moved, self.now_us, &mut self.requests);
                    recycle(&mut self.spent, buffer);
                    self.resume(socket, next);
                }
                Err(error) => self.fail(socket, &error),
            }
        }
        dirty.append(&mut self.dirty);
        self.dirty = dirty;
    }

    fn resume(&mut self, socket: u32, next: Next) {
        match next {
            Next::Nothing => self.watch(socket),
            Next::Close => self.remove(socket, Reason::default()),
            Next::Read => self.read_again(socket),
            Next::Ask => {
                if let Some(connection) = self.sockets[socket as usize].as_deref()
                    && let Stage::Command { serial, .. } = connection.stage
                {
                    let id = self.command_id(socket, serial);
                    self.common.tell(Notice::CommandGoesOn { id });
                }
            }
        }
    }

    // ---- what the engine wants

    pub(super) fn act(&mut self, socket: u32, conn: u64, action: Action, reason: Reason) {
        let Some(connection) = self.sockets[socket as usize].as_deref_mut() else { return };
        match action {
            Action::Close => self.close(socket, reason),
            Action::Abort => self.remove(socket, reason),
            Action::StopReading => {
                connection.is_stopped = true;
                // The engine may have kept something back only because the answers were many. It goes on when these
                // have left: at once if none is waiting.
                if !connection.is_slow {
                    self.requests.push(Request::Feed { socket, conn, data: 0..0 });
                }
            }
            Action::ResumeReading => {
                connection.is_stopped = !self.reads_clients;
                self.read_again(socket);
            }
        }
    }

    /// A reason not to read the socket is gone. If there is another one, nothing happens.
    pub(super) fn read_again(&mut self, socket: u32) {
        let Some(connection) = self.sockets[socket as usize].as_deref_mut() else { return };
        if connection.is_stopped && !connection.is_slow {
            if let Stage::Client(conn) = connection.stage {
                self.requests.push(Request::Feed { socket, conn, data: 0..0 });
            }
        } else if connection.wants_input() && connection.is_readable && !connection.is_listed {
            connection.is_listed = true;
            self.readable.push(socket);
        }
    }

    pub(super) fn obey(&mut self, order: ForAll) {
        match order {
            ForAll::StopAccepting => return self.acceptor.close(),
            ForAll::StopReading => self.reads_clients = false,
            ForAll::Quit => self.is_ended = true,
            _ => {}
        }
        for socket in 0..self.sockets.len() as u32 {
            let Some(connection) = self.sockets[socket as usize].as_deref_mut() else { continue };
            let is_client = matches!(connection.stage, Stage::Client(_) | Stage::Connecting);
            match order {
                // A client stays open for its answers.
                ForAll::StopReading if is_client => connection.is_stopped = true,
                ForAll::StopReading => self.close(socket, Reason::default()),
                ForAll::Close if is_client => self.close(socket, Reason::default()),
                ForAll::Abort if is_client => self.remove(socket, Reason::default()),
                _ => {}
            }
        }
    }

    // ---- ends

    /// Closes a socket when everything is sent. The sweep closes one whose client does not take it.
    pub(super) fn close(&mut self, socket: u32, reason: Reason) {
        let Some(connection) = self.sockets[socket as usize].as_deref_mut() else { return };
        if !mem::replace(&mut connection.is_closing, true) {
            connection.reason = reason;
            connection.since_us = self.now_us;
            self.mark_dirty(socket);
        }
    }

    /// Closes a socket whose slot another client needs.
    pub(super) fn evict(&mut self, ticket: u64, reason: &'static str) {
        if let Some(&socket) = self.by_ticket.get(&ticket) {
            self.common.metrics.evicted.fetch_add(1, Relaxed);
            self.remove(socket, reason.into());
        }
    }

    /// The socket has failed.
    pub(super) fn fail(&mut self, socket: u32, error: &io::Error) {
        let Some(connection) = self.sockets[socket as usize].as_deref_mut() else { return };
        let is_handshake = connection.stage == Stage::Handshake;
        if is_handshake {
            // The TLS library has an alert for the client, which says what was wrong.
            let _ = connection.stream.write(&mut connection.output);
        }
        let reason = if is_handshake { format!("TLS: {error}") } else { error.to_string() };
        self.remove(socket, reason.into());
    }

    /// Closes a socket at once. `reason` is logged unless it is empty.
    pub(super) fn remove(&mut self, socket: u32, reason: Reason) {
        let Some(connection) = self.sockets[socket as usize].as_deref_mut() else { return };
        if connection.stage == Stage::Connecting {
            // The engine is about to make its connection, and has to hear of the end after that.
            (connection.is_closing, connection.reason) = (true, reason);
            return;
        }
        let Some(mut connection) = self.sockets[socket as usize].take() else { return };
        if connection.is_listed {
            self.readable.retain(|&listed| listed != socket);
        }
        self.free.push(socket);
        let common = &self.common;
        common.open[self.key.thread()].fetch_sub(1, Relaxed);
        common.limits().leave(connection.ticket);
        self.by_ticket.remove(&connection.ticket);
        self.handshakes.release(connection.ticket);
        let reason = if reason.is_empty() { connection.reason } else { reason };
        let peer = connection.peer;
        match connection.stage {
            Stage::Client(conn) => {
                self.requests.push(Request::Disconnect { conn });
                if !reason.is_empty() {
                    let (peer, reason) = (peer.to_string(), reason.into_owned());
                    common.tell(Notice::Closed { peer, reason });
                }
                connection.stream.say_end();
                return;
            }
            Stage::Hello { .. } | Stage::Handshake => {
                common.metrics.handshakes_failed.fetch_add(1, Relaxed);
                self.end_handshake();
            }
            Stage::Command { serial, .. } => {
                common.tell(Notice::CommandGone { id: self.command_id(socket, serial) });
                connection.stream.say_end();
            }
            Stage::FirstBytes(_) | Stage::Connecting => {}
        }
        if !reason.is_empty() {
            let (address, reason) = (peer.ip().to_string(), reason.into_owned());
            self.common.tell(Notice::Refused { address, reason });
        }
    }

    // ---- deadlines

    /// Somebody has to look whether this socket's time is up, if it has a deadline.
    pub(super) fn watch(&mut self, socket: u32) {
        let Some(connection) = self.sockets[socket as usize].as_deref_mut() else { return };
        if connection.has_deadline() && !mem::replace(&mut connection.is_watched, true) {
            if self.watched.is_empty() {
                self.sweep_at_us = self.now_us + SWEEP_EVERY_US;
            }
            self.watched.push(socket);
        }
    }

    /// Looks at all sockets that have a deadline.
    pub(super) fn sweep(&mut self) {
        if self.watched.is_empty() || self.now_us < self.sweep_at_us {
            return;
        }
        self.sweep_at_us = self.now_us + SWEEP_EVERY_US;
        self.handshakes.forget_closed(|ticket| self.by_ticket.contains_key(&ticket));
        while let Some(ticket) = self.handshakes.evict(self.now_us) {
            self.evict(ticket, LOST_HANDSHAKE_SLOT);
            self.start_handshakes();
        }
        let mut watched = mem::take(&mut self.watched);
        // A socket that was closed may be listed once more under the number of a new one.
        watched.sort_unstable();
        watched.dedup();
        for &socket in &watched {
            // A client that has taken a little makes room for a little more, of which no event tells.
            self.mark_dirty(socket);
        }
        self.write_to_sockets();
        for socket in watched {
            let Some(connection) = self.sockets[socket as usize].as_deref_mut() else { continue };
            connection.is_watched = false;
            let stall_us = self.common.settings.unsent_stall_us;
            if let Some(reason) = connection.overdue(self.now_us, stall_us) {
                if reason.is_empty() {
                    self.common.metrics.idle_timeouts.fetch_add(1, Relaxed);
                }
                self.remove(socket, reason.into());
                continue;
            }
            if let Stage::Client(conn) = connection.stage
                && mem::take(&mut connection.has_spoken)
            {
                // What it says is not read now, but it is there.
                self.requests.push(Request::Touch { conn });
            }
            self.watch(socket);
        }
    }
}

/// Keeps a few buffers for the engine to reuse.
fn recycle(spent: &mut Vec<Vec<u8>>, buffer: Vec<u8>) {
    // Freeing a long buffer may be a system call, which must not happen in the engine.
    if (1..=POOLED_BUFFER_BYTES_MAX).contains(&buffer.capacity())
        && spent.len() < POOLED_BUFFERS_MAX
    {
        spent.push(buffer);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Nothing takes the buffers of a thread that serves only four-letter commands.
    #[test]
    fn spent_buffers_are_bounded() {
        let mut spent = Vec::new();
        for _ in 0..3000 {
            recycle(&mut spent, Vec::with_capacity(12_000));
        }
        assert!(spent.iter().map(Vec::capacity).sum::<usize>() < 1 << 20);
    }
}

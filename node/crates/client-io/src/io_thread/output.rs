//! Writes to sockets, and handles their registration, closing and timeouts.

use std::io;
use std::mem;
use std::sync::atomic::Ordering::Relaxed;

use mio::{Interest, Token};
use raftkeeper_engine::front::limits::{POOLED_BUFFER_BYTES_MAX, POOLED_BUFFERS_MAX};
use raftkeeper_engine::front::{Action, Cause};

use super::{FIRST_SOCKET, IoThread};
use crate::accept::Accepted;
use crate::connection::{Connection, Next, Stage};
use crate::limits::SWEEP_EVERY_US;
use crate::notices::Notice;
use crate::routed::{Broadcast, Reason, Request};
use crate::tls::describe_failure;

pub const LOST_CONNECTION_SLOT: &str =
    "closed to admit another client because a connection limit was reached";

impl IoThread {
    /// Registers a newly accepted socket with this thread.
    pub(super) fn adopt(&mut self, accepted: Accepted) {
        let ticket = accepted.ticket;
        let mut connection = Box::new(Connection::new(accepted, self.now_us));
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
            self.remove(number, "cannot register the socket for polling".into());
        }
    }

    /// Associates a socket with the connection that the engine created for it.
    pub(super) fn begin_client(&mut self, socket: u32, conn: u64) {
        let Some(connection) = self.sockets[socket as usize].as_deref_mut() else { return };
        connection.stage = Stage::Client(conn);
        self.reports.extend(connection.report(false));
        if connection.is_closing {
            self.mark_dirty(socket);
        }
    }

    /// Moves a socket out of the `Connecting` stage after the engine has rejected it, so that `remove` can close it.
    pub(super) fn cancel_connecting(&mut self, socket: u32) {
        if let Some(connection) = self.sockets[socket as usize].as_deref_mut() {
            connection.stage = Stage::FirstBytes(Vec::new());
        }
    }

    /// Queues response bytes for sending, unless the socket no longer belongs to connection `conn`.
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
        self.establish(socket);
        self.queue(socket, &stage, bytes);
    }

    /// Marks a socket as having a session, so that it is not evicted for failing to open one.
    pub(super) fn establish(&mut self, socket: u32) {
        if let Some(connection) = self.sockets[socket as usize].as_deref_mut()
            && !mem::replace(&mut connection.has_session, true)
        {
            self.common.limits().establish(connection.ticket);
        }
    }

    /// Queues output for a socket, unless the socket has left the protocol stage `stage`.
    pub(super) fn queue(&mut self, socket: u32, stage: &Stage, bytes: Vec<u8>) {
        if !self.is_at(socket, stage) {
            return;
        }
        let Some(connection) = self.sockets[socket as usize].as_deref_mut() else { return };
        let unsent = connection.output.unsent() + bytes.len();
        let is_slow = connection.is_slow || connection.is_closing;
        if is_slow && unsent > self.common.settings.unsent_bytes_max {
            self.common.record_rejection(Cause::UnsentResponses, connection.peer.ip());
            return self.remove(socket, "unsent responses exceed client.unsent_bytes_max".into());
        }
        if let Stage::Command { is_chunk_requested, .. } = &mut connection.stage {
            *is_chunk_requested = false;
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

    /// Writes as much pending output as the kernel accepts.
    pub(super) fn write_to_sockets(&mut self) {
        let mut dirty = mem::take(&mut self.dirty);
        for socket in dirty.drain(..) {
            let Some(connection) = self.sockets[socket as usize].as_deref_mut() else { continue };
            connection.is_dirty = false;
            match connection.stream.write(&mut connection.output) {
                Ok((made_progress, buffer)) => {
                    self.reports.extend(connection.report(made_progress));
                    let next =
                        connection.after_write(made_progress, self.now_us, &mut self.requests);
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
            Next::RequestChunk => {
                if let Some(connection) = self.sockets[socket as usize].as_deref()
                    && let Stage::Command { serial, .. } = connection.stage
                {
                    let id = self.command_id(socket, serial);
                    self.common.notify(Notice::CommandContinue { id });
                }
            }
        }
    }

    pub(super) fn act(&mut self, socket: u32, conn: u64, action: Action, reason: Reason) {
        let Some(connection) = self.sockets[socket as usize].as_deref_mut() else { return };
        match action {
            Action::Close => self.close(socket, reason),
            Action::Abort => self.remove(socket, reason),
            Action::StopReading => {
                connection.is_paused = true;
                // The socket is now paused, but the engine may still hold requests that were read earlier. Call
                // `feed` with no data to process them. For a slow client, `read_again` makes this call later, once
                // its pending output has been sent.
                if !connection.is_slow {
                    self.requests.push(Request::Feed { socket, conn, data: 0..0 });
                }
            }
            Action::ResumeReading => {
                connection.is_paused = !self.reads_clients;
                self.read_again(socket);
            }
        }
    }

    /// Resumes processing the input of a paused socket. A socket is paused by the engine, or when its client reads
    /// responses too slowly. Does nothing if the client still has too many unread responses.
    pub(super) fn read_again(&mut self, socket: u32) {
        let Some(connection) = self.sockets[socket as usize].as_deref_mut() else { return };
        if connection.is_paused && !connection.is_slow {
            if let Stage::Client(conn) = connection.stage {
                self.requests.push(Request::Feed { socket, conn, data: 0..0 });
            }
        } else if connection.wants_input() && connection.is_readable && !connection.is_listed {
            connection.is_listed = true;
            self.readable.push(socket);
        }
    }

    pub(super) fn handle_broadcast(&mut self, broadcast: Broadcast) {
        match broadcast {
            Broadcast::StopAccepting => return self.acceptor.close(),
            Broadcast::StopReading => self.reads_clients = false,
            Broadcast::Quit => self.has_quit = true,
            _ => {}
        }
        for socket in 0..self.sockets.len() as u32 {
            let Some(connection) = self.sockets[socket as usize].as_deref_mut() else { continue };
            let is_client = matches!(connection.stage, Stage::Client(_) | Stage::Connecting);
            match broadcast {
                // Pause client sockets instead of closing them, so that their outstanding responses can still be
                // sent.
                Broadcast::StopReading if is_client => connection.is_paused = true,
                Broadcast::StopReading => self.close(socket, Reason::default()),
                Broadcast::Close if is_client => self.close(socket, Reason::default()),
                Broadcast::Abort if is_client => self.remove(socket, Reason::default()),
                _ => {}
            }
        }
    }

    /// Closes a socket once its output is sent. If the client stops reading, the socket is closed by the periodic
    /// timeout check.
    pub(super) fn close(&mut self, socket: u32, reason: Reason) {
        let Some(connection) = self.sockets[socket as usize].as_deref_mut() else { return };
        if !mem::replace(&mut connection.is_closing, true) {
            connection.reason = reason;
            connection.since_us = self.now_us;
            self.mark_dirty(socket);
        }
    }

    /// Closes the socket whose unique ID is `ticket`, to make space for another client's connection or TLS
    /// handshake.
    pub(super) fn evict(&mut self, ticket: u64, reason: &'static str) {
        if let Some(&socket) = self.by_ticket.get(&ticket) {
            self.common.metrics.evicted.fetch_add(1, Relaxed);
            self.remove(socket, reason.into());
        }
    }

    /// Closes a socket after an I/O or TLS error.
    pub(super) fn fail(&mut self, socket: u32, error: &io::Error) {
        let Some(connection) = self.sockets[socket as usize].as_deref_mut() else { return };
        let is_reset =
            matches!(error.kind(), io::ErrorKind::ConnectionReset | io::ErrorKind::BrokenPipe);
        let reason = match &connection.stage {
            Stage::Handshake => {
                // Try to send the TLS alert, which tells the client what went wrong.
                let _ = connection.stream.write(&mut connection.output);
                format!("TLS: {}", describe_failure(error))
            }
            // HAProxy and the kubelet end their health checks with a reset.
            Stage::FirstBytes(first) if is_reset && first.is_empty() => String::new(),
            Stage::Command { .. } if is_reset => String::new(),
            _ => error.to_string(),
        };
        self.remove(socket, reason.into());
    }

    /// Closes a socket immediately. `reason` is logged unless it is empty.
    pub(super) fn remove(&mut self, socket: u32, reason: Reason) {
        let Some(connection) = self.sockets[socket as usize].as_deref_mut() else { return };
        if connection.stage == Stage::Connecting {
            // The engine has not registered this connection yet. Defer closing, so that the engine sees the connect
            // before the disconnect.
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
        common.limits().release(connection.ticket);
        self.by_ticket.remove(&connection.ticket);
        self.handshakes.release(connection.ticket);
        let reason = if reason.is_empty() { mem::take(&mut connection.reason) } else { reason };
        let peer = connection.peer;
        match connection.stage {
            Stage::Client(conn) => {
                self.requests.push(Request::Disconnect { conn });
                connection.stream.send_close_notify();
                // A connection that was admitted above the connection limit may only resume a session. If it never
                // did, fall through and log it as rejected. Log any other connection as closed.
                if connection.has_session || !connection.must_reconnect {
                    if !reason.is_empty() {
                        let (peer, reason) = (peer.to_string(), reason.into_owned());
                        common.notify(Notice::Closed { peer, reason });
                    }
                    return;
                }
                if !reason.is_empty() {
                    common.record_rejection(Cause::Connections, peer.ip());
                }
            }
            // A TCP health check sends nothing, so no handshake has failed.
            Stage::Hello { is_queued: false } if connection.stream.peek(&mut [0]).is_empty() => {
                return self.end_handshake();
            }
            Stage::Hello { .. } | Stage::Handshake => {
                common.metrics.handshakes_failed.fetch_add(1, Relaxed);
                self.end_handshake();
            }
            Stage::Command { serial, .. } => {
                common.notify(Notice::CommandCanceled { id: self.command_id(socket, serial) });
                connection.stream.send_close_notify();
            }
            Stage::FirstBytes(_) | Stage::Connecting => {}
        }
        if !reason.is_empty() {
            let (address, reason) = (peer.ip().to_string(), reason.into_owned());
            self.common.notify(Notice::Rejected { address, reason });
        }
    }

    /// Adds a socket to the periodic timeout check, if it has a deadline.
    pub(super) fn watch(&mut self, socket: u32) {
        let Some(connection) = self.sockets[socket as usize].as_deref_mut() else { return };
        if connection.has_deadline() && !mem::replace(&mut connection.is_watched, true) {
            if self.watched.is_empty() {
                self.sweep_at_us = self.now_us + SWEEP_EVERY_US;
            }
            self.watched.push(socket);
        }
    }

    /// Runs the periodic timeout check: closes timed-out sockets, and reports a login backlog.
    pub(super) fn sweep(&mut self) {
        if self.watched.is_empty() || self.now_us < self.sweep_at_us {
            return;
        }
        self.sweep_at_us = self.now_us + SWEEP_EVERY_US;
        let mut watched = mem::take(&mut self.watched);
        // Remove duplicates: a reused socket number can appear twice in the list.
        watched.sort_unstable();
        watched.dedup();
        for &socket in &watched {
            // Try to write even without a poll event. The kernel reports a socket as writable only after a large
            // part of its buffer is free, so a client that reads slowly would otherwise appear stalled.
            self.mark_dirty(socket);
        }
        self.write_to_sockets();
        let mut has_backlog = self.acceptor.has_backlog(self.now_us);
        for socket in watched {
            let Some(connection) = self.sockets[socket as usize].as_deref_mut() else { continue };
            connection.is_watched = false;
            has_backlog |= connection.is_in_backlog(self.now_us);
            let stall_us = self.common.settings.unsent_stall_us;
            if let Some(reason) = connection.overdue(self.now_us, stall_us) {
                if reason.is_empty() {
                    self.common.metrics.idle_timeouts.fetch_add(1, Relaxed);
                } else if connection.is_closing || connection.is_slow {
                    self.common.record_rejection(Cause::UnreadResponses, connection.peer.ip());
                }
                self.remove(socket, reason.into());
                continue;
            }
            if let Stage::Client(conn) = connection.stage
                && mem::take(&mut connection.has_new_input)
            {
                // The connection is paused, so the client's pings are not being read. Data has arrived on the
                // socket, which shows that the client is alive, so extend its session.
                self.requests.push(Request::Touch { conn });
            }
            self.watch(socket);
        }
        if has_backlog {
            self.requests.push(Request::LoginBacklog);
        }
    }
}

/// Saves a fully sent output buffer for the engine to reuse, unless the buffer is too large or the pool of
/// spare buffers is full.
fn recycle(spent: &mut Vec<Vec<u8>>, buffer: Vec<u8>) {
    // Freeing a large buffer can require a system call. Drop it here, so that the engine does not have to free it
    // while holding the engine lock.
    if (1..=POOLED_BUFFER_BYTES_MAX).contains(&buffer.capacity())
        && spent.len() < POOLED_BUFFERS_MAX
    {
        spent.push(buffer);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The pool of spare output buffers must be bounded. A thread that serves only four-letter commands never
    /// returns buffers to the engine, so its pool would otherwise grow forever.
    #[test]
    fn recycled_output_buffers_use_bounded_memory() {
        let mut spent = Vec::new();
        for _ in 0..3000 {
            recycle(&mut spent, Vec::with_capacity(12_000));
        }
        assert!(spent.iter().map(Vec::capacity).sum::<usize>() < 1 << 20);
    }
}

//! Reads from sockets: client requests, four-letter commands and TLS handshakes.

use std::mem;
use std::sync::atomic::Ordering::Relaxed;

use raftkeeper_engine::front::Cause;

use super::IoThread;
use crate::connection::{Connection, FIRST_BYTES, Stage, is_command, is_zookeeper_protocol};
use crate::handshake_slots::Grant;
use crate::limits::{EVENTS_MAX, READ_BYTES_MAX};
use crate::notices::{CommandId, Notice};
use crate::routed::{Reason, Request};
use crate::stream::{Input, starts_tls_handshake};
use crate::tls::certificate_of_client;

const LOST_HANDSHAKE_SLOT: &str = "TLS: the handshake stalled while other clients were waiting";
const TLS_ON_PLAINTEXT_PORT: &str = "the client uses TLS, but this is the plaintext port";
const PLAINTEXT_ON_TLS_PORT: &str = "the client does not use TLS, but this is the TLS port";

impl IoThread {
    /// Reads once from each readable socket, until the input buffer is full.
    pub(super) fn read_sockets(&mut self) {
        let mut used = 0;
        let listed = mem::take(&mut self.readable);
        for (at, &socket) in listed.iter().enumerate() {
            if self.input.len() - used < READ_BYTES_MAX {
                // The input buffer is full. Move the remaining sockets to the front of the list for the next loop
                // iteration.
                let more = mem::replace(&mut self.readable, listed[at..].to_vec());
                self.readable.extend(more);
                return;
            }
            let Some(connection) = self.sockets[socket as usize].as_deref_mut() else { continue };
            connection.is_listed = false;
            if !connection.wants_input() {
                continue;
            }
            if matches!(connection.stage, Stage::Hello { .. }) {
                self.check_client_hello(socket);
                continue;
            }
            let buffer = &mut self.input[used..used + READ_BYTES_MAX];
            let input = match connection.stream.read(&mut self.encrypted, buffer, self.read_bytes) {
                Ok(input) => input,
                Err(error) => {
                    self.fail(socket, &error);
                    continue;
                }
            };
            // If the EOF arrived together with the last bytes, no further poll event will report it. Treat the
            // socket as readable until a read returns the EOF.
            let is_drained = input.is_drained && (input.is_closed || !connection.has_eof);
            connection.is_readable = !is_drained;
            connection.has_new_input = false;
            if !is_drained {
                connection.is_listed = true;
                self.readable.push(socket);
            }
            if connection.stream.has_encrypted() && !mem::replace(&mut connection.is_dirty, true) {
                // Schedule a write, because rustls has data of its own to send, usually handshake messages.
                self.dirty.push(socket);
            }
            self.reports.extend(connection.report(false));
            self.take_input(socket, used, input);
            used += input.bytes;
        }
    }

    /// Processes the bytes just read, which start at offset `from` in `self.input`.
    fn take_input(&mut self, socket: u32, from: usize, input: Input) {
        let Some(connection) = self.sockets[socket as usize].as_deref_mut() else { return };
        let data = from..from + input.bytes;
        if connection.stage == Stage::Handshake {
            self.check_handshake(socket);
        }
        let Some(connection) = self.sockets[socket as usize].as_deref_mut() else { return };
        match &mut connection.stage {
            Stage::Client(conn) if input.bytes > 0 => {
                self.requests.push(Request::Feed { socket, conn: *conn, data });
            }
            Stage::FirstBytes(first) if input.bytes > 0 => {
                first.extend_from_slice(&self.input[data]);
                if first.len() >= FIRST_BYTES {
                    let data = mem::take(first);
                    self.handle_first_bytes(socket, data);
                }
            }
            _ => {}
        }
        if input.is_closed {
            self.end_input(socket);
        }
    }

    /// Queues a socket for its TLS handshake once its first TLS record has arrived.
    fn check_client_hello(&mut self, socket: u32) {
        let Some(connection) = self.sockets[socket as usize].as_deref_mut() else { return };
        // Check this before the EOF, because `echo ruok | nc` closes its end at once.
        if connection.stage == (Stage::Hello { is_queued: false })
            && let Some(first) = connection.stream.peek(&mut self.encrypted).first_chunk()
            && is_zookeeper_protocol(*first)
        {
            self.common.record_rejection(Cause::PlaintextOnTlsPort, connection.peer.ip());
            return self.remove(socket, PLAINTEXT_ON_TLS_PORT.into());
        }
        if connection.has_eof {
            return self.end_input(socket);
        }
        if connection.stage == (Stage::Hello { is_queued: false })
            && !connection.stream.awaits_first_record(&mut self.encrypted)
        {
            (connection.stage, connection.since_us) =
                (Stage::Hello { is_queued: true }, self.now_us);
            let must_wait = self.handshakes.request(connection.ticket, connection.peer.ip());
            self.common.metrics.handshakes_queued.fetch_add(must_wait.into(), Relaxed);
        }
    }

    /// Starts the TLS handshake of the next waiting socket, if `HandshakeSlots` allows it.
    pub(super) fn start_handshake(&mut self) {
        if !self.handshakes.can_grant(self.now_us) {
            return;
        }
        let is_busy = self.acceptor.is_ready() || self.events.iter().count() >= EVENTS_MAX;
        let Some(Grant { ticket, evicted }) = self.handshakes.grant(self.now_us, is_busy) else {
            return;
        };
        if let Some(evicted) = evicted {
            self.evict(evicted, LOST_HANDSHAKE_SLOT);
        }
        let Some(&socket) = self.by_ticket.get(&ticket) else {
            return self.handshakes.release(ticket);
        };
        let Some(connection) = self.sockets[socket as usize].as_deref_mut() else { return };
        let hello = connection.stream.peek(&mut self.encrypted);
        let Some(session) = self.common.accept_tls(hello) else {
            return self.remove(socket, "cannot start a TLS session".into());
        };
        connection.stream.start_tls(session);
        (connection.stage, connection.since_us) = (Stage::Handshake, self.now_us);
        self.read_again(socket);
    }

    fn check_handshake(&mut self, socket: u32) {
        let Some(connection) = self.sockets[socket as usize].as_deref_mut() else { return };
        let Some(session) = connection.stream.tls().filter(|session| !session.is_handshaking())
        else {
            return;
        };
        match certificate_of_client(session, &self.common.settings.super_subject) {
            Ok(certificate) => {
                connection.identity = certificate.map(Box::new);
                (connection.stage, connection.since_us) =
                    (Stage::FirstBytes(Vec::new()), self.now_us);
                self.end_handshake();
            }
            Err(reason) => self.remove(socket, reason.into()),
        }
    }

    pub(super) fn end_handshake(&self) {
        self.common.metrics.handshakes.fetch_sub(1, Relaxed);
    }

    fn handle_first_bytes(&mut self, socket: u32, data: Vec<u8>) {
        let Some(connection) = self.sockets[socket as usize].as_deref_mut() else { return };
        self.handshakes.release(connection.ticket);
        let word: [u8; FIRST_BYTES] = data.first_chunk().copied().unwrap_or_default();
        if starts_tls_handshake(&word) && connection.stream.tls().is_none() {
            self.common.record_rejection(Cause::TlsOnPlaintextPort, connection.peer.ip());
            return self.remove(socket, TLS_ON_PLAINTEXT_PORT.into());
        }
        if !is_command(&word) {
            let (peer, identity) = (connection.peer, connection.identity.take());
            connection.stage = Stage::Connecting;
            let Connection { must_reconnect, has_eof, .. } = *connection;
            let connect =
                Request::Connect { socket, peer, identity, must_reconnect, has_eof, data };
            self.requests.push(connect);
            return;
        }
        self.commands = self.commands.wrapping_add(1);
        let serial = self.commands;
        (connection.stage, connection.since_us) =
            (Stage::Command { serial, is_chunk_requested: true }, self.now_us);
        let peer = connection.peer.to_string();
        self.common.notify(Notice::Command { id: self.command_id(socket, serial), peer, word });
    }

    pub(super) const fn command_id(&self, socket: u32, serial: u32) -> CommandId {
        CommandId { thread: self.key.thread() as u8, socket, serial }
    }

    /// Handles EOF on a socket. A ZooKeeper client is disconnected, but a four-letter command still gets its output.
    fn end_input(&mut self, socket: u32) {
        let Some(connection) = self.sockets[socket as usize].as_deref_mut() else { return };
        match connection.stage {
            Stage::Hello { .. } | Stage::Handshake => {
                self.remove(socket, "TLS: the connection was closed during the handshake".into());
            }
            Stage::Command { .. } => {}
            _ => self.close(socket, Reason::default()),
        }
    }
}

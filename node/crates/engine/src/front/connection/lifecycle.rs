//! State changes of connections: completing the handshake, draining and closing.

use std::borrow::Cow;
use std::collections::VecDeque;

use super::handshake::ConnectResponse;
use super::{Connections, State, find_mut};
use crate::front::Action;

impl Connections {
    /// Binds a session to a connection and writes the handshake response.
    pub fn accept(&mut self, id: u64, response: &ConnectResponse) {
        let Some(connection) = self.get_mut(id) else { return };
        connection.state = State::Open;
        connection.read_only = response.read_only;
        (connection.session, connection.timeout_ms) = (response.session, response.timeout_ms);
        self.write_connect_response(id, response);
    }

    /// Returns a connection that has sent no handshake by its deadline on the session clock.
    pub fn next_late_handshake(&mut self, clock_us: i64) -> Option<u64> {
        while let Some(&(_, id)) = self.handshakes.front().filter(|(due_us, _)| *due_us <= clock_us)
        {
            self.handshakes.pop_front();
            if self.get(id).is_some_and(|c| c.state == State::Handshake) {
                return Some(id);
            }
        }
        None
    }

    /// Discards a connection's input and queue, and asks the driver to close it. Returns false if already closed.
    pub fn close(&mut self, id: u64, action: Action, reason: Cow<'static, str>) -> bool {
        let connection = find_mut(&mut self.slots, &mut self.changed, id);
        let Some(connection) = connection.filter(|c| c.state != State::Closed) else {
            return false;
        };
        connection.state = State::Closed;
        connection.input = Vec::new();
        (connection.is_blocked, connection.receiving_bytes) = (false, 0);
        self.outstanding -= connection.outstanding();
        connection.queue = VecDeque::new();
        connection.queued_bytes = 0;
        if action == Action::Abort {
            connection.out = Vec::new();
            connection.charge.release();
        }
        self.actions.push((id, action, reason));
        true
    }

    /// Aborts a connection if it is closed but still waits for its client to read the remaining responses.
    pub fn abort_if_closed(&mut self, id: u64, reason: &'static str) {
        if let Some(connection) = self.get_mut(id).filter(|c| c.state == State::Closed) {
            connection.out = Vec::new();
            self.actions.push((id, Action::Abort, reason.into()));
        }
    }

    /// Starts draining up to `count` more connections. Returns the idle ones among them, which the caller must close,
    /// and the number of connections that remain open after that.
    pub fn drain(&mut self, count: usize) -> (Vec<u64>, usize) {
        self.draining = true;
        let (mut idle, mut quota, mut remaining) = (Vec::new(), count, 0);
        for connection in self.iter_mut() {
            remaining += usize::from(connection.state != State::Closed);
            // Let a connection finish opening its session first, or that session would be lost.
            let can_drain = matches!(connection.state, State::Handshake | State::Open);
            if quota == 0 || !can_drain {
                continue;
            }
            quota -= 1;
            if connection.queue.is_empty() && connection.suspended.is_empty() {
                idle.push(connection.id);
            } else {
                connection.state = State::Closing;
            }
        }
        remaining -= idle.len();
        (idle, remaining)
    }

    pub const fn undrain(&mut self) {
        self.draining = false;
    }

    pub const fn is_draining(&self) -> bool {
        self.draining
    }
}

//! State changes of connections: completing the handshake, draining and closing.

use std::borrow::Cow;
use std::collections::VecDeque;

use super::handshake::ConnectResponse;
use super::{Connection, Connections, State, find_mut};
use crate::front::Action;
use crate::front::limits::MOVABLE_SESSION_TIMEOUT_MS_MIN;

impl Connection {
    /// Returns true if the connection is idle and can be closed now. Otherwise, marks the connection to be closed after
    /// its last response.
    pub fn begin_closing(&mut self) -> bool {
        let is_idle = self.queue.is_empty() && self.suspended.is_empty();
        if !is_idle {
            self.state = State::Closing;
        }
        is_idle
    }

    /// Returns whether the client can be expected to resume its session on another member.
    ///
    /// This is false for ClickHouse, which opens a new session instead of resuming the old one. Its replicated
    /// tables are read-only until the new session is open.
    fn is_movable(&self) -> bool {
        self.state == State::Open
            && !self.is_clickhouse_client
            && !self.read_only
            && self.timeout_ms >= MOVABLE_SESSION_TIMEOUT_MS_MIN
    }
}

impl Connections {
    /// Binds a session to a connection and writes the handshake response.
    pub fn accept(&mut self, id: u64, response: &ConnectResponse) {
        let Some(connection) = self.get_mut(id) else { return };
        connection.state = State::Open;
        connection.read_only = response.read_only;
        (connection.session, connection.timeout_ms) = (response.session, response.timeout_ms);
        self.write_connect_response(id, response);
    }

    /// Returns the next connection that has missed its handshake deadline. `clock_us` is the time on the session expiry
    /// clock.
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

    /// Discards a connection's input and queued requests, and asks its I/O thread to close it. Returns false if it is
    /// already closed.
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

    /// Aborts a connection that is already in state `Closed` but whose client has not yet read the remaining responses.
    pub fn abort_if_closed(&mut self, id: u64, reason: &'static str) {
        if let Some(connection) = self.get_mut(id).filter(|c| c.state == State::Closed) {
            connection.out = Vec::new();
            self.actions.push((id, Action::Abort, reason.into()));
        }
    }

    /// Starts gracefully closing up to `count` more connections. Returns (idle, remaining): the connections that
    /// the caller must close now, and the number still open after that.
    pub fn drain(&mut self, count: usize) -> (Vec<u64>, usize) {
        self.draining = true;
        let (mut idle, mut quota, mut remaining) = (Vec::new(), count, 0);
        for connection in self.iter_mut() {
            remaining += usize::from(connection.state != State::Closed);
            // Skip a connection whose session is still being created, because its client does not know the session ID
            // yet and could not resume the session elsewhere.
            let can_drain = matches!(connection.state, State::Handshake | State::Open);
            if quota == 0 || !can_drain {
                continue;
            }
            quota -= 1;
            if connection.begin_closing() {
                idle.push(connection.id);
            }
        }
        remaining -= idle.len();
        (idle, remaining)
    }

    /// Returns up to `count` connections whose clients can move to another member.
    ///
    /// Connections are returned oldest first. A client that reconnects to this member is therefore the last to be
    /// chosen again.
    pub fn oldest_movable(&self, count: usize) -> Vec<u64> {
        let movable = self.iter().filter(|connection| connection.is_movable());
        let mut found: Vec<_> = movable.map(|c| (c.metrics.established_us, c.id)).collect();
        found.sort_unstable();
        found.into_iter().take(count).map(|(_, id)| id).collect()
    }

    pub const fn undrain(&mut self) {
        self.draining = false;
    }

    /// Returns the reason to log when the node closes a healthy connection, either to drain itself or to
    /// rebalance clients across members.
    pub const fn closing_reason(&self) -> &'static str {
        if self.draining { "the node is being drained" } else { "clients are being rebalanced" }
    }

    pub const fn is_draining(&self) -> bool {
        self.draining
    }
}

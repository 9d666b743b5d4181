//! Read-only mode: the one exception to session leases.
//!
//! While a member has no lease, clients that opted in may read its possibly stale state, with a session that only this
//! member knows.

use super::connections::State;
use super::handshake::{ConnectRequest, ConnectResponse};
use super::{Action, Front};

impl Front {
    /// Closes a read-only connection once the member has a lease again, or its client has timed out.
    pub(super) fn check_read_only(&mut self, id: u64) {
        if !self.read_only() {
            return self.end(id, Action::Close, "this member is no longer read-only");
        }
        let Some(connection) = self.connections.get_mut(id) else { return };
        let left_us = connection.touched_us + connection.timeout_us() - self.clock.now_us();
        if left_us > 0 {
            self.lease.schedule_check(connection, self.seen_us + left_us);
        } else {
            self.end(id, Action::Close, "its read-only session timed out");
        }
    }

    /// Serves a client that asks for a read-only server. Returns false for any other client.
    pub(super) fn serve_read_only(&mut self, id: u64, request: &ConnectRequest<'_>) -> bool {
        if !(self.config.read_only_mode && request.read_only && self.read_only()) {
            return false;
        }
        if request.session != 0 && !self.is_owner(request) {
            self.refuse_session(id, "wrong password");
            return true;
        }
        let session = if request.session == 0 {
            self.local_sessions -= 1;
            self.local_sessions
        } else {
            request.session
        };
        let password = self.machine.password(session);
        let timeout_ms = self.granted_timeout_ms(request);
        let Some(connection) = self.connections.get_mut(id) else { return true };
        connection.state = State::Open;
        connection.read_only = true;
        (connection.session, connection.timeout_ms) = (session, timeout_ms);
        Self::mark_dirty(&mut self.buffers, &mut self.dirty, connection);
        let response = ConnectResponse { timeout_ms, session, password, read_only: true };
        response.encode(connection.has_read_only, &mut connection.out);
        true
    }
}

/// A session is local if no other node knows it.
pub(super) const fn is_local(session: i64) -> bool {
    session < 0
}

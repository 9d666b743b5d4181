//! Records slow requests, disconnects and ended sessions in the `activity` statistics.

use std::borrow::Cow;

use super::Front;
use super::activity::session_history::{EndCause, EndedSession};
use super::connection::State;
use crate::auth::AuthId;
use crate::entry::Request;
use crate::machine::Effects;

impl Front {
    /// Records a completed request if its latency has reached the threshold.
    #[inline]
    pub(super) fn record_if_slow(&mut self, id: u64, op: i32, body: &[u8], latency_us: i64) {
        if latency_us >= self.activity.slow_requests.threshold_us
            && let Some(connection) = self.connections.get(id)
        {
            self.activity.slow_requests.add(connection, op, body, latency_us, self.turn.now_us());
        }
    }

    /// Records why a connection is about to close, unless it is already closed or has no live session.
    pub(super) fn record_disconnect(&mut self, id: u64, reason: Cow<'static, str>) {
        if let Some(connection) = self.connections.get(id).filter(|c| c.state != State::Closed)
            && let Some(view) = self.machine.session(connection.session)
        {
            let is_current = view.owner == (self.config.origin, id);
            self.activity.sessions.disconnect(connection, is_current, reason, self.turn.now_us());
        }
    }

    /// Records the sessions that a request from `member` has opened, resumed or ended. Call it before the ephemeral
    /// znodes of ended sessions are deleted.
    #[inline]
    pub(super) fn record_session_changes(
        &mut self,
        request: &Request<'_>,
        member: u32,
        auth: &[AuthId],
        effects: &Effects,
    ) {
        if let Some(opened) = &effects.session_opened {
            self.activity.sessions.connect(opened.session, opened.timeout_ms, member, auth);
        }
        if let Some(attached) = &effects.attached {
            self.activity.sessions.connect(attached.session, attached.timeout_ms, member, auth);
        }
        for &session in &effects.sessions_closed {
            self.record_ended(session, request, effects.zxid);
        }
    }

    fn record_ended(&mut self, session: i64, request: &Request<'_>, zxid: i64) {
        let cause = EndCause::of(request);
        let last_connection = self.activity.sessions.remove(session);
        let disconnect = last_connection.as_ref().and_then(|last| last.disconnect.as_ref());
        let active_us = match self.connection_of(session) {
            Some(connection) => Some(connection.lease.active_us),
            None => disconnect.map(|disconnect| disconnect.active_us),
        };
        // If the client was connected to another member, its idle time is known only from that member's activity
        // reports, which go to the leader. This member has those reports if it proposed the expiry, because only
        // the leader does that.
        let has_reports = cause == EndCause::Expired && request.origin == self.config.origin;
        let idle_us = match active_us {
            Some(active_us) => Some(self.turn.now_us() - active_us),
            None => self.sessions.idle_us(session).filter(|_| has_reports),
        };
        self.activity.sessions.add_ended(EndedSession {
            session,
            cause,
            time_ms: self.machine.time_ms(),
            zxid,
            ephemerals: self.machine.ephemerals_of(session),
            idle_ms: idle_us.map(|idle_us| idle_us.max(0) / 1000),
            last_connection,
        });
    }
}

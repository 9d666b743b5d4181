//! Administrative actions on clients: closing sessions, throttling, and setting the slow request threshold.

use super::Front;
use super::auth::sets::NO_IDENTITIES;
use super::proposal::batch::WriteHeader;
use super::throttle::{ThrottleInfo, ThrottleTarget, TooManyThrottles};
use crate::ops;

impl Front {
    /// Queues a write that closes a session, regardless of which member serves it. Returns false if the
    /// session is unknown.
    ///
    /// The write is an ordinary `closeSession` request that is not tied to a connection. Like a client's write, it
    /// is forwarded to the leader and resent if needed.
    ///
    /// # Errors
    ///
    /// Returns an error message if this member cannot currently accept writes.
    pub fn close_session(&mut self, session: i64) -> Result<bool, String> {
        self.propose_close(session, &[])
    }

    /// Queues writes that close the abandoned sessions. Such a write names the drained connection, and has
    /// no effect if the session has been resumed by the time that it is applied.
    pub(super) fn close_abandoned_sessions(&mut self) {
        for (session, id) in std::mem::take(&mut self.abandoned) {
            // If this member cannot write, the session expires as it would after a crash.
            self.propose_close(session, &id.to_be_bytes()).ok();
        }
    }

    fn propose_close(&mut self, session: i64, body: &[u8]) -> Result<bool, String> {
        if self.machine.session(session).is_none() {
            return Ok(false);
        }
        if let Some(reason) = self.proposals.rejection() {
            return Err(format!("this member is rejecting writes: {reason}"));
        }
        if self.read_only() {
            return Err("this member has lost contact with the leader".into());
        }
        // Bypass the proposal queue limit: the administrator may be closing this session because its writes keep
        // the queue full. Reject the request only if queued writes have used up the entire memory budget.
        if self.proposals.bytes() >= self.config.memory_bytes_max {
            return Err(
                "the writes waiting to be committed have used up client.memory_bytes_max".into()
            );
        }
        let header = WriteHeader {
            conn: 0,
            session,
            xid: 0,
            op: ops::CLOSE_SESSION,
            auth: NO_IDENTITIES,
            is_clickhouse: false,
        };
        self.proposals.push(self.auth.sets_mut(), header, body);
        Ok(true)
    }

    /// Limits the request rate of a session or an address on this member, replacing its previous limit.
    ///
    /// # Errors
    ///
    /// Fails if there are already `THROTTLES_MAX` other throttles.
    pub fn throttle(
        &mut self,
        target: ThrottleTarget,
        requests_per_second: u32,
        duration_ms: u32,
    ) -> Result<(), TooManyThrottles> {
        self.throttles.set(target, requests_per_second, duration_ms, self.turn.now_us())
    }

    /// Removes a throttle, and returns whether it existed. Delayed requests proceed at the next tick.
    pub fn unthrottle(&mut self, target: &ThrottleTarget) -> bool {
        self.throttles.remove(target)
    }

    pub fn throttles(&self) -> Vec<ThrottleInfo> {
        self.throttles.list(self.turn.now_us())
    }

    /// Sets the latency at which a request counts as slow.
    pub const fn set_slow_request_threshold(&mut self, threshold_us: i64) {
        self.activity.slow_requests.threshold_us = threshold_us;
    }
}

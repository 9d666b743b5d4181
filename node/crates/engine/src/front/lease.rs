//! Session leases: a member stops responding to a session before the leader can expire it (ADR 13).
//!
//! Receiving heartbeats does not prove that the leader receives this member's reports of client activity. So the
//! leader acknowledges each report (`touches.rs`), and a connection is served only until the earlier of two deadlines:
//!
//! ```text
//! safety         latest acknowledged activity + session timeout - margin
//! availability   arrival of the latest grant  + grace + a third of the session timeout
//! ```
//!
//! The first is the invariant. The second disconnects the clients of an isolated member while they still have time to
//! move their sessions to another one.
//!
//! Both are checked whenever a connection's input arrives or its output leaves, so they hold even if no timer runs.
//! `check_leases` closes idle connections. Times are on this member's monotonic clock, which, unlike the session clock,
//! keeps running while the process is stopped.

use std::collections::BTreeSet;

use super::connections::{Connection, State};
use super::limits::{LEASE_CHECKS_MAX, LEASE_MARGIN_PARTS, UNRENEWED_PARTS};
use super::{Action, Front};

/// The lease state that all connections of this member share.
#[derive(Debug, Default)]
pub struct MemberLease {
    /// False for the only member of an ensemble: it closes a connection in the step that applies its expiry.
    pub required: bool,
    /// The member cannot apply committed entries, and serves no session.
    suspended: bool,
    /// When the latest grant arrived.
    renewed_us: i64,
    /// How long a healthy ensemble may go without a grant, for example during an election.
    grace_us: i64,
    /// (when to check, connection). Renewals do not update it: a check that comes too early is rescheduled.
    checks: BTreeSet<(i64, u64)>,
}

/// The lease of one connection.
#[derive(Debug, Default)]
pub struct SessionLease {
    /// When the client was last active.
    pub active_us: i64,
    /// The latest activity from which every leader counts the session's timeout. `None` until the session is open, and
    /// for read-only clients.
    pub acknowledged_us: Option<i64>,
    /// The connection is queued for the next report.
    pub unreported: bool,
    /// The connection's key in `MemberLease::checks`.
    check_us: i64,
}

impl MemberLease {
    fn availability_deadline_us(&self, timeout_ms: i32) -> i64 {
        if self.suspended {
            return i64::MIN;
        }
        self.renewed_us + self.grace_us + i64::from(timeout_ms) * 1000 / UNRENEWED_PARTS
    }

    /// Returns when this member must stop responding, or `None` if the connection needs no lease.
    fn deadline_us(&self, connection: &Connection) -> Option<i64> {
        let acknowledged_us = connection.lease.acknowledged_us.filter(|_| self.required)?;
        let timeout_us = connection.timeout_us();
        let safe_until_us = acknowledged_us + timeout_us - timeout_us / LEASE_MARGIN_PARTS;
        Some(safe_until_us.min(self.availability_deadline_us(connection.timeout_ms)))
    }

    pub fn schedule_check(&mut self, connection: &mut Connection, check_us: i64) {
        self.cancel_check(connection);
        connection.lease.check_us = check_us;
        self.checks.insert((check_us, connection.id));
    }

    pub fn cancel_check(&mut self, connection: &Connection) {
        self.checks.remove(&(connection.lease.check_us, connection.id));
    }
}

impl Front {
    /// Records the current time of the monotonic clock. Leases are enforced against the latest time recorded.
    pub fn observe(&mut self, now_us: i64) {
        self.seen_us = now_us;
        self.clock.observe(now_us);
    }

    /// Sets whether sessions need leases, which they do whenever the ensemble has another member.
    pub fn require_leases(&mut self, required: bool, now_us: i64) {
        self.observe(now_us);
        if core::mem::replace(&mut self.lease.required, required) == required {
            return;
        }
        self.lease.renewed_us = now_us;
        if required {
            // Until now this member was the leader, and saw all activity itself.
            for Connection { lease, session, .. } in self.connections.iter_mut() {
                if !self.touches.expiring.contains_key(session) {
                    lease.acknowledged_us = lease.acknowledged_us.and(Some(lease.active_us));
                }
            }
        }
        self.check_all_leases();
    }

    /// Stops or resumes serving sessions. `check_leases` closes their connections.
    pub fn suspend_leases(&mut self, suspended: bool) {
        if core::mem::replace(&mut self.lease.suspended, suspended) != suspended {
            self.check_all_leases();
        }
    }

    /// Returns whether this member rejects new sessions because it has no lease.
    pub fn read_only(&self) -> bool {
        self.lease.required && self.seen_us >= self.admission_deadline_us()
    }

    /// Closes connections whose lease has lapsed, and returns how many connections it examined.
    ///
    /// `grace_us` is how long a healthy ensemble may go without a grant.
    pub fn check_leases(&mut self, now_us: i64, grace_us: i64) -> usize {
        self.observe(now_us);
        self.lease.grace_us = grace_us;
        let mut examined = 0;
        while examined < LEASE_CHECKS_MAX
            && self.lease.checks.first().is_some_and(|&(check_us, _)| check_us <= now_us)
            && let Some((_, id)) = self.lease.checks.pop_first()
        {
            self.check_lease(id);
            examined += 1;
        }
        examined
    }

    /// Starts the lease of a session that the log has just opened or attached. Every leader restarts the timeout when
    /// it applies that entry, which is after `requested_us`.
    pub(super) fn begin_lease(&mut self, id: u64, requested_us: i64) {
        let Some(connection) = self.connections.get_mut(id) else { return };
        if connection.session != 0 {
            connection.lease.acknowledged_us = Some(requested_us);
            // The client counts from the response, which a slow log may have delayed.
            self.touch(id);
            self.check_lease(id);
        }
    }

    /// Records the arrival of a grant.
    pub(super) fn renew_member_lease(&mut self) {
        let was_read_only = self.read_only();
        self.lease.renewed_us = self.seen_us;
        if was_read_only && !self.read_only() && self.config.read_only_mode {
            self.check_all_leases();
        }
    }

    /// Closes the connection and discards its output if its lease has lapsed.
    pub(super) fn enforce_lease(&mut self, id: u64) {
        let deadline_us = self.connections.get(id).and_then(|c| self.lease.deadline_us(c));
        if deadline_us.is_some_and(|deadline_us| deadline_us <= self.seen_us) {
            self.end_lease(id);
        }
    }

    /// Closes the connection if its deadline has passed, and otherwise schedules its next check.
    pub(super) fn check_lease(&mut self, id: u64) {
        let (now_us, admission_us) = (self.seen_us, self.admission_deadline_us());
        let Some(connection) = self.connections.get_mut(id) else { return };
        if connection.read_only {
            return self.check_read_only(id);
        }
        if !self.lease.required || matches!(connection.state, State::Handshake | State::Closed) {
            return;
        }
        let mut deadline_us = self.lease.deadline_us(connection).unwrap_or(admission_us);
        let is_silent = connection.lease.acknowledged_us >= Some(connection.lease.active_us);
        if deadline_us <= now_us && is_silent {
            // As in ZooKeeper, the expiry itself disconnects a silent client. Nothing is sent to it meanwhile.
            deadline_us = self.lease.availability_deadline_us(connection.timeout_ms);
        }
        if deadline_us <= now_us {
            self.end_lease(id);
        } else {
            self.lease.schedule_check(connection, deadline_us);
        }
    }

    fn admission_deadline_us(&self) -> i64 {
        self.lease.availability_deadline_us(self.config.min_session_timeout_ms)
    }

    /// Makes every connection due for a check. Only for rare changes of the member's state.
    fn check_all_leases(&mut self) {
        let due_now = |connection: &mut Connection| {
            connection.lease.check_us = i64::MIN;
            (i64::MIN, connection.id)
        };
        self.lease.checks = self.connections.iter_mut().map(due_now).collect();
    }

    #[cold]
    fn end_lease(&mut self, id: u64) {
        let Some(connection) = self.connections.get_mut(id) else { return };
        connection.out = Vec::new();
        self.metrics.leases_lapsed += u64::from(connection.state != State::Closed);
        // This disconnect is not client activity, so it must not extend the session.
        self.clock.detach(connection.session, id, connection.touched_us);
        let reason = if self.lease.suspended {
            "this member cannot apply committed entries"
        } else {
            "the session's lease was not renewed in time"
        };
        self.end(id, Action::Abort, reason);
    }
}

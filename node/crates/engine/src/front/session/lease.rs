//! Session leases: a member stops responding to a session before the leader can expire it
//! (docs/design/sessions.md#leases).
//!
//! A member may receive the leader's heartbeats even though its own reports of client activity are being lost. The
//! leader therefore acknowledges each report with a lease grant (`touches.rs`). A connection is served only until
//! the earliest of three deadlines:
//!
//! ```text
//! safety deadline       = latest acknowledged activity + session timeout - margin
//! member deadline       = arrival of the latest grant + patience of the longest session
//! availability deadline = arrival of the latest grant + patience + time for which this member has not run since
//!
//! patience = max(grace + min(session timeout / 3, 2 s), min(session timeout / 3, tolerance))
//! ```
//!
//! The margin allows for clock drift between members, and the grace period for a leader election. The tolerance is
//! `ensemble.outage_tolerance_ms`.
//!
//! The safety deadline guarantees that an expired session gets no response, and the member deadline bounds late writes
//! (docs/design/consensus.md#writes-end-with-the-lease). Both are checked on every input and output of a connection, so
//! they do not depend on a timer. They use this member's monotonic clock, which keeps running while the process is
//! paused.
//!
//! The availability deadline disconnects the clients of an isolated member while they still have time to reconnect to
//! another member. A member that was paused or short of CPU time has had no chance to get a grant, so that time does
//! not count. Only `check_leases` learns of it, and so input and output do not enforce this deadline. It does not
//! apply to ClickHouse, which never resumes a session (`abandoned.rs`).

use std::collections::BTreeSet;

use super::Sessions;
use super::abandoned::Resumption;
use crate::front::config::Config;
use crate::front::connection::{Connection, Connections, State};
use crate::front::limits::{LEASE_MARGIN_PARTS, UNRENEWED_PARTS, UNRENEWED_US_MAX};

/// How long a member keeps its clients without a lease renewal.
#[derive(Clone, Copy, Debug, Default)]
pub struct LeaseTiming {
    /// How long a member of a healthy ensemble may go without a lease renewal, for example during an election.
    pub grace_us: i64,
    /// How long a member keeps a session whose timeout is at least `UNRENEWED_PARTS` times as long.
    pub tolerance_us: i64,
}

impl LeaseTiming {
    /// Returns the patience that a failover needs. It applies however low the tolerance is.
    fn least_patience_us(self, timeout_ms: i32) -> i64 {
        self.grace_us + spare_us(timeout_ms).min(UNRENEWED_US_MAX)
    }

    fn patience_us(self, timeout_ms: i32) -> i64 {
        self.least_patience_us(timeout_ms).max(spare_us(timeout_ms).min(self.tolerance_us))
    }
}

/// Returns the part of a session timeout that may be spent waiting for a lease renewal.
fn spare_us(timeout_ms: i32) -> i64 {
    i64::from(timeout_ms) * 1000 / UNRENEWED_PARTS
}

/// The lease state that all connections of this member share.
#[derive(Debug, Default)]
pub struct MemberLease {
    /// Whether leases are enforced. A single-member ensemble needs none, because the member that expires a session also
    /// closes its connection.
    pub(super) required: bool,
    /// Whether serving is suspended because the member cannot apply committed entries.
    suspended: bool,
    /// When the leader last acknowledged a report of client activity from this member.
    renewed_us: i64,
    /// For how long this member has not run since `renewed_us`.
    paused_us: i64,
    timing: LeaseTiming,
    /// The scheduled lease checks, as (time, connection ID). A renewal leaves this schedule unchanged. When a check
    /// finds that the lease is still valid, it schedules the next check.
    checks: BTreeSet<(i64, u64)>,
}

/// The lease of one connection.
#[derive(Debug, Default)]
pub struct SessionLease {
    /// When the client was last active.
    pub active_us: i64,
    /// The time of the latest client activity acknowledged by the leader. No leader will expire the session within
    /// one session timeout of this time. `None` until the session is open, and for read-only clients.
    pub acknowledged_us: Option<i64>,
    /// Whether the connection is queued for the next report of client activity to the leader.
    pub unreported: bool,
    /// The time of the connection's next lease check, which is its key in `MemberLease::checks`.
    check_us: i64,
}

impl MemberLease {
    /// Returns the time at which a wait of `wait_us` for the next renewal ends.
    const fn after_renewal_us(&self, wait_us: i64) -> i64 {
        if self.suspended { i64::MIN } else { self.renewed_us + wait_us }
    }

    /// Returns how long a renewal lets this member serve a session with the longest timeout.
    pub(super) fn longest_us(&self) -> i64 {
        self.timing.patience_us(i32::MAX)
    }

    fn member_deadline_us(&self) -> i64 {
        self.after_renewal_us(self.longest_us())
    }

    /// Returns the availability deadline, or the member deadline if that is earlier.
    fn availability_deadline_us(&self, connection: &Connection) -> i64 {
        if connection.resumption == Resumption::Never {
            // This client needs no time to move its session, because any disconnect ends it.
            return self.member_deadline_us();
        }
        let wait_us = self.timing.patience_us(connection.timeout_ms) + self.paused_us;
        self.after_renewal_us(wait_us).min(self.member_deadline_us())
    }

    /// Returns the connection's safety deadline, or `None` if the connection needs no lease.
    fn safety_deadline_us(&self, connection: &Connection) -> Option<i64> {
        let acknowledged_us = connection.lease.acknowledged_us.filter(|_| self.required)?;
        let timeout_us = connection.timeout_us();
        Some(acknowledged_us + timeout_us - timeout_us / LEASE_MARGIN_PARTS)
    }

    const fn renew(&mut self, now_us: i64) {
        self.renewed_us = now_us;
        self.paused_us = 0;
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

/// The result of checking a connection's lease.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LeaseCheck {
    Valid,
    /// The lease has expired, so the connection must be aborted.
    Expired,
    /// A read-only connection must be closed. Holds the reason to log.
    ReadOnlyEnded(&'static str),
}

impl Sessions {
    /// Sets whether this member may serve a session only while it holds a lease from the leader. Leases are needed
    /// whenever the ensemble has another member.
    pub fn require_leases(&mut self, required: bool, connections: &mut Connections, now_us: i64) {
        if core::mem::replace(&mut self.lease.required, required) == required {
            return;
        }
        self.lease.renew(now_us);
        if required {
            // Leases become required when a single-member ensemble grows. This member was the leader until now, so
            // treat all earlier client activity as acknowledged by the leader.
            for Connection { lease, session, .. } in connections.iter_mut() {
                if !self.touches.expiring.contains_key(session) {
                    lease.acknowledged_us = lease.acknowledged_us.and(Some(lease.active_us));
                }
            }
        }
        self.check_all_leases(connections);
    }

    /// Stops or resumes serving sessions. While serving is suspended, `check_leases` closes the connections that have a
    /// session.
    pub fn suspend_leases(&mut self, suspended: bool, connections: &mut Connections) {
        if core::mem::replace(&mut self.lease.suspended, suspended) != suspended {
            self.check_all_leases(connections);
        }
    }

    /// Returns whether this member's lease from the leader has expired. Without a lease, the member accepts
    /// only read-only sessions, or no sessions if read-only mode is disabled.
    pub fn read_only(&self, config: &Config, now_us: i64) -> bool {
        self.lease.required && now_us >= self.admission_deadline_us(config)
    }

    /// Returns whether this member may no longer serve any session, however long its timeout is.
    pub fn have_all_leases_ended(&self, now_us: i64) -> bool {
        self.lease.required && now_us >= self.lease.member_deadline_us()
    }

    pub const fn set_lease_timing(&mut self, timing: LeaseTiming) {
        self.lease.timing = timing;
    }

    /// Postpones the availability deadlines, because this member has not run for `paused_us` until `now_us`.
    pub fn excuse_pause(&mut self, paused_us: i64, now_us: i64) {
        // A grant may have been read since the pause. The time before a renewal must not lengthen that renewal.
        let unrenewed_us = now_us - self.lease.renewed_us;
        self.lease.paused_us = (self.lease.paused_us + paused_us).min(unrenewed_us).max(0);
    }

    /// Removes the earliest lease check that is due and returns its connection ID, or `None` if none is due.
    pub fn next_due_check(&mut self, now_us: i64) -> Option<u64> {
        self.lease.checks.first().filter(|&&(check_us, _)| check_us <= now_us)?;
        self.lease.checks.pop_first().map(|(_, id)| id)
    }

    /// Returns whether this member must neither respond to a connection nor take its input.
    pub fn is_lease_expired(&self, connection: &Connection, now_us: i64) -> bool {
        self.lease
            .safety_deadline_us(connection)
            .is_some_and(|safe_us| safe_us.min(self.lease.member_deadline_us()) <= now_us)
    }

    /// Records that the leader has acknowledged an activity report, which renews this member's lease.
    pub fn renew_member_lease(
        &mut self,
        connections: &mut Connections,
        config: &Config,
        now_us: i64,
    ) {
        let was_read_only = self.read_only(config, now_us);
        self.lease.renew(now_us);
        if was_read_only && !self.read_only(config, now_us) && config.read_only_mode {
            self.check_all_leases(connections);
        }
    }

    /// Checks a connection's lease and, if it is valid, schedules the next check.
    pub fn check_lease(
        &mut self,
        connection: &mut Connection,
        config: &Config,
        now_us: i64,
    ) -> LeaseCheck {
        if connection.read_only {
            return self.check_read_only(connection, config, now_us);
        }
        if !self.lease.required || matches!(connection.state, State::Handshake | State::Closed) {
            return LeaseCheck::Valid;
        }
        let available_us = self.lease.availability_deadline_us(connection);
        let mut deadline_us = self.lease.safety_deadline_us(connection).map_or_else(
            || self.admission_deadline_us(config),
            |safe_us| safe_us.min(available_us),
        );
        let is_silent = connection.lease.acknowledged_us >= Some(connection.lease.active_us);
        if deadline_us <= now_us && is_silent {
            // The lease expired only because the client is idle, so keep the connection open until the
            // session expires, as ZooKeeper does. An idle client receives no responses, so it cannot see
            // stale data.
            deadline_us = available_us;
        }
        if deadline_us <= now_us {
            return LeaseCheck::Expired;
        }
        self.lease.schedule_check(connection, deadline_us);
        LeaseCheck::Valid
    }

    /// Returns when this member stops accepting sessions. The tolerance does not apply, because a client that is still
    /// connecting loses nothing by trying another member.
    fn admission_deadline_us(&self, config: &Config) -> i64 {
        let wait_us = self.lease.timing.least_patience_us(config.min_session_timeout_ms);
        self.lease.after_renewal_us(wait_us)
    }

    /// Schedules an immediate lease check for every connection. This takes linear time, so use it only for rare state
    /// changes.
    fn check_all_leases(&mut self, connections: &mut Connections) {
        let due_now = |connection: &mut Connection| {
            connection.lease.check_us = i64::MIN;
            (i64::MIN, connection.id)
        };
        self.lease.checks = connections.iter_mut().map(due_now).collect();
    }

    /// Checks whether a read-only connection must be closed. It stays open until the client times out or this
    /// member regains its lease from the leader.
    fn check_read_only(
        &mut self,
        connection: &mut Connection,
        config: &Config,
        now_us: i64,
    ) -> LeaseCheck {
        if !self.read_only(config, now_us) {
            return LeaseCheck::ReadOnlyEnded("this member is no longer read-only");
        }
        let left_us = connection.touched_us + connection.timeout_us() - self.clock_us();
        if left_us <= 0 {
            return LeaseCheck::ReadOnlyEnded("read-only session timed out");
        }
        self.lease.schedule_check(connection, now_us + left_us);
        LeaseCheck::Valid
    }

    /// Detaches the session from a connection whose lease has expired, and returns the reason for closing the
    /// connection.
    pub fn end_lease(&mut self, connection: &Connection) -> &'static str {
        // Keep the time of the client's last activity. The server is closing this connection, so the disconnect
        // must not extend the session.
        self.tracker.detach(connection.session, connection.id, connection.touched_us);
        if self.lease.suspended {
            "this member is unable to keep up with the committed log"
        } else {
            "the leader did not renew this member's lease on the session in time"
        }
    }
}

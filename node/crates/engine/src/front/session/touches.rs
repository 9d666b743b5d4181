//! Reports of client activity that members send to the leader, and the leader's acknowledgements (*grants*), which
//! renew session leases (see `lease.rs`).
//!
//! ```text
//! report = number u64, (session i64, age u32 in ms, timeout i32 in ms)*
//! grant  = number u64, (rejected session i64)*
//! ```
//!
//! The age is the time since the client's last activity, so the members' clocks need not agree. A delayed report
//! can only extend a session, never shorten it. The leader handles its own sessions in the same way, by reporting
//! them to itself.
//!
//! A session without a connection is reported with a timeout of 0 if its client has just disconnected, and -1 if its
//! client is reconnecting. Such a record extends the session but renews no lease. A record with a
//! timeout of -2 and a session ID of 0 reports a login backlog, which postpones expiries (`tracker.rs`).

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use super::Sessions;
use crate::front::config::Config;
use crate::front::connection::{Connection, Connections, State};
use crate::front::limits::{
    REPORT_SESSIONS_MAX, REPORTS_IN_FLIGHT_MAX, TOUCHES_IN_FLIGHT_MAX, UNATTACHED_TOUCHES_MAX,
};
use crate::jute::{Malformed, Reader, Writer};
use crate::machine::Machine;

/// Why a reported session has no connection to this member. The enum's value is sent in the report's timeout field.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Unattached {
    /// Its client may be waiting to log in. The member cannot tell which sessions are.
    LoginBacklog = -2,
    Reconnecting = -1,
    Disconnected = 0,
}

/// Client activity that this member must report to the leader, or that the leader has not acknowledged yet.
#[derive(Debug, Default)]
pub struct Touches {
    reports_taken: u64,
    /// Connections with activity since their last report, without duplicates.
    unreported: VecDeque<u64>,
    /// The time at which the next activity report becomes urgent. This happens when any connection with unreported
    /// activity has used up half of its session lease.
    urgent_us: Option<i64>,
    /// Unreported activity of sessions whose client is reconnecting or has just disconnected. Maps (kind, session
    /// ID) to the time of the latest activity. The urgent kinds sort first.
    unattached: BTreeMap<(Unattached, i64), i64>,
    /// Reports of client activity that the leader has not acknowledged yet, oldest first.
    in_flight: VecDeque<Report>,
    /// The sessions that this leader has proposed to expire, until the expiry is applied. Each maps to the
    /// connection that owned the session at the time of the proposal.
    pub(super) expiring: BTreeMap<i64, (u64, u64)>,
}

#[derive(Debug)]
struct Report {
    number: u64,
    taken_us: i64,
    /// The connections in this report, as (connection, time of its latest activity).
    activity: Vec<(u64, i64)>,
    /// The reported sessions that have no connection to this member, in the format of `Touches::unattached`.
    unattached: Vec<((Unattached, i64), i64)>,
}

impl Touches {
    fn queue_unattached(&mut self, key: (Unattached, i64), active_us: i64) {
        // A login backlog has only one key, and matters most when the queue is full.
        if self.unattached.len() < UNATTACHED_TOUCHES_MAX || key.0 == Unattached::LoginBacklog {
            let latest_us = self.unattached.entry(key).or_insert(active_us);
            *latest_us = active_us.max(*latest_us);
        }
    }

    /// Queues a connection for the next activity report to the leader, if it has activity that the leader has
    /// not acknowledged.
    fn queue(&mut self, connection: &mut Connection) {
        let lease = &mut connection.lease;
        if !lease.unreported
            && connection.state != State::Closed
            && let Some(acknowledged_us) = lease.acknowledged_us.filter(|&us| us < lease.active_us)
        {
            lease.unreported = true;
            self.unreported.push_back(connection.id);
            let urgent_us = acknowledged_us + connection.timeout_us() / 2;
            self.urgent_us = Some(self.urgent_us.map_or(urgent_us, |us| us.min(urgent_us)));
        }
    }
}

impl Sessions {
    /// Records activity of a connection's client.
    pub fn touch(&mut self, connection: &mut Connection, now_us: i64) {
        connection.touched_us = self.tracker.now_us();
        connection.lease.active_us = now_us;
        if self.lease.required {
            self.touches.queue(connection);
        }
    }

    /// Records a reconnect attempt with the correct password for `session`. The attempt extends the session even if
    /// this member then refuses the connection.
    pub fn touch_reconnecting(&mut self, session: i64, now_us: i64, leading: bool) {
        self.tracker.record_reconnect(session, 0);
        if !leading {
            self.touches.queue_unattached((Unattached::Reconnecting, session), now_us);
        }
    }

    /// Records that logins are waiting for this member, so that the leader postpones expiries.
    pub fn note_login_backlog(&mut self, now_us: i64, leading: bool) {
        self.tracker.record_login_backlog(0);
        if !leading {
            self.touches.queue_unattached((Unattached::LoginBacklog, 0), now_us);
        }
    }

    /// Includes the last activity of a closed connection in the next activity report to the leader.
    pub(super) fn report_disconnect(&mut self, session: i64, active_us: i64, leading: bool) {
        if !leading && session != 0 {
            self.touches.queue_unattached((Unattached::Disconnected, session), active_us);
        }
    }

    /// Returns whether the next activity report should be sent early, because a session lease is running out or a
    /// client is reconnecting.
    pub fn has_urgent_touches(&self, now_us: i64) -> bool {
        // A reconnect is always urgent. This member does not know how long the session has been idle, so it may be
        // about to expire. The same holds for the clients in a login backlog.
        let first = self.touches.unattached.keys().next();
        first.is_some_and(|&(kind, _)| kind != Unattached::Disconnected)
            || self.touches.urgent_us.is_some_and(|urgent_us| urgent_us <= now_us)
    }

    /// Builds the next activity report for the leader. If the report is lost, its connections are included in a later
    /// one.
    pub fn take_touches(
        &mut self,
        connections: &mut Connections,
        config: &Config,
        now_us: i64,
    ) -> Vec<u8> {
        if self.touches.in_flight.len() == REPORTS_IN_FLIGHT_MAX {
            self.requeue_oldest_report(connections);
        }
        let touches = &mut self.touches;
        touches.reports_taken += 1;
        // The leader's acknowledgement identifies a report by its number. Offset the number by `origin`, which is
        // random for each process, so that an acknowledgement from before a restart cannot match a new report.
        let number = config.origin.wrapping_add(touches.reports_taken);
        let mut out = Vec::new();
        out.put_u64(number);
        let records = |report: &Report| report.activity.len() + report.unattached.len();
        let free = TOUCHES_IN_FLIGHT_MAX - touches.in_flight.iter().map(records).sum::<usize>();
        let count = REPORT_SESSIONS_MAX.min(free).min(touches.unreported.len());
        // Sessions without a connection get only the capacity that connected sessions leave unused, up to their own
        // limit per report. A reconnect storm therefore cannot crowd out the lease renewals of connected clients.
        let unattached: Vec<_> = core::iter::from_fn(|| touches.unattached.pop_first())
            .take(REPORT_SESSIONS_MAX.min(free - count))
            .collect();
        for &((kind, session), active_us) in &unattached {
            put_touch(&mut out, session, now_us - active_us, kind as i32);
        }
        let mut activity = Vec::with_capacity(count);
        for id in touches.unreported.drain(..count) {
            let Some(connection) = connections.get_mut(id) else { continue };
            connection.lease.unreported = false;
            let active_us = connection.lease.active_us;
            put_touch(&mut out, connection.session, now_us - active_us, connection.timeout_ms);
            activity.push((id, active_us));
        }
        touches.urgent_us = (!touches.unreported.is_empty()).then_some(now_us);
        touches.in_flight.push_back(Report { number, taken_us: now_us, activity, unattached });
        out
    }

    /// On the leader: extends the sessions listed in a member's activity report, and returns the
    /// acknowledgement (the *grant*) that renews their leases. A malformed report changes nothing.
    ///
    /// The grant is valid only under two conditions: all entries of earlier terms were applied before this
    /// call, and a quorum confirms this node's leadership after the call.
    pub fn merge_touches(
        &mut self,
        report: &[u8],
        machine: &Machine,
    ) -> Result<Vec<u8>, Malformed> {
        let (number, records) = split::<TOUCH_BYTES>(report)?;
        let mut grant = Vec::new();
        grant.put_u64(number);
        for record in records {
            let mut reader = Reader::new(record);
            let (session, age_us) = (reader.i64()?, i64::from(reader.u32()?) * 1000);
            let timeout_ms = reader.i32()?;
            if timeout_ms == Unattached::LoginBacklog as i32 {
                self.tracker.record_login_backlog(age_us);
                continue;
            }
            if timeout_ms == Unattached::Reconnecting as i32 {
                self.tracker.record_reconnect(session, age_us);
                continue;
            }
            self.tracker.record_remote_touch(session, age_us);
            if !self.may_renew(session, timeout_ms, machine) {
                grant.put_i64(session);
            }
        }
        Ok(grant)
    }

    /// Renews session leases with a grant, the leader's acknowledgement of an activity report. Returns false if the
    /// grant matches no report in flight, or comes too late.
    pub fn renew_leases(
        &mut self,
        grant: &[u8],
        connections: &mut Connections,
        config: &Config,
        now_us: i64,
    ) -> Result<bool, Malformed> {
        let (number, records) = split::<8>(grant)?;
        let position = self.touches.in_flight.iter().position(|report| report.number == number);
        let Some(position) = position else { return Ok(false) };
        if now_us - self.touches.in_flight[position].taken_us >= self.lease.longest_us() {
            // The grant has waited, for example while this process was paused. Requests in the client sockets may have
            // waited as long, and must find their leases expired. The next grant requeues this report.
            return Ok(false);
        }
        let rejected: BTreeSet<i64> = records.iter().copied().map(i64::from_be_bytes).collect();
        let report = self.touches.in_flight.remove(position);
        for (id, active_us) in report.into_iter().flat_map(|report| report.activity) {
            let Some(connection) = connections.get_mut(id) else { continue };
            if rejected.contains(&connection.session) {
                // The leader did not renew this session, possibly because the leader has not applied the client's
                // reconnect yet. Report the session again.
                self.touches.queue(connection);
            } else {
                let lease = &mut connection.lease;
                lease.acknowledged_us = lease.acknowledged_us.max(Some(active_us));
            }
        }
        // The leader responds to activity reports in order, so an older report that is still pending will never get a
        // response. Report its sessions again.
        for _ in 0..position {
            self.requeue_oldest_report(connections);
        }
        self.renew_member_lease(connections, config, now_us);
        Ok(true)
    }

    /// Returns whether the leader can safely grant a session lease of `timeout_ms`. This is safe only if the
    /// session cannot expire within `timeout_ms` of the reported activity.
    fn may_renew(&self, session: i64, timeout_ms: i32, machine: &Machine) -> bool {
        // A follower may apply a session's creation before the leader does, and then report a session that the
        // leader does not know yet. Granting a lease is safe in that case, because the leader has not started the
        // session's timeout.
        machine.session(session).map_or(session >= machine.next_session_id(), |view| {
            timeout_ms <= view.timeout_ms
                && self.touches.expiring.get(&session) != Some(&view.owner)
        })
    }

    fn requeue_oldest_report(&mut self, connections: &mut Connections) {
        let Some(report) = self.touches.in_flight.pop_front() else { return };
        for (key, active_us) in report.unattached {
            self.touches.queue_unattached(key, active_us);
        }
        for (id, _) in report.activity {
            if let Some(connection) = connections.get_mut(id) {
                self.touches.queue(connection);
            }
        }
    }
}

const TOUCH_BYTES: usize = 8 + 4 + 4;

fn put_touch(out: &mut Vec<u8>, session: i64, age_us: i64, timeout_ms: i32) {
    out.put_i64(session);
    // The age of the client's last activity can be negative, because an I/O thread may have recorded the activity
    // after the caller read the clock. Clamp it at 0.
    out.put_u32(u32::try_from(age_us.max(0) / 1000).unwrap_or(u32::MAX));
    out.put_i32(timeout_ms);
}

/// Splits an activity report, or the grant that acknowledges it, into the report number and the fixed-size records.
fn split<const N: usize>(bytes: &[u8]) -> Result<(u64, &[[u8; N]]), Malformed> {
    let mut reader = Reader::new(bytes);
    let number = reader.u64()?;
    let (records, rest) = reader.rest().as_chunks::<N>();
    if rest.is_empty() { Ok((number, records)) } else { Err(Malformed) }
}

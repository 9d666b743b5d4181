//! Records each session's last connection, and why recent sessions and connections ended.
//!
//! Client addresses and the reasons why sessions ended are taken from log entries. Every member therefore has them,
//! even if the member that served the session has crashed. The history is not included in snapshots, so after a
//! restart it covers only the replayed log entries.

use core::cmp::Reverse;
use std::borrow::Cow;
use std::collections::BTreeMap;

use super::ring::Ring;
use crate::auth::{AuthId, client_address};
use crate::entry::Request;
use crate::front::connection::Connection;
use crate::ops;

/// The number of records kept in each of the three histories: sessions closed by their clients, sessions that ended
/// for other reasons, and closed connections.
const RECORDS_MAX: usize = 2048;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EndCause {
    /// The client sent `closeSession`.
    Closed,
    Expired,
    ClosedByAdmin,
}

impl EndCause {
    /// Returns why a session ended, given the request that ended it.
    pub const fn of(request: &Request<'_>) -> Self {
        match (request.op, request.conn) {
            (ops::EXPIRE_SESSIONS, _) => Self::Expired,
            // Connection ID 0 is never assigned to a client. It marks an administrator's request from
            // `Front::close_session`.
            (_, 0) => Self::ClosedByAdmin,
            _ => Self::Closed,
        }
    }
}

/// The most recent connection of a session, which may be to any member.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LastConnection {
    pub address: Box<str>,
    pub member: u32,
    pub timeout_ms: i32,
    /// The details of the disconnect. `None` if the connection is still open or was made to another member.
    pub disconnect: Option<Box<Disconnect>>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Disconnect {
    /// When the client was last active, on the monotonic clock.
    pub active_us: i64,
    pub reason: Cow<'static, str>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EndedSession {
    pub session: i64,
    pub cause: EndCause,
    /// When the session ended, in Unix milliseconds. Taken from the log entry that ended it.
    pub time_ms: i64,
    pub zxid: i64,
    /// The number of ephemeral znodes that were deleted when the session ended.
    pub ephemerals: usize,
    /// How long the client had been inactive when the session ended. `None` if this member does not know.
    pub idle_ms: Option<i64>,
    /// The session's last connection. `None` if the session was restored from a snapshot and has not connected
    /// since.
    pub last_connection: Option<LastConnection>,
}

/// A connection to this member that closed while its session was alive.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClosedConnection {
    pub session: i64,
    pub address: String,
    pub time_us: i64,
    pub reason: Cow<'static, str>,
}

#[derive(Debug, Default)]
pub struct SessionHistory {
    live: BTreeMap<i64, LastConnection>,
    /// Sessions that were closed by their own clients. They have a separate history so that frequent
    /// short-lived sessions do not push out the records of expired sessions.
    closed: Ring<EndedSession, RECORDS_MAX>,
    terminated: Ring<EndedSession, RECORDS_MAX>,
    connections: Ring<ClosedConnection, RECORDS_MAX>,
}

impl SessionHistory {
    /// Records that a client with the identities `auth` has opened or resumed a session on `member`.
    pub fn connect(&mut self, session: i64, timeout_ms: i32, member: u32, auth: &[AuthId]) {
        let address = client_address(auth).unwrap_or_default().into();
        self.live.insert(session, LastConnection { address, member, timeout_ms, disconnect: None });
    }

    /// Records why a connection closed. `is_current` is false if its session has moved to another connection.
    pub fn disconnect(
        &mut self,
        connection: &Connection,
        is_current: bool,
        reason: Cow<'static, str>,
        now_us: i64,
    ) {
        let Connection { session, address, lease, .. } = connection;
        if let Some(last) = self.live.get_mut(session).filter(|_| is_current) {
            let disconnect = Disconnect { active_us: lease.active_us, reason: reason.clone() };
            last.disconnect = Some(disconnect.into());
        }
        let address = address.to_string();
        self.connections.push(ClosedConnection {
            session: *session,
            address,
            time_us: now_us,
            reason,
        });
    }

    pub fn last_connection(&self, session: i64) -> Option<&LastConnection> {
        self.live.get(&session)
    }

    /// Stops tracking a session, and returns its last connection.
    pub fn remove(&mut self, session: i64) -> Option<LastConnection> {
        self.live.remove(&session)
    }

    /// Stops tracking all live sessions. Called before a snapshot is restored.
    pub fn remove_all(&mut self) {
        self.live.clear();
    }

    pub fn add_ended(&mut self, ended: EndedSession) {
        match ended.cause {
            EndCause::Closed => self.closed.push(ended),
            EndCause::Expired | EndCause::ClosedByAdmin => self.terminated.push(ended),
        }
    }

    /// Returns up to `limit` recently ended sessions, newest first. If `session` is given, returns only that
    /// session.
    pub fn ended(&self, session: Option<i64>, limit: usize) -> Vec<EndedSession> {
        let all = self.closed.newest_first().chain(self.terminated.newest_first());
        let mut found: Vec<_> =
            all.filter(|ended| session.is_none_or(|id| id == ended.session)).collect();
        found.sort_by_key(|ended| Reverse(ended.zxid));
        found.into_iter().take(limit).cloned().collect()
    }

    /// Returns up to `limit` sessions that expired or that an administrator closed, newest first.
    pub fn terminated(&self, limit: usize) -> Vec<EndedSession> {
        self.terminated.newest_first().take(limit).cloned().collect()
    }

    /// Returns up to `limit` recently closed connections, newest first. If `session` is given, returns only
    /// that session's connections.
    pub fn closed_connections(&self, session: Option<i64>, limit: usize) -> Vec<ClosedConnection> {
        let all = self.connections.newest_first();
        let found = all.filter(|closed| session.is_none_or(|id| id == closed.session));
        found.take(limit).cloned().collect()
    }
}

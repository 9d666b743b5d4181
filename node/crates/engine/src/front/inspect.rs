//! Queries about sessions, watches and load for the admin API. Each query does a bounded amount of work.

use core::cmp::Reverse;

use super::Front;
use super::activity::hot_paths::HotPaths;
use super::activity::session_history::SessionHistory;
use super::activity::slow_requests::SlowRequests;
use super::auth::own_ids;
use super::auth::sets::{digest_identities, super_id};
use super::connection::{Connection, State};
use super::limits::{INSPECTED_PATH_BYTES_MAX, INSPECTED_SESSIONS_MAX};
use super::watch::listing::Watch;
use crate::auth::AuthId;
use crate::machine::{InspectError, SessionView};

/// The watches that one session has on one path.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WatchInfo {
    pub session: i64,
    pub address: String,
    pub path: String,
    pub kinds: Vec<&'static str>,
}

/// A session's connection to this member.
#[derive(Clone, Debug, PartialEq)]
pub struct ConnectionInfo {
    pub conn: u64,
    /// The client's identities as (scheme, ID) pairs, without password hashes.
    pub identities: Vec<(String, String)>,
    pub established_us: i64,
    pub idle_ms: i64,
    pub requests: u64,
    pub writes: u64,
    pub received_bytes: u64,
    pub sent_bytes: u64,
    pub requests_per_second: f64,
    pub bytes_per_second: f64,
    pub queued: usize,
    /// The number of watched paths.
    pub watches: usize,
    /// The strictest rate limit that applies to this connection, in requests per second. `None` if it is not
    /// throttled.
    pub throttle: Option<u32>,
}

#[derive(Clone, Debug, PartialEq)]
pub struct SessionInfo {
    pub session: i64,
    pub timeout_ms: i32,
    pub ephemerals: usize,
    /// The client's most recent address. `None` if this member learned of the session only from a snapshot.
    pub address: Option<String>,
    pub member: Option<u32>,
    /// The session's connection, or `None` if the client is not connected to this member.
    pub connection: Option<ConnectionInfo>,
}

#[derive(Clone, Debug, PartialEq)]
pub struct SessionDetail {
    pub info: SessionInfo,
    pub ephemeral_paths: Vec<String>,
    pub watches: Vec<WatchInfo>,
}

/// The filters and cursor for requesting one page of the session list.
#[derive(Clone, Copy, Debug)]
pub struct SessionQuery<'a> {
    /// The lowest session ID to return.
    pub cursor: i64,
    pub limit: usize,
    /// Whether to list only the sessions that are connected to this member.
    pub local_only: bool,
    pub address: Option<&'a str>,
}

#[derive(Clone, Debug, PartialEq)]
pub struct SessionPage {
    pub sessions: Vec<SessionInfo>,
    /// The total number of sessions in the ensemble, before filtering.
    pub total: usize,
    /// Where the next page starts, or `None` after the last page.
    pub cursor: Option<i64>,
}

/// The metric by which sessions are ranked. `Requests` and `Bytes` are recent per-second rates, not totals.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SessionOrder {
    Requests,
    Bytes,
    Watches,
    Ephemerals,
}

impl Front {
    /// Returns the identities that a client gets for the digest credentials `user:password`.
    pub fn digest_identities(&self, credentials: &str) -> Vec<AuthId> {
        let Some(algorithm) = self.config.digest_algorithm else { return Vec::new() };
        digest_identities(algorithm, credentials, &self.config.super_digest).collect()
    }

    /// Returns the identities to use in ACL checks for an admin API caller. If `skip_acl` is set, the
    /// superuser identity is added.
    pub fn effective_identities(&self, mut identities: Vec<AuthId>) -> Vec<AuthId> {
        identities.extend(self.config.skip_acl.then(super_id));
        identities
    }

    /// Returns up to `limit` of the watches that a change to `path` can trigger, and their total number.
    pub fn watchers(&self, path: &str, limit: usize) -> (Vec<WatchInfo>, usize) {
        let is_open = |watch: &Watch<'_>| self.open_connection(watch.conn).is_some();
        let watches = || self.watches.covering(path).filter(is_open);
        (self.describe_watches(watches(), limit), watches().count())
    }

    /// Returns a page of sessions in ID order. At most `INSPECTED_SESSIONS_MAX` sessions are examined per call, so
    /// a filtered page may be short even if later sessions match.
    pub fn session_page(&self, query: SessionQuery<'_>) -> SessionPage {
        let mut page =
            SessionPage { sessions: Vec::new(), total: self.sessions.len(), cursor: None };
        for (examined, (session, view)) in self.machine.sessions_from(query.cursor).enumerate() {
            if page.sessions.len() == query.limit || examined == INSPECTED_SESSIONS_MAX {
                page.cursor = Some(session);
                break;
            }
            let last = || self.activity.sessions.last_connection(session);
            if (!query.local_only || self.connection_of(session).is_some())
                && query.address.is_none_or(|wanted| last().is_some_and(|l| *l.address == *wanted))
            {
                page.sessions.push(self.describe_session(session, view));
            }
        }
        page
    }

    /// Returns the top `limit` sessions in the given order, among those connected to this member. If
    /// `address` is given, only sessions from that address are considered.
    pub fn top_sessions(
        &self,
        order: SessionOrder,
        address: Option<&str>,
        limit: usize,
    ) -> Vec<SessionInfo> {
        let now_us = self.turn.now_us();
        let score = |connection: &Connection| match order {
            // Multiply by 1000 so that the conversion to an integer does not discard fractional rates.
            SessionOrder::Requests => (connection.traffic.rates(now_us).0 * 1000.0) as usize,
            SessionOrder::Bytes => (connection.traffic.rates(now_us).1 * 1000.0) as usize,
            SessionOrder::Watches => self.watches.path_count(connection.id),
            SessionOrder::Ephemerals => self.machine.ephemerals_of(connection.session),
        };
        let candidates = self.connections.iter().filter(|c| {
            self.machine.session(c.session).is_some()
                && c.state != State::Closed
                && address.is_none_or(|wanted| *c.address == *wanted)
        });
        let mut ranked: Vec<_> = candidates.map(|c| (Reverse(score(c)), c.session)).collect();
        if ranked.len() > limit {
            ranked.select_nth_unstable(limit);
            ranked.truncate(limit);
        }
        ranked.sort_unstable();
        let describe =
            |(_, session)| Some(self.describe_session(session, self.machine.session(session)?));
        ranked.into_iter().filter_map(describe).collect()
    }

    /// Returns the details of a session, including up to `limit` of its ephemeral znodes and of its watches. Returns
    /// `None` if the session does not exist.
    ///
    /// # Errors
    ///
    /// Returns `Busy` while a write or a snapshot is partially applied.
    pub fn session_detail(
        &self,
        session: i64,
        limit: usize,
    ) -> Result<Option<SessionDetail>, InspectError> {
        self.machine.check_consistent()?;
        let Some(view) = self.machine.session(session) else { return Ok(None) };
        let owned = self.machine.next_ephemerals((session, 0), (limit, INSPECTED_PATH_BYTES_MAX));
        let ephemeral_paths = match owned {
            Some((next_owner, paths, _)) if next_owner == session => paths,
            _ => Vec::new(),
        };
        let connection = self.connection_of(session).into_iter();
        let watches = connection.flat_map(|connection| self.watches.of_connection(connection.id));
        let watches = self.describe_watches(watches, limit);
        Ok(Some(SessionDetail {
            info: self.describe_session(session, view),
            ephemeral_paths,
            watches,
        }))
    }

    /// Returns the records of recently ended sessions and closed connections.
    pub const fn session_history(&self) -> &SessionHistory {
        &self.activity.sessions
    }

    pub fn hot_paths(&self, limit: usize) -> HotPaths {
        self.activity.hot_paths.hottest(limit, self.turn.now_us())
    }

    pub fn slow_requests(&self, limit: usize) -> SlowRequests {
        self.activity.slow_requests.latest(limit)
    }

    fn open_connection(&self, id: u64) -> Option<&Connection> {
        self.connections.get(id).filter(|connection| connection.state != State::Closed)
    }

    /// Returns a session's connection, if it is open and on this member.
    pub(super) fn connection_of(&self, session: i64) -> Option<&Connection> {
        self.open_connection(self.sessions.conn(session)?)
    }

    fn describe_watches<'a>(
        &self,
        watches: impl Iterator<Item = Watch<'a>>,
        limit: usize,
    ) -> Vec<WatchInfo> {
        let (mut described, mut bytes) = (Vec::new(), 0);
        for watch in watches.take(limit) {
            let Some(connection) = self.connections.get(watch.conn) else { continue };
            described.push(WatchInfo {
                session: connection.session,
                address: connection.address.to_string(),
                path: watch.path.into(),
                kinds: watch.kind_names(),
            });
            bytes += watch.path.len();
            if bytes > INSPECTED_PATH_BYTES_MAX {
                break;
            }
        }
        described
    }

    fn describe_session(&self, session: i64, view: SessionView) -> SessionInfo {
        let last = self.activity.sessions.last_connection(session);
        SessionInfo {
            session,
            timeout_ms: view.timeout_ms,
            ephemerals: self.machine.ephemerals_of(session),
            address: last.map(|last| last.address.to_string()),
            member: last.map(|last| last.member),
            connection: self.connection_of(session).map(|c| self.describe_connection(c)),
        }
    }

    fn describe_connection(&self, connection: &Connection) -> ConnectionInfo {
        let (now_us, traffic) = (self.turn.now_us(), &connection.traffic);
        let (requests_per_second, bytes_per_second) = traffic.rates(now_us);
        let identities = own_ids(self.auth.ids(connection.auth), self.config.skip_acl).iter();
        ConnectionInfo {
            conn: connection.id,
            identities: identities
                .map(|id| (id.scheme.to_string(), id.public_id().into()))
                .collect(),
            established_us: connection.metrics.established_us,
            idle_ms: (now_us - connection.lease.active_us).max(0) / 1000,
            requests: traffic.requests,
            writes: traffic.writes,
            received_bytes: traffic.received_bytes,
            sent_bytes: traffic.sent_bytes,
            requests_per_second,
            bytes_per_second,
            queued: connection.queue.len(),
            watches: self.watches.path_count(connection.id),
            throttle: self.throttles.limit_of(connection),
        }
    }
}

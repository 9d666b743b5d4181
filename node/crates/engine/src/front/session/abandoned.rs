//! Finds the sessions that a draining member closes, because their clients will not resume them (ADR 13).
//!
//! ClickHouse opens a new session after every disconnect, so the locks of its old session would block it and its
//! replicas for a whole session timeout. Its handshake does not identify it, and `is_clickhouse_client` is not
//! enough, because any client can read `/keeper/feature_flags`. Closing a session by mistake breaks a lock, so a client
//! that only resembles ClickHouse gets time to prove otherwise.

use std::collections::BTreeSet;

use crate::front::connection::Connection;
use crate::front::connection::framing::XidWidth;
use crate::front::limits::RESUME_WAIT_US;
use crate::front::read::clickhouse::{is_extension, is_feature_request, is_session_registration};
use crate::ops;

/// Whether a client will resume its session after a disconnect, judging by its requests.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Resumption {
    /// The session is new, and its client has at most authenticated.
    #[default]
    Unknown,
    /// The client has resumed this session before, or did not begin as ClickHouse does.
    Expected,
    /// The session's first request asked for the server's features, as ClickHouse's does.
    Unlikely,
    /// The client has also registered as a ClickHouse server, or used an extension that ZooKeeper's clients lack.
    Never,
}

impl Resumption {
    /// Returns the judgment after one more request.
    pub fn after(self, op: i32, body: &[u8], xid_width: XidWidth) -> Self {
        match self {
            Self::Unknown if op == ops::AUTH => self,
            Self::Unknown if !is_feature_request(op, body) => Self::Expected,
            Self::Unknown if xid_width == XidWidth::Wide => Self::Never,
            Self::Unknown => Self::Unlikely,
            Self::Unlikely if is_extension(op) || is_session_registration(op, body) => Self::Never,
            _ => self,
        }
    }
}

/// The sessions to close, as (due time, session, connection). There is at most one for each drained connection.
#[derive(Debug, Default)]
pub struct AbandonedSessions(BTreeSet<(i64, i64, u64)>);

impl AbandonedSessions {
    /// Records the session of a drained connection, unless its client may come back. `can_move` is whether there is
    /// another member at which the client could show that it does.
    pub fn add(&mut self, connection: &Connection, can_move: bool, now_us: i64) {
        let due_us = match connection.resumption {
            Resumption::Never => now_us,
            Resumption::Unlikely if can_move => now_us + RESUME_WAIT_US,
            _ => return,
        };
        self.0.insert((due_us, connection.session, connection.id));
    }

    /// Removes and returns the next (session, connection) that is due.
    pub fn next_due(&mut self, now_us: i64) -> Option<(i64, u64)> {
        self.0.first().filter(|&&(due_us, ..)| due_us <= now_us)?;
        self.0.pop_first().map(|(_, session, id)| (session, id))
    }

    pub fn count(&self) -> usize {
        self.0.len()
    }
}

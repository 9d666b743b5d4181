//! What the admin side lists: connections, sessions, ephemeral znodes, watches.
//!
//! There may be a million of each, and no client may wait while a list of them is made. So a list is made row by
//! row. A row looks at a bounded number of things, and other clients can be served before the next one. What is
//! there all the time is listed exactly once; what comes or goes meanwhile may be listed or not.

use super::Front;
use super::connections::Connection;
use super::limits::{LISTED_BYTES_PER_ROW, LISTED_PER_ROW};
use super::metrics::ConnectionMetrics;
use crate::ops;

/// Where the next row of a list begins: at which session, connection or path, and at which of its entries.
#[derive(Clone, Copy, Debug)]
pub struct Cursor {
    key: i64,
    entry: u32,
}

impl Cursor {
    pub const START: Self = Self { key: i64::MIN, entry: 0 };
    const END: Self = Self { key: i64::MAX, entry: 0 };

    /// Goes on with the entry `rest` of `key`, or with what follows `key`.
    fn after(key: i64, rest: Option<u32>) -> Self {
        match (rest, key.checked_add(1)) {
            (Some(entry), _) => Self { key, entry },
            (None, Some(key)) => Self { key, entry: 0 },
            (None, None) => Self::END,
        }
    }

    /// The slot of a connection, or the number of a path.
    fn number(self) -> u32 {
        u32::try_from(self.key.max(0)).unwrap_or(u32::MAX)
    }
}

/// One connection, for `cons` and the like.
#[derive(Clone, Debug)]
pub struct ConnectionView {
    pub address: Box<str>,
    pub conn: u64,
    pub session: i64,
    pub timeout_ms: i32,
    pub queued: usize,
    pub received: u64,
    pub sent: u64,
    /// ZooKeeper's short name of the last operation.
    pub last_op: &'static str,
    pub established_us: i64,
    pub last_cxid: i32,
    pub last_zxid: i64,
    pub last_response_us: i64,
    pub last_latency_ms: i64,
    pub min_latency_ms: i64,
    pub mean_latency_ms: f64,
    pub max_latency_ms: i64,
}

/// Each of these functions returns the next row, or `None` at the end.
impl Front {
    pub fn next_connection(&self, cursor: &mut Cursor) -> Option<ConnectionView> {
        let connection = self.connections.next(cursor.number())?;
        *cursor = Cursor::after(slot_of(connection), None);
        Some(view(connection))
    }

    /// (session, timeout in ms, ms until it expires)
    pub fn next_session(&self, cursor: &mut Cursor) -> Option<(i64, i32, i64)> {
        let (session, view) = self.machine.next_session(cursor.key)?;
        *cursor = Cursor::after(session, None);
        let touched = |conn| self.connections.get(conn).map(|c| c.touched_us);
        let left_us = self.clock.left_us(session, touched).unwrap_or_default();
        Some((session, view.timeout_ms, left_us / 1000))
    }

    /// (session, some of its ephemeral paths); sessions without any are left out.
    pub fn next_ephemerals(&self, cursor: &mut Cursor) -> Option<(i64, Vec<String>)> {
        let from = (cursor.key, cursor.entry);
        let most = (LISTED_PER_ROW, LISTED_BYTES_PER_ROW);
        let (session, paths, rest) = self.machine.next_ephemerals(from, most)?;
        *cursor = Cursor::after(session, rest);
        Some((session, paths))
    }

    /// (session, some of the paths it watches) of the data table. The paths may be none.
    pub fn next_watches(&self, cursor: &mut Cursor) -> Option<(i64, Vec<&str>)> {
        let connection = self.connections.next(cursor.number())?;
        let slot = slot_of(connection);
        let from = if slot == cursor.key { cursor.entry } else { 0 };
        let (paths, rest) = self.watches.some_of_conn(connection.id, from, LISTED_PER_ROW);
        *cursor = Cursor::after(slot, rest);
        Some((connection.session, paths))
    }

    /// (path, the sessions that watch it) of the data table. The sessions may be none.
    pub fn next_watched_path(&self, cursor: &mut Cursor) -> Option<(&str, Vec<i64>)> {
        let number = cursor.number();
        let (path, conns) = self.watches.at(number)?;
        *cursor = Cursor::after(i64::from(number), None);
        let session = |conn| self.connections.get(conn).map(|c| c.session);
        Some((path, conns.filter_map(session).collect()))
    }
}

fn slot_of(connection: &Connection) -> i64 {
    i64::from(connection.id as u32)
}

fn view(connection: &Connection) -> ConnectionView {
    let own = &connection.metrics;
    ConnectionView {
        address: connection.address.clone(),
        conn: connection.id,
        session: connection.session,
        timeout_ms: connection.timeout_ms,
        queued: connection.queue.len(),
        received: own.received,
        sent: own.sent,
        last_op: short_name(own),
        established_us: own.established_us,
        last_cxid: own.last_cxid,
        last_zxid: own.last_zxid,
        last_response_us: own.last_response_us,
        last_latency_ms: own.latency.last / 1000,
        min_latency_ms: own.latency.min / 1000,
        mean_latency_ms: own.latency.mean() / 1000.0,
        max_latency_ms: own.latency.max / 1000,
    }
}

/// What `cons` prints for the last operation.
fn short_name(own: &ConnectionMetrics) -> &'static str {
    match own.last_op {
        _ if own.sent == 0 => "NA",
        ops::CREATE
        | ops::CREATE2
        | ops::CREATE_CONTAINER
        | ops::CREATE_TTL
        | ops::CREATE_IF_NOT_EXISTS => "CREA",
        ops::DELETE | ops::TRY_REMOVE | ops::REMOVE_RECURSIVE => "DELE",
        ops::CHECK_NOT_EXISTS | ops::CHECK_STAT => "CHEC",
        ops::EXISTS => "EXIS",
        ops::GET_DATA => "GETD",
        ops::SET_DATA => "SETD",
        ops::GET_ACL | ops::GET_ACL_AND_TYPE => "GETA",
        ops::SET_ACL => "SETA",
        ops::GET_CHILDREN
        | ops::GET_CHILDREN2
        | ops::FILTERED_LIST
        | ops::LIST_WITH_STATS_AND_DATA
        | ops::LIST_RECURSIVE => "GETC",
        ops::SYNC => "SYNC",
        ops::PING => "PING",
        ops::MULTI => "MULT",
        ops::MULTI_READ => "MLTR",
        ops::IMPORT | ops::IMPORT_STATUS => "IMPO",
        ops::RECONFIG => "RECO",
        ops::CHECK_WATCHES => "CHKW",
        ops::REMOVE_WATCHES => "REMW",
        ops::ADD_WATCH => "ADDW",
        ops::SET_WATCHES | ops::SET_WATCHES2 => "SETW",
        ops::GET_EPHEMERALS => "GETE",
        ops::GET_ALL_CHILDREN_NUMBER => "GETACN",
        ops::WHO_AM_I => "HOMI",
        ops::AUTH => "AUTH",
        ops::CREATE_SESSION | ops::ATTACH_SESSION => "SESS",
        ops::CLOSE_SESSION => "CLOS",
        _ => "NA",
    }
}

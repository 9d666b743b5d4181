//! Statistics for the admin API: where this node's load comes from, and why sessions ended.
//!
//! Memory use is fixed, apart from a small record per session. A request that is neither sampled nor slow
//! only updates counters, without allocating memory or reading the clock.

mod busiest_sessions;
pub mod hot_paths;
mod ring;
pub mod session_history;
pub mod slow_requests;
pub mod traffic;

use hot_paths::HotPathSampler;
use session_history::SessionHistory;
use slow_requests::SlowRequestLog;

use super::keyed_hash::KeyedState;
use super::opcode::is_write;
use crate::jute::Reader;
use crate::machine::{Operation, ReadRequest, path_offset, read_header};
use crate::ops;

const SECOND_US: i64 = 1_000_000;
/// The maximum length of a recorded path or identity, in bytes. Longer ones are truncated.
const NAME_BYTES_MAX: usize = 256;

#[derive(Debug)]
pub struct Activity {
    pub hot_paths: HotPathSampler,
    pub slow_requests: SlowRequestLog,
    pub sessions: SessionHistory,
}

impl Activity {
    pub fn new(hash: KeyedState) -> Self {
        Self {
            hot_paths: HotPathSampler::new(hash),
            slow_requests: SlowRequestLog::default(),
            sessions: SessionHistory::default(),
        }
    }
}

/// Returns the opcode and body of each operation of a multi, or of the request itself if it is not a multi. A malformed
/// multi ends at its first malformed operation.
fn operations(op: i32, body: &[u8]) -> impl Iterator<Item = (i32, &[u8])> {
    let mut reader = Reader::new(body);
    let mut inner = core::iter::from_fn(move || {
        if !matches!(op, ops::MULTI | ops::MULTI_READ) {
            return None;
        }
        let inner_op = read_header(&mut reader).ok()??;
        let start = reader.rest();
        if op == ops::MULTI {
            Operation::read(inner_op, &mut reader).ok()?;
        } else {
            ReadRequest::decode(inner_op, &mut reader).ok()?;
        }
        Some((inner_op, &start[..start.len() - reader.rest().len()]))
    })
    .fuse();
    core::iter::once(inner.next().unwrap_or((op, body))).chain(inner)
}

/// Returns whether an operation changes the state. The checks of a multi only read it.
fn changes_state(op: i32) -> bool {
    is_write(op) && !matches!(op, ops::CHECK_NOT_EXISTS | ops::CHECK_STAT)
}

/// Returns the path that best describes a request: that of its first write, or else of its first operation.
fn request_path(op: i32, body: &[u8]) -> Option<&str> {
    let write = operations(op, body).find(|&(op, _)| changes_state(op));
    write.or_else(|| operations(op, body).next()).and_then(|(op, body)| operation_path(op, body))
}

/// Returns the path of one operation, truncated to `NAME_BYTES_MAX`, or `None` if it has no path.
fn operation_path(op: i32, body: &[u8]) -> Option<&str> {
    // These requests start with other fields, which may be secret.
    let is_other = matches!(op, ops::SET_WATCHES | ops::SET_WATCHES2 | ops::IMPORT | ops::RECONFIG);
    if is_other || matches!(op, ops::AUTH | ops::SASL) {
        return None;
    }
    let mut reader = Reader::new(body);
    reader.take(path_offset(op)).ok()?;
    Some(truncate(reader.buf().ok()??)).filter(|path| path.starts_with('/'))
}

/// Returns the longest prefix of `name` that is valid UTF-8 and at most `NAME_BYTES_MAX` long.
fn truncate(name: &[u8]) -> &str {
    name[..name.len().min(NAME_BYTES_MAX)].utf8_chunks().next().map_or("", |chunk| chunk.valid())
}

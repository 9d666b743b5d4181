//! Encodes responses and watch events into the output buffers of connections.

use super::framing::XidWidth;
use super::handshake::ConnectResponse;
use super::{Connection, Connections, SaslResponse, State, find_mut};
use crate::error::ErrorCode;
use crate::front::limits::{POOLED_BUFFER_BYTES_MAX, POOLED_BUFFERS_MAX};
use crate::jute::{Writer, patch_i32};

/// The maximum size of a watch event before its path: header, type, state and path length.
pub const EVENT_HEADER_BYTES: usize = XidWidth::Wide.reply_header_bytes() + 4 + 4 + 4;
const EVENT_XID: i64 = -1;
/// ZooKeeper's `KeeperState.SyncConnected`, the only connection state that a server sends in watch events.
const SYNC_CONNECTED: i32 = 3;

/// The reason reported when a connection is aborted because its buffered output exceeds the limit.
pub const UNSENT_LIMIT_EXCEEDED: &str = "unsent responses exceed client.unsent_bytes_max";

impl XidWidth {
    /// Returns the size of a response before its body: length, xid, zxid and error code.
    pub const fn reply_header_bytes(self) -> usize {
        4 + self as usize + 8 + 4
    }

    /// Writes a response header with a placeholder for the length, and returns its offset.
    pub fn begin_reply(self, out: &mut Vec<u8>, xid: i64, zxid: i64) -> usize {
        let at = out.len();
        out.reserve(self.reply_header_bytes());
        out.put_i32(0);
        match self {
            Self::Narrow => out.put_i32(xid as i32),
            Self::Wide => out.put_i64(xid),
        }
        out.put_i64(zxid);
        out.put_i32(ErrorCode::OK.0);
        at
    }

    /// Fills in the length of the response at offset `at`. On an error, also discards the body.
    pub fn end_reply(self, out: &mut Vec<u8>, at: usize, error: ErrorCode) {
        if error != ErrorCode::OK {
            out.truncate(at + self.reply_header_bytes());
            self.set_error(out, at, error);
        }
        let length = (out.len() - at - 4) as i32;
        patch_i32(out, at, length);
    }

    fn set_error(self, out: &mut [u8], at: usize, error: ErrorCode) {
        patch_i32(out, at + self.reply_header_bytes() - 4, error.0);
    }

    /// Writes one watch event.
    pub fn put_event(self, out: &mut Vec<u8>, kind: i32, zxid: i64, path: &str) {
        let at = self.begin_reply(out, EVENT_XID, zxid);
        out.put_i32(kind);
        out.put_i32(SYNC_CONNECTED);
        out.put_string(path);
        self.end_reply(out, at, ErrorCode::OK);
    }
}

impl Connection {
    /// Writes a response header like `XidWidth::begin_reply`, with a zxid of at most `held_zxid`.
    pub fn begin_reply(&mut self, xid: i64, zxid: i64) -> usize {
        let zxid = self.held_zxid.map_or(zxid, |held| held.min(zxid));
        self.xid_width.begin_reply(&mut self.out, xid, zxid)
    }
}

impl Connections {
    /// Returns a connection that is ready for writing output: it has an output buffer and is on the list of
    /// connections with pending output.
    pub fn output(&mut self, id: u64) -> Option<&mut Connection> {
        let connection = find_mut(&mut self.slots, &mut self.changed, id)?;
        if connection.out.capacity() == 0 {
            connection.out = self.buffers.pop().unwrap_or_default();
        }
        if !connection.dirty {
            connection.dirty = true;
            self.dirty.push(id);
        }
        Some(connection)
    }

    /// Prepares a connection for writing output, like `output`, but returns `None` if the connection is
    /// closed.
    pub fn open_output(&mut self, id: u64) -> Option<&mut Connection> {
        self.get(id).filter(|connection| connection.state != State::Closed)?;
        self.output(id)
    }

    /// Writes the response to a handshake.
    pub fn write_connect_response(&mut self, id: u64, response: &ConnectResponse) {
        if let Some(connection) = self.output(id) {
            response.encode(connection.has_read_only, connection.xid_width, &mut connection.out);
        }
    }

    /// Writes a SASL response. Its header has zxid 0, as in ZooKeeper.
    pub fn write_sasl_response(&mut self, id: u64, xid: i64, response: &SaslResponse) {
        if let Some(Connection { out, xid_width, .. }) = self.open_output(id) {
            let at = xid_width.begin_reply(out, xid, 0);
            out.put_buf(response.token.as_deref());
            xid_width.end_reply(out, at, ErrorCode::OK);
            xid_width.set_error(out, at, response.error);
        }
    }

    pub const fn has_dirty(&self) -> bool {
        !self.dirty.is_empty()
    }

    /// Returns the next connection with new output, and clears its `dirty` flag.
    pub fn next_dirty(&mut self) -> Option<u64> {
        while let Some(id) = self.dirty.pop() {
            if self.set_dirty(id, false).is_some() {
                return Some(id);
            }
        }
        None
    }

    /// Returns an output buffer to the pool.
    pub fn recycle(&mut self, mut buffer: Vec<u8>) {
        let capacity = buffer.capacity();
        if capacity > 0
            && capacity <= POOLED_BUFFER_BYTES_MAX
            && self.buffers.len() < POOLED_BUFFERS_MAX
        {
            buffer.clear();
            self.buffers.push(buffer);
        }
    }
}

//! The messages that only a fleet sends: the handshake, SASL tokens, and watches on missing znodes.

use std::io;
use std::time::Duration;

use raftkeeper_load::wire::{
    malformed, put_buffer, put_i32, put_request, take_buffer, take_i32, take_i64,
};

const PROTOCOL_VERSION: i32 = 0;
const OP_EXISTS: i32 = 3;
const OP_SET_WATCHES: i32 = 101;
const OP_SASL: i32 = 102;
pub const XID_SET_WATCHES: i32 = -8;

/// The ID and password of a session. The default value requests a new session.
#[derive(Default)]
pub struct Credentials {
    pub session: i64,
    password: [u8; 16],
}

impl Credentials {
    /// Appends the handshake that opens or resumes this session.
    pub fn put_handshake(&self, out: &mut Vec<u8>, last_zxid: i64, timeout: Duration) {
        let mut body = Vec::new();
        put_i32(&mut body, PROTOCOL_VERSION);
        body.extend_from_slice(&last_zxid.to_be_bytes());
        put_i32(&mut body, timeout.as_millis() as i32);
        body.extend_from_slice(&self.session.to_be_bytes());
        put_buffer(&mut body, &self.password);
        put_buffer(out, &body);
    }

    /// Decodes the response to a handshake. Returns `None` if the session has expired.
    pub fn decode(mut frame: &[u8]) -> io::Result<Option<Self>> {
        let (_version, timeout_ms) = (take_i32(&mut frame)?, take_i32(&mut frame)?);
        let session = take_i64(&mut frame)?;
        let password = take_buffer(&mut frame)?.try_into().map_err(|_| malformed())?;
        Ok((timeout_ms > 0).then_some(Self { session, password }))
    }
}

pub fn put_sasl(out: &mut Vec<u8>, xid: i32, token: &[u8]) {
    put_request(out, xid, OP_SASL, |out| put_buffer(out, token));
}

/// Returns the token in the response to a SASL request. Fails if the server rejected the login.
pub fn decode_sasl(mut frame: &[u8]) -> io::Result<&[u8]> {
    let (_xid, _zxid) = (take_i32(&mut frame)?, take_i64(&mut frame)?);
    match take_i32(&mut frame)? {
        0 => take_buffer(&mut frame),
        error => Err(io::Error::other(format!("the SASL login failed with error code {error}"))),
    }
}

/// Appends an exists request that sets a watch.
pub fn put_exists_watch(out: &mut Vec<u8>, xid: i32, path: &str) {
    put_request(out, xid, OP_EXISTS, |out| {
        put_buffer(out, path.as_bytes());
        out.push(1);
    });
}

/// Appends the request that restores watches on missing znodes after a reconnect.
pub fn put_set_watches(out: &mut Vec<u8>, last_zxid: i64, paths: &[String]) {
    put_request(out, XID_SET_WATCHES, OP_SET_WATCHES, |out| {
        out.extend_from_slice(&last_zxid.to_be_bytes());
        // The request has three lists: data watches, exists watches and child watches.
        for list in [&[], paths, &[]] {
            put_i32(out, list.len() as i32);
            for path in list {
                put_buffer(out, path.as_bytes());
            }
        }
    });
}

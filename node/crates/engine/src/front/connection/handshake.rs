//! The handshake messages: `ConnectRequest` and `ConnectResponse`.

use crate::jute::{Malformed, Reader, Writer, patch_i32};

/// The length of a session password.
pub const PASSWORD_BYTES: usize = 16;
const PROTOCOL_VERSION: i32 = 0;

/// The protocol versions that ClickHouse can request to enable compression, 64-bit xids or tracing.
/// RaftKeeper supports none of them.
const CLICKHOUSE_PROTOCOLS: core::ops::RangeInclusive<i32> = 10..=12;

/// The handshake request, which is the first message that a client sends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ConnectRequest<'a> {
    pub last_zxid_seen: i64,
    pub timeout_ms: i32,
    /// The session to resume, or 0 for a new session.
    pub session: i64,
    pub password: &'a [u8],
    /// Whether the request has the readOnly field (ZooKeeper 3.4 and later). If so, the response must include the field
    /// too.
    pub has_read_only: bool,
    /// Whether the client accepts a read-only server.
    pub read_only: bool,
}

impl<'a> ConnectRequest<'a> {
    pub fn decode(frame: &'a [u8]) -> Result<Self, Malformed> {
        let mut reader = Reader::new(frame);
        let _protocol_version = reader.i32()?;
        let last_zxid_seen = reader.i64()?;
        let timeout_ms = reader.i32()?;
        let session = reader.i64()?;
        let password = reader.buf()?.unwrap_or_default();
        let has_read_only = !reader.is_empty();
        let read_only = has_read_only && reader.bool()?;
        Ok(Self { last_zxid_seen, timeout_ms, session, password, has_read_only, read_only })
    }
}

/// Returns whether a handshake requests an unsupported protocol version. Such a handshake cannot be decoded
/// normally, because it has extra fields that its length prefix does not cover.
pub fn is_unsupported_protocol(frame: &[u8]) -> bool {
    Reader::new(frame).i32().is_ok_and(|version| CLICKHOUSE_PROTOCOLS.contains(&version))
}

/// The server's response to a handshake. A timeout of 0 means that the session has expired.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ConnectResponse {
    pub timeout_ms: i32,
    pub session: i64,
    pub password: [u8; PASSWORD_BYTES],
    /// Whether this node is in read-only mode.
    pub read_only: bool,
}

impl ConnectResponse {
    pub const EXPIRED: Self =
        Self { timeout_ms: 0, session: 0, password: [0; PASSWORD_BYTES], read_only: false };

    pub fn encode(&self, has_read_only: bool, out: &mut Vec<u8>) {
        let at = out.len();
        out.put_i32(0);
        out.put_i32(PROTOCOL_VERSION);
        out.put_i32(self.timeout_ms);
        out.put_i64(self.session);
        out.put_buf(Some(&self.password));
        if has_read_only {
            out.put_bool(self.read_only);
        }
        let length = (out.len() - at - 4) as i32;
        patch_i32(out, at, length);
    }
}

/// Compares two passwords in constant time.
pub fn passwords_match(expected: [u8; PASSWORD_BYTES], given: &[u8]) -> bool {
    given.len() == PASSWORD_BYTES
        && expected.iter().zip(given).fold(0, |difference, (a, b)| difference | (a ^ b)) == 0
}

#[cfg(test)]
mod tests {
    use super::*;

    fn request(read_only: bool) -> Vec<u8> {
        let mut out = Vec::new();
        out.put_i32(0);
        out.put_i64(77);
        out.put_i32(10_000);
        out.put_i64(5);
        out.put_buf(Some(&[9; PASSWORD_BYTES]));
        if read_only {
            out.put_bool(true);
        }
        out
    }

    #[test]
    fn connect_request_is_decoded_with_or_without_the_read_only_field() {
        let (short, long) = (request(false), request(true));
        assert_eq!((short.len(), long.len()), (44, 45));
        let expected = ConnectRequest {
            last_zxid_seen: 77,
            timeout_ms: 10_000,
            session: 5,
            password: &[9; PASSWORD_BYTES],
            has_read_only: false,
            read_only: false,
        };
        assert_eq!(ConnectRequest::decode(&short), Ok(expected));
        let with_field = ConnectRequest { has_read_only: true, read_only: true, ..expected };
        assert_eq!(ConnectRequest::decode(&long), Ok(with_field));
    }

    #[test]
    fn truncated_connect_request_is_rejected_as_malformed() {
        let whole = request(false);
        for length in 0..whole.len() {
            assert_eq!(ConnectRequest::decode(&whole[..length]), Err(Malformed));
        }
    }

    #[test]
    fn connect_response_omits_read_only_field_for_old_clients() {
        for (has_read_only, length) in [(false, 36), (true, 37)] {
            let mut out = Vec::new();
            ConnectResponse::EXPIRED.encode(has_read_only, &mut out);
            assert_eq!(out.len(), 4 + length);
            assert_eq!(out[..4], (length as i32).to_be_bytes());
        }
        let mut out = Vec::new();
        ConnectResponse { read_only: true, ..ConnectResponse::EXPIRED }.encode(true, &mut out);
        assert_eq!(out.last(), Some(&1));
    }

    #[test]
    fn session_password_must_match_exactly() {
        assert!(passwords_match([3; 16], &[3; 16]));
        assert!(!passwords_match([3; 16], &[3; 15]));
        assert!(!passwords_match([3; 16], &[0; 16]));
        assert!(!passwords_match([0; 16], &[]));
    }
}

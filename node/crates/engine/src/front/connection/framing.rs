//! Finds the frames (`i32 length`, payload) in the byte stream of a connection, without copying them.

use crate::jute::{Malformed, Reader};

pub const LENGTH_BYTES: usize = 4;
const OPCODE_BYTES: usize = 4;

/// The size of the xid in a connection's requests, responses and watch events. The handshake determines it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum XidWidth {
    #[default]
    Narrow = 4,
    /// ClickHouse's `use_xid_64`.
    Wide = 8,
}

/// The error for a frame length that is negative or exceeds the limit. The connection must be closed, because the frame
/// boundaries are lost.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BadLength(pub i32);

/// A length-prefixed frame from a client, which may be only partially received.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Frame<'a> {
    /// The declared length of the payload.
    pub length: usize,
    /// The part of the payload that has arrived so far.
    pub payload: &'a [u8],
    pub xid_width: XidWidth,
}

impl<'a> Frame<'a> {
    /// Returns the frame at the start of `input`, which may be incomplete. Returns `None` if the frame is
    /// incomplete and its request header has not arrived yet.
    ///
    /// `uncounted_bytes` is how much longer the payload is than its length field says.
    pub fn peek(
        input: &'a [u8],
        frame_bytes_max: usize,
        xid_width: XidWidth,
        uncounted_bytes: usize,
    ) -> Result<Option<Self>, BadLength> {
        let Some((head, tail)) = input.split_first_chunk::<LENGTH_BYTES>() else { return Ok(None) };
        let claimed = i32::from_be_bytes(*head);
        let length = usize::try_from(claimed).ok().filter(|length| *length <= frame_bytes_max);
        let length = length.ok_or(BadLength(claimed))? + uncounted_bytes;
        let payload = tail.get(..length).unwrap_or(tail);
        let has_header = payload.len() >= length.min(xid_width as usize + OPCODE_BYTES);
        Ok(has_header.then_some(Self { length, payload, xid_width }))
    }

    pub const fn is_complete(&self) -> bool {
        self.payload.len() == self.length
    }

    /// Returns the request's xid, its opcode and the part of its body that has arrived.
    pub fn split(&self) -> Result<(i64, i32, &'a [u8]), Malformed> {
        let mut reader = Reader::new(self.payload);
        let xid = match self.xid_width {
            XidWidth::Narrow => reader.i32()?.into(),
            XidWidth::Wide => reader.i64()?,
        };
        Ok((xid, reader.i32()?, reader.rest()))
    }

    /// Returns the request's opcode and the part of its body that has arrived.
    pub fn request(&self) -> Option<(i32, &'a [u8])> {
        self.split().ok().map(|(_, op, body)| (op, body))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rejects_negative_or_oversized_frame_length() {
        let xid_width = XidWidth::Narrow;
        let peek = |input| Frame::peek(input, 2, xid_width, 0);
        let frame = Frame { length: 2, payload: &[1, 1], xid_width };
        assert_eq!(peek(&[0, 0, 0, 2, 1, 1, 9]), Ok(Some(frame)));
        assert_eq!(peek(&[0; 4]), Ok(Some(Frame { length: 0, payload: &[], xid_width })));
        assert_eq!(peek(&[0, 0, 0, 3]), Err(BadLength(3)));
        assert_eq!(peek(&[0xFF; 4]), Err(BadLength(-1)));
        assert_eq!(peek(&[0x7F, 0xFF, 0xFF, 0xFF]), Err(BadLength(i32::MAX)));
    }
}

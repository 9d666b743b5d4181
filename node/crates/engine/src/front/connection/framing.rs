//! Finds the frames (`i32 length`, payload) in the byte stream of a connection, without copying them.

pub const LENGTH_BYTES: usize = 4;
/// The size of a request header, which consists of the xid and the opcode.
const REQUEST_HEADER_BYTES: usize = 8;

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
}

impl<'a> Frame<'a> {
    /// Returns the frame at the start of `input`, which may be incomplete. Returns `None` if the frame is
    /// incomplete and its request header has not arrived yet.
    pub fn peek(input: &'a [u8], frame_bytes_max: usize) -> Result<Option<Self>, BadLength> {
        let Some((head, tail)) = input.split_first_chunk::<LENGTH_BYTES>() else { return Ok(None) };
        let claimed = i32::from_be_bytes(*head);
        let length = usize::try_from(claimed).ok().filter(|length| *length <= frame_bytes_max);
        let length = length.ok_or(BadLength(claimed))?;
        let payload = tail.get(..length).unwrap_or(tail);
        Ok((payload.len() >= length.min(REQUEST_HEADER_BYTES)).then_some(Self { length, payload }))
    }

    pub const fn is_complete(&self) -> bool {
        self.payload.len() == self.length
    }

    /// Returns the request's opcode and the part of its body that has arrived.
    pub fn request(&self) -> Option<(i32, &'a [u8])> {
        let (header, body) = self.payload.split_first_chunk::<REQUEST_HEADER_BYTES>()?;
        Some((i32::from_be_bytes(*header.last_chunk()?), body))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rejects_negative_or_oversized_frame_length() {
        let frame = Frame { length: 2, payload: &[1, 1] };
        assert_eq!(Frame::peek(&[0, 0, 0, 2, 1, 1, 9], 2), Ok(Some(frame)));
        assert_eq!(Frame::peek(&[0; 4], 2), Ok(Some(Frame { length: 0, payload: &[] })));
        assert_eq!(Frame::peek(&[0, 0, 0, 3], 2), Err(BadLength(3)));
        assert_eq!(Frame::peek(&[0xFF; 4], 2), Err(BadLength(-1)));
        assert_eq!(Frame::peek(&[0x7F, 0xFF, 0xFF, 0xFF], 2), Err(BadLength(i32::MAX)));
    }
}

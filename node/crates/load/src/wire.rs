//! The subset of the ZooKeeper client protocol that the load generator needs.

use std::io;

const OP_CREATE: i32 = 1;
const OP_DELETE: i32 = 2;
const OP_GET_DATA: i32 = 4;
const OP_SET_DATA: i32 = 5;
const OP_GET_CHILDREN: i32 = 8;
const OP_PING: i32 = 11;
pub const OP_MULTI: i32 = 14;
pub const OP_MULTI_READ: i32 = 22;
const OP_CLOSE: i32 = -11;
const OP_ERROR: i32 = -1;

pub const XID_EVENT: i32 = -1;
pub const XID_PING: i32 = -2;

/// Maximum response length. No expected response is nearly this large, so a larger length means that frame boundaries
/// were lost.
const REPLY_BYTES_MAX: usize = 64 << 20;
const STAT_BYTES: usize = 68;
const ANY_VERSION: i32 = -1;
const PERMS_ALL: i32 = 31;

#[derive(Clone, Copy)]
pub enum CreateMode {
    Persistent = 0,
    Ephemeral = 1,
    Sequential = 2,
    EphemeralSequential = 3,
}

/// A request, or one operation of a multi or multiRead.
#[derive(Clone, Copy)]
pub enum Op<'a> {
    Create(&'a str, &'a [u8], CreateMode),
    Delete(&'a str),
    Get(&'a str),
    Set(&'a str, &'a [u8]),
    List(&'a str),
    ListAndWatch(&'a str),
    Ping,
    Close,
}

impl Op<'_> {
    pub fn code(self) -> i32 {
        match self {
            Self::Create(..) => OP_CREATE,
            Self::Delete(_) => OP_DELETE,
            Self::Get(_) => OP_GET_DATA,
            Self::Set(..) => OP_SET_DATA,
            Self::List(_) | Self::ListAndWatch(_) => OP_GET_CHILDREN,
            Self::Ping => OP_PING,
            Self::Close => OP_CLOSE,
        }
    }

    pub fn put_body(self, out: &mut Vec<u8>) {
        match self {
            Self::Create(path, data, mode) => {
                put_buffer(out, path.as_bytes());
                put_buffer(out, data);
                put_i32(out, 1);
                put_i32(out, PERMS_ALL);
                put_buffer(out, b"world");
                put_buffer(out, b"anyone");
                put_i32(out, mode as i32);
            }
            Self::Delete(path) => {
                put_buffer(out, path.as_bytes());
                put_i32(out, ANY_VERSION);
            }
            Self::Set(path, data) => {
                put_buffer(out, path.as_bytes());
                put_buffer(out, data);
                put_i32(out, ANY_VERSION);
            }
            Self::Get(path) | Self::List(path) | Self::ListAndWatch(path) => {
                put_buffer(out, path.as_bytes());
                out.push(matches!(self, Self::ListAndWatch(_)).into());
            }
            Self::Ping | Self::Close => (),
        }
    }
}

/// Encodes the operations of a multi or multiRead.
pub struct Multi<'a>(&'a mut Vec<u8>);

impl Multi<'_> {
    /// Appends a body with the operations that `build` adds.
    pub fn put_body(out: &mut Vec<u8>, build: impl FnOnce(&mut Multi<'_>)) {
        let mut multi = Multi(out);
        build(&mut multi);
        multi.put_header(-1, true);
    }

    pub fn add(&mut self, op: Op<'_>) {
        self.put_header(op.code(), false);
        op.put_body(self.0);
    }

    fn put_header(&mut self, code: i32, is_end: bool) {
        put_i32(self.0, code);
        self.0.push(is_end.into());
        put_i32(self.0, -1);
    }
}

pub fn put_request(out: &mut Vec<u8>, xid: i32, code: i32, body: impl FnOnce(&mut Vec<u8>)) {
    let start = out.len();
    put_i32(out, 0);
    put_i32(out, xid);
    put_i32(out, code);
    body(out);
    let length = (out.len() - start - 4) as i32;
    out[start..start + 4].copy_from_slice(&length.to_be_bytes());
}

/// Removes the first frame from `bytes` and returns its content. Returns `None` if the frame is incomplete.
pub fn take_frame<'a>(bytes: &mut &'a [u8]) -> io::Result<Option<&'a [u8]>> {
    let Some((length, rest)) = bytes.split_first_chunk::<4>() else {
        return Ok(None);
    };
    let length = u32::from_be_bytes(*length) as usize;
    if length > REPLY_BYTES_MAX {
        return Err(malformed());
    }
    let Some((frame, rest)) = rest.split_at_checked(length) else {
        return Ok(None);
    };
    *bytes = rest;
    Ok(Some(frame))
}

/// A response or a watch event.
pub struct Reply<'a> {
    pub xid: i32,
    pub zxid: i64,
    pub error: i32,
    body: &'a [u8],
    /// The results of a multi or multiRead: the path of each created znode and the data of each read. Filled in by
    /// `decode_multi`.
    pub values: Vec<&'a [u8]>,
}

impl<'a> Reply<'a> {
    /// Removes the first frame from `bytes` and decodes its header. Returns `None` if the frame is incomplete.
    pub fn take(bytes: &mut &'a [u8]) -> io::Result<Option<Self>> {
        let Some(mut body) = take_frame(bytes)? else {
            return Ok(None);
        };
        let xid = take_i32(&mut body)?;
        let zxid = take_i64(&mut body)?;
        let error = take_i32(&mut body)?;
        Ok(Some(Self { xid, zxid, error, body, values: Vec::new() }))
    }

    /// Decodes the body of a multi or multiRead response into `values`. Sets `error` if an operation failed,
    /// because ZooKeeper does not report such failures in the response header.
    pub fn decode_multi(&mut self) -> io::Result<()> {
        let body = &mut self.body;
        while self.error == 0 {
            let code = take_i32(body)?;
            let is_end = take(body, 1)? != [0];
            take_i32(body)?;
            match code {
                _ if is_end => break,
                OP_CREATE => self.values.push(take_buffer(body)?),
                OP_DELETE => (),
                OP_SET_DATA => _ = take(body, STAT_BYTES)?,
                OP_GET_CHILDREN => _ = take_names(body)?,
                OP_GET_DATA => {
                    self.values.push(take_buffer(body)?);
                    take(body, STAT_BYTES)?;
                }
                // In a failed multi, the operations before the failing one report error code 0. The loop continues
                // past them and stops at the first nonzero code.
                OP_ERROR => self.error = take_i32(body)?,
                _ => return Err(malformed()),
            }
        }
        Ok(())
    }

    /// Decodes the response to a getChildren request.
    pub fn names(&self) -> io::Result<Vec<&'a [u8]>> {
        take_names(&mut { self.body })
    }
}

pub fn malformed() -> io::Error {
    io::Error::other("the server sent a malformed response")
}

pub fn put_i32(out: &mut Vec<u8>, value: i32) {
    out.extend_from_slice(&value.to_be_bytes());
}

pub fn put_buffer(out: &mut Vec<u8>, bytes: &[u8]) {
    put_i32(out, bytes.len() as i32);
    out.extend_from_slice(bytes);
}

fn take<'a>(bytes: &mut &'a [u8], count: usize) -> io::Result<&'a [u8]> {
    bytes.split_off(..count).ok_or_else(malformed)
}

pub fn take_i32(bytes: &mut &[u8]) -> io::Result<i32> {
    let (value, rest) = bytes.split_first_chunk().ok_or_else(malformed)?;
    *bytes = rest;
    Ok(i32::from_be_bytes(*value))
}

pub fn take_i64(bytes: &mut &[u8]) -> io::Result<i64> {
    let (value, rest) = bytes.split_first_chunk().ok_or_else(malformed)?;
    *bytes = rest;
    Ok(i64::from_be_bytes(*value))
}

pub fn take_buffer<'a>(bytes: &mut &'a [u8]) -> io::Result<&'a [u8]> {
    let length = take_i32(bytes)?;
    take(bytes, length.max(0) as usize)
}

fn take_names<'a>(bytes: &mut &'a [u8]) -> io::Result<Vec<&'a [u8]>> {
    (0..take_i32(bytes)?).map(|_| take_buffer(bytes)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn get_data_request_is_encoded_in_the_zookeeper_wire_format() {
        let (mut out, op) = (Vec::new(), Op::Get("/a"));
        put_request(&mut out, 7, op.code(), |out| op.put_body(out));
        assert_eq!(out, [0, 0, 0, 15, 0, 0, 0, 7, 0, 0, 0, 4, 0, 0, 0, 2, b'/', b'a', 0]);
    }

    #[test]
    fn incomplete_frame_is_not_consumed_and_invalid_lengths_are_rejected() {
        let mut incomplete = &[0, 0, 0, 16, 1][..];
        assert!(matches!(Reply::take(&mut incomplete), Ok(None)));
        assert_eq!(incomplete.len(), 5);
        assert!(Reply::take(&mut &[255, 255, 255, 255][..]).is_err());
        assert!(Reply::take(&mut &[0, 0, 0, 1, 0][..]).is_err());
    }

    #[test]
    fn failed_multi_reports_the_error_of_the_operation_that_failed() -> io::Result<()> {
        let mut body = Vec::new();
        Multi::put_body(&mut body, |multi| {
            for error in [0, -110, -2] {
                multi.put_header(OP_ERROR, false);
                put_i32(multi.0, error);
            }
        });
        let mut reply = Reply { xid: 1, zxid: 0, error: 0, body: &body, values: Vec::new() };
        reply.decode_multi()?;
        assert_eq!(reply.error, -110);
        Ok(())
    }
}

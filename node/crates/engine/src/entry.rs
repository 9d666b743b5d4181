//! The payload of a log entry: a timestamp and batches of requests from one or more members.
//!
//! ```text
//! entry   = format u8 (2 to 5), time i64 (Unix milliseconds, set by the leader), batch*
//! batch   = member u32, run u32, origin u64, sequence u64, length u32 (bytes of the rest of the batch),
//!           auth_count u16, auth list*, request*
//! auth    = count u16, count × (scheme str, id str)
//! request = length u32 (bytes of the rest of the request), conn u64, session i64, xid i32, op i32, client u16, body
//! client  = index of the auth list, plus `FROM_CLICKHOUSE`
//! ```
//!
//! The triple (member, run, sequence) identifies a batch, so that a resent batch is applied only once (see
//! `machine::applied_batches`).
//!
//! `origin` identifies the process that received the request, and `conn` the client connection in that process.
//! Together they route the response to the right client. Entries replayed after a restart have an old `origin`, and
//! produce no responses.
//!
//! An entry is self-contained: applying it does not depend on clocks, connections or configuration.

use crate::auth::AuthId;
use crate::jute::{Malformed, Reader, Writer, patch_i32};

/// The format byte of a log entry that has no optional `Rules` enabled. Each enabled rule adds its flag to
/// this value.
pub const FORMAT: u8 = 2;
/// The highest entry format byte that this version supports.
pub const FORMAT_MAX: u8 = FORMAT + ENFORCES_QUOTAS + DATES_SESSIONS;
const ENFORCES_QUOTAS: u8 = 1;
const DATES_SESSIONS: u8 = 2;
/// The bit in a request's `client` field that marks a ClickHouse client. The lower bits are the auth list's index.
pub const FROM_CLICKHOUSE: u16 = 1 << 15;
/// Maximum capacity that a `BatchBuilder` keeps between batches. Ordinary batches reuse the buffer, but a
/// buffer that grew for an unusually large write is freed.
const RETAINED_BYTES_MAX: usize = 4 << 20;

/// Options that control how an entry's requests are applied. They are stored in the entry, so that all members
/// reach the same state even if their configurations or versions differ.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Rules {
    /// Reject writes that exceed a hard quota.
    pub enforces_quotas: bool,
    /// Derive the ID of a new session from the entry's time, instead of counting. Requires feature level 2.
    pub dates_sessions: bool,
}

impl Rules {
    const fn format(self) -> u8 {
        FORMAT
            + ENFORCES_QUOTAS * self.enforces_quotas as u8
            + DATES_SESSIONS * self.dates_sessions as u8
    }

    fn of(format: u8) -> Option<Self> {
        let bits = format.checked_sub(FORMAT).filter(|_| format <= FORMAT_MAX)?;
        Some(Self {
            enforces_quotas: bits & ENFORCES_QUOTAS != 0,
            dates_sessions: bits & DATES_SESSIONS != 0,
        })
    }
}
/// Size of a request header, excluding the length field.
const REQUEST_HEADER_BYTES: usize = 8 + 8 + 4 + 4 + 2;
/// The size of a log entry's header: the format byte and the timestamp.
const ENTRY_HEADER_BYTES: usize = 1 + 8;
/// The size of a batch header, excluding the auth lists that follow it.
const BATCH_HEADER_BYTES: usize = 4 + 4 + 8 + 8 + 4 + 2;

/// The reason why a log entry's payload could not be decoded.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DecodeError {
    Malformed,
    /// The format byte is not supported by this version.
    Format(u8),
}

impl From<Malformed> for DecodeError {
    fn from(_: Malformed) -> Self {
        Self::Malformed
    }
}

/// One client request in a log entry. Its body is borrowed from the entry's payload.
#[derive(Clone, Copy, Debug)]
pub struct Request<'a> {
    pub origin: u64,
    pub conn: u64,
    pub session: i64,
    /// The lower 32 bits of the xid. The member that responds has kept all of them.
    pub xid: i32,
    pub op: i32,
    /// The index of the client's identities among the auth lists of the enclosing batch.
    pub auth: u16,
    /// Whether a ClickHouse client sent the request, which determines the format of sequence numbers.
    pub is_clickhouse: bool,
    pub body: &'a [u8],
}

/// The identifier of a batch, used to detect batches that were resent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BatchId {
    pub member: u32,
    /// The generation of `sequence`. It increases each time the member restarts its batch sequence numbers from 1.
    pub run: u32,
    /// A random number that identifies the process that created the batch.
    pub origin: u64,
    /// The batch's sequence number, which restarts at 1 whenever `run` changes. Batches that the leader
    /// generates itself have sequence number 0 and are not deduplicated.
    pub sequence: u64,
}

impl BatchId {
    /// Returns the batch ID for requests that the leader generates, such as session expirations. These batches are
    /// never resent.
    pub const fn of_leader(origin: u64) -> Self {
        Self { member: 0, run: 0, origin, sequence: 0 }
    }
}

/// The requests that one member contributed to a log entry.
#[derive(Clone, Debug)]
pub struct Batch<'a> {
    pub id: BatchId,
    pub auth_lists: Vec<Vec<AuthId>>,
    requests: Reader<'a>,
}

/// The decoded payload of a log entry.
#[derive(Clone, Debug)]
pub struct Entry<'a> {
    pub time_ms: i64,
    pub rules: Rules,
    pub batches: Vec<Batch<'a>>,
}

impl<'a> Entry<'a> {
    /// Decodes an entry and its batch headers.
    ///
    /// # Errors
    /// Fails if the payload is malformed or has an unsupported format.
    pub fn decode(payload: &'a [u8]) -> Result<Self, DecodeError> {
        let mut reader = Reader::new(payload);
        let format = reader.u8()?;
        let rules = Rules::of(format).ok_or(DecodeError::Format(format))?;
        let time_ms = reader.i64()?;
        let mut batches = Vec::new();
        while !reader.is_empty() {
            batches.push(Batch::decode(&mut reader)?);
        }
        Ok(Self { time_ms, rules, batches })
    }
}

impl<'a> Batch<'a> {
    fn decode(reader: &mut Reader<'a>) -> Result<Self, Malformed> {
        let id = BatchId {
            member: reader.u32()?,
            run: reader.u32()?,
            origin: reader.u64()?,
            sequence: reader.u64()?,
        };
        let length = reader.u32()? as usize;
        let mut inner = Reader::new(reader.take(length)?);
        let mut auth_lists = Vec::new();
        for _ in 0..inner.u16()? {
            let mut ids = Vec::new();
            for _ in 0..inner.u16()? {
                ids.push(AuthId { scheme: inner.string()?.into(), id: inner.string()?.into() });
            }
            auth_lists.push(ids);
        }
        Ok(Self { id, auth_lists, requests: inner })
    }

    /// Validates a batch received from another member and returns its ID and its number of requests.
    ///
    /// # Errors
    /// Returns [`Malformed`] if it is truncated, has trailing bytes, or refers to a missing auth list.
    pub fn check(bytes: &'a [u8]) -> Result<(BatchId, usize), Malformed> {
        let (mut reader, mut count) = (Reader::new(bytes), 0);
        let mut batch = Self::decode(&mut reader)?;
        while let Some(request) = batch.next_request()? {
            if usize::from(request.auth) >= batch.auth_lists.len() {
                return Err(Malformed);
            }
            count += 1;
        }
        if reader.is_empty() { Ok((batch.id, count)) } else { Err(Malformed) }
    }

    /// Returns the next request, or `None` at the end of the batch.
    ///
    /// # Errors
    /// Returns [`Malformed`] if the request is truncated.
    pub fn next_request(&mut self) -> Result<Option<Request<'a>>, Malformed> {
        if self.requests.is_empty() {
            return Ok(None);
        }
        let length = self.requests.u32()? as usize;
        let mut fields = Reader::new(self.requests.take(length)?);
        let (conn, session) = (fields.u64()?, fields.i64()?);
        let (xid, op, client) = (fields.i32()?, fields.i32()?, fields.u16()?);
        Ok(Some(Request {
            origin: self.id.origin,
            conn,
            session,
            xid,
            op,
            auth: client & !FROM_CLICKHOUSE,
            is_clickhouse: client & FROM_CLICKHOUSE != 0,
            body: fields.rest(),
        }))
    }
}

/// Returns a buffer with an entry header, to which the caller appends batches.
pub fn begin_entry(time_ms: i64, rules: Rules, batches_bytes: usize) -> Vec<u8> {
    let mut out = Vec::with_capacity(ENTRY_HEADER_BYTES + batches_bytes);
    out.put_u8(rules.format());
    out.put_i64(time_ms);
    out
}

/// Accumulates one member's requests into a batch.
#[derive(Debug, Default)]
pub struct BatchBuilder {
    auth_count: u16,
    auth: Vec<u8>,
    requests: Vec<u8>,
    count: usize,
}

impl BatchBuilder {
    pub const fn is_empty(&self) -> bool {
        self.count == 0
    }

    /// Returns the encoded size of the requests and auth lists added so far.
    pub const fn bytes(&self) -> usize {
        self.auth.len() + self.requests.len()
    }

    /// Returns the size of the batch that `finish` will append.
    pub const fn finished_bytes(&self) -> usize {
        BATCH_HEADER_BYTES + self.bytes()
    }

    /// Adds one client's identities to the batch as an auth list, and returns the list's index. The list holds
    /// `ids`, followed by `also` if given. Returns `None` if the batch already has 32,768 lists.
    pub fn add_auth(&mut self, ids: &[AuthId], also: Option<&AuthId>) -> Option<u16> {
        let index = Some(self.auth_count).filter(|&index| index < FROM_CLICKHOUSE)?;
        self.auth_count += 1;
        self.auth.put_u16(ids.len() as u16 + u16::from(also.is_some()));
        for id in ids.iter().chain(also) {
            self.auth.put_string(&id.scheme);
            self.auth.put_string(&id.id);
        }
        Some(index)
    }

    pub fn push(&mut self, conn: u64, session: i64, xid: i32, op: i32, client: u16, body: &[u8]) {
        let out = &mut self.requests;
        out.put_u32((REQUEST_HEADER_BYTES + body.len()) as u32);
        out.put_u64(conn);
        out.put_i64(session);
        out.put_i32(xid);
        out.put_i32(op);
        out.put_u16(client);
        out.extend_from_slice(body);
        self.count += 1;
    }

    /// Iterates over the connection ID of each request.
    pub fn conns(&self) -> impl Iterator<Item = u64> + '_ {
        let mut reader = Reader::new(&self.requests);
        core::iter::from_fn(move || {
            let length = reader.u32().ok()? as usize;
            Reader::new(reader.take(length).ok()?).u64().ok()
        })
    }

    /// Appends the batch to `out`; the builder is empty afterwards.
    pub fn finish(&mut self, id: BatchId, out: &mut Vec<u8>) {
        out.reserve(self.finished_bytes());
        out.put_u32(id.member);
        out.put_u32(id.run);
        out.put_u64(id.origin);
        out.put_u64(id.sequence);
        let length_at = out.len();
        out.put_u32(0);
        out.put_u16(self.auth_count);
        out.append(&mut self.auth);
        out.append(&mut self.requests);
        self.requests.shrink_to(RETAINED_BYTES_MAX);
        let length = (out.len() - length_at - 4) as i32;
        patch_i32(out, length_at, length);
        self.auth_count = 0;
        self.count = 0;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn batch(sequence: u64) -> Vec<u8> {
        let mut builder = BatchBuilder::default();
        let auth = builder.add_auth(&[AuthId { scheme: "ip".into(), id: "::1".into() }], None);
        for conn in [4, 5] {
            builder.push(conn, 7, 1, 5, auth.unwrap_or_default(), b"body");
        }
        assert_eq!(builder.conns().collect::<Vec<_>>(), [4, 5]);
        let (mut out, bytes) = (Vec::new(), builder.finished_bytes());
        builder.finish(BatchId { member: 2, run: 3, origin: 9, sequence }, &mut out);
        assert_eq!((out.len(), builder.is_empty(), builder.bytes()), (bytes, true, 0));
        out
    }

    #[test]
    fn entry_round_trips_its_batches_in_order() {
        let mut payload = begin_entry(77, Rules::default(), 0);
        payload.extend(batch(1));
        payload.extend(batch(2));
        let entry = Entry::decode(&payload);
        let Ok(entry) = entry else { unreachable!("{entry:?}") };
        assert_eq!((entry.time_ms, entry.rules), (77, Rules::default()));
        let sequences: Vec<u64> = entry.batches.iter().map(|batch| batch.id.sequence).collect();
        assert_eq!(sequences, [1, 2]);
        let mut first = entry.batches[0].clone();
        let mut conns = Vec::new();
        while let Ok(Some(request)) = first.next_request() {
            assert_eq!((request.origin, request.session, request.body), (9, 7, &b"body"[..]));
            conns.push(request.conn);
        }
        assert_eq!(conns, [4, 5]);
    }

    #[test]
    fn entry_format_byte_records_the_rules() {
        let mut formats = Vec::new();
        for (enforces_quotas, dates_sessions) in
            [(false, false), (true, false), (false, true), (true, true)]
        {
            let rules = Rules { enforces_quotas, dates_sessions };
            let payload = begin_entry(77, rules, 0);
            assert_eq!(
                Entry::decode(&payload).ok().map(|e| (e.time_ms, e.rules)),
                Some((77, rules))
            );
            formats.push(payload[0]);
        }
        assert_eq!(formats, [2, 3, 4, 5]);
    }

    #[test]
    fn unknown_entry_format_and_truncated_entry_give_different_errors() {
        let mut payload = begin_entry(77, Rules::default(), 0);
        for other in [0, 1, 6, 255] {
            payload[0] = other;
            assert_eq!(Entry::decode(&payload).err(), Some(DecodeError::Format(other)));
        }
        assert_eq!(Entry::decode(&[]).err(), Some(DecodeError::Malformed));
        assert_eq!(Entry::decode(&[FORMAT, 0]).err(), Some(DecodeError::Malformed));
    }

    #[test]
    fn batch_validation_rejects_malformed_batches() {
        let whole = batch(5);
        assert_eq!(Batch::check(&whole).map(|(id, _)| id.sequence), Ok(5));
        for length in 0..whole.len() {
            assert_eq!(Batch::check(&whole[..length]), Err(Malformed), "{length}");
        }
        assert_eq!(Batch::check(&[&whole[..], b"x"].concat()), Err(Malformed));
        let mut other_list = whole;
        let auth_at = other_list.len() - b"body".len() - 1;
        other_list[auth_at] = 1;
        assert_eq!(Batch::check(&other_list), Err(Malformed));
    }
}

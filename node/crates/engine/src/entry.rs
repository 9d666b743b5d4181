//! The payload of one log entry: batches of requests from one or more nodes, stamped with one time.
//!
//! ```text
//! entry   = format u8 (2 or 3), time i64 (ms since 1970, stamped by the leader), batch*
//! batch   = member u32, run u32, origin u64, sequence u64, length u32 (bytes of the rest of the batch),
//!           auth_count u16, auth list*, request*
//! auth    = count u16, count × (scheme str, id str)
//! request = length u32 (bytes of the rest of the request), conn u64, session i64, xid i32, op i32, auth u16, body
//! ```
//!
//! A node puts the requests of its clients into batches. (member, run, sequence) identifies a batch, so that
//! one that was sent twice is applied once (`machine::applied_batches`). `origin` names the process and
//! `conn` a connection of it, so that a reply goes to the client that asked, and a replayed entry is answered
//! to nobody. Everything that `apply` needs is in here: it never asks a clock, a connection or a
//! configuration.

use crate::auth::AuthId;
use crate::jute::{Malformed, Reader, Writer, patch_i32};

/// The format of an entry without any of the `Rules`. Each rule adds a bit to it.
pub const FORMAT: u8 = 2;
/// The highest format there is.
pub const FORMAT_MAX: u8 = FORMAT + ENFORCES_QUOTAS;
const ENFORCES_QUOTAS: u8 = 1;
/// Capacity that a builder keeps between batches: enough for ordinary ones, and less than a large write needs.
const KEPT_BYTES_MAX: usize = 4 << 20;

/// Rules by which the machine applies the requests of an entry. They are part of the entry, because members may be
/// configured differently, or run two releases, and must still come to the same state.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Rules {
    /// A write that exceeds the hard limit of a quota is refused.
    pub enforces_quotas: bool,
}

impl Rules {
    const fn format(self) -> u8 {
        FORMAT + ENFORCES_QUOTAS * self.enforces_quotas as u8
    }

    fn of(format: u8) -> Option<Self> {
        let bits = format.checked_sub(FORMAT).filter(|_| format <= FORMAT_MAX)?;
        Some(Self { enforces_quotas: bits & ENFORCES_QUOTAS != 0 })
    }
}
/// Bytes of a request in front of its body, the length field not counted.
const REQUEST_HEADER_BYTES: usize = 8 + 8 + 4 + 4 + 2;
/// Bytes of an entry in front of its batches.
const ENTRY_HEADER_BYTES: usize = 1 + 8;
/// Bytes of a batch in front of its auth lists.
const BATCH_HEADER_BYTES: usize = 4 + 4 + 8 + 8 + 4 + 2;

/// Why bytes are no entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NoEntry {
    Malformed,
    /// Written by a program that knows more, or by one from before the first release.
    Format(u8),
}

impl From<Malformed> for NoEntry {
    fn from(_: Malformed) -> Self {
        Self::Malformed
    }
}

/// One request of an entry, on loan from the payload.
#[derive(Clone, Copy, Debug)]
pub struct Request<'a> {
    pub origin: u64,
    pub conn: u64,
    pub session: i64,
    pub xid: i32,
    pub op: i32,
    /// Index into the auth lists of the request's batch.
    pub auth: u16,
    pub body: &'a [u8],
}

/// Which batch it is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BatchId {
    pub member: u32,
    /// Counts the beginnings of this member's numbering.
    pub run: u32,
    /// The process: a random number.
    pub origin: u64,
    /// 1, 2, 3 … within a run; 0 for what a leader decides by itself, which nobody counts.
    pub sequence: u64,
}

impl BatchId {
    /// The batch of what a leader decides: no client waits for it, and nobody sends it twice.
    pub const fn of_leader(origin: u64) -> Self {
        Self { member: 0, run: 0, origin, sequence: 0 }
    }
}

/// The requests of one node within an entry.
#[derive(Clone, Debug)]
pub struct Batch<'a> {
    pub id: BatchId,
    pub auth_lists: Vec<Vec<AuthId>>,
    requests: Reader<'a>,
}

/// A decoded entry.
#[derive(Clone, Debug)]
pub struct Entry<'a> {
    pub time_ms: i64,
    pub rules: Rules,
    pub batches: Vec<Batch<'a>>,
}

impl<'a> Entry<'a> {
    pub fn decode(payload: &'a [u8]) -> Result<Self, NoEntry> {
        let mut reader = Reader::new(payload);
        let format = reader.u8()?;
        let rules = Rules::of(format).ok_or(NoEntry::Format(format))?;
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

    /// Checks a whole batch that another node has sent: everything that `apply` relies on must be there.
    pub fn check(bytes: &'a [u8]) -> Result<BatchId, Malformed> {
        let mut reader = Reader::new(bytes);
        let mut batch = Self::decode(&mut reader)?;
        while let Some(request) = batch.next_request()? {
            if usize::from(request.auth) >= batch.auth_lists.len() {
                return Err(Malformed);
            }
        }
        if reader.is_empty() { Ok(batch.id) } else { Err(Malformed) }
    }

    /// The next request, or `None` at the end of the batch.
    pub fn next_request(&mut self) -> Result<Option<Request<'a>>, Malformed> {
        if self.requests.is_empty() {
            return Ok(None);
        }
        let length = self.requests.u32()? as usize;
        let mut fields = Reader::new(self.requests.take(length)?);
        Ok(Some(Request {
            origin: self.id.origin,
            conn: fields.u64()?,
            session: fields.i64()?,
            xid: fields.i32()?,
            op: fields.i32()?,
            auth: fields.u16()?,
            body: fields.rest(),
        }))
    }
}

/// Begins an entry; its batches are appended.
pub fn begin_entry(time_ms: i64, rules: Rules, batches_bytes: usize) -> Vec<u8> {
    let mut out = Vec::with_capacity(ENTRY_HEADER_BYTES + batches_bytes);
    out.put_u8(rules.format());
    out.put_i64(time_ms);
    out
}

/// Gathers requests of one node for a batch.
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

    /// Requests gathered so far.
    pub const fn count(&self) -> usize {
        self.count
    }

    /// Bytes gathered so far, for the bound on a batch.
    pub const fn bytes(&self) -> usize {
        self.auth.len() + self.requests.len()
    }

    /// Bytes of the batch that `finish` appends.
    pub const fn finished_bytes(&self) -> usize {
        BATCH_HEADER_BYTES + self.bytes()
    }

    /// Adds an auth list, with `also` at its end, and returns its index. `None` once 65,535 lists are in: finish the
    /// batch first.
    pub fn add_auth(&mut self, ids: &[AuthId], also: Option<&AuthId>) -> Option<u16> {
        let index = self.auth_count;
        self.auth_count = index.checked_add(1)?;
        self.auth.put_u16(ids.len() as u16 + u16::from(also.is_some()));
        for id in ids.iter().chain(also) {
            self.auth.put_string(&id.scheme);
            self.auth.put_string(&id.id);
        }
        Some(index)
    }

    pub fn push(&mut self, conn: u64, session: i64, xid: i32, op: i32, auth: u16, body: &[u8]) {
        let out = &mut self.requests;
        out.put_u32((REQUEST_HEADER_BYTES + body.len()) as u32);
        out.put_u64(conn);
        out.put_i64(session);
        out.put_i32(xid);
        out.put_i32(op);
        out.put_u16(auth);
        out.extend_from_slice(body);
        self.count += 1;
    }

    /// The connection of each request, in order.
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
        self.requests.shrink_to(KEPT_BYTES_MAX);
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

    /// What a builder writes is decoded again, batch by batch.
    #[test]
    fn batches_keep_their_order_and_content() {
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

    /// The format byte says which rules hold; the rest of the entry does not depend on them.
    #[test]
    fn entry_says_which_rules_hold() {
        let mut formats = Vec::new();
        for enforces_quotas in [false, true] {
            let rules = Rules { enforces_quotas };
            let payload = begin_entry(77, rules, 0);
            assert_eq!(
                Entry::decode(&payload).ok().map(|e| (e.time_ms, e.rules)),
                Some((77, rules))
            );
            formats.push(payload[0]);
        }
        assert_eq!(formats, [2, 3]);
    }

    /// A format of another program is told apart from damage.
    #[test]
    fn unknown_format_is_named() {
        let mut payload = begin_entry(77, Rules::default(), 0);
        for other in [0, 1, 4, 255] {
            payload[0] = other;
            assert_eq!(Entry::decode(&payload).err(), Some(NoEntry::Format(other)));
        }
        assert_eq!(Entry::decode(&[]).err(), Some(NoEntry::Malformed));
        assert_eq!(Entry::decode(&[FORMAT, 0]).err(), Some(NoEntry::Malformed));
    }

    /// A batch of another node is whole, or it is refused: every cut, more bytes, a list that is not there.
    #[test]
    fn batch_of_another_node_is_checked() {
        let whole = batch(5);
        assert_eq!(Batch::check(&whole).map(|id| id.sequence), Ok(5));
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

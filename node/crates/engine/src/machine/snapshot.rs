//! Serialization of the state machine.
//!
//! ```text
//! snapshot = frame*          frame = tag u8, length u32, payload
//! 1 header   version u16 (3), index u64, zxid i64, time i64, next session i64,
//!            bootstrapped bool, [cluster id 16 bytes, secret 32 bytes]
//! 2 ACL      id u32, ACL in wire format        (all except the open ACL; before any znode)
//! 3 session  id i64, timeout i32, former timeout i32, origin u64, connection u64,
//!            [true, if it has ZooKeeper's password]
//! 4 znodes   complete records of the store
//! 5 trailer  counts: ACLs u32, sessions u32, znodes u64, members u32; digest u64
//! 6 member   id u32, run u32, origin u64, last batch u64
//! 7 capacities  as in `capacity.rs`; omitted if there are none
//! 8 loans    as in `reserve.rs`; omitted if there are none
//! 9 hold     released bool; omitted if the ensemble was never held
//! ```
//!
//! A snapshot captures the state at the moment when it begins. Sessions and member records are small, so they are
//! encoded immediately. ACLs are immutable, so the snapshot only keeps references to them. Znodes are written
//! incrementally, and copy-on-write preserves their original contents (`store/walk.rs`).
//!
//! Checksums are added by `storage/snapshot_file.py`. A restore verifies that the content is complete and consistent.

use core::fmt;
use std::sync::Arc;

use crate::jute::{Malformed, Reader, Writer, patch_i32};

use super::applied_batches::MEMBER_BYTES;
use super::hold::Hold;
use super::sessions::{ClusterIdentity, Sessions};
use super::tree::Tree;
use super::{CLUSTER_ID_BYTES, Capacity, Machine, SECRET_BYTES};

const VERSION: u16 = 3;
const HEADER: u8 = 1;
const ACL: u8 = 2;
const SESSION: u8 = 3;
pub(super) const ZNODES: u8 = 4;
const TRAILER: u8 = 5;
const MEMBER: u8 = 6;
const CAPACITIES: u8 = 7;
const LOANS: u8 = 8;
const HOLD: u8 = 9;
/// The size of a snapshot frame's header: a one-byte tag and a four-byte payload length.
const FRAME_HEADER_BYTES: usize = 5;
/// Maximum size of a snapshot frame. A valid frame holds at most about one snapshot chunk or one large znode,
/// so a larger length indicates corruption.
const FRAME_BYTES_MAX: usize = 1 << 30;

pub(super) const MALFORMED_ZNODE: &str = "malformed znode";
pub(super) const UNKNOWN_OWNER: &str = "an ephemeral znode is owned by an unknown session";

/// A corrupt snapshot: the byte offset at which the restore failed, and the reason.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Corrupt {
    pub offset: u64,
    pub reason: &'static str,
}

impl fmt::Display for Corrupt {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "corrupt snapshot at content offset {}: {}", self.offset, self.reason)
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Counts {
    acls: u32,
    sessions: u32,
    znodes: u64,
    members: u32,
}

/// The state of a snapshot that is being written.
#[derive(Debug)]
pub(super) struct SnapshotWriter {
    head: Vec<u8>,
    head_at: usize,
    /// The ACLs that have not been written to the snapshot yet.
    acls: std::vec::IntoIter<(u32, Arc<[u8]>)>,
    after_acls: Vec<u8>,
    counts: Counts,
    digest: u64,
    znodes_left: bool,
    trailer_left: bool,
}

impl SnapshotWriter {
    /// Encodes the next ACL, session and member frames into the `head` buffer. Stops when the buffer holds `bytes`
    /// bytes, or when all frames before the znodes have been encoded.
    fn fill_head(&mut self, bytes: usize) {
        if self.acls.len() > 0 {
            self.head.drain(..core::mem::take(&mut self.head_at));
        }
        while self.head.len() < bytes
            && let Some((id, list)) = self.acls.next()
        {
            put_frame(ACL, &mut self.head, |out| {
                out.put_u32(id);
                out.extend_from_slice(&list);
            });
        }
        if self.acls.len() == 0 {
            self.head.append(&mut self.after_acls);
        }
    }
}

/// The state of a restore in progress.
#[derive(Debug, Default)]
pub(super) struct SnapshotReader {
    frames: Frames,
    restored: Restored,
    is_verified: bool,
    failed: Option<Corrupt>,
}

/// Splits the chunks of a snapshot into frames.
#[derive(Debug, Default)]
pub(super) struct Frames {
    /// Buffers a partially received snapshot frame until the rest arrives.
    pending: Vec<u8>,
    /// Where `pending` starts in the snapshot.
    offset: u64,
}

impl Frames {
    /// Passes the tag and the payload of each frame that `chunk` completes to `on_frame`.
    pub(super) fn split(
        &mut self,
        chunk: &[u8],
        mut on_frame: impl FnMut(u8, &[u8]) -> Result<(), &'static str>,
    ) -> Result<(), Corrupt> {
        // Most chunks end with a frame, so the next one needs no copy.
        let is_continued = !self.pending.is_empty();
        if is_continued {
            self.pending.extend_from_slice(chunk);
        }
        let data = if is_continued { &self.pending } else { chunk };
        let mut used = 0;
        while let Some((tag, payload)) =
            next_frame(&data[used..]).map_err(|reason| self.corrupt(reason))?
        {
            on_frame(tag, payload).map_err(|reason| self.corrupt(reason))?;
            let length = FRAME_HEADER_BYTES + payload.len();
            used += length;
            self.offset += length as u64;
        }
        if is_continued {
            self.pending.drain(..used);
        } else {
            self.pending.extend_from_slice(&chunk[used..]);
        }
        Ok(())
    }

    /// Returns an error at the position of the next frame.
    pub(super) const fn corrupt(&self, reason: &'static str) -> Corrupt {
        Corrupt { offset: self.offset, reason }
    }
}

/// Which frames of a snapshot have been restored.
#[derive(Debug, Default)]
pub(super) struct Restored {
    has_header: bool,
    seen: Counts,
    /// The record counts and the state digest from the snapshot's trailer. `None` until the trailer has been
    /// read.
    trailer: Option<(Counts, u64)>,
}

impl Restored {
    /// Checks that a frame with this tag may come next.
    pub(super) const fn check_order(&self, tag: u8) -> Result<(), &'static str> {
        if self.trailer.is_some() {
            return Err("unexpected frame after the trailer");
        }
        if self.has_header == (tag == HEADER) {
            return Err("missing or duplicate header");
        }
        Ok(())
    }

    /// Checks that the snapshot has ended with its trailer. Returns the expected number of znodes and state digest.
    pub(super) fn check_complete(&self, frames: &Frames) -> Result<(u64, u64), &'static str> {
        let (trailer, digest) = self.trailer.ok_or("truncated: the trailer is missing")?;
        if !frames.pending.is_empty() {
            return Err("unexpected data after the trailer");
        }
        if trailer != (Counts { znodes: trailer.znodes, ..self.seen }) {
            return Err("the number of ACLs, sessions or members does not match the trailer");
        }
        Ok((trailer.znodes, digest))
    }
}

/// Returns a snapshot's first chunk with another secret behind its session passwords, so that a copy of the snapshot
/// cannot take over live sessions. The state digest does not cover the secret.
///
/// # Errors
/// Fails unless the chunk starts with a complete header.
pub fn replace_snapshot_secret(
    chunk: &[u8],
    secret: [u8; SECRET_BYTES],
) -> Result<Vec<u8>, Corrupt> {
    let corrupt = |reason| Corrupt { offset: 0, reason };
    let Some((HEADER, header)) = next_frame(chunk).map_err(corrupt)? else {
        return Err(corrupt("the first chunk lacks the header"));
    };
    let mut machine = Machine::new(0);
    machine.restore_frame(&mut Restored::default(), HEADER, header).map_err(corrupt)?;
    if let Some(identity) = &mut machine.sessions.identity {
        identity.secret = secret;
    }
    let mut replaced = Vec::with_capacity(chunk.len());
    put_frame(HEADER, &mut replaced, |out| machine.put_header(out));
    replaced.extend_from_slice(&chunk[FRAME_HEADER_BYTES + header.len()..]);
    Ok(replaced)
}

impl Machine {
    /// Starts a snapshot of the current state, aborting any snapshot in progress. Returns (applied index, zxid).
    pub fn snapshot_begin(&mut self) -> (u64, i64) {
        self.snapshot_abort();
        let mut head = Vec::new();
        put_frame(HEADER, &mut head, |out| self.put_header(out));
        let mut counts = Counts { znodes: self.tree.store.node_count(), ..Counts::default() };
        let acls: Vec<_> = self.tree.acls.used().map(|(id, list)| (id, Arc::clone(list))).collect();
        counts.acls = acls.len() as u32;
        let mut after_acls = Vec::new();
        for (session, view) in self.sessions() {
            put_frame(SESSION, &mut after_acls, |out| Sessions::put(session, view, out));
            counts.sessions += 1;
        }
        let mut members = Vec::new();
        self.members.put(&mut members);
        for member in members.as_chunks::<MEMBER_BYTES>().0 {
            put_frame(MEMBER, &mut after_acls, |out| out.extend_from_slice(member));
            counts.members += 1;
        }
        if !self.capacities.is_empty() {
            put_frame(CAPACITIES, &mut after_acls, |out| {
                out.extend(Capacity::encode(&self.capacities));
            });
        }
        if self.reserve_used_bytes() > 0 {
            put_frame(LOANS, &mut after_acls, |out| self.tree.reserve.put(out));
        }
        if self.sessions.hold != Hold::Never {
            put_frame(HOLD, &mut after_acls, |out| out.put_bool(!self.is_held()));
        }
        self.tree.store.walk_begin();
        let digest = self.digest();
        self.writing = Some(SnapshotWriter {
            head,
            head_at: 0,
            acls: acls.into_iter(),
            after_acls,
            counts,
            digest,
            znodes_left: true,
            trailer_left: true,
        });
        (self.index, self.zxid)
    }

    /// Appends the next chunk of the snapshot, about `bytes_max` bytes, to `out`. Appends nothing once the snapshot
    /// is complete.
    pub fn snapshot_next(&mut self, bytes_max: usize, out: &mut Vec<u8>) {
        let Some(writing) = &mut self.writing else { return };
        writing.fill_head(bytes_max.max(1));
        let head_left = writing.head.get(writing.head_at..).unwrap_or_default();
        if !head_left.is_empty() {
            let chunk = head_left.get(..bytes_max.max(1)).unwrap_or(head_left);
            out.extend_from_slice(chunk);
            writing.head_at += chunk.len();
        } else if writing.znodes_left {
            let store = &mut self.tree.store;
            put_frame(ZNODES, out, |out| writing.znodes_left = store.walk_next(out, bytes_max));
        } else if writing.trailer_left {
            writing.trailer_left = false;
            let (counts, digest) = (writing.counts, writing.digest);
            put_frame(TRAILER, out, |out| {
                out.put_u32(counts.acls);
                out.put_u32(counts.sessions);
                out.put_u64(counts.znodes);
                out.put_u32(counts.members);
                out.put_u64(digest);
            });
        } else {
            self.writing = None;
        }
    }

    pub fn snapshot_abort(&mut self) {
        if self.writing.take().is_some() {
            self.tree.store.walk_abort();
        }
    }

    /// Discards all state and prepares to restore a snapshot.
    pub fn restore_begin(&mut self) {
        let (seed, config) = (self.seed, core::mem::take(&mut self.config));
        let reading = Some(SnapshotReader::default());
        *self = Self { tree: Tree::bare(seed), config, reading, ..Self::new(seed) };
    }

    /// Restores the next chunk of a snapshot. Chunks may be split at any byte.
    ///
    /// # Errors
    /// Fails if the snapshot is corrupt. The error persists until the next `restore_begin`.
    pub fn restore_chunk(&mut self, data: &[u8]) -> Result<(), Corrupt> {
        let Some(mut reading) = self.reading.take() else {
            return Err(Corrupt { offset: 0, reason: "no restore is in progress" });
        };
        let result = match reading.failed {
            Some(error) => Err(error),
            None => reading.frames.split(data, |tag, payload| {
                self.restore_frame(&mut reading.restored, tag, payload)
            }),
        };
        reading.failed = result.err();
        self.reading = Some(reading);
        result
    }

    /// Verifies the next part of a restored snapshot, covering about `znodes` znodes. Call it after the last
    /// chunk has been restored. Returns whether more znodes remain.
    ///
    /// # Errors
    /// Fails if the snapshot is incomplete or inconsistent.
    pub fn restore_step(&mut self, znodes: u32) -> Result<bool, Corrupt> {
        let Some(mut reading) = self.reading.take() else {
            return Err(Corrupt { offset: 0, reason: "no restore is in progress" });
        };
        let result = match reading.failed {
            Some(error) => Err(error),
            None => self
                .verify_step(&mut reading, znodes)
                .map_err(|reason| reading.frames.corrupt(reason)),
        };
        reading.failed = result.err();
        self.reading = Some(reading);
        result
    }

    /// Finishes verifying the restored snapshot, and makes the state machine usable.
    ///
    /// # Errors
    /// Fails if the snapshot is incomplete or inconsistent. The machine then rejects all entries.
    pub fn restore_end(&mut self) -> Result<(), Corrupt> {
        while self.restore_step(u32::MAX)? {}
        self.reading = None;
        Ok(())
    }

    fn verify_step(
        &mut self,
        reading: &mut SnapshotReader,
        znodes: u32,
    ) -> Result<bool, &'static str> {
        let (count, digest) = reading.restored.check_complete(&reading.frames)?;
        if !reading.is_verified && !self.tree.restore_step(count, znodes)? {
            self.verify_totals(digest)?;
            reading.is_verified = true;
        }
        Ok(!reading.is_verified)
    }

    /// Verifies that every ephemeral znode belongs to a known session, and that the restored state has the expected
    /// digest.
    pub(super) fn verify_totals(&self, digest: u64) -> Result<(), &'static str> {
        let mut owners = self.tree.ephemerals.keys();
        if owners.any(|session| self.sessions.get(*session).is_none()) {
            return Err(UNKNOWN_OWNER);
        }
        if self.digest() != digest {
            return Err("state digest mismatch");
        }
        Ok(())
    }

    fn put_header(&self, out: &mut Vec<u8>) {
        out.put_u16(VERSION);
        out.put_u64(self.index);
        out.put_i64(self.zxid);
        out.put_i64(self.time_ms);
        out.put_i64(self.sessions.next_id);
        out.put_bool(self.sessions.identity.is_some());
        if let Some(identity) = &self.sessions.identity {
            out.extend_from_slice(&identity.cluster_id);
            out.extend_from_slice(&identity.secret);
        }
    }

    pub(super) fn restore_frame(
        &mut self,
        reading: &mut Restored,
        tag: u8,
        payload: &[u8],
    ) -> Result<(), &'static str> {
        reading.check_order(tag)?;
        let mut record = Reader::new(payload);
        match tag {
            HEADER => {
                reading.has_header = true;
                self.restore_header(&mut record)?;
            }
            ACL => {
                reading.seen.acls += 1;
                let id = record.u32().map_err(|_| "malformed ACL")?;
                if !self.tree.acls.restore(id, record.rest()) {
                    return Err("duplicate ACL or invalid ACL ID");
                }
                return Ok(());
            }
            SESSION => {
                reading.seen.sessions += 1;
                self.sessions.restore(&mut record).map_err(|_| "malformed or duplicate session")?;
            }
            ZNODES => {
                while !record.is_empty() {
                    self.tree.store.restore(&mut record).map_err(|_| MALFORMED_ZNODE)?;
                }
            }
            MEMBER => {
                reading.seen.members += 1;
                self.members.restore(&mut record).map_err(|_| "malformed or duplicate member")?;
            }
            CAPACITIES => {
                self.capacities =
                    Capacity::decode(&mut record).map_err(|_| "malformed member capacities")?;
            }
            LOANS => self.tree.reserve.restore(&mut record).map_err(|_| "malformed loans")?,
            HOLD => {
                let is_released = record.bool().map_err(|_| "malformed hold")?;
                self.sessions.hold = if is_released { Hold::Released } else { Hold::Held };
            }
            TRAILER => {
                reading.trailer = Some(read_trailer(&mut record).map_err(|_| "malformed trailer")?);
            }
            _ => return Err("unknown frame type"),
        }
        if record.is_empty() { Ok(()) } else { Err("trailing bytes in frame") }
    }

    fn restore_header(&mut self, record: &mut Reader<'_>) -> Result<(), &'static str> {
        if record.u16() != Ok(VERSION) {
            return Err("unsupported snapshot version");
        }
        self.read_header(record).map_err(|_| "malformed header")
    }

    fn read_header(&mut self, record: &mut Reader<'_>) -> Result<(), Malformed> {
        self.index = record.u64()?;
        self.zxid = record.i64()?;
        self.time_ms = record.i64()?;
        self.sessions = Sessions { next_id: record.i64()?, ..Sessions::default() };
        if record.bool()? {
            let cluster_id = record.take(CLUSTER_ID_BYTES)?.try_into().map_err(|_| Malformed)?;
            let secret = record.take(SECRET_BYTES)?.try_into().map_err(|_| Malformed)?;
            self.sessions.identity = Some(ClusterIdentity { cluster_id, secret });
        }
        Ok(())
    }
}

fn read_trailer(record: &mut Reader<'_>) -> Result<(Counts, u64), Malformed> {
    let (acls, sessions, znodes) = (record.u32()?, record.u32()?, record.u64()?);
    let counts = Counts { acls, sessions, znodes, members: record.u32()? };
    Ok((counts, record.u64()?))
}

fn put_frame(tag: u8, out: &mut Vec<u8>, put_payload: impl FnOnce(&mut Vec<u8>)) {
    out.put_u8(tag);
    let length_at = out.len();
    out.put_u32(0);
    put_payload(out);
    let length = (out.len() - length_at - 4) as i32;
    patch_i32(out, length_at, length);
}

/// Returns the first frame in `pending`, or `None` if it is incomplete.
fn next_frame(pending: &[u8]) -> Result<Option<(u8, &[u8])>, &'static str> {
    let mut reader = Reader::new(pending);
    let (Ok(tag), Ok(length)) = (reader.u8(), reader.u32()) else { return Ok(None) };
    let length = length as usize;
    if length > FRAME_BYTES_MAX || !(HEADER..=HOLD).contains(&tag) {
        return Err("invalid frame header");
    }
    Ok(reader.take(length).ok().map(|payload| (tag, payload)))
}

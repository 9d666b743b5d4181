//! Reads a snapshot of ZooKeeper 3.4 to 3.10.
//!
//! ```text
//! file    = "ZKSN", version i32 (2), database i64, sessions, ACLs, znode*, "/" str, checksum, trailer
//! sessions, ACLs = count i32, then (id i64, timeout i32) or (id i64, list)
//! znode   = path str ("" is the root), data buf, ACL i64, czxid, mzxid, ctime, mtime i64,
//!           version, cversion, aversion i32, owner i64, pzxid i64
//! checksum = Adler-32 of everything before it i64, "/" str
//! trailer = [zxid i64, digest version i32, digest i64, checksum], [last zxid i64, checksum]
//! ```
//!
//! The trailer's parts depend on the release and its configuration, and are identified by its length. A snapshot is
//! *fuzzy*: transactions changed the tree while it was written, and replaying the log makes it consistent.

use std::collections::BTreeMap;

use adler2::Adler32;

use super::checksums::{DIGEST_VERSION, as_stored};
use super::{Format, ParseError};
use crate::jute::{Malformed, Reader};
use crate::machine::{OPEN_ACL, StateImport};
use crate::store::Meta;

pub const MAGIC: &[u8] = b"ZKSN";
pub const VERSION: i32 = 2;
const CHECKSUM_BYTES: usize = 8 + 4 + 1;
const DIGEST_BYTES: usize = 8 + 4 + 8 + CHECKSUM_BYTES;
const LAST_ZXID_BYTES: usize = 8 + CHECKSUM_BYTES;
/// The ID that ZooKeeper uses for the open ACL.
pub const OPEN: i64 = -1;

/// The part of the ZooKeeper snapshot to read next.
#[derive(Clone, Copy, Debug, Default)]
enum Stage {
    #[default]
    Header,
    SessionCount,
    Sessions(i32),
    AclCount,
    Acls(i32),
    Znodes,
    Checksum,
    Trailer,
}

#[derive(Debug, Default)]
pub struct SnapshotFormat {
    stage: Stage,
    /// Whether the input has no header, checksum or trailer, as when a leader sends its state to a learner.
    is_body: bool,
    /// Checksum of all records read so far.
    checksum: Adler32,
    /// Maps the ACL IDs in the snapshot file to IDs in RaftKeeper's ACL table.
    acls: BTreeMap<i64, u32>,
}

impl Format for SnapshotFormat {
    fn next(&mut self, bytes: &[u8], state: &mut StateImport) -> Result<usize, ParseError> {
        let mut reader = Reader::new(bytes);
        self.stage = self.read(&mut reader, state)?;
        let length = bytes.len() - reader.rest().len();
        self.checksum.write_slice(bytes.get(..length).unwrap_or_default());
        Ok(length)
    }

    fn end(&mut self, rest: &[u8], state: &mut StateImport) -> Result<(), &'static str> {
        if !matches!(self.stage, Stage::Trailer) {
            return Err("the snapshot is truncated or corrupt");
        }
        let mut reader = Reader::new(rest);
        self.read_trailer(&mut reader, state).map_err(|stop| match stop {
            ParseError::Incomplete => "malformed snapshot trailer",
            ParseError::Corrupt(reason) => reason,
        })
    }

    fn is_complete(&self) -> bool {
        self.is_body && matches!(self.stage, Stage::Checksum)
    }
}

impl SnapshotFormat {
    pub fn of_body() -> Self {
        Self { stage: Stage::SessionCount, is_body: true, ..Self::default() }
    }

    /// Reads one record and returns the next stage.
    fn read(
        &mut self,
        reader: &mut Reader<'_>,
        state: &mut StateImport,
    ) -> Result<Stage, ParseError> {
        let left = |count: i32, stage: fn(i32) -> Stage, then: Stage| {
            if count > 0 { stage(count) } else { then }
        };
        Ok(match self.stage {
            Stage::Header => {
                if reader.take(4)? != MAGIC {
                    return Err(ParseError::Corrupt("not a ZooKeeper snapshot"));
                }
                if reader.i32()? != VERSION {
                    return Err(ParseError::Corrupt("unsupported snapshot format version"));
                }
                reader.i64()?;
                Stage::SessionCount
            }
            Stage::SessionCount => left(reader.i32()?, Stage::Sessions, Stage::AclCount),
            Stage::Sessions(count) => {
                let (session, timeout_ms) = (reader.i64()?, reader.i32()?);
                state.put_session(session, timeout_ms);
                left(count - 1, Stage::Sessions, Stage::AclCount)
            }
            Stage::AclCount => left(reader.i32()?, Stage::Acls, Stage::Znodes),
            Stage::Acls(count) => {
                let (id, list) = (reader.i64()?, read_list(reader)?);
                self.acls.insert(id, state.acl(list)?);
                left(count - 1, Stage::Acls, Stage::Znodes)
            }
            Stage::Znodes => self.read_znode(reader, state)?,
            Stage::Checksum if self.is_body => return Err(ParseError::Incomplete),
            Stage::Checksum => {
                self.read_checksum(reader)?;
                Stage::Trailer
            }
            Stage::Trailer if reader.rest().len() > DIGEST_BYTES + LAST_ZXID_BYTES => {
                return Err(ParseError::Corrupt("unexpected data after the end of the snapshot"));
            }
            Stage::Trailer => return Err(ParseError::Incomplete),
        })
    }

    fn read_znode(
        &self,
        reader: &mut Reader<'_>,
        state: &mut StateImport,
    ) -> Result<Stage, ParseError> {
        let path = reader.string()?;
        if path == "/" {
            return Ok(Stage::Checksum);
        }
        let (data, acl) = (reader.buf()?, reader.i64()?);
        let (czxid, mzxid) = (reader.i64()?, reader.i64()?);
        let (ctime, mtime) = (reader.i64()?, reader.i64()?);
        let (version, creates, aversion) = (reader.i32()?, reader.u32()?, reader.i32()?);
        let (owner, pzxid) = (reader.i64()?, reader.i64()?);
        let known = if acl == OPEN { Some(OPEN_ACL) } else { self.acls.get(&acl).copied() };
        let meta = Meta {
            czxid,
            mzxid,
            pzxid,
            ctime,
            mtime,
            version,
            creates: creates.into(),
            aversion,
            owner,
            acl: known.unwrap_or(OPEN_ACL),
        };
        let id = state.put(path, data, &meta)?;
        if known.is_none() {
            // ZooKeeper writes the ACL table before the znodes, so the table can lack an ACL that was created while
            // the snapshot was being written. Expect the transaction log to supply that ACL later.
            state.await_acl(id);
        }
        Ok(Stage::Znodes)
    }

    fn read_checksum(&self, reader: &mut Reader<'_>) -> Result<(), ParseError> {
        let (checksum, end) = (reader.i64()?, reader.string()?);
        if checksum == as_stored(self.checksum) && end == "/" {
            Ok(())
        } else {
            Err(ParseError::Corrupt("snapshot checksum mismatch"))
        }
    }

    fn read_trailer(
        &mut self,
        reader: &mut Reader<'_>,
        state: &mut StateImport,
    ) -> Result<(), ParseError> {
        let length = reader.rest().len();
        if ![0, DIGEST_BYTES, LAST_ZXID_BYTES, DIGEST_BYTES + LAST_ZXID_BYTES].contains(&length) {
            return Err(ParseError::Corrupt("the snapshot trailer is truncated"));
        }
        if length >= DIGEST_BYTES {
            let before = *reader;
            let (zxid, version, digest) = (reader.i64()?, reader.i32()?, reader.u64()?);
            self.verify_trailer_part(before, reader)?;
            // At the start of an epoch, a ZooKeeper follower copies the leader's digest, which may be older than
            // this snapshot. Such a digest does not describe the snapshot, so ignore it.
            if version == DIGEST_VERSION && zxid >= state.zxid && zxid != 0 {
                state.expect_digest(zxid, digest)?;
            }
        }
        if length != DIGEST_BYTES && length > 0 {
            let before = *reader;
            state.require_zxid(reader.i64()?);
            self.verify_trailer_part(before, reader)?;
        }
        Ok(())
    }

    /// Verifies the checksum that follows one section of the snapshot's trailer. The section starts at `before` and
    /// ends at the current position of `reader`. The section and its checksum are both added to the running
    /// checksum.
    fn verify_trailer_part(
        &mut self,
        before: Reader<'_>,
        reader: &mut Reader<'_>,
    ) -> Result<(), ParseError> {
        let part = before.rest().len() - reader.rest().len();
        self.checksum.write_slice(before.rest().get(..part).unwrap_or_default());
        let stored = reader.rest();
        self.read_checksum(reader)?;
        self.checksum.write_slice(stored.get(..CHECKSUM_BYTES).unwrap_or_default());
        Ok(())
    }
}

/// Reads an ACL and returns its encoded bytes. `StateImport::acl` handles empty and null ACLs.
pub fn read_list<'a>(reader: &mut Reader<'a>) -> Result<&'a [u8], Malformed> {
    let start = reader.rest();
    for _ in 0..reader.i32()?.max(0) {
        reader.i32()?;
        reader.buf()?;
        reader.buf()?;
    }
    Ok(start.get(..start.len() - reader.rest().len()).unwrap_or_default())
}

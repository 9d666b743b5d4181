//! A transaction log of ZooKeeper 3.4 to 3.9.
//!
//! ```text
//! file   = "ZKLG", version i32 (2), database i64, entry*, zeros
//! entry  = Adler-32 of the transaction i64, transaction buf, "B"
//! transaction = session i64, cxid i32, zxid i64, time i64, type i32, body, [version i32, digest i64]
//! ```
//!
//! A server that is killed leaves an entry that is written in part: zeros follow where its end should be. Nobody was
//! told that it is done, and it is left out. Everything else that is not as written is damage, and so is an entry with
//! a whole one behind it. ZooKeeper counts the transactions of an epoch, so a missing one is noticed. How many an epoch
//! had is not written: only a digest, which ZooKeeper writes from 3.6 on, shows that its last ones are missing.

use super::checksums::Adler32;
use super::transaction::{self as transaction, Header};
use super::{Format, RECORD_BYTES_MAX, Stop};
use crate::jute::Reader;
use crate::machine::StateImport;

const MAGIC: &[u8] = b"ZKLG";
const VERSION: i32 = 2;
/// Bytes of an entry before its transaction.
const ENTRY_HEADER_BYTES: usize = 8 + 4;
const END_OF_ENTRY: u8 = b'B';
const NOT_THE_LAST: &str = "an entry is damaged, and it is not the last";
const TORN: &str = "its last entry was not finished, and is left out";
const OPEN_EPOCH: &str = "a new leader begins in it, and this release of ZooKeeper does not write whether the last \
                          transactions of the one before are there";
/// The search for entries behind a damaged one compares checksums over so many bytes. Real files need a few thousand.
const SEARCH_BYTES_MAX: usize = 1 << 30;
/// A zxid is an epoch and, in so many bits, a count.
const COUNT_BITS: u32 = 32;

/// What comes next.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Stage {
    #[default]
    Header,
    Entries,
    Zeros,
}

#[derive(Debug, Default)]
pub struct LogFormat {
    stage: Stage,
    remarks: Vec<&'static str>,
}

impl Format for LogFormat {
    fn next(&mut self, bytes: &[u8], state: &mut StateImport) -> Result<usize, Stop> {
        match self.stage {
            Stage::Header => {
                let mut reader = Reader::new(bytes);
                if reader.take(4)? != MAGIC {
                    return Err(Stop::Damaged("this is no log of ZooKeeper"));
                }
                if reader.i32()? != VERSION {
                    return Err(Stop::Damaged("its version is not known to this program"));
                }
                reader.i64()?;
                self.stage = Stage::Entries;
                Ok(bytes.len() - reader.rest().len())
            }
            Stage::Entries => self.read_entry(bytes, state),
            Stage::Zeros if is_zero(bytes) => Ok(bytes.len()),
            Stage::Zeros => Err(Stop::Damaged("the log goes on behind a gap")),
        }
    }

    fn end(&mut self, rest: &[u8], state: &mut StateImport) -> Result<(), &'static str> {
        if rest.is_empty() || is_zero(rest) {
            return Ok(());
        }
        if has_whole_entry(rest, state.zxid) {
            return Err(NOT_THE_LAST);
        }
        self.remarks.push(TORN);
        Ok(())
    }

    fn remark(&self) -> Option<String> {
        (!self.remarks.is_empty()).then(|| self.remarks.join("; "))
    }
}

impl LogFormat {
    fn read_entry(&mut self, bytes: &[u8], state: &mut StateImport) -> Result<usize, Stop> {
        let mut reader = Reader::new(bytes);
        let checksum = reader.i64()?;
        let length = Reader::new(reader.rest()).i32()?;
        let is_length = usize::try_from(length).is_ok_and(|length| length <= RECORD_BYTES_MAX);
        if checksum >> u32::BITS != 0 || !is_length {
            return Err(Stop::Damaged("no entry begins here"));
        }
        let entry = reader.buf()?.unwrap_or_default();
        if entry.is_empty() {
            if checksum != 0 {
                self.remarks.push(TORN);
            }
            self.stage = Stage::Zeros;
            return Ok(ENTRY_HEADER_BYTES);
        }
        match reader.u8()? {
            END_OF_ENTRY if checksum == Adler32::of(entry) => {}
            END_OF_ENTRY => return Err(Stop::Damaged("the checksum of an entry is another")),
            0 if has_whole_entry(bytes, state.zxid) => return Err(Stop::Damaged(NOT_THE_LAST)),
            0 => {
                self.stage = Stage::Zeros;
                self.remarks.push(TORN);
                return Ok(bytes.len() - reader.rest().len());
            }
            _ => return Err(Stop::Damaged("the end of an entry is not where it should be")),
        }
        let is_epoch_open = take_transaction(entry, state).map_err(|stop| match stop {
            Stop::Short => Stop::Damaged("a transaction does not decode"),
            damaged @ Stop::Damaged(_) => damaged,
        })?;
        if is_epoch_open && !self.remarks.contains(&OPEN_EPOCH) {
            self.remarks.push(OPEN_EPOCH);
        }
        Ok(bytes.len() - reader.rest().len())
    }
}

/// Returns whether an epoch begins, and no digest shows that the one before is complete.
fn take_transaction(entry: &[u8], state: &mut StateImport) -> Result<bool, Stop> {
    let mut reader = Reader::new(entry);
    let header = Header::read(&mut reader)?;
    if header.zxid <= state.zxid {
        return Ok(false);
    }
    if !follows(header.zxid, state.zxid) {
        return Err(Stop::Damaged("transactions before this one are missing"));
    }
    let begins_epoch = state.zxid != 0 && header.zxid != state.zxid + 1;
    let digest = transaction::carry_out(&header, &mut reader, state)?;
    state.follow_time(header.time_ms);
    state.zxid = header.zxid;
    state.transactions += 1;
    state.check_digest(digest)?;
    Ok(begins_epoch && digest.is_none())
}

/// Whether no transaction is between the two. A leader begins to count anew, in a higher epoch.
const fn follows(zxid: i64, last: i64) -> bool {
    let begins_epoch = zxid & ((1 << COUNT_BITS) - 1) == 1;
    zxid == last + 1 || begins_epoch && zxid >> COUNT_BITS > last >> COUNT_BITS
}

fn is_zero(bytes: &[u8]) -> bool {
    bytes.iter().all(|byte| *byte == 0)
}

/// Whether a whole entry is in there: the one at the front, if its length is not believed, or a later one anywhere.
fn has_whole_entry(bytes: &[u8], last: i64) -> bool {
    let mut left = SEARCH_BYTES_MAX;
    is_whole_but_for_length(bytes)
        || (1..bytes.len()).any(|at| {
            let mut reader = Reader::new(bytes.get(at..).unwrap_or_default());
            let Ok(checksum @ 1..=0xFFFF_FFFF) = reader.i64() else { return false };
            let (Ok(Some(entry)), Ok(END_OF_ENTRY)) = (reader.buf(), reader.u8()) else {
                return false;
            };
            if !Header::read(&mut Reader::new(entry)).is_ok_and(|header| header.zxid > last) {
                return false;
            }
            // What cannot be searched to its end is refused.
            let Some(rest) = left.checked_sub(entry.len()) else { return true };
            left = rest;
            Adler32::of(entry) == checksum
        })
}

fn is_whole_but_for_length(bytes: &[u8]) -> bool {
    let mut reader = Reader::new(bytes);
    let (Ok(checksum), Ok(_)) = (reader.i64(), reader.i32()) else { return false };
    let (rest, mut sum) = (reader.rest(), Adler32::default());
    rest.iter().enumerate().any(|(at, byte)| {
        let is_whole = at > 0 && *byte == END_OF_ENTRY && sum.value() == checksum;
        sum.add(&rest[at..=at]);
        is_whole
    })
}

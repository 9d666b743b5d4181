//! Reads a transaction log of ZooKeeper 3.4 to 3.10.
//!
//! ```text
//! file   = "ZKLG", version i32 (2), database i64, entry*, zeros
//! entry  = Adler-32 of the transaction i64, transaction buf, "B"
//! transaction = session i64, cxid i32, zxid i64, time i64, type i32, body, [version i32, digest i64]
//! ```
//!
//! A crash can leave a torn last entry, followed by zeros. Such an entry was never acknowledged, so it is
//! ignored. Any other invalid entry is corruption, including a torn one that is followed by a valid one.
//!
//! Zxids are consecutive within an epoch, so gaps are detected. The length of an epoch is not recorded, so missing
//! transactions at its end can only be detected with the digests that ZooKeeper writes since 3.6.

use adler2::Adler32;

use super::checksums::{as_stored, entry_checksum};
use super::transaction::{self as transaction, Header};
use super::{Format, ParseError, RECORD_BYTES_MAX};
use crate::jute::Reader;
use crate::machine::{COUNT_BITS, StateImport};

const MAGIC: &[u8] = b"ZKLG";
const VERSION: i32 = 2;
/// Size of an entry's checksum and length fields.
const ENTRY_HEADER_BYTES: usize = 8 + 4;
const END_OF_ENTRY: u8 = b'B';
const NOT_THE_LAST: &str = "a corrupt transaction is followed by more data";
const TORN: &str = "the last entry is incomplete and was ignored";
const OPEN_EPOCH: &str = "this log crosses a leader change and has no digests, so missing transactions at the end of \
 the previous epoch cannot be detected";
/// Maximum number of bytes to checksum while searching for valid entries after a corrupt one. Real log files need only
/// a few thousand bytes.
const SEARCH_BYTES_MAX: usize = 1 << 30;

/// The part of the transaction log to read next.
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
    warnings: Vec<&'static str>,
}

impl Format for LogFormat {
    fn next(&mut self, bytes: &[u8], state: &mut StateImport) -> Result<usize, ParseError> {
        match self.stage {
            Stage::Header => {
                let mut reader = Reader::new(bytes);
                if reader.take(4)? != MAGIC {
                    return Err(ParseError::Corrupt("not a ZooKeeper transaction log"));
                }
                if reader.i32()? != VERSION {
                    return Err(ParseError::Corrupt("unsupported log format version"));
                }
                reader.i64()?;
                self.stage = Stage::Entries;
                Ok(bytes.len() - reader.rest().len())
            }
            Stage::Entries => self.read_entry(bytes, state),
            Stage::Zeros if is_zero(bytes) => Ok(bytes.len()),
            Stage::Zeros => Err(ParseError::Corrupt("unexpected data after the zero padding")),
        }
    }

    fn end(&mut self, rest: &[u8], state: &mut StateImport) -> Result<(), &'static str> {
        if rest.is_empty() || is_zero(rest) {
            return Ok(());
        }
        if contains_valid_entry(rest, state.zxid) {
            return Err(NOT_THE_LAST);
        }
        self.warnings.push(TORN);
        Ok(())
    }

    fn warning(&self) -> Option<String> {
        (!self.warnings.is_empty()).then(|| self.warnings.join("; "))
    }
}

impl LogFormat {
    fn read_entry(&mut self, bytes: &[u8], state: &mut StateImport) -> Result<usize, ParseError> {
        let mut reader = Reader::new(bytes);
        let checksum = reader.i64()?;
        let length = Reader::new(reader.rest()).i32()?;
        let is_length = usize::try_from(length).is_ok_and(|length| length <= RECORD_BYTES_MAX);
        if checksum >> u32::BITS != 0 || !is_length {
            return Err(ParseError::Corrupt("invalid entry header"));
        }
        let entry = reader.buf()?.unwrap_or_default();
        if entry.is_empty() {
            if checksum != 0 {
                self.warnings.push(TORN);
            }
            self.stage = Stage::Zeros;
            return Ok(ENTRY_HEADER_BYTES);
        }
        match reader.u8()? {
            END_OF_ENTRY if checksum == entry_checksum(entry) => {}
            END_OF_ENTRY => return Err(ParseError::Corrupt("entry checksum mismatch")),
            0 if contains_valid_entry(bytes, state.zxid) => {
                return Err(ParseError::Corrupt(NOT_THE_LAST));
            }
            0 => {
                self.stage = Stage::Zeros;
                self.warnings.push(TORN);
                return Ok(bytes.len() - reader.rest().len());
            }
            _ => return Err(ParseError::Corrupt("missing end-of-entry marker")),
        }
        let is_epoch_open = replay(entry, state)?;
        if is_epoch_open && !self.warnings.contains(&OPEN_EPOCH) {
            self.warnings.push(OPEN_EPOCH);
        }
        Ok(bytes.len() - reader.rest().len())
    }
}

/// Replays one transaction. Returns true if a gap before it would go undetected, because it starts a new epoch and
/// carries no digest.
///
/// # Errors
/// Fails if the transaction is malformed or does not follow the previous one, or if its digest does not match.
pub fn replay(entry: &[u8], state: &mut StateImport) -> Result<bool, &'static str> {
    replay_transaction(entry, state).map_err(|stop| match stop {
        ParseError::Incomplete => "malformed transaction",
        ParseError::Corrupt(reason) => reason,
    })
}

fn replay_transaction(entry: &[u8], state: &mut StateImport) -> Result<bool, ParseError> {
    let mut reader = Reader::new(entry);
    let header = Header::read(&mut reader)?;
    if header.zxid <= state.zxid {
        return Ok(false);
    }
    if !follows(header.zxid, state.zxid) {
        return Err(ParseError::Corrupt("gap in the log: earlier transactions are missing"));
    }
    let begins_epoch = state.zxid != 0 && header.zxid != state.zxid + 1;
    let digest = transaction::apply(&header, &mut reader, state)?;
    state.advance_time(header.time_ms);
    state.zxid = header.zxid;
    state.transactions += 1;
    state.check_digest(digest)?;
    Ok(begins_epoch && digest.is_none())
}

/// Returns whether `zxid` directly follows `last`, or is the first zxid of a later epoch.
const fn follows(zxid: i64, last: i64) -> bool {
    let begins_epoch = zxid & ((1 << COUNT_BITS) - 1) == 1;
    zxid == last + 1 || begins_epoch && zxid >> COUNT_BITS > last >> COUNT_BITS
}

fn is_zero(bytes: &[u8]) -> bool {
    bytes.iter().all(|byte| *byte == 0)
}

/// Distinguishes corruption from a torn write. `bytes` starts with an invalid log entry. Returns true (corruption)
/// if a valid entry follows, or if only the first entry's length field is wrong.
fn contains_valid_entry(bytes: &[u8], last: i64) -> bool {
    let mut left = SEARCH_BYTES_MAX;
    is_valid_except_for_length(bytes)
        || (1..bytes.len()).any(|at| {
            let mut reader = Reader::new(bytes.get(at..).unwrap_or_default());
            let Ok(checksum @ 1..=0xFFFF_FFFF) = reader.i64() else { return false };
            let (Ok(Some(entry)), Ok(END_OF_ENTRY)) = (reader.buf(), reader.u8()) else {
                return false;
            };
            if !Header::read(&mut Reader::new(entry)).is_ok_and(|header| header.zxid > last) {
                return false;
            }
            // Checksum at most `SEARCH_BYTES_MAX` bytes in total. Beyond that, a later valid entry cannot be ruled
            // out, so report corruption rather than a torn write.
            let Some(rest) = left.checked_sub(entry.len()) else { return true };
            left = rest;
            entry_checksum(entry) == checksum
        })
}

fn is_valid_except_for_length(bytes: &[u8]) -> bool {
    let mut reader = Reader::new(bytes);
    let (Ok(checksum), Ok(_)) = (reader.i64(), reader.i32()) else { return false };
    let (rest, mut sum) = (reader.rest(), Adler32::default());
    let mut summed = 0;
    (1..rest.len()).filter(|&end| rest[end] == END_OF_ENTRY).any(|end| {
        sum.write_slice(&rest[summed..end]);
        summed = end;
        as_stored(sum) == checksum
    })
}

//! The encoding of log blocks. A block holds the records that are written with one fsync.
//!
//! ```text
//! block  = magic u32, crc u32, length u32, count u32, salt u64, previous u32, used u32, record*, zeros
//! record = index u64, term u64, kind u8, overlap u24, length u32, payload
//! ```
//!
//! All numbers are little-endian.
//!
//! - `length` covers the whole block, padded to its segment's sector size. No two blocks share a sector, so a torn
//!   write cannot corrupt acknowledged data.
//! - `crc` is the CRC-32C of everything after it, including the padding.
//! - `salt` is the segment's random number. It prevents client data inside a payload, or stale data from another file,
//!   from being mistaken for a block.
//! - `previous` is the `crc` of the preceding block, even in another segment, so that a missing block is detected.
//! - `overlap` counts the 512-byte units directly before the block that were not known to be durable when it was
//!   issued. Recovery uses it to tell a torn tail from corruption. It is zero in all records but the first.

use crate::jute::Malformed;

const MAGIC: u32 = u32::from_le_bytes(*b"RKB1");
pub const HEADER_BYTES: usize = 32;
pub const RECORD_HEADER_BYTES: usize = 24;
/// The offset within a log block at which the checksummed bytes start, just after the magic number and the
/// checksum.
const CHECKSUMMED_FROM: usize = 8;
/// The smallest sector size, which divides the length of every block. Sector writes are assumed to be atomic.
pub const BLOCK_ALIGN: usize = 512;
/// The largest `overlap` that the format can hold.
const OVERLAP_MAX: u64 = (1 << 24) - 1;

/// A log record with a borrowed payload.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Record<'a> {
    pub index: u64,
    pub term: u64,
    pub kind: u8,
    pub payload: &'a [u8],
}

/// The header of a record found by `scan`, and the position of its payload. `offset` is relative to the start
/// of the scanned buffer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RecordPosition {
    pub index: u64,
    pub term: u64,
    pub kind: u8,
    pub offset: usize,
    pub length: usize,
}

/// A valid block, as returned by `scan`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Block {
    pub records: Vec<RecordPosition>,
    /// Offset of the next block.
    pub next: usize,
    pub crc: u32,
    pub previous: u32,
    /// The number of bytes directly before the block that may not have been durable when it was written.
    pub overlap_bytes: usize,
}

pub fn crc32c(data: &[u8], seed: u32) -> u32 {
    crc32c::crc32c_append(seed, data)
}

/// Encodes one block. `previous` holds the preceding block's checksum, and is updated to this block's.
///
/// # Errors
/// Fails if `records` is empty, has non-consecutive indexes, or exceeds 4 GiB, or if `overlap_bytes` reaches 8 GiB.
pub fn frame(
    records: &[Record<'_>],
    salt: u64,
    previous: &mut u32,
    overlap_bytes: u64,
    sector_bytes: usize,
) -> Result<Vec<u8>, Malformed> {
    let mut overlap = overlap_bytes.div_ceil(BLOCK_ALIGN as u64);
    if overlap > OVERLAP_MAX {
        return Err(Malformed);
    }
    let first = records.first().ok_or(Malformed)?.index;
    let payload: usize = records.iter().map(|record| record.payload.len()).sum();
    let used = HEADER_BYTES + records.len() * RECORD_HEADER_BYTES + payload;
    let length = used.checked_next_multiple_of(sector_bytes).ok_or(Malformed)?;
    let length_field = u32::try_from(length).map_err(|_| Malformed)?;
    let mut out = Vec::with_capacity(length);
    out.extend_from_slice(&MAGIC.to_le_bytes());
    out.extend_from_slice(&[0; 4]);
    out.extend_from_slice(&length_field.to_le_bytes());
    out.extend_from_slice(&(records.len() as u32).to_le_bytes());
    out.extend_from_slice(&salt.to_le_bytes());
    out.extend_from_slice(&previous.to_le_bytes());
    out.extend_from_slice(&(used as u32).to_le_bytes());
    for (expected, record) in (first..).zip(records) {
        if record.index != expected {
            return Err(Malformed);
        }
        out.extend_from_slice(&record.index.to_le_bytes());
        out.extend_from_slice(&record.term.to_le_bytes());
        out.push(record.kind);
        out.extend_from_slice(&std::mem::take(&mut overlap).to_le_bytes()[..3]);
        out.extend_from_slice(&(record.payload.len() as u32).to_le_bytes());
        out.extend_from_slice(record.payload);
    }
    out.resize(length, 0);
    let crc = crc32c(&out[CHECKSUMMED_FROM..], 0);
    out[4..CHECKSUMMED_FROM].copy_from_slice(&crc.to_le_bytes());
    *previous = crc;
    Ok(out)
}

/// Decodes the log block at `offset`. Returns `None` if the block is invalid, or if its salt differs from the
/// segment's `salt`.
pub fn scan(data: &[u8], offset: usize, salt: u64) -> Option<Block> {
    let bytes = data.get(offset..)?;
    if u32_at(bytes, 0)? != MAGIC || u64_at(bytes, 16)? != salt {
        return None;
    }
    let length = u32_at(bytes, 8)? as usize;
    let block = bytes.get(..length)?;
    let crc = u32_at(block, 4)?;
    if !length.is_multiple_of(BLOCK_ALIGN) || crc != crc32c(block.get(CHECKSUMMED_FROM..)?, 0) {
        return None;
    }
    let count = u32_at(block, 12)? as usize;
    let used = block.get(..u32_at(block, 28)? as usize)?;
    let mut records = Vec::with_capacity(count.min(used.len() / RECORD_HEADER_BYTES));
    let mut at = HEADER_BYTES;
    for _ in 0..count {
        let position = RecordPosition {
            index: u64_at(used, at)?,
            term: u64_at(used, at + 8)?,
            kind: *used.get(at + 16)?,
            offset: offset + at + RECORD_HEADER_BYTES,
            length: u32_at(used, at + 20)? as usize,
        };
        at = at.checked_add(RECORD_HEADER_BYTES)?.checked_add(position.length)?;
        used.get(..at)?;
        records.push(position);
    }
    (count > 0 && at == used.len()).then_some(Block {
        records,
        next: offset + length,
        crc,
        previous: u32_at(block, 24)?,
        overlap_bytes: (u32_at(block, HEADER_BYTES + 16)? >> 8) as usize * BLOCK_ALIGN,
    })
}

/// The end of the part of a log that has been scanned.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ScanEnd {
    /// Offset of the next block.
    pub offset: usize,
    /// The checksum of the last block.
    pub crc: u32,
    /// The index of the last entry.
    pub index: u64,
    /// The term of the last entry.
    pub term: u64,
}

/// Verifies the blocks that continue the log after `end` in the same term, and returns the new end.
///
/// Stops before a block that is invalid, does not chain to its predecessor, replaces or skips entries, or has a record
/// of one of `stop_kinds`. The caller examines that block with `scan`.
pub fn scan_run(data: &[u8], mut end: ScanEnd, salt: u64, stop_kinds: &[u8]) -> ScanEnd {
    while let Some(block) = scan(data, end.offset, salt) {
        let last = block.records.iter().try_fold(end.index, |before, record| {
            let continues = before.checked_add(1) == Some(record.index) && record.term == end.term;
            (continues && !stop_kinds.contains(&record.kind)).then_some(record.index)
        });
        let Some(index) = last.filter(|_| block.previous == end.crc) else { break };
        end = ScanEnd { offset: block.next, crc: block.crc, index, ..end };
    }
    end
}

fn u32_at(bytes: &[u8], at: usize) -> Option<u32> {
    Some(u32::from_le_bytes(bytes.get(at..at.checked_add(4)?)?.try_into().ok()?))
}

fn u64_at(bytes: &[u8], at: usize) -> Option<u64> {
    Some(u64::from_le_bytes(bytes.get(at..at.checked_add(8)?)?.try_into().ok()?))
}

#[cfg(test)]
mod tests {
    use super::*;

    const SALT: u64 = 0x1234_5678_9abc_def0;

    fn records() -> Vec<Record<'static>> {
        vec![
            Record { index: 7, term: 2, kind: 1, payload: b"" },
            Record { index: 8, term: 2, kind: 2, payload: &[5; 700] },
            Record { index: 9, term: 3, kind: 3, payload: b"config" },
        ]
    }

    #[test]
    fn encoded_log_block_decodes_to_the_same_records() -> Result<(), Malformed> {
        let mut data = vec![0; BLOCK_ALIGN];
        data.extend(frame(&records(), SALT, &mut 77, 0, 512)?);
        let block = scan(&data, BLOCK_ALIGN, SALT).ok_or(Malformed)?;
        assert_eq!((block.previous, block.next), (77, data.len()));
        assert_eq!(data.len() % BLOCK_ALIGN, 0);
        for (position, record) in block.records.iter().zip(records()) {
            let payload = &data[position.offset..position.offset + position.length];
            assert_eq!(
                (position.index, position.term, position.kind),
                (record.index, record.term, record.kind)
            );
            assert_eq!(payload, record.payload);
        }
        assert_eq!(block.records.len(), 3);
        Ok(())
    }

    #[test]
    fn overlap_round_trips_up_to_its_limit() -> Result<(), Malformed> {
        for sectors in [0, 1, 0x01_0203, OVERLAP_MAX] {
            let data = frame(&records(), SALT, &mut 0, sectors * 512, 512)?;
            let block = scan(&data, 0, SALT).ok_or(Malformed)?;
            assert_eq!((block.overlap_bytes as u64, block.records[0].kind), (sectors * 512, 1));
        }
        assert!(frame(&records(), SALT, &mut 0, (OVERLAP_MAX + 1) * 512, 512).is_err());
        Ok(())
    }

    #[test]
    fn log_block_with_any_flipped_bit_is_rejected() -> Result<(), Malformed> {
        let encoded = frame(&records(), SALT, &mut 77, 0, 512)?;
        for bit in 0..encoded.len() * 8 {
            let mut data = encoded.clone();
            data[bit / 8] ^= 1 << (bit % 8);
            assert_eq!(scan(&data, 0, SALT), None, "bit {bit}");
        }
        Ok(())
    }

    #[test]
    fn scan_rejects_truncated_block_and_wrong_salt() -> Result<(), Malformed> {
        let encoded = frame(&records(), SALT, &mut 77, 0, 512)?;
        for length in 0..encoded.len() {
            assert_eq!(scan(&encoded[..length], 0, SALT), None);
        }
        assert_eq!(scan(&encoded, 0, SALT + 1), None);
        assert_eq!(scan(&encoded, usize::MAX, SALT), None);
        assert_eq!(scan(&[0; 4096], 0, 0), None);
        Ok(())
    }

    #[test]
    fn scan_run_stops_before_a_block_that_does_not_continue_the_log() -> Result<(), Malformed> {
        let record = |index, term, kind| Record { index, term, kind, payload: b"entry" };
        let start = ScanEnd { offset: 0, crc: 77, index: 6, term: 2 };
        let mut crc = start.crc;
        let mut run = frame(&[record(7, 2, 1), record(8, 2, 2)], SALT, &mut crc, 0, 512)?;
        run.extend(frame(&[record(9, 2, 1)], SALT, &mut crc, 0, 512)?);
        let expected = ScanEnd { offset: run.len(), crc, index: 9, term: 2 };
        for (records, mut previous) in [
            ([record(9, 2, 1), record(10, 2, 1)], crc),
            ([record(11, 2, 1), record(12, 2, 1)], crc),
            ([record(10, 2, 1), record(11, 3, 1)], crc),
            ([record(10, 2, 1), record(11, 1, 1)], crc),
            ([record(10, 2, 1), record(11, 2, 3)], crc),
            ([record(10, 2, 1), record(11, 2, 1)], !crc),
        ] {
            let data = [run.clone(), frame(&records, SALT, &mut previous, 0, 512)?].concat();
            assert_eq!(scan_run(&data, start, SALT, &[3]), expected, "{records:?}");
        }
        Ok(())
    }

    #[test]
    fn block_encoding_rejects_index_gap_and_empty_block() {
        let gap = [records()[0], records()[2]];
        assert!(frame(&gap, SALT, &mut 0, 0, 512).is_err());
        assert!(frame(&[], SALT, &mut 0, 0, 512).is_err());
    }

    #[test]
    fn log_block_with_inconsistent_counts_is_rejected_despite_a_valid_checksum()
    -> Result<(), Malformed> {
        for (at, value) in
            [(12, 0u32), (12, 2), (12, 4), (12, u32::MAX), (28, 40), (28, u32::MAX), (52, u32::MAX)]
        {
            let mut data = frame(&records(), SALT, &mut 0, 0, 512)?;
            data[at..at + 4].copy_from_slice(&value.to_le_bytes());
            let crc = crc32c(&data[CHECKSUMMED_FROM..], 0);
            data[4..CHECKSUMMED_FROM].copy_from_slice(&crc.to_le_bytes());
            assert_eq!(scan(&data, 0, SALT), None, "{value} at {at}");
        }
        Ok(())
    }

    #[test]
    fn checksum_matches_crc32c_test_vector() {
        assert_eq!(crc32c(b"123456789", 0), 0xe306_9283);
        assert_eq!(crc32c(b"6789", crc32c(b"12345", 0)), 0xe306_9283);
    }
}

//! The durability mark, which records how far the log is known to be durable.
//!
//! ```text
//! mark = magic "RKLM", version u32, segment u64, offset u64, index u64, term u64,
//!        lost index u64, lost term u64, closed u32, zeros, crc32c u32                 (one sector)
//! ```
//!
//! All numbers are little-endian. `storage/hard_state.py` explains why the mark is needed.

use crate::wal::frame::{BLOCK_ALIGN, crc32c};

const MAGIC: &[u8; 4] = b"RKLM";
const VERSION: u32 = 1;
const CHECKSUM_AT: usize = BLOCK_ALIGN - 4;

/// The durable position of the log. Fields whose value is unknown are zero.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Mark {
    /// The end of the last durable log block, as (segment sequence number, offset).
    pub end: (u64, u64),
    /// Term and index of the last entry before `end`.
    pub last: (u64, u64),
    /// Term and index of the last entry that this member acknowledged to the leader but later lost from its
    /// disk.
    pub lost_tail: (u64, u64),
    /// Whether the writer shut down cleanly.
    pub closed: bool,
}

impl Mark {
    /// Advances the durable position to the end of a new block. Clears `lost_tail` once the log has caught up
    /// with the term and index of the lost entry.
    pub fn advance(&mut self, end: (u64, u64), last: (u64, u64)) {
        let lost_tail = if last >= self.lost_tail { (0, 0) } else { self.lost_tail };
        *self = Self { end, last, lost_tail, closed: false };
    }

    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        let mut out = Vec::with_capacity(BLOCK_ALIGN);
        out.extend_from_slice(MAGIC);
        out.extend_from_slice(&VERSION.to_le_bytes());
        let Self { end, last, lost_tail, closed } = *self;
        for number in [end.0, end.1, last.1, last.0, lost_tail.1, lost_tail.0] {
            out.extend_from_slice(&number.to_le_bytes());
        }
        out.extend_from_slice(&u32::from(closed).to_le_bytes());
        out.resize(CHECKSUM_AT, 0);
        let crc = crc32c(&out, 0);
        out.extend_from_slice(&crc.to_le_bytes());
        out
    }

    /// Decodes the stored durable position of the log. Returns `None` if it is truncated, corrupt or of another
    /// version.
    #[must_use]
    pub fn decode(data: &[u8]) -> Option<Self> {
        let (body, crc) = data.split_at_checked(CHECKSUM_AT)?;
        let (magic, rest) = body.split_first_chunk()?;
        let (version, mut rest) = rest.split_first_chunk()?;
        let is_intact = crc == crc32c(body, 0).to_le_bytes();
        if !is_intact || magic != MAGIC || u32::from_le_bytes(*version) != VERSION {
            return None;
        }
        let mut numbers = [0; 6];
        for number in &mut numbers {
            let (bytes, tail) = rest.split_first_chunk()?;
            *number = u64::from_le_bytes(*bytes);
            rest = tail;
        }
        let [segment, offset, index, term, lost_index, lost_term] = numbers;
        Some(Self {
            end: (segment, offset),
            last: (term, index),
            lost_tail: (lost_term, lost_index),
            closed: rest.first() != Some(&0),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MARK: Mark = Mark { end: (2, 4096), last: (3, 7), lost_tail: (3, 9), closed: true };

    #[test]
    fn durability_mark_round_trips() {
        for mark in [MARK, Mark::default()] {
            assert_eq!(Mark::decode(&mark.encode()), Some(mark));
        }
    }

    #[test]
    fn durability_mark_is_encoded_in_the_documented_layout() {
        let data = MARK.encode();
        assert_eq!(&data[..8], b"RKLM\x01\0\0\0");
        let numbers: Vec<u8> = data[8..60].iter().copied().filter(|byte| *byte != 0).collect();
        assert_eq!(numbers, [2, 4096_u16.to_le_bytes()[1], 7, 3, 9, 3, 1]);
        assert_eq!((data.len(), &data[60..508]), (512, &[0; 448][..]));
    }

    #[test]
    fn corrupt_or_truncated_durability_mark_is_rejected() {
        let encoded = MARK.encode();
        for bit in 0..encoded.len() * 8 {
            let mut data = encoded.clone();
            data[bit / 8] ^= 1 << (bit % 8);
            assert_eq!(Mark::decode(&data), None, "bit {bit}");
        }
        for length in 0..encoded.len() {
            assert_eq!(Mark::decode(&encoded[..length]), None);
        }
    }

    #[test]
    fn record_of_lost_entries_is_cleared_once_the_log_catches_up() {
        let mut mark = MARK;
        mark.advance((2, 8192), (3, 8));
        assert_eq!(mark, Mark { end: (2, 8192), last: (3, 8), lost_tail: (3, 9), closed: false });
        for last in [(3, 9), (4, 2)] {
            let mut mark = mark;
            mark.advance((3, 512), last);
            assert_eq!(mark, Mark { end: (3, 512), last, ..Mark::default() });
        }
    }
}

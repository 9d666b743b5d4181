//! The mark beside the log: how far the log was durable. Bytes in, bytes out.
//!
//! ```text
//! mark = magic "RKLM", version u32, segment u64, offset u64, index u64, term u64,
//!        lost index u64, lost term u64, closed u32, zeros, crc32c u32                 (a sector)
//! ```
//!
//! All numbers are little-endian. Why there is a mark is told in `storage/hard_state.py`.

use crate::wal::frame::{BLOCK_ALIGN, crc32c};

const MAGIC: &[u8; 4] = b"RKLM";
const VERSION: u32 = 1;
const CHECKSUM_AT: usize = BLOCK_ALIGN - 4;

/// A mark. Zeros stand for what is not known.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Mark {
    /// Segment and offset behind the last durable block.
    pub end: (u64, u64),
    /// Term and index of the last entry before `end`.
    pub last: (u64, u64),
    /// Term and index of the last entry that was acknowledged and is lost.
    pub lost_tail: (u64, u64),
    /// The writer has ended in order.
    pub closed: bool,
}

impl Mark {
    /// Moves the mark behind the next block. A log that has as much as the lost one owes nothing any more.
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

    /// `None` where there is no whole mark.
    #[must_use]
    pub fn decode(data: &[u8]) -> Option<Self> {
        let (body, crc) = data.split_at_checked(CHECKSUM_AT)?;
        let (magic, rest) = body.split_first_chunk()?;
        let (version, mut rest) = rest.split_first_chunk()?;
        let is_whole = crc == crc32c(body, 0).to_le_bytes();
        if !is_whole || magic != MAGIC || u32::from_le_bytes(*version) != VERSION {
            return None;
        }
        let mut numbers = [0; 6];
        for number in &mut numbers {
            let (bytes, behind) = rest.split_first_chunk()?;
            *number = u64::from_le_bytes(*bytes);
            rest = behind;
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
    fn a_mark_reads_back_as_it_was_written() {
        for mark in [MARK, Mark::default()] {
            assert_eq!(Mark::decode(&mark.encode()), Some(mark));
        }
    }

    #[test]
    fn the_bytes_are_those_of_the_format() {
        let data = MARK.encode();
        assert_eq!(&data[..8], b"RKLM\x01\0\0\0");
        let numbers: Vec<u8> = data[8..60].iter().copied().filter(|byte| *byte != 0).collect();
        assert_eq!(numbers, [2, 4096_u16.to_le_bytes()[1], 7, 3, 9, 3, 1]);
        assert_eq!((data.len(), &data[60..508]), (512, &[0; 448][..]));
    }

    #[test]
    fn every_flipped_bit_and_every_cut_is_noticed() {
        let whole = MARK.encode();
        for bit in 0..whole.len() * 8 {
            let mut data = whole.clone();
            data[bit / 8] ^= 1 << (bit % 8);
            assert_eq!(Mark::decode(&data), None, "bit {bit}");
        }
        for length in 0..whole.len() {
            assert_eq!(Mark::decode(&whole[..length]), None);
        }
    }

    #[test]
    fn what_was_lost_is_owed_until_there_is_as_much_again() {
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

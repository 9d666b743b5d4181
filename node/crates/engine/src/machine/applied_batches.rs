//! Applies each batch once, although members send batches again.
//!
//! **The problem.** A member forwards its clients' writes to the leader, in a batch. Then the leader dies, and the
//! member does not know whether the batch was committed.
//!
//! - If it sends the batch again to the next leader, each write may be done twice.
//! - If it does not, the writes may be lost, and their clients wait for ever.
//! - If it closes the connections of these clients, as ZooKeeper does, each of them must find out what was done.
//!
//! **The solution.** Each member numbers its batches. This table remembers the last number that was applied for each
//! member. So a member sends all batches again that are not settled, in order, and those that were applied are
//! skipped.
//!
//! ```text
//! member 3 sends to the first leader     5 6 7        the leader dies; 5 and 6 are committed
//! member 3 sends to the next leader      5 6 7
//! the log holds                          5 6 5 6 7
//! applied                                5 6 - - 7
//! ```
//!
//! One number for each member is enough, because a batch is applied only if the one before it was. The table is part of
//! the replicated state. So all members decide alike, and a snapshot brings the table along.
//!
//! A process that starts again counts from 1 again, under a higher *run*. A later run ends the earlier ones. Two
//! processes of one member may take the same run; their random `origin` tells them apart.
//!
//! Source: Raft's thesis, section 6.3, and ADR 7. The batches are numbered in `front/forwarding.rs`.

use std::collections::BTreeMap;

use crate::entry::BatchId;
use crate::folded_multiply::folded_multiply;
use crate::jute::{Malformed, Reader, Writer};

/// How far the batches of one member have come.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct LastApplied {
    pub run: u32,
    pub origin: u64,
    /// The last batch that was applied.
    pub sequence: u64,
}

/// What becomes of a batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    Apply,
    /// It was applied before.
    Repeated,
    /// Its run is over: a later one of the same member has begun.
    Superseded,
    /// A batch before it is missing: it must not overtake that.
    Gap,
}

/// Bytes of one member as `put` writes it.
pub const MEMBER_BYTES: usize = 4 + 4 + 8 + 8;
/// Digits of the square root of 7.
const MIX: u64 = 0xA54F_F53A_5F1D_36F1;

#[derive(Debug, Default)]
pub struct AppliedBatches {
    known: BTreeMap<u32, LastApplied>,
}

impl AppliedBatches {
    pub fn get(&self, member: u32) -> LastApplied {
        self.known.get(&member).copied().unwrap_or_default()
    }

    /// Judges a batch, and counts it if it is to be applied.
    pub fn admit(&mut self, id: BatchId) -> Verdict {
        if id.sequence == 0 {
            return Verdict::Apply;
        }
        let known = self.get(id.member);
        let before = match (id.run, id.origin).cmp(&(known.run, known.origin)) {
            core::cmp::Ordering::Less => return Verdict::Superseded,
            core::cmp::Ordering::Equal => known.sequence,
            core::cmp::Ordering::Greater => 0,
        };
        if id.sequence <= before {
            return Verdict::Repeated;
        }
        if id.sequence - before > 1 {
            return Verdict::Gap;
        }
        let progress = LastApplied { run: id.run, origin: id.origin, sequence: id.sequence };
        self.known.insert(id.member, progress);
        Verdict::Apply
    }

    /// The digest of the whole table. It is short.
    pub fn digest(&self) -> u64 {
        self.known.iter().fold(MIX, |digest, (member, progress)| {
            let words =
                [u64::from(*member), u64::from(progress.run), progress.origin, progress.sequence];
            words.iter().fold(digest, |digest, word| folded_multiply(digest ^ word, MIX))
        })
    }

    pub(super) fn put(&self, out: &mut Vec<u8>) {
        for (member, progress) in &self.known {
            out.put_u32(*member);
            out.put_u32(progress.run);
            out.put_u64(progress.origin);
            out.put_u64(progress.sequence);
        }
    }

    pub(super) fn restore(&mut self, record: &mut Reader<'_>) -> Result<(), Malformed> {
        let member = record.u32()?;
        let progress =
            LastApplied { run: record.u32()?, origin: record.u64()?, sequence: record.u64()? };
        match self.known.insert(member, progress) {
            None => Ok(()),
            Some(_) => Err(Malformed),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn id(run: u32, origin: u64, sequence: u64) -> BatchId {
        BatchId { member: 3, run, origin, sequence }
    }

    #[test]
    fn each_batch_of_a_run_is_applied_once_and_in_order() {
        let mut members = AppliedBatches::default();
        assert_eq!(members.admit(id(1, 9, 2)), Verdict::Gap);
        assert_eq!(members.admit(id(1, 9, 1)), Verdict::Apply);
        assert_eq!(members.admit(id(1, 9, 1)), Verdict::Repeated);
        assert_eq!(members.admit(id(1, 9, 3)), Verdict::Gap);
        assert_eq!(members.admit(id(1, 9, 2)), Verdict::Apply);
        assert_eq!(members.admit(id(1, 9, 3)), Verdict::Apply, "the gap was counted as nothing");
        assert_eq!(members.admit(id(1, 9, 2)), Verdict::Repeated);
        assert_eq!(members.get(3), LastApplied { run: 1, origin: 9, sequence: 3 });
        assert_eq!(members.get(4), LastApplied::default());
    }

    #[test]
    fn a_later_run_ends_the_earlier_ones() {
        let mut members = AppliedBatches::default();
        assert_eq!(members.admit(id(1, 9, 1)), Verdict::Apply);
        assert_eq!(members.admit(id(2, 4, 2)), Verdict::Gap, "a run begins with its first batch");
        assert_eq!(members.admit(id(1, 9, 2)), Verdict::Apply, "and has not begun before that");
        assert_eq!(members.admit(id(2, 4, 1)), Verdict::Apply);
        assert_eq!(members.admit(id(1, 9, 3)), Verdict::Superseded);
        assert_eq!(members.admit(id(2, 3, 1)), Verdict::Superseded, "the other process came late");
        assert_eq!(members.admit(id(2, 5, 1)), Verdict::Apply);
        assert_eq!(members.admit(id(2, 4, 2)), Verdict::Superseded);
    }

    #[test]
    fn what_a_leader_decides_is_not_counted() {
        let mut members = AppliedBatches::default();
        for _ in 0..2 {
            assert_eq!(members.admit(BatchId::of_leader(5)), Verdict::Apply);
        }
        assert_eq!(members.get(0), LastApplied::default());
    }

    #[test]
    fn members_come_back_from_their_bytes() {
        let mut members = AppliedBatches::default();
        for member in [3, 1, 8] {
            assert_eq!(members.admit(BatchId { member, ..id(1, 9, 1) }), Verdict::Apply);
        }
        let mut out = Vec::new();
        members.put(&mut out);
        assert_eq!(out.len(), 3 * MEMBER_BYTES);
        let (mut again, mut reader) = (AppliedBatches::default(), Reader::new(&out));
        while !reader.is_empty() {
            assert_eq!(again.restore(&mut reader), Ok(()));
        }
        assert_eq!(again.digest(), members.digest());
        assert_eq!(again.restore(&mut Reader::new(&out)), Err(Malformed), "twice");
        assert_eq!(again.admit(BatchId { member: 1, ..id(1, 9, 2) }), Verdict::Apply);
        assert_ne!(again.digest(), members.digest());
    }
}

//! A replica's inserts, and the merges and deduplication cleanup that they cause.
//!
//! An insert takes two multis. The first checks for a duplicate and allocates a block number. The second commits the
//! part, its deduplication block and its log entry.

use std::collections::VecDeque;
use std::io;
use std::time::Instant;

use super::log_entry::LogEntry;
use super::{PART_HEADER, Paths, sequence, text};
use crate::outbox::{Outbox, Pending, Step};
use crate::random::Random;
use crate::wire::{self, CreateMode, Multi, Op, Reply};

const INSERTS_PER_MERGE: usize = 5;
/// The number of deduplication blocks that each replica keeps.
const BLOCKS_KEPT: usize = 100;
const BLOCKS_PER_TRIM: usize = 20;

pub struct Inserts {
    random: Random,
    /// The deduplication block ID of each insert that is waiting for a block number.
    allocating: VecDeque<String>,
    committing: VecDeque<LogEntry>,
    /// The deduplication blocks of the committed inserts, oldest first.
    blocks: VecDeque<String>,
    unmerged_parts: Vec<String>,
    /// The part produced by the previous merge. It is an input to the next merge.
    merged_part: Option<String>,
    merges: u64,
}

impl Inserts {
    pub fn new(random: Random) -> Self {
        Self {
            random,
            allocating: VecDeque::new(),
            committing: VecDeque::new(),
            blocks: VecDeque::new(),
            unmerged_parts: Vec::new(),
            merged_part: None,
            merges: 0,
        }
    }

    pub fn start(&mut self, paths: &Paths, outbox: &mut Outbox, scheduled: Instant) {
        let block = format!("all_{}_{}", self.random.next_u64(), self.random.next_u64());
        let path = block_path(paths, &block);
        let lock = format!("{}/block_numbers/all/block-", paths.table);
        outbox.multi(Step::AllocateBlock, Some(scheduled), |multi| {
            // Check for a duplicate insert by creating and then deleting the block's deduplication znode. If that
            // znode already exists, the create fails, and so does the whole multi.
            multi.add(Op::Create(&path, b"", CreateMode::Persistent));
            multi.add(Op::Delete(&path));
            multi.add(Op::Create(&lock, b"", CreateMode::EphemeralSequential));
        });
        self.allocating.push_back(block);
    }

    pub fn on_allocated(
        &mut self,
        paths: &Paths,
        outbox: &mut Outbox,
        request: &Pending,
        reply: &Reply<'_>,
    ) -> io::Result<()> {
        let Some(block) = self.allocating.pop_front().filter(|_| reply.error == 0) else {
            return Ok(());
        };
        let lock = *reply.values.last().ok_or_else(wire::malformed)?;
        let (number, lock) = (sequence(lock)?, text(lock)?);
        let part = format!("all_{number}_{number}_0");
        let entry =
            LogEntry { source_replica: paths.replica, block, part, merged_parts: Vec::new() };
        outbox.multi(Step::CommitPart, request.operation, |multi| {
            let block = block_path(paths, &entry.block);
            append_to_log(paths, multi, &entry);
            multi.add(Op::Delete(lock));
            multi.add(Op::Create(&block, entry.part.as_bytes(), CreateMode::Persistent));
            multi.add(Op::Create(&paths.part(&entry.part), PART_HEADER, CreateMode::Persistent));
        });
        self.committing.push_back(entry);
        Ok(())
    }

    pub fn on_committed(&mut self, paths: &Paths, outbox: &mut Outbox, reply: &Reply<'_>) {
        let Some(entry) = self.committing.pop_front().filter(|_| reply.error == 0) else {
            return;
        };
        self.unmerged_parts.push(entry.part);
        if self.unmerged_parts.len() == INSERTS_PER_MERGE {
            self.propose_merge(paths, outbox);
        }
        self.blocks.push_back(entry.block);
        if self.blocks.len() == BLOCKS_KEPT + BLOCKS_PER_TRIM {
            outbox.multi(Step::TrimBlocks, None, |multi| {
                for block in self.blocks.drain(..BLOCKS_PER_TRIM) {
                    multi.add(Op::Delete(&block_path(paths, &block)));
                }
            });
        }
    }

    fn propose_merge(&mut self, paths: &Paths, outbox: &mut Outbox) {
        let mut merged_parts = std::mem::take(&mut self.unmerged_parts);
        outbox.multi_read(Step::ReadParts, |multi| {
            for part in &merged_parts {
                multi.add(Op::Get(&paths.part(part)));
            }
        });
        self.merges += 1;
        let part = format!("all_merged_{}_{}", paths.replica, self.merges);
        merged_parts.extend(self.merged_part.replace(part.clone()));
        let entry =
            LogEntry { source_replica: paths.replica, block: String::new(), part, merged_parts };
        outbox.multi(Step::ProposeMerge, None, |multi| {
            append_to_log(paths, multi, &entry);
            // Increment the version of the log znode, as ClickHouse does to detect that two replicas are scheduling
            // merges at the same time.
            multi.add(Op::Set(&paths.log, b""));
        });
    }
}

fn block_path(paths: &Paths, block: &str) -> String {
    format!("{}/blocks/{block}", paths.table)
}

fn append_to_log(paths: &Paths, multi: &mut Multi<'_>, entry: &LogEntry) {
    multi.add(Op::Create(&format!("{}/log-", paths.log), &entry.encode(), CreateMode::Sequential));
}

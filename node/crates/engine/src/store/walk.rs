//! Iterates over the znodes as they were when a snapshot began, while the store keeps changing.
//!
//! **The problem.** A snapshot must capture the state at one instant. Writing a million znodes takes seconds, and
//! requests cannot wait that long.
//!
//! - ZooKeeper lets the tree change meanwhile, and repairs the resulting *fuzzy* snapshot by replaying the log over it.
//!   That needs idempotent log entries. Ours hold requests, so a replay would increment versions twice.
//! - Copying the process with `fork` can double its memory without warning.
//!
//! **The solution** is copy-on-write. The walk visits the store's slots in order, a chunk at a time. Each change first
//! checks whether the walk still needs the old znode:
//!
//! ```text
//! slot           0  1  2  3  4  5  6  7
//!                written  ▲ the next one
//!
//! slot 1 changes          nothing to do: its record is already written
//! slot 5 changes          its old record is saved to the backlog, and the slot is marked as done
//! slot 7 is filled        the slot is marked as done: the znode did not exist when the walk began
//! ```
//!
//! The walk skips slots that are done, and emits the backlog before other records. It needs one bit per slot, plus the
//! backlog.
//!
//! A record holds a znode's fields, parent and previous sibling. `restore.rs` rebuilds the other links.
//! See docs/design/storage.md#snapshots.

use std::collections::VecDeque;

use super::Store;
use super::block;

/// The size of the buffers that hold the copies of znodes that changed during a snapshot. Using several
/// fixed-size buffers avoids reallocating one large buffer as copies are added.
pub(super) const ASIDE_BYTES: usize = 64 * 1024;
/// Maximum number of slots that one call of `walk_next` visits. The byte limit alone does not bound the work, because
/// free and already saved slots produce no output.
const SLOTS_PER_STEP_MAX: u32 = 64 * 1024;

pub(super) struct Walk {
    /// The next slot to visit.
    at: u32,
    /// One past the highest slot number that was in use when the snapshot began.
    end: u32,
    /// A bitmap of the slots that the snapshot must skip. A slot is skipped if its original znode has already been
    /// copied, or if it was empty when the snapshot began.
    done: Vec<u64>,
    backlog: VecDeque<Vec<u8>>,
    backlog_bytes: usize,
}

impl Walk {
    const fn is_ahead(&self, slot: u32) -> bool {
        slot >= self.at && slot < self.end
    }

    fn is_done(&self, slot: u32) -> bool {
        self.done.get(slot as usize / 64).is_some_and(|bits| bits & (1 << (slot % 64)) != 0)
    }

    pub(super) fn set_done(&mut self, slot: u32) {
        if let Some(bits) = self.done.get_mut(slot as usize / 64) {
            *bits |= 1 << (slot % 64);
        }
    }

    /// Returns the number of bytes allocated for the snapshot in progress.
    pub(super) fn bytes(&self) -> usize {
        self.done.len() * size_of::<u64>() + self.backlog_bytes
    }

    /// Returns the buffer to which the next copy-on-write record is appended, starting a new buffer if the last is
    /// full.
    fn backlog(&mut self) -> &mut Vec<u8> {
        if self.backlog.back().is_none_or(|chunk| chunk.len() >= ASIDE_BYTES) {
            self.backlog.push_back(Vec::new());
        }
        let last = self.backlog.len() - 1;
        &mut self.backlog[last]
    }
}

impl Store {
    /// Starts iterating over the current state for a snapshot, aborting any iteration in progress.
    pub fn walk_begin(&mut self) {
        let end = self.slots.end();
        let done = vec![0; end.div_ceil(64) as usize];
        self.walk = Some(Walk { at: 0, end, done, backlog: VecDeque::new(), backlog_bytes: 0 });
    }

    /// Appends length-prefixed znode records for the snapshot until `bytes_max` is reached. Returns whether more
    /// remain.
    ///
    /// The output can exceed `bytes_max` by one record or one chunk of copy-on-write records. A call can also append
    /// nothing and return true, because the work per call is bounded.
    pub fn walk_next(&mut self, out: &mut Vec<u8>, bytes_max: usize) -> bool {
        let Some(walk) = &mut self.walk else { return false };
        let start = out.len();
        while out.len() - start < bytes_max {
            let Some(chunk) = walk.backlog.pop_front() else { break };
            walk.backlog_bytes -= chunk.len();
            out.extend_from_slice(&chunk);
        }
        let stop = walk.at.saturating_add(SLOTS_PER_STEP_MAX).min(walk.end);
        while walk.at < stop && out.len() - start < bytes_max {
            let id = walk.at;
            let slot = self.slots.get(id);
            if slot.is_live() && !walk.is_done(id) {
                block::put_record(
                    out,
                    id,
                    slot.parent,
                    self.slots.previous(id),
                    self.arena.get(slot.block),
                );
            }
            walk.at += 1;
        }
        let more = walk.at < walk.end || !walk.backlog.is_empty();
        if !more {
            self.walk = None;
        }
        more
    }

    /// Returns the total size of the copy-on-write records that are waiting to be written to the snapshot.
    pub fn walk_backlog_bytes(&self) -> usize {
        self.walk.as_ref().map_or(0, |walk| walk.backlog_bytes)
    }

    /// Aborts the snapshot iteration and frees its copy-on-write records.
    pub fn walk_abort(&mut self) {
        self.walk = None;
    }

    /// Saves a copy of a znode that is about to change, if the snapshot in progress has not written it yet.
    pub(super) fn save_for_walk(&mut self, id: u32) {
        let Some(walk) = &mut self.walk else { return };
        if !walk.is_ahead(id) || walk.is_done(id) {
            return;
        }
        walk.set_done(id);
        let slot = self.slots.get(id);
        let chunk = walk.backlog();
        let before = chunk.len();
        block::put_record(
            chunk,
            id,
            slot.parent,
            self.slots.previous(id),
            self.arena.get(slot.block),
        );
        let added = chunk.len() - before;
        walk.backlog_bytes += added;
    }
}

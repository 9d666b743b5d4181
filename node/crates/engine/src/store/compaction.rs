//! Frees the memory that scattered deletes leave behind, in bounded steps.
//!
//! A single surviving znode keeps a whole arena page allocated. Compaction therefore selects pages whose blocks fit
//! into the free cells of other pages. It then scans the slot table, which holds the only references to blocks, and
//! moves the blocks out of the selected pages. This needs no extra memory. Compaction also frees empty chunks of
//! the slot table and shrinks the hash index.
//!
//! Compaction is local to a member and must not change a `NodeId`, the order of children, or the result of any request.
//! Writes and a snapshot may proceed between any two steps.

use super::Store;
use super::slots::CHUNK;

/// The cost of one update that probably misses the CPU cache, in units of about 10 ns.
const STEPS_PER_UPDATE: usize = 8;
const BYTES_PER_STEP: usize = 32;
/// Minimum number of deleted znodes that justifies a compaction pass. With fewer deletions, too little memory
/// is wasted in the slot table and hash index to be worth reclaiming.
const DELETED_MIN: u32 = 16 * 1024;

#[derive(Default)]
pub(super) struct Compaction {
    phase: Option<Phase>,
    /// The highest number of znodes in the store since the last compaction pass began.
    peak_count: u32,
}

#[derive(Clone, Copy)]
enum Phase {
    /// Selects the arena pages to empty. The value is the page number below which the scan continues. Scanning
    /// downwards tends to free adjacent pages.
    SelectPages(u32),
    /// Move blocks out of the selected pages, continuing at this slot number.
    MoveBlocks(u32),
    ShrinkIndex,
}

impl Store {
    /// Does about `steps` units of compaction work, if enough memory is wasted to justify it. Returns whether
    /// work remains.
    pub fn compact(&mut self, mut steps: usize) -> bool {
        while let Some(phase) = self.compaction.phase.or_else(|| self.begin_compaction()) {
            let (next, cost) = self.compact_once(phase);
            self.compaction.phase = next;
            steps = steps.saturating_sub(cost);
            if steps == 0 {
                return true;
            }
        }
        false
    }

    fn begin_compaction(&mut self) -> Option<Phase> {
        let count = self.slots.live();
        let peak = self.compaction.peak_count.max(count);
        let has_shrunk = peak - count > DELETED_MIN.max(peak / 4);
        let is_due = self.restoring.is_none() && (has_shrunk || self.arena.is_fragmented());
        self.compaction.peak_count = if is_due { count } else { peak };
        is_due.then(|| Phase::SelectPages(self.arena.pages_end()))
    }

    /// Compacts one page, slot or index bucket. Returns the next phase and the amount of work done.
    fn compact_once(&mut self, phase: Phase) -> (Option<Phase>, usize) {
        match phase {
            Phase::SelectPages(0) => (Some(Phase::MoveBlocks(0)), 1),
            Phase::SelectPages(end) => {
                self.arena.drain_if_redundant(end - 1);
                (Some(Phase::SelectPages(end - 1)), STEPS_PER_UPDATE)
            }
            Phase::MoveBlocks(id) if id >= self.slots.end() => (Some(Phase::ShrinkIndex), 1),
            Phase::MoveBlocks(id) => (Some(Phase::MoveBlocks(id + 1)), self.compact_slot(id)),
            Phase::ShrinkIndex => {
                (self.index.shrink(&mut self.slots).then_some(phase), STEPS_PER_UPDATE)
            }
        }
    }

    fn compact_slot(&mut self, id: u32) -> usize {
        let slot = self.slots.get(id);
        if slot.is_live() {
            if let Some((block, bytes)) = self.arena.relocate(slot.block, &mut self.scratch) {
                self.slots.edit(id, |slot| slot.block = block);
                return 2 * STEPS_PER_UPDATE + bytes / BYTES_PER_STEP;
            }
        } else if (id as usize).is_multiple_of(CHUNK) && self.slots.release_chunk_if_free(id) {
            return CHUNK * STEPS_PER_UPDATE;
        }
        1
    }
}

//! The engine's side of the memory budget: replicated capacities, compaction, and backpressure from a snapshot.
//!
//! The numbers and the decisions come from `server/memory`.

use super::Front;
use crate::machine::Capacity;
use crate::ops;

/// Each applied entry pays for compaction in proportion to its size, so that neither a fast writer nor log replay
/// can fragment memory faster than it is compacted.
const ENTRY_BYTES_PER_STEP: usize = 4;
/// One slice of compaction: about a millisecond.
const COMPACTION_STEPS_MAX: usize = 100_000;

impl Front {
    /// Adds the members' capacities to the next entry. Does nothing unless this member leads and can write.
    pub fn propose_capacities(&mut self, capacities: &[Capacity]) {
        let has_space = self.decisions.bytes() < super::limits::DECISIONS_BYTES_MAX;
        if self.leading && self.refusing.is_none() && has_space {
            self.decide(ops::SET_CAPACITIES, &Capacity::encode(capacities));
        }
    }

    /// Returns the capacities that were applied last.
    pub fn capacities(&self) -> &[Capacity] {
        self.machine.capacities()
    }

    /// Returns the replicated state size and the bytes that this member has allocated for the tree.
    pub fn state_size(&self) -> (u64, u64) {
        (self.machine.state_bytes(), self.machine.memory_bytes())
    }

    /// Runs one slice of compaction. Returns whether to call it again soon.
    pub fn compact(&mut self) -> bool {
        !self.is_amid_request() && self.machine.compact(COMPACTION_STEPS_MAX)
    }

    pub(super) fn compact_after_entry(&mut self, entry_bytes: usize) {
        self.machine.compact((entry_bytes / ENTRY_BYTES_PER_STEP).min(COMPACTION_STEPS_MAX));
    }

    /// Bounds the copy-on-write records of a snapshot in progress. Unbounded by default.
    pub const fn limit_snapshot_backlog(&mut self, bytes_max: usize) {
        self.snapshot_backlog_bytes_max = bytes_max;
    }

    /// Returns whether `apply` is paused until `snapshot_next` has drained some copy-on-write records.
    pub fn is_blocked_by_snapshot(&self) -> bool {
        self.machine.store().walk_backlog_bytes() > self.snapshot_backlog_bytes_max
    }
}

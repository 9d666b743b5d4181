//! Numbers this node's batches of writes and tracks them until they are applied.
//!
//! The Python server resends every pending batch to each new leader, and the state machine skips duplicates
//! (`machine/applied_batches.rs`). A batch is therefore lost only if it cannot be delivered, or if another process
//! has taken over this member ID.
//!
//! When a batch is lost, every connection with a write in flight is closed. Otherwise a client could wait forever,
//! or have a later write applied without the earlier one.

use std::collections::VecDeque;
use std::sync::Arc;

use super::Proposals;
use crate::entry::BatchId;
use crate::front::auth::sets::AuthSets;
use crate::front::config::Config;
use crate::machine::Machine;

/// The state of this process's batch numbering. Batches are numbered consecutively within a *run*. After a
/// batch is lost, a new run starts and numbering restarts.
#[derive(Debug, Default)]
pub struct Numbering {
    /// The generation of the batch sequence numbers, which increases each time numbering restarts. It is 0 until
    /// the first batch of the new generation is created.
    run: u32,
    /// The number of batches created since batch numbering last restarted.
    sequence: u64,
    /// The number of batches that this process created before batch numbering last restarted. All of them are applied
    /// or abandoned.
    before: u64,
    /// The highest `run` value that this process has used. It may not appear in the log yet.
    latest_run: u32,
}

/// An encoded batch of write requests from one member's clients.
pub type BatchBytes = Arc<[u8]>;

/// This node's in-flight batches (neither applied nor abandoned) as (batch number, content), oldest first.
#[derive(Debug, Default)]
pub struct PendingBatches {
    batches: VecDeque<(u64, BatchBytes)>,
    pub(super) bytes: usize,
}

impl Proposals {
    /// Returns whether any batch has been created since startup, or since the pending batches were last abandoned.
    pub const fn has_started_run(&self) -> bool {
        self.numbering.run != 0
    }

    /// Assigns a sequence number to the next batch of writes, and returns that batch. Returns `None` if at
    /// least `pending_bytes_max` bytes are already in flight.
    pub fn next_batch(
        &mut self,
        pending_bytes_max: usize,
        sets: &mut AuthSets,
        config: &Config,
        machine: &Machine,
    ) -> Option<(u64, BatchBytes)> {
        self.drop_completed(config, machine);
        if self.batches.is_empty() || self.pending.bytes >= pending_bytes_max {
            return None;
        }
        self.batches.fill(sets);
        let mut batch = Vec::with_capacity(self.batches.next_bytes());
        self.finish_own(&mut batch, config, machine);
        let taken = (self.numbering.before + self.numbering.sequence, BatchBytes::from(batch));
        self.pending.bytes += taken.1.len();
        self.pending.batches.push_back(taken.clone());
        Some(taken)
    }

    /// Returns the batches to resend to a new leader, oldest first.
    pub fn pending_batches(
        &mut self,
        config: &Config,
        machine: &Machine,
    ) -> &VecDeque<(u64, BatchBytes)> {
        self.drop_completed(config, machine);
        &self.pending.batches
    }

    /// Returns whether any write of this node's clients is queued or in flight.
    pub fn has_own_writes(&mut self, config: &Config, machine: &Machine) -> bool {
        !(self.batches.is_empty() && self.pending_batches(config, machine).is_empty())
    }

    pub fn drop_completed(&mut self, config: &Config, machine: &Machine) {
        let completed = self.last_completed_batch(config, machine);
        let Self { pending: PendingBatches { batches, bytes }, .. } = self;
        while let Some((number, batch)) = batches.front()
            && *number <= completed
        {
            *bytes -= batch.len();
            batches.pop_front();
        }
    }

    /// Returns the number of the last batch that was applied or abandoned.
    pub fn last_completed_batch(&self, config: &Config, machine: &Machine) -> u64 {
        let known = machine.progress(config.member);
        let is_own = (known.run, known.origin) == (self.numbering.run, config.origin);
        self.numbering.before + if is_own { known.sequence } else { 0 }
    }

    fn finish_own(&mut self, out: &mut Vec<u8>, config: &Config, machine: &Machine) {
        let numbering = &mut self.numbering;
        if numbering.run == 0 {
            // Batch numbering restarts, so choose a generation (`run`) higher than any known for this member. If
            // the log turns out to contain an even higher generation, the state machine ignores the new batches and
            // this node chooses again.
            let known = machine.progress(config.member);
            numbering.run = known.run.max(numbering.latest_run).saturating_add(1);
            numbering.latest_run = numbering.run;
        }
        numbering.sequence += 1;
        let (member, origin) = (config.member, config.origin);
        let id = BatchId { member, run: numbering.run, origin, sequence: numbering.sequence };
        self.batches.finish(id, out);
    }

    /// Returns whether the batch belongs to this process's current batch sequence, and so has not been abandoned.
    pub fn is_current(&self, id: BatchId, config: &Config) -> bool {
        (id.member, id.run, id.origin) == (config.member, self.numbering.run, config.origin)
    }

    /// Abandons the pending batches. The next batch starts a new batch sequence.
    pub fn abandon_run(&mut self, sets: &mut AuthSets) {
        self.numbering.before += self.numbering.sequence;
        (self.numbering.run, self.numbering.sequence) = (0, 0);
        // Also discard the batches that are still being built. They may hold writes that a client sent after its
        // abandoned writes, and applying only the later ones would break the client's write order.
        self.batches.discard(sets, |_| {});
    }
}

//! Batches of writes on their way to the leader: they are numbered, and given up when one is lost.
//!
//! A batch is kept until it is settled, and the driver sends it again to every new leader. `machine/applied_batches.rs`
//! explains why it is applied once. So a batch is lost only if it cannot be delivered, or if another process has taken
//! the place of this member. Then every connection that waits for a write is closed. Otherwise a client would wait
//! for ever, or a later write of it would be carried out without the earlier one.

use std::collections::VecDeque;
use std::sync::Arc;

use super::Proposals;
use crate::entry::BatchId;
use crate::front::auth::sets::AuthSets;
use crate::front::config::Config;
use crate::machine::Machine;

/// How far this process has numbered its batches.
#[derive(Debug, Default)]
pub struct Numbering {
    /// 0 until the first batch of a run is numbered.
    run: u32,
    /// Batches numbered in this run.
    sequence: u64,
    /// Batches of earlier runs of this process: they are applied or given up.
    before: u64,
    /// The latest run that this process began. The log may not show it yet.
    latest_run: u32,
}

/// Encoded requests of this node's clients.
pub type BatchBytes = Arc<[u8]>;

/// Batches of this node that are neither applied nor given up, with their numbers, oldest first.
#[derive(Debug, Default)]
pub struct PendingBatches {
    batches: VecDeque<(u64, BatchBytes)>,
    pub(super) bytes: usize,
}

impl Proposals {
    /// Returns whether a batch of the current run has been numbered.
    pub const fn has_started_run(&self) -> bool {
        self.numbering.run != 0
    }

    /// The oldest gathered writes of this node's clients as a batch, and its number: 1, 2, 3 …, never
    /// the same twice. There is none while so many bytes are unsettled. Then this node soon stops reading its clients.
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

    /// What each new leader is to be sent again, in this order.
    pub fn pending_batches(
        &mut self,
        config: &Config,
        machine: &Machine,
    ) -> &VecDeque<(u64, BatchBytes)> {
        self.drop_completed(config, machine);
        &self.pending.batches
    }

    /// Whether writes of this node's clients are gathered or under way.
    pub fn has_own_writes(&mut self, config: &Config, machine: &Machine) -> bool {
        !(self.batches.is_empty() && self.pending_batches(config, machine).is_empty())
    }

    pub fn drop_completed(&mut self, config: &Config, machine: &Machine) {
        let settled = self.last_completed_batch(config, machine);
        let Self { pending: PendingBatches { batches, bytes }, .. } = self;
        while let Some((number, batch)) = batches.front()
            && *number <= settled
        {
            *bytes -= batch.len();
            batches.pop_front();
        }
    }

    /// Batches up to this number are applied or given up.
    pub fn last_completed_batch(&self, config: &Config, machine: &Machine) -> u64 {
        let known = machine.progress(config.member);
        let is_own = (known.run, known.origin) == (self.numbering.run, config.origin);
        self.numbering.before + if is_own { known.sequence } else { 0 }
    }

    fn finish_own(&mut self, out: &mut Vec<u8>, config: &Config, machine: &Machine) {
        let numbering = &mut self.numbering;
        if numbering.run == 0 {
            // Higher than every run of this member that this node knows of. If there was a still higher one, the
            // batches of this run are superseded, and the node begins another.
            let known = machine.progress(config.member);
            numbering.run = known.run.max(numbering.latest_run).saturating_add(1);
            numbering.latest_run = numbering.run;
        }
        numbering.sequence += 1;
        let (member, origin) = (config.member, config.origin);
        let id = BatchId { member, run: numbering.run, origin, sequence: numbering.sequence };
        self.batches.finish(id, out);
    }

    /// Returns whether a batch belongs to the current run of this process.
    pub fn is_current(&self, id: BatchId, config: &Config) -> bool {
        (id.member, id.run, id.origin) == (config.member, self.numbering.run, config.origin)
    }

    /// Abandons the unsettled batches. The next batch begins a new run.
    pub fn abandon_run(&mut self, sets: &mut AuthSets) {
        self.numbering.before += self.numbering.sequence;
        (self.numbering.run, self.numbering.sequence) = (0, 0);
        // Later writes come from the same connections, and must not be applied without the lost ones.
        self.batches.discard(sets, |_| {});
    }
}

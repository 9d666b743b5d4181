//! Batches of writes on their way to the leader: they are numbered, and given up when one is lost.
//!
//! A batch is kept until it is settled, and the driver sends it again to every new leader. `machine/applied_batches.rs`
//! explains why it is applied once. So a batch is lost only if it cannot be delivered, or if another process has taken
//! the place of this member. Then every connection that waits for a write is closed. Otherwise a client would wait
//! for ever, or a later write of it would be carried out without the earlier one.

use std::collections::VecDeque;
use std::sync::Arc;

use super::connections::PendingKind;
use super::{Action, Front};
use crate::entry::BatchId;
use crate::machine::Verdict;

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
    pub bytes: usize,
}

impl Front {
    /// For a node that learns only later which member it is. Has no effect once a batch is numbered.
    pub const fn set_member(&mut self, member: u32) {
        if self.numbering.run == 0 {
            self.config.member = member;
        }
    }

    /// Sets whether the entries that this node builds as leader enforce hard quotas.
    pub const fn set_quota_enforcement(&mut self, enabled: bool) {
        self.rules.enforces_quotas = enabled;
    }

    /// The oldest gathered writes of this node's clients as a batch, and its number: 1, 2, 3 …, never
    /// the same twice. There is none while so many bytes are unsettled. Then this node soon stops reading its clients.
    pub fn next_batch(&mut self, pending_bytes_max: usize) -> Option<(u64, BatchBytes)> {
        self.forget_settled();
        if self.batches.is_empty() || self.unsettled.bytes >= pending_bytes_max {
            return None;
        }
        self.batches.fill(&mut self.auth_sets);
        let mut batch = Vec::with_capacity(self.batches.next_bytes());
        self.finish_own(&mut batch);
        let taken = (self.numbering.before + self.numbering.sequence, BatchBytes::from(batch));
        self.unsettled.bytes += taken.1.len();
        self.unsettled.batches.push_back(taken.clone());
        self.read_stopped_again();
        Some(taken)
    }

    /// What each new leader is to be sent again, in this order.
    pub fn pending_batches(&mut self) -> &VecDeque<(u64, BatchBytes)> {
        self.forget_settled();
        &self.unsettled.batches
    }

    /// Whether writes of this node's clients are gathered or under way.
    pub fn has_own_writes(&mut self) -> bool {
        !(self.batches.is_empty() && self.pending_batches().is_empty())
    }

    pub(super) fn forget_settled(&mut self) {
        let settled = self.batches_settled();
        let Self { unsettled: PendingBatches { batches, bytes }, .. } = self;
        while let Some((number, batch)) = batches.front()
            && *number <= settled
        {
            *bytes -= batch.len();
            batches.pop_front();
        }
    }

    /// Batches up to this number are applied or given up.
    pub(super) fn batches_settled(&self) -> u64 {
        let known = self.machine.progress(self.config.member);
        let is_own = (known.run, known.origin) == (self.numbering.run, self.config.origin);
        self.numbering.before + if is_own { known.sequence } else { 0 }
    }

    /// The time to write into the next entry. `wall_ms`: the wall clock.
    pub(super) fn time_of_entry(&mut self, wall_ms: i64) -> i64 {
        self.entry_time.now(wall_ms, self.machine.time_ms(), self.seen_us)
    }

    fn finish_own(&mut self, out: &mut Vec<u8>) {
        let numbering = &mut self.numbering;
        if numbering.run == 0 {
            // Higher than every run of this member that this node knows of. If there was a still higher one, the
            // batches of this run are superseded, and the node begins another.
            let known = self.machine.progress(self.config.member);
            numbering.run = known.run.max(numbering.latest_run).saturating_add(1);
            numbering.latest_run = numbering.run;
        }
        numbering.sequence += 1;
        let (member, origin) = (self.config.member, self.config.origin);
        let id = BatchId { member, run: numbering.run, origin, sequence: numbering.sequence };
        self.batches.finish(id, out);
    }

    /// Stops resending the unsettled batches, and closes the connections that wait for a write.
    pub fn discard_batches(&mut self) {
        self.begin_turn();
        self.give_up_batches("its writes could not be delivered to the leader");
        self.forget_settled();
        self.read_stopped_again();
    }

    /// This batch is not applied. If it was applied before, its clients were answered then.
    pub(super) fn skip(&mut self, id: BatchId, verdict: Verdict) {
        self.metrics.batches_skipped += 1;
        let is_current = (id.member, id.run, id.origin)
            == (self.config.member, self.numbering.run, self.config.origin);
        if !is_current {
            return;
        }
        match verdict {
            Verdict::Apply | Verdict::Repeated => {}
            Verdict::Gap => self.give_up_batches("a batch of writes before its own was lost"),
            Verdict::Superseded => {
                self.give_up_batches("another process writes as the same member of the ensemble");
            }
        }
    }

    /// Begins a new run. Batches of the last one will not be applied, or nobody will be told.
    fn give_up_batches(&mut self, reason: &'static str) {
        let Self { numbering, connections, batches, .. } = self;
        numbering.before += numbering.sequence;
        (numbering.run, numbering.sequence) = (0, 0);
        // Gathered writes are dropped too. They come from the same connections, and must not be done without the lost
        // ones.
        batches.forget(&mut self.auth_sets, |_| {});
        let waits = connections.iter().filter(|connection| {
            connection.queue.iter().any(|pending| matches!(pending.kind, PendingKind::Write))
        });
        let lost: Vec<u64> = waits.map(|connection| connection.id).collect();
        self.metrics.batches_discarded += 1;
        for id in lost {
            self.end(id, Action::Abort, reason);
        }
    }
}

//! On a leader: the batches that wait for the next entry, its own and those that followers have forwarded.
//!
//! Members share the entries equally, by bytes, and the batches of each member stay in order.
//! The queue is bounded by what each member may keep unsettled. The batcher
//! decides when an entry leaves (`server/write_path/batchers.py`); this file tells it whether anybody is missing.

use std::collections::BTreeMap;

use super::Proposals;
use super::forwarding::BatchBytes;
use crate::entry::{Batch, BatchId, begin_entry};
use crate::fairness::FairQueue;
use crate::front::config::Config;
use crate::machine::Machine;

/// Why a follower's batch is not taken. No sound member sends such a batch, so its link should end.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BatchError {
    Malformed,
    /// A batch before this one is missing.
    Gap,
}

/// The payload of an entry, and the followers whose clients wait for it.
#[derive(Debug, PartialEq, Eq)]
pub struct Proposal {
    pub payload: Vec<u8>,
    pub followers: Vec<u32>,
}

#[derive(Debug)]
struct Queued {
    member: u32,
    bytes: BatchBytes,
    /// Its clients ask again at once when they are answered.
    is_prompt: bool,
}

#[derive(Debug, Default)]
pub struct ProposalQueue {
    batches: FairQueue<u32, Queued>,
    /// The number that comes next over each follower's link.
    expected: BTreeMap<u32, u64>,
    /// Members with prompt clients in the last entry, of whom no further batch is here.
    awaited: Vec<u32>,
    /// Whether the last entry had prompt clients.
    was_prompt: bool,
    /// Whether the leader's decisions did not fit into the last entry.
    deferred_decisions: bool,
}

impl ProposalQueue {
    fn push(&mut self, queued: Queued) {
        self.batches.push(queued.member, queued.bytes.len(), queued);
    }

    /// What fits into one entry; one batch at least, if there is any.
    fn take(&mut self, bytes_max: usize) -> Vec<Queued> {
        let (mut taken, mut bytes) = (Vec::new(), 0);
        while let Some(next) = self.batches.peek()
            && (taken.is_empty() || bytes + next.bytes.len() <= bytes_max)
        {
            bytes += next.bytes.len();
            taken.extend(self.batches.pop());
        }
        self.awaited.clear();
        self.awaited.extend(taken.iter().filter(|one| one.is_prompt).map(|one| one.member));
        self.was_prompt = !self.awaited.is_empty();
        if !self.batches.is_empty() {
            self.awaited.clear(); // entries are full: there is no room for more
        }
        taken
    }
}

impl Proposals {
    /// Takes a follower's batch. One that has come over this link before is passed over.
    pub fn queue_batch(
        &mut self,
        member: u32,
        number: u64,
        bytes: &[u8],
        is_prompt: bool,
    ) -> Result<(), BatchError> {
        let queue = &mut self.queue;
        let expected = queue.expected.entry(member).or_insert(number);
        if number != *expected {
            return if number < *expected { Ok(()) } else { Err(BatchError::Gap) };
        }
        // Sequence 0 marks what a leader has decided: no follower may send that.
        if !Batch::check(bytes).is_ok_and(|id| id.sequence != 0) {
            return Err(BatchError::Malformed);
        }
        *expected = number.saturating_add(1);
        queue.awaited.retain(|&awaited| awaited != member);
        queue.push(Queued { member, bytes: bytes.into(), is_prompt });
        Ok(())
    }

    /// The link to a follower is gone. Over the next one it begins again with its first unsettled batch.
    pub fn discard_queued_batches(&mut self, member: u32) {
        let queue = &mut self.queue;
        queue.expected.remove(&member);
        queue.awaited.retain(|&awaited| awaited != member);
        queue.batches.retain(|queued| queued.member != member);
    }

    /// Queues a batch of the leader's own clients.
    pub fn queue_own_batch(&mut self, member: u32, bytes: BatchBytes, is_prompt: bool) {
        self.queue.push(Queued { member, bytes, is_prompt });
    }

    /// Builds the next entry from the leader's decisions and the queued batches.
    pub fn next_entry(
        &mut self,
        config: &Config,
        machine: &Machine,
        wall_ms: i64,
        now_us: i64,
    ) -> Option<Proposal> {
        // A stream of full batches must not delay the memory alarm or session expiry indefinitely.
        let taken = if self.queue.deferred_decisions && !self.decisions.is_empty() {
            Vec::new()
        } else {
            self.queue.take(config.batch_bytes_max)
        };
        let batches: Vec<&[u8]> = taken.iter().map(|queued| &*queued.bytes).collect();
        let payload = self.build_entry(&batches, config, machine, wall_ms, now_us)?;
        self.queue.deferred_decisions = !self.decisions.is_empty();
        let members = taken.iter().map(|queued| queued.member);
        Some(Proposal { payload, followers: members.filter(|&one| one != config.member).collect() })
    }

    pub fn build_entry(
        &mut self,
        batches: &[&[u8]],
        config: &Config,
        machine: &Machine,
        wall_ms: i64,
        now_us: i64,
    ) -> Option<Vec<u8>> {
        let bytes = batches.iter().map(|batch| batch.len()).sum::<usize>()
            + self.decisions.finished_bytes();
        // An entry has a longest size. Decisions that do not fit can wait for the next one.
        let fits = batches.is_empty() || bytes <= config.batch_bytes_max;
        let decides = fits && !self.decisions.is_empty();
        if batches.is_empty() && !decides {
            return None;
        }
        let mut entry =
            begin_entry(self.entry_time.now(wall_ms, machine.time_ms(), now_us), self.rules, bytes);
        if decides {
            self.decisions.finish(BatchId::of_leader(config.origin), &mut entry);
        }
        for batch in batches {
            entry.extend_from_slice(batch);
        }
        Some(entry)
    }

    /// There is something for the log: for `next_entry` on a leader, for `next_batch` on a follower.
    pub fn wants_batch(&self) -> bool {
        !(self.batches.is_empty() && self.decisions.is_empty() && self.queue.batches.is_empty())
    }

    /// There is something for the log, and its clients ask again at once when they are answered.
    pub fn wants_prompt_batch(&self) -> bool {
        let clients = &self.batches.clients;
        self.wants_batch()
            && if self.leading { self.queue.was_prompt } else { clients.are_prompt() }
    }

    /// There is something for the log, and no prompt client is missing in it. A leader also misses those of followers.
    pub fn wants_complete_batch(&self, config: &Config) -> bool {
        let own_have_returned = !self.batches.is_empty() && self.batches.is_complete();
        let is_back = |&member: &u32| member == config.member && own_have_returned;
        self.wants_batch()
            && if self.leading {
                self.queue.awaited.iter().all(is_back)
            } else {
                own_have_returned || !self.batches.clients.are_prompt()
            }
    }
}

//! Collects everything that is proposed to the log: client writes, the leader's own requests and membership changes.
//!
//! ```text
//! client writes ─► batch.rs ─► forwarding.rs ─► (on the leader) queue.rs ─► log entry
//!                                                           decisions.rs ─┘
//! ```

pub mod batch;
pub mod decisions;
pub mod entry_time;
pub mod expected_writes;
pub mod forwarding;
pub mod queue;

use std::collections::BTreeMap;

use batch::{Batches, WriteHeader};
use entry_time::EntryTime;
use forwarding::{Numbering, PendingBatches};
use queue::ProposalQueue;

use super::auth::sets::AuthSets;
use super::config::Config;
use crate::entry::{BatchBuilder, Rules};
use crate::machine::Machine;

/// The writes that this node has accepted and not applied yet.
pub struct Proposals {
    batches: Batches,
    numbering: Numbering,
    pending: PendingBatches,
    queue: ProposalQueue,
    /// Internal requests, such as session expiries, that the leader adds to its next entry.
    decisions: BatchBuilder,
    /// The number of proposed removals of empty containers and expired TTL znodes (`COLLECT` requests) that
    /// are not applied yet. The next scan for such znodes starts only when this is 0.
    collecting: usize,
    /// The number of proposed rounds of session expiries (`EXPIRE_SESSIONS` requests) that are not applied yet.
    expiring: usize,
    /// The `reconfig` requests that the Python server has not yet collected, as (connection ID, request
    /// body).
    reconfigs: Vec<(u64, Box<[u8]>)>,
    leading: bool,
    entry_time: EntryTime,
    /// The options, such as quota enforcement, that this node stores in the entries that it builds.
    rules: Rules,
    /// The reason why writes are being rejected, or `None` while they are accepted.
    rejection: Option<Box<str>>,
}

impl Proposals {
    pub fn new(config: &Config) -> Self {
        Self {
            batches: Batches::new(config.batch_bytes_max, config.sasl_enabled),
            numbering: Numbering::default(),
            pending: PendingBatches::default(),
            queue: ProposalQueue::default(),
            decisions: BatchBuilder::default(),
            collecting: 0,
            expiring: 0,
            reconfigs: Vec::new(),
            leading: true,
            entry_time: EntryTime::default(),
            rules: Rules::default(),
            rejection: None,
        }
    }

    /// Adds a write to the next batch.
    pub fn push(&mut self, sets: &mut AuthSets, header: WriteHeader, body: &[u8]) {
        self.queue.expected_writes.note_arrived(1);
        self.batches.push(sets, header, body);
    }

    /// Records that a client's write was applied, regardless of which member received it.
    pub const fn note_applied(&mut self) {
        if self.leading {
            self.queue.expected_writes.note_completed();
        }
    }

    /// Returns whether so many batches are waiting for the log that no more writes should be accepted.
    pub const fn is_full(&self) -> bool {
        self.batches.is_full()
    }

    /// Returns the size of this node's writes that are not applied yet.
    pub const fn bytes(&self) -> usize {
        self.batches.bytes() + self.pending.bytes
    }

    pub const fn is_leading(&self) -> bool {
        self.leading
    }

    /// Tells the engine whether this node is now the leader. After a leader change every member, including
    /// the new leader, resubmits its pending batches.
    pub fn set_leader(&mut self, leading: bool, config: &Config, machine: &Machine) {
        if !leading {
            // Discard the requests that this node generated as leader, such as session expiries. The next leader
            // generates its own.
            self.discard_decisions();
        }
        self.leading = leading;
        self.queue = ProposalQueue::default();
        if leading {
            for (_, bytes) in self.pending_batches(config, machine).clone() {
                self.queue_own_batch(config.member, bytes);
            }
        }
    }

    /// Sets whether the entries that this node builds as leader enforce hard quotas.
    pub const fn set_quota_enforcement(&mut self, enabled: bool) {
        self.rules.enforces_quotas = enabled;
    }

    /// Sets whether the entries that this node builds as leader derive session IDs from their time.
    pub const fn set_dated_sessions(&mut self, enabled: bool) {
        self.rules.dates_sessions = enabled;
    }

    /// Returns the reason why writes are being rejected, or `None` while they are accepted.
    pub fn rejection(&self) -> Option<&str> {
        self.rejection.as_deref()
    }

    pub const fn rejects_writes(&self) -> bool {
        self.rejection.is_some()
    }

    pub fn accept_writes(&mut self) {
        self.rejection = None;
    }

    /// Starts rejecting writes, and discards the queued writes that have not been sent in a batch yet.
    /// Returns the number of discarded writes per connection.
    pub fn reject_writes(&mut self, reason: &str, sets: &mut AuthSets) -> BTreeMap<u64, usize> {
        self.rejection = Some(reason.into());
        let mut discarded = BTreeMap::new();
        self.batches.discard(sets, |conn| *discarded.entry(conn).or_default() += 1);
        self.discard_decisions();
        discarded
    }

    pub fn push_reconfig(&mut self, id: u64, body: &[u8]) {
        self.reconfigs.push((id, body.into()));
    }

    pub const fn has_reconfigs(&self) -> bool {
        !self.reconfigs.is_empty()
    }

    pub fn take_reconfigs(&mut self) -> Vec<(u64, Box<[u8]>)> {
        core::mem::take(&mut self.reconfigs)
    }
}

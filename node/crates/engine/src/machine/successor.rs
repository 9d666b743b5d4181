//! Makes the state the beginning of another cluster, for a forced recovery or a restored backup.
//!
//! **The problem.** A majority of the disks is lost for good, so no leader can be elected. A person decides to go on
//! with the data of one survivor. They may lack writes that clients have seen:
//!
//! ```text
//! lost members    zxid 1 ... 700 ... 900
//! survivor        zxid 1 ... 700
//! ```
//!
//! - The survivor could write into its log that it is the only member now. But then the cluster is still the same one.
//!   A lost disk that comes back is believed, and there are two histories with the same indexes and terms.
//! - It could be another cluster that counts on from 700. But then 701 to 900 are given to other writes, and a client
//!   that has seen the first ones takes these for them.
//!
//! **The solution** is another cluster that counts from far above. The epoch of its zxids, and its session ids, are
//! taken from the clock. So they are new even if the same data are restored twice. The passwords of sessions are
//! computed from a new secret, so every old client is told that its session has expired: what it has seen, or a lock
//! that it holds, may be lost.
//!
//! Source: ADR 9. `server/state/forced_recovery.py` has the other steps, and `storage/directory_swap.py` puts the new
//! data in the place of the old ones.

use super::Machine;
use super::applied_batches::AppliedBatches;
use super::sessions::{ClusterIdentity, id_at};

/// Why there is no successor.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NoSuccessor {
    /// The state is that before the first entry.
    NotBegun,
    /// The highest epoch of zxids is in use.
    LastEpoch,
}

/// A zxid is an epoch and, in so many bits, a count, as in `ZooKeeper`.
const COUNT_BITS: u32 = 32;
/// The beginning of 2026. Epochs are 31 bits, so they count seconds from here until 2094.
const FIRST_EPOCH_MS: i64 = 1_767_225_600_000;
/// Session ids skipped when the clock is behind: more than can have been given out since this state was saved.
const SESSIONS_SKIPPED: i64 = 1 << 32;

impl Machine {
    /// Begins another epoch of zxids, in the name of another cluster. The tree stays. Sessions stay until
    /// they time out, with their ephemeral znodes, so that who held a lock has time to notice; their
    /// clients cannot take them up. Of the batches of the old members none will come again.
    pub fn fork_cluster(
        &mut self,
        identity: ClusterIdentity,
        now_ms: i64,
    ) -> Result<(), NoSuccessor> {
        if !self.bootstrapped() {
            return Err(NoSuccessor::NotBegun);
        }
        let by_clock = now_ms.saturating_sub(FIRST_EPOCH_MS) / 1000;
        let next = (self.zxid >> COUNT_BITS) + 1;
        let epoch = next.max(by_clock.min(i64::from(i32::MAX)));
        if epoch > i64::from(i32::MAX) {
            return Err(NoSuccessor::LastEpoch);
        }
        self.zxid = epoch << COUNT_BITS;
        let sessions = &mut self.sessions;
        sessions.keep_foreign(0);
        sessions.identity = Some(identity);
        let by_clock = id_at(sessions.next_id, now_ms);
        sessions.next_id = if by_clock > sessions.next_id {
            by_clock
        } else {
            sessions.next_id.saturating_add(SESSIONS_SKIPPED)
        };
        self.members = AppliedBatches::default();
        self.capacities.clear();
        Ok(())
    }
}

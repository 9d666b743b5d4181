//! Limits on the work that the state machine does before it yields, and on the size of an atomic write
//! (docs/design/limits.md#metered-work).
//!
//! These limits are independent. Work (`meter.rs`) only decides when to yield, so the count may differ between
//! members. The size of a write decides whether the write succeeds, so it must be computed from replicated state
//! alone.

use super::Machine;
use super::tree::Tree;
use crate::error::ErrorCode;
use crate::meter::Meter;
use crate::store::SubtreeSize;

/// The cost of decoding one read request or watched path and setting its watch, in units of about 10 ns.
pub const PATH: usize = 20;
/// The cost of decoding one write operation and encoding its result, excluding store accesses, in units of about 10 ns.
pub(super) const OPERATION: usize = 40;
/// The cost of finding the watches that one event triggers, in units of about 10 ns.
pub const EVENT: usize = 10;
/// The cost of sending one event to one watcher, in units of about 10 ns.
pub const EVENT_SENT: usize = 20;

/// Maximum number of znodes that one write may remove recursively or scan for a quota. Removing this many
/// znodes blocks reads for about a second.
///
/// Changing this limit, `BYTES_PER_ZNODE` or `WRITE_BYTES_MAX` changes the outcome of applying existing log
/// entries.
pub const WRITE_ZNODES_MAX: u64 = 2_000_000;
/// In a recursive delete, every `BYTES_PER_ZNODE` bytes of paths and data count as one extra znode toward
/// `WRITE_ZNODES_MAX`. Hashing this many bytes takes about as long as removing a znode.
const BYTES_PER_ZNODE: u64 = 4096;
/// The most memory that one write may allocate for overwritten values and new ACLs. A separate limit is needed because
/// a small request can overwrite many large values.
pub const WRITE_BYTES_MAX: usize = 32 << 20;

/// The size of the current write so far, checked against `WRITE_ZNODES_MAX` and `WRITE_BYTES_MAX`. All operations
/// in a multi share one total.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct WriteSize {
    pub znodes: u64,
    pub bytes: usize,
}

impl WriteSize {
    /// Returns this write size, increased by the cost of removing `subtree`.
    pub const fn with_removal(self, subtree: SubtreeSize) -> Self {
        let more = subtree.znodes + (subtree.path_bytes + subtree.data_bytes) / BYTES_PER_ZNODE;
        Self { znodes: self.znodes + more, ..self }
    }

    /// Fails with `BAD_ARGUMENTS` if the write exceeds `WRITE_ZNODES_MAX` or `WRITE_BYTES_MAX`.
    pub const fn check(self) -> Result<(), ErrorCode> {
        if self.znodes > WRITE_ZNODES_MAX || self.bytes > WRITE_BYTES_MAX {
            return Err(ErrorCode::BAD_ARGUMENTS);
        }
        Ok(())
    }
}

/// A work limit: the value of the work counter at which the state machine must yield.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Turn(u64);

impl Turn {
    pub const UNLIMITED: Self = Self(u64::MAX);
}

impl Tree {
    pub(super) const fn steps(&self) -> u64 {
        self.store.meter().steps() + self.acls.meter.steps()
    }

    pub(super) const fn is_over(&self, turn: Turn) -> bool {
        self.steps() >= turn.0
    }
}

impl Machine {
    /// Returns the total work done so far, in units of about 10 ns. A restore resets the count.
    pub const fn steps(&self) -> u64 {
        self.tree.steps()
    }

    /// Returns the work counter, so that the `front` module can add its own work to the same total.
    pub const fn meter(&self) -> &Meter {
        self.tree.store.meter()
    }

    /// Returns a work limit that is reached after `steps` more units of work.
    pub const fn turn(&self, steps: u64) -> Turn {
        Turn(self.steps().saturating_add(steps))
    }

    pub const fn is_over(&self, turn: Turn) -> bool {
        self.tree.is_over(turn)
    }
}

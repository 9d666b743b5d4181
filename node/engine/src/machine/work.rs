//! Counts work that neither a request nor its answer shows.
//!
//! A step is about ten nanoseconds. Only work that may be long is counted, so most requests count nothing. The count
//! decides how much this node does in one turn, and never the outcome of a request.

use core::cell::Cell;

use super::Machine;

/// Looking at a znode of a subtree, or of a session.
pub(super) const ZNODE: usize = 1;
/// Making, comparing and writing one more path, and setting a watch.
pub const PATH: usize = 20;
/// Carrying out one operation of a write.
pub(super) const OPERATION: usize = 100;
/// Telling watches of one event, and sending it to one of them.
pub const EVENT: usize = 10;
pub const EVENT_SENT: usize = 20;
/// Bytes that are copied in a step.
pub const BYTES: usize = 64;

/// Steps so far; wraps.
#[derive(Debug, Default)]
pub(super) struct Work(Cell<u64>);

impl Machine {
    /// Steps so far, of reads and of what others have added; to be compared with earlier ones.
    pub const fn steps(&self) -> u64 {
        self.work.0.get()
    }

    /// Counts work; also that of the front, so that there is one count.
    pub fn add_steps(&self, steps: usize) {
        self.work.0.set(self.work.0.get().wrapping_add(steps as u64));
    }
}

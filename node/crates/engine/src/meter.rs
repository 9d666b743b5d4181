//! Counts work in steps of about ten nanoseconds.
//!
//! The store and the ACL table charge their meters on every access, so operations are metered automatically. The count
//! depends on memory layout and caches. It determines when the engine yields, but never the result of a request.

use core::cell::Cell;

/// Bytes that are copied in one step.
const COPIED_BYTES_PER_STEP: usize = 32;
/// Bytes that are parsed, validated or hashed in one step.
const PROCESSED_BYTES_PER_STEP: usize = 8;

/// A running total of steps. It does not overflow: 2^64 steps take thousands of years.
#[derive(Debug, Default)]
pub struct Meter(Cell<u64>);

impl Meter {
    pub const fn steps(&self) -> u64 {
        self.0.get()
    }

    #[inline]
    pub fn charge(&self, steps: usize) {
        self.0.set(self.0.get().wrapping_add(steps as u64));
    }

    /// Charges for copying `bytes`.
    #[inline]
    pub fn charge_copy(&self, bytes: usize) {
        self.charge(bytes / COPIED_BYTES_PER_STEP);
    }

    /// Charges for parsing, validating or hashing `bytes`.
    #[inline]
    pub fn charge_processing(&self, bytes: usize) {
        self.charge(bytes / PROCESSED_BYTES_PER_STEP);
    }
}

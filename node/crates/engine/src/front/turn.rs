//! Bounds the work done in one call into the engine, so that no client delays the others for long.

use super::limits::{STEPS_MAX, STEPS_MIN};
use crate::machine::{Machine, Turn};

/// The current time and the work limit of the engine call in progress.
#[derive(Debug, Default)]
pub struct CurrentTurn {
    /// The latest reading of the monotonic clock.
    now_us: i64,
    /// The value of the state machine's work counter at the start of the current engine call.
    steps_before: u64,
}

impl CurrentTurn {
    pub const fn now_us(&self) -> i64 {
        self.now_us
    }

    pub const fn observe(&mut self, now_us: i64) {
        self.now_us = now_us;
    }

    pub fn begin(&mut self, machine: &Machine) {
        self.steps_before = machine.steps();
    }

    /// Starts an engine call that gets `1 / count` of the usual work limit, but at least `STEPS_MIN`.
    pub fn begin_shared(&mut self, machine: &Machine, count: usize) {
        let share = (STEPS_MAX / count as u64).max(STEPS_MIN);
        self.steps_before = machine.steps().wrapping_sub(STEPS_MAX - share);
    }

    /// Exempts `steps` units of work from the work limit of the current engine call.
    pub const fn exclude(&mut self, steps: u64) {
        self.steps_before = self.steps_before.wrapping_add(steps);
    }

    /// Returns how much more work the current engine call may do. The result is at least `STEPS_MIN`, enough for a
    /// small read.
    pub fn remaining(&self, machine: &Machine) -> Turn {
        let used = machine.steps().wrapping_sub(self.steps_before);
        machine.turn(STEPS_MAX.saturating_sub(used).max(STEPS_MIN))
    }

    pub fn is_exhausted(&self, machine: &Machine) -> bool {
        machine.steps().wrapping_sub(self.steps_before) >= STEPS_MAX
    }
}

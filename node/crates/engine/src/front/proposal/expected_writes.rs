//! Estimates whether more writes are about to join the leader's next entry.
//!
//! An entry costs nearly the same whether it holds one write or a hundred, and each completed write is usually followed
//! by a new one. If an entry is proposed with the first of the new writes, the others need another entry, and the pattern
//! persists: in one measurement, 30 clients on three nodes averaged only ten writes per entry.
//!
//! So an entry is *complete* once the queue has refilled, that is, once about as many writes have arrived as have
//! completed since the previous entry. It does not matter which clients send them. `server/write_path/batchers.py`
//! limits how long the leader waits for that.

/// The fraction (1/N) of the completed writes that need not be replaced, because some clients will not write again soon.
const TOLERANCE_PARTS: usize = 8;

#[derive(Debug, Default)]
pub struct ExpectedWrites {
    /// The number of writes that completed since the previous entry.
    completed: usize,
    /// The number of completed writes that no new write has replaced yet.
    missing: usize,
}

impl ExpectedWrites {
    pub const fn note_completed(&mut self) {
        self.completed += 1;
        self.missing += 1;
    }

    pub const fn note_arrived(&mut self, writes: usize) {
        self.missing = self.missing.saturating_sub(writes);
    }

    pub const fn have_arrived(&self) -> bool {
        self.missing <= self.completed / TOLERANCE_PARTS
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn waiting_ends_when_seven_eighths_of_the_completed_writes_are_replaced() {
        let mut expected = ExpectedWrites::default();
        assert!(expected.have_arrived());
        (0..16).for_each(|_| expected.note_completed());
        expected.note_arrived(13);
        assert!(!expected.have_arrived());
        expected.note_arrived(1);
        assert!(expected.have_arrived());
    }

    #[test]
    fn writes_that_arrived_before_a_completion_do_not_replace_it() {
        let mut expected = ExpectedWrites::default();
        expected.note_arrived(5);
        expected.note_completed();
        assert!(!expected.have_arrived());
    }
}
